//! A payload that counts how often and how deeply the library reads it.
//!
//! The library cannot be interrupted. Once the meter has stopped, every array, object and string
//! looks empty to it, so it returns soon, with a verdict that is then discarded.

use std::{borrow::Cow, cell::Cell, collections::HashSet, ops::ControlFlow, slice};

use jsonschema::{
    JsonType,
    json::{Array, Json as Representation, Node, NodeIdentity, Object},
};
use serde_json::{Number, Value};

use crate::{json::Json, source::Invalid};

const BYTES_PER_STEP: usize = 16;

/// The steps that the copy of one value costs.
const COPY_STEPS: usize = 8;

pub(super) struct Meter {
    steps: Cell<usize>,
    depth_max: usize,
    stop: Cell<Option<Stop>>,
}

#[derive(Clone, Copy)]
enum Stop {
    Steps,
    Depth,
}

/// The library's name for this representation of JSON.
#[derive(Debug)]
pub(super) struct Metered;

/// A value, the items of an array, or the members of an object.
#[derive(Clone, Copy)]
pub(super) struct Watched<'a, T> {
    inner: T,
    meter: &'a Meter,
    /// 1 at the root.
    depth: usize,
}

type Member = (String, Json);

impl Meter {
    pub(super) fn new(steps: usize, depth_max: usize) -> Meter {
        Meter {
            steps: Cell::new(steps),
            depth_max,
            stop: Cell::new(None),
        }
    }

    /// Sorts the payload's keys, for binary search.
    pub(super) fn watch<'a>(&'a self, payload: &'a mut Json) -> Watched<'a, &'a Json> {
        sort_keys(payload);
        Watched {
            inner: payload,
            meter: self,
            depth: 1,
        }
    }

    /// Fails if the library has not seen the real payload.
    pub(super) fn check(&self) -> Result<(), Invalid> {
        let depth = self.depth_max;
        match self.stop.get() {
            None => Ok(()),
            Some(Stop::Steps) => Err(Invalid::new("checking the payload takes too many steps")),
            Some(Stop::Depth) => Err(Invalid::new(format_args!(
                "this schema checks no payload that is nested deeper than {depth}"
            ))),
        }
    }

    /// Returns whether the meter still runs.
    #[inline(always)]
    fn spend(&self, steps: usize) -> bool {
        match self.steps.get().checked_sub(steps) {
            Some(left) => self.steps.set(left),
            None => self.stop(Stop::Steps),
        }
        self.stop.get().is_none()
    }

    #[inline(always)]
    fn spend_on(&self, text: &str) -> bool {
        self.spend(1 + text.len() / BYTES_PER_STEP)
    }

    fn spend_on_copy(&self, json: &Json) -> bool {
        self.spend(COPY_STEPS)
            && match json {
                Json::Null | Json::Bool(_) => true,
                Json::Number(text) | Json::String(text) => self.spend_on(text),
                Json::Array(items) => items.iter().all(|item| self.spend_on_copy(item)),
                Json::Object(members) => members
                    .iter()
                    .all(|(name, value)| self.spend_on(name) && self.spend_on_copy(value)),
            }
    }

    fn stop(&self, reason: Stop) {
        self.stop.set(self.stop.get().or(Some(reason)));
    }
}

impl<'a, T> Watched<'a, T> {
    fn with<U>(&self, inner: U) -> Watched<'a, U> {
        Watched {
            inner,
            meter: self.meter,
            depth: self.depth,
        }
    }

    #[inline(always)]
    fn child(&self, json: &'a Json) -> Option<Watched<'a, &'a Json>> {
        let mut child = self.with(json);
        child.depth += 1;
        if self.meter.depth_max < child.depth {
            self.meter.stop(Stop::Depth);
        }
        self.meter.spend(1).then_some(child)
    }
}

impl<'a> Watched<'a, &'a Json> {
    fn look(&self) -> &'a Json {
        self.meter.spend(1);
        self.inner
    }
}

impl Representation for Metered {
    type Node<'a> = Watched<'a, &'a Json>;
    type PreparedKey = String;
    type StringBuffer = ();

    const KEYS_PER_LOOKUP: usize = 2;
    const SORTED_MEMBERS: bool = true;
    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> String {
        key.to_owned()
    }

    fn with_string_node<T>((): &mut (), text: &str, f: impl FnOnce(Self::Node<'_>) -> T) -> T {
        f(Meter::new(usize::MAX, 1).watch(&mut Json::String(text.to_owned())))
    }
}

impl<'a> Node<'a, Metered> for Watched<'a, &'a Json> {
    type Object = Watched<'a, &'a [Member]>;
    type Array = Watched<'a, &'a [Json]>;
    type Number = Number;

    fn as_object(&self) -> Option<Self::Object> {
        self.look().as_object().map(|members| self.with(members))
    }

