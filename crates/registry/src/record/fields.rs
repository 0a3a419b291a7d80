//! The fields of a JSON object, as records and REST bodies have them (pure).
//!
//! A null counts as absent. Numbers, booleans and strings convert into each other, as they do in Confluent's reader.

use std::str::FromStr;

use crate::{
    json::Json,
    source::{InvalidInput, Result},
};

/// The most JSON values and names in a request's body, and in a record that a request makes. A thousand references have 7,000.
const VALUES_MAX: usize = 20_000;

/// The fields of a JSON object. A reader removes those that it knows, so the unknown ones remain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct JsonFields(Vec<(String, Json)>);

/// Fields that stay in memory only to be written back. They are kept as text, which is far smaller than a tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OpaqueFields(Box<str>);

pub(crate) trait ToJson {
    fn to_json(&self) -> Json;
}

impl JsonFields {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self> {
        Self::of(Json::parse(str::from_utf8(bytes).map_err(InvalidInput::new)?)?)
    }

    /// Parses bytes that a client has chosen, within bounds.
    pub(crate) fn parse_bounded(bytes: &[u8]) -> Result<Self> {
        let text = str::from_utf8(bytes).map_err(InvalidInput::new)?;
        Self::of(Json::parse_at_most(text, VALUES_MAX)?)
    }

