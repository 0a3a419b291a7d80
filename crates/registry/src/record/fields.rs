//! The fields of a JSON object, as records and REST bodies have them (pure).
//!
//! A null counts as absent. Numbers, booleans and strings convert into each other, as they do in Confluent's reader.

use std::str::FromStr;

use crate::{json::Json, source::Invalid};

/// The most JSON values and names in a request's body, and in a record that a request makes. A thousand references have 7,000.
const VALUES_MAX: usize = 20_000;

/// A reader takes the fields that it knows, so the unknown ones remain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Fields(Vec<(String, Json)>);

/// Fields that stay in memory only to be written back. They are kept as text, which is far smaller than a tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Opaque(Box<str>);

pub(crate) trait ToJson {
    fn to_json(&self) -> Json;
}

impl Fields {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, Invalid> {
        Self::of(Json::parse(str::from_utf8(bytes).map_err(Invalid::new)?)?)
    }

    /// Parses bytes that a client has chosen, within bounds.
    pub(crate) fn parse_bounded(bytes: &[u8]) -> Result<Self, Invalid> {
        let text = str::from_utf8(bytes).map_err(Invalid::new)?;
        Self::of(Json::parse_at_most(text, VALUES_MAX)?)
    }

    pub(crate) fn of(json: Json) -> Result<Self, Invalid> {
        match json {
            Json::Object(fields) => Ok(Self(fields)),
            _ => Err(Invalid::new("expected a JSON object")),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Json> {
        let (_, value) = self.0.iter().find(|(key, _)| key == name)?;
        Some(value).filter(|value| **value != Json::Null)
    }

    /// The names of the fields that are null.
    pub(crate) fn nulls(&self) -> impl Iterator<Item = &str> {
        let nulls = self.0.iter().filter(|(_, value)| *value == Json::Null);
        nulls.map(|(name, _)| name.as_str())
    }

    pub(crate) fn take(&mut self, name: &str) -> Option<Json> {
        let at = self.0.iter().position(|(key, _)| key == name)?;
        Some(self.0.remove(at).1).filter(|value| *value != Json::Null)
    }

    pub(crate) fn string(&mut self, name: &str) -> Result<Option<String>, Invalid> {
        self.take(name).map(|it| string(name, it)).transpose()
    }

    pub(crate) fn integer<T: FromStr>(&mut self, name: &str) -> Result<Option<T>, Invalid> {
        self.scalar(name, "an integer in range")
    }

    pub(crate) fn boolean(&mut self, name: &str) -> Result<Option<bool>, Invalid> {
        self.scalar(name, "true or false")
    }

    /// Empty if the field is absent.
    pub(crate) fn array(&mut self, name: &str) -> Result<Vec<Json>, Invalid> {
        self.take(name).map_or(Ok(Vec::new()), |it| array(name, it))
    }

    /// Empty if the field is absent.
    pub(crate) fn object(&mut self, name: &str) -> Result<Vec<(String, Json)>, Invalid> {
        match self.take(name) {
            None => Ok(Vec::new()),
            Some(Json::Object(fields)) => Ok(fields),
            Some(_) => Err(mistyped(name, "an object")),
        }
    }

    pub(crate) fn required<T>(
        &mut self,
        name: &str,
        read: fn(&mut Self, &str) -> Result<Option<T>, Invalid>,
    ) -> Result<T, Invalid> {
        read(self, name)?.ok_or_else(|| Invalid::new(format_args!("{name:?} is missing")))
    }

    /// Replaces or appends a field, also with a null.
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
    pub(crate) fn with_any(self, name: &str, value: impl ToJson) -> Self {
        match value.to_json() {
            Json::Array(items) if items.is_empty() => self,
            Json::Object(fields) if fields.is_empty() => self,
            value => self.with(name, value),
        }
    }

    /// Appends fields with other names.
    pub(crate) fn and(mut self, more: Self) -> Self {
        self.0.extend(more.0);
        self
    }

    fn scalar<T: FromStr>(&mut self, name: &str, kind: &str) -> Result<Option<T>, Invalid> {
        let value = self.string(name).map_err(|_| mistyped(name, kind))?;
        let value = value.map(|text| text.parse().map_err(|_| mistyped(name, kind)));
        value.transpose()
    }
}

impl Opaque {
    /// `None` if there are no fields.
    pub(crate) fn of(fields: Fields) -> Option<Self> {
        (!fields.is_empty()).then(|| Self(Json::from(fields).to_string().into()))
    }

    pub(crate) fn fields(opaque: Option<&Self>) -> Fields {
        let fields = opaque.and_then(|it| Fields::parse(it.0.as_bytes()).ok());
        fields.unwrap_or_default()
    }
}

/// `name` is for the error.
pub(crate) fn string(name: &str, value: Json) -> Result<String, Invalid> {
    match value {
        Json::String(text) | Json::Number(text) => Ok(text),
        Json::Bool(value) => Ok(value.to_string()),
        _ => Err(mistyped(name, "a string")),
    }
}

/// `name` is for the error.
pub(crate) fn array(name: &str, value: Json) -> Result<Vec<Json>, Invalid> {
    match value {
        Json::Array(items) => Ok(items),
        _ => Err(mistyped(name, "an array")),
    }
}

fn mistyped(name: &str, kind: &str) -> Invalid {
    Invalid::new(format_args!("{name:?} must be {kind}"))
}

impl From<Fields> for Json {
    fn from(fields: Fields) -> Self {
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
    Fields: it => it.clone().into(),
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
