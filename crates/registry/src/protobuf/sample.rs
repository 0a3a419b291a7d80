//! A sample message. It has one item in each list, the first field of each oneof, and empty maps.

use std::collections::HashSet;

use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};

use crate::sample::SampleBounds;

pub(super) fn of(descriptor: &MessageDescriptor) -> Option<DynamicMessage> {
    message(descriptor, &mut SampleBounds::new())
}

fn message(
    descriptor: &MessageDescriptor,
    bounds: &mut SampleBounds<MessageDescriptor>,
) -> Option<DynamicMessage> {
    // An `Any` gets no sample, because an empty one has no JSON.
    if descriptor.full_name() == "google.protobuf.Any" {
        return None;
    }
    bounds.value(Some(descriptor.clone()), |bounds| {
        let mut message = DynamicMessage::new(descriptor.clone());
        let mut taken_oneofs = HashSet::new();
        for field in descriptor.fields() {
            bounds.spend(field.name().len())?;
            let oneof = field.containing_oneof().map(|it| it.path().to_vec());
            let is_taken = oneof.as_ref().is_some_and(|it| taken_oneofs.contains(it));
            if !is_taken && let Some(value) = value(&field, bounds) {
                message.try_set_field(&field, value).ok()?;
                taken_oneofs.extend(oneof);
            }
        }
        Some(message)
    })
}

fn value(field: &FieldDescriptor, bounds: &mut SampleBounds<MessageDescriptor>) -> Option<Value> {
    let single = match field.kind() {
        _ if field.is_map() => return None,
        Kind::Message(descriptor) => Value::Message(message(&descriptor, bounds)?),
        kind => bounds.value(None, |_| Some(Value::default_value(&kind)))?,
    };
    Some(if field.is_list() { Value::List(vec![single]) } else { single })
}