    pub(crate) fn of(json: Json) -> Result<Self> {
        match json {
            Json::Object(fields) => Ok(Self(fields)),
            _ => Err(InvalidInput::new("expected a JSON object")),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Json> {
        let (_, value) = self.0.iter().find(|(key, _)| key == name)?;
        Some(value).filter(|value| **value != Json::Null)
    }

    /// Returns the names of the fields that are null.
    pub(crate) fn nulls(&self) -> impl Iterator<Item = &str> {
        let nulls = self.0.iter().filter(|(_, value)| *value == Json::Null);
        nulls.map(|(name, _)| name.as_str())
    }

    pub(crate) fn take(&mut self, name: &str) -> Option<Json> {
        let at = self.0.iter().position(|(key, _)| key == name)?;
        Some(self.0.remove(at).1).filter(|value| *value != Json::Null)
    }

    pub(crate) fn string(&mut self, name: &str) -> Result<Option<String>> {
        self.take(name).map(|it| string(name, it)).transpose()
    }

    pub(crate) fn integer<T: FromStr>(&mut self, name: &str) -> Result<Option<T>> {
        self.scalar(name, "an integer in range")
    }

    pub(crate) fn boolean(&mut self, name: &str) -> Result<Option<bool>> {
        self.scalar(name, "true or false")
    }

    /// Takes an array, which is empty if the field is absent.
    pub(crate) fn array(&mut self, name: &str) -> Result<Vec<Json>> {
        self.take(name).map_or(Ok(Vec::new()), |it| array(name, it))
    }

    /// Takes an object's members, of which there are none if the field is absent.
    pub(crate) fn object(&mut self, name: &str) -> Result<Vec<(String, Json)>> {
        match self.take(name) {
            None => Ok(Vec::new()),
            Some(Json::Object(fields)) => Ok(fields),
            Some(_) => Err(mistyped(name, "an object")),
        }
    }

    pub(crate) fn required<T>(
        &mut self,
        name: &str,
        read: fn(&mut Self, &str) -> Result<Option<T>>,
    ) -> Result<T> {
        read(self, name)?.ok_or_else(|| InvalidInput::new(format_args!("{name:?} is missing")))
    }

    /// Replaces or appends a field, even if the value is null.
    pub(crate) fn set(&mut self, name: &str, value: Json) {
        match self.0.iter_mut().find(|(key, _)| key == name) {
            Some((_, old)) => *old = value,
            None => self.0.push((name.to_owned(), value)),
        }
    }

    /// Replaces or appends a field, unless the value is null.
    pub(crate) fn with(mut self, name: &str, value: impl ToJson) -> Self {
        match value.to_json() {
            Json::Null => {}
            value => self.set(name, value),
        }
        self
    }

    /// Works like [`Self::with`], but also leaves out an empty array or object.
    pub(crate) fn with_non_empty(self, name: &str, value: impl ToJson) -> Self {
        match value.to_json() {
            Json::Array(items) if items.is_empty() => self,
            Json::Object(fields) if fields.is_empty() => self,
            value => self.with(name, value),
        }
    }

    /// Appends fields, whose names must differ from the present ones.
    pub(crate) fn and(mut self, more: Self) -> Self {
        self.0.extend(more.0);
        self
    }

    fn scalar<T: FromStr>(&mut self, name: &str, kind: &str) -> Result<Option<T>> {
        let value = self.string(name).map_err(|_| mistyped(name, kind))?;
        let value = value.map(|text| text.parse().map_err(|_| mistyped(name, kind)));
        value.transpose()
    }
}

impl OpaqueFields {
    /// Returns `None` if there are no fields.
    pub(crate) fn of(fields: JsonFields) -> Option<Self> {
        (!fields.is_empty()).then(|| Self(Json::from(fields).to_string().into()))
    }

    pub(crate) fn fields(opaque: Option<&Self>) -> JsonFields {
        let fields = opaque.and_then(|it| JsonFields::parse(it.0.as_bytes()).ok());
        fields.unwrap_or_default()
    }
}

/// Converts a scalar to a string. An error names the field `name`.
pub(crate) fn string(name: &str, value: Json) -> Result<String> {
    match value {
        Json::String(text) | Json::Number(text) => Ok(text),
        Json::Bool(value) => Ok(value.to_string()),
        _ => Err(mistyped(name, "a string")),
    }
}

/// Returns the items of an array. An error names the field `name`.
pub(crate) fn array(name: &str, value: Json) -> Result<Vec<Json>> {
    match value {
        Json::Array(items) => Ok(items),
        _ => Err(mistyped(name, "an array")),
    }
}

fn mistyped(name: &str, kind: &str) -> InvalidInput {
    InvalidInput::new(format_args!("{name:?} must be {kind}"))
}

impl From<JsonFields> for Json {
    fn from(fields: JsonFields) -> Self {
        Self::Object(fields.0)
    }
}

macro_rules! to_json {
    ($($type:ty: $value:ident => $json:expr,)*) => {$(
        impl ToJson for $type {
            fn to_json(&self) -> Json {
                let $value = self;
                $json
            }
        }
    )*};
}

to_json! {
    Json: it => it.clone(),
    JsonFields: it => it.clone().into(),
    bool: it => Json::Bool(*it),
    i32: it => Json::Number(it.to_string()),
    i64: it => Json::Number(it.to_string()),
    str: it => Json::String(it.to_owned()),
    String: it => Json::String(it.clone()),
    uuid::Uuid: it => Json::String(it.to_string()),
}

impl<T: ToJson + ?Sized> ToJson for &T {
    fn to_json(&self) -> Json {
        T::to_json(self)
    }
}

impl<T: ToJson + ?Sized> ToJson for Box<T> {
    fn to_json(&self) -> Json {
        T::to_json(self)
    }
}

impl<T: ToJson> ToJson for Option<T> {
    fn to_json(&self) -> Json {
        self.as_ref().map_or(Json::Null, T::to_json)
    }
}

impl<T: ToJson> ToJson for Vec<T> {
    fn to_json(&self) -> Json {
        Json::Array(self.iter().map(T::to_json).collect())
    }
}

impl<T: ToJson> ToJson for std::collections::BTreeSet<T> {
    fn to_json(&self) -> Json {
        Json::Array(self.iter().map(T::to_json).collect())
    }
}

impl<T: ToJson> ToJson for std::collections::BTreeMap<String, T> {
    fn to_json(&self) -> Json {
        let fields = self.iter().map(|(name, it)| (name.clone(), it.to_json()));
        Json::Object(fields.collect())
    }
}
