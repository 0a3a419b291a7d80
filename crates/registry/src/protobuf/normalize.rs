//! The normal form of a file: full type names, `map<>` for entry messages, and one order wherever order has no meaning.
//!
//! Messages keep their order, because records name them by index.

use std::collections::{BTreeMap, HashMap};
use std::mem::take;

use super::options::{self, Target};
use super::syntax::{
    Block, Enum, Field, File, Key, Label, Message, Reservation, Setting, Syntax, Type, Value,
    camel_case, scalar,
};
use super::types::{Id, Types};

pub(super) fn file(file: &File, types: &Types) -> File {
    let mut file = file.clone();
    let scope = Normalizer { types, id: types.package() };
    // A descriptor does not tell whether the text named proto2.
    file.syntax.get_or_insert(Syntax::Proto2);
    file.imports.sort();
    file.imports.dedup();
    scope.options(Target::File, &mut file.top.options);
    scope.declarations(&mut file.top);
    for service in &mut file.services {
        scope.options(Target::Service, &mut service.options);
        for method in &mut service.methods {
            scope.qualify(&mut method.request.message);
            scope.qualify(&mut method.response.message);
            scope.options(Target::Method, &mut method.options);
        }
    }
    file
}

/// Normalizes the declarations of the scope `id`.
#[derive(Clone, Copy)]
struct Normalizer<'a> {
    types: &'a Types,
    id: Id,
}

impl Normalizer<'_> {
    fn declarations(self, parent: &mut Message) {
        parent.messages.iter_mut().for_each(|it| self.message(it));
        parent.enums.iter_mut().for_each(|it| self.enumeration(it));
        let mut extends: BTreeMap<String, Vec<Field>> = BTreeMap::new();
        for mut block in take(&mut parent.extends).into_iter().filter(|it| !it.fields.is_empty()) {
            self.qualify(&mut block.name);
            extends.entry(block.name).or_default().extend(block.fields);
        }
        for (name, mut fields) in extends {
            self.fields(&mut fields);
            parent.extends.push(Block { name, fields, ..Block::default() });
        }
        parent.extends.sort_by_key(first_number);
    }

    fn message(self, message: &mut Message) {
        let inside = Self { id: self.types.child(self.id, &message.name), ..self };
        one_a_statement(&mut message.reserved);
        one_a_statement(&mut message.extensions);
        inside.options(Target::Message, &mut message.options);
        inside.fields(&mut message.fields);
        message.oneofs.retain(|it| !it.fields.is_empty());
        for oneof in &mut message.oneofs {
            inside.options(Target::Oneof, &mut oneof.options);
            inside.fields(&mut oneof.fields);
        }
        message.oneofs.sort_by_key(first_number);
        inside.declarations(message);
        inside.fold_maps(message);
    }

    /// Replaces each entry message that `map<>` would imply.
    fn fold_maps(self, message: &mut Message) {
        let is_bare =
            |it: &&Message| it.messages.is_empty() && it.enums.is_empty() && it.extends.is_empty();
        let entries = message.messages.iter().filter(is_bare).filter_map(|it| {
            let (key, value) = it.as_map_entry()?;
            Some((it.name.clone(), Some(Type::Map(key.to_owned(), value.to_owned()))))
        });
        let mut entries: HashMap<_, _> = entries.collect();
        for field in message.fields.iter_mut().filter(|it| it.label == Some(Label::Repeated)) {
            let name = field.entry_name();
            if field.type_name() == format!(".{}.{name}", self.types[self.id].name)
                && let Some(map) = entries.get_mut(&name).and_then(Option::take)
            {
                field.label = None;
                field.ty = map;
            }
        }
        message.messages.retain(|it| !matches!(entries.get(&it.name), Some(None)));
    }

    fn fields(self, fields: &mut [Field]) {
        fields.sort_by_key(|it| it.number);
        for field in fields {
            let json_name = Value::Text(camel_case(&field.name).into_bytes());
            field.options.retain(|it| !(it.is("json_name") && it.value == json_name));
            let ty = scalar(&field.type_name());
            for option in field.options.iter_mut().filter(|it| it.is("default")) {
                if let Value::Word(word) = &mut option.value
                    && let Some(respelled) = ty.and_then(|ty| options::respelled(ty, word))
                {
                    *word = respelled;
                }
            }
            self.options(Target::Field, &mut field.options);
            field.options.sort_by_key(|it| (it.is("json_name"), it.is("default")));
            match &mut field.ty {
                Type::Named(name) | Type::Map(_, name) => self.qualify(name),
                Type::Group(body) => self.message(body),
            }
        }
    }

    fn enumeration(self, item: &mut Enum) {
        one_a_statement(&mut item.reserved);
        self.options(Target::Enum, &mut item.options);
        item.constants.sort_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name)));
        for constant in &mut item.constants {
            self.options(Target::EnumValue, &mut constant.options);
        }
    }

    /// Known options take the spelling that they would have after a trip through a descriptor.
    fn options(self, target: Target, options: &mut Vec<Setting>) {
        let (bytes, unknown) = options::encode(self.types, self.id, target, options);
        if let Ok(known) = options::decode(self.types, target, &bytes) {
            *options = known;
            options.extend(unknown);
        }
        options.iter_mut().for_each(|it| sort_keys(&mut it.value));
        options.sort_by(|a, b| a.path.iter().map(name).cmp(b.path.iter().map(name)));
    }

    fn qualify(self, name: &mut String) {
        if let Some(id) = self.types.resolve(self.id, name).ok().and_then(|kind| kind.id()) {
            *name = format!(".{}", self.types[id].name);
        }
    }
}

fn one_a_statement(statements: &mut Vec<Vec<Reservation>>) {
    *statements = take(statements).into_iter().flatten().map(|it| vec![it]).collect();
    statements.sort();
}

fn first_number(block: &Block) -> Option<i32> {
    block.fields.first().map(|it| it.number)
}

fn sort_keys(value: &mut Value) {
    match value {
        Value::Word(_) | Value::Text(_) => {}
        Value::List(values) => values.iter_mut().for_each(sort_keys),
        Value::Message(entries) => {
            entries.sort_by(|a, b| name(&a.0).cmp(name(&b.0)));
            entries.iter_mut().for_each(|(_, value)| sort_keys(value));
        }
    }
}

fn name(key: &Key) -> &str {
    let (Key::Field(name) | Key::Extension(name)) = key;
    name
}