    fn as_array(&self) -> Option<Self::Array> {
        self.look().as_array().map(|items| self.with(items))
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        let text = self.look().as_str()?;
        Some(if self.meter.spend_on(text) { text } else { "" }.into())
    }

    fn as_number(&self) -> Option<Number> {
        match self.look() {
            Json::Number(text) if self.meter.spend_on(text) => Some(to_number(text)),
            Json::Number(_) => Some(0.into()),
            _ => None,
        }
    }

    fn as_boolean(&self) -> Option<bool> {
        self.look().as_bool()
    }

    fn is_null(&self) -> bool {
        matches!(self.look(), Json::Null)
    }

    fn json_type(&self) -> JsonType {
        match self.look() {
            Json::Null => JsonType::Null,
            Json::Bool(_) => JsonType::Boolean,
            Json::Number(_) => JsonType::Number,
            Json::String(_) => JsonType::String,
            Json::Array(_) => JsonType::Array,
            Json::Object(_) => JsonType::Object,
        }
    }

    fn to_value(&self) -> Cow<'a, Value> {
        let paid = self.meter.spend_on_copy(self.inner);
        Cow::Owned(if paid {
            to_value(self.inner)
        } else {
            Value::Null
        })
    }

    fn identity(&self) -> Option<NodeIdentity> {
        Some(NodeIdentity::new(std::ptr::from_ref(self.inner).addr()))
    }
}

impl<'a> Object<'a, Metered> for Watched<'a, &'a [Member]> {
    type Node = Watched<'a, &'a Json>;
    type MemberName = &'a str;
    type MembersIter = Watched<'a, slice::Iter<'a, Member>>;

    fn len(&self) -> usize {
        self.inner.len()
    }

    fn get(&self, key: &String) -> Option<Self::Node> {
        self.meter.spend_on(key);
        let index = self.inner.binary_search_by(|(name, _)| name.cmp(key));
        self.child(&self.inner[index.ok()?].1)
    }

    fn members(&self) -> Self::MembersIter {
        self.with(self.inner.iter())
    }

    fn try_for_each_name_node<B>(
        &self,
        (): &mut (),
        mut f: impl FnMut(<Metered as Representation>::Node<'_>) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        self.members()
            .try_for_each(|(name, value)| f(value.with(&Json::String(name.to_owned()))))
    }
}

impl<'a> Array<'a, Metered> for Watched<'a, &'a [Json]> {
    type Node = Watched<'a, &'a Json>;
    type ElementsIter = Watched<'a, slice::Iter<'a, Json>>;

    fn len(&self) -> usize {
        self.inner.len()
    }

    fn elements(&self) -> Self::ElementsIter {
        self.with(self.inner.iter())
    }

    /// The library's own hash is the same for all arrays of empty arrays, which is quadratic.
    fn is_unique(&self) -> bool {
        let mut seen = HashSet::new();
        self.elements()
            .all(|item| seen.insert(item.to_value().to_string()))
    }
}

impl<'a> Iterator for Watched<'a, slice::Iter<'a, Json>> {
    type Item = Watched<'a, &'a Json>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let item = self.inner.next()?;
        self.child(item)
    }
}

impl<'a> Iterator for Watched<'a, slice::Iter<'a, Member>> {
    type Item = (&'a str, Watched<'a, &'a Json>);

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let (name, value) = self.inner.next()?;
        self.meter.spend_on(name);
        Some((name, self.child(value)?))
    }
}

pub(super) fn to_value(json: &Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(value) => Value::Bool(*value),
        Json::Number(text) => Value::Number(to_number(text)),
        Json::String(text) => Value::String(text.clone()),
        Json::Array(items) => items.iter().map(to_value).collect(),
        Json::Object(members) => members.iter().map(|(k, v)| (k, to_value(v))).collect(),
    }
}

/// Equal numbers get equal results: `1.0` becomes `1`. Beyond 64 bits a number is rounded.
fn to_number(text: &str) -> Number {
    let integer = |text: &str| Number::from_i128(text.parse().ok()?);
    let number = integer(text).or_else(|| {
        let float = text.parse::<f64>().ok()?.clamp(f64::MIN, f64::MAX);
        let is_whole = float.fract() == 0. && float.abs() < 1e20;
        let whole = is_whole.then(|| integer(&format!("{float:.0}")));
        whole.flatten().or(Number::from_f64(float))
    });
    number.expect("a JSON number parses as a float, and the clamp makes it finite")
}

fn sort_keys(json: &mut Json) {
    match json {
        Json::Array(items) => items.iter_mut().for_each(sort_keys),
        Json::Object(members) => {
            members.sort_unstable_by(|a, b| a.0.cmp(&b.0));
            members.iter_mut().for_each(|(_, value)| sort_keys(value));
        }
        _ => {}
    }
}
