//! A parsed schema: a tree of anonymous types, whose leaves point into a table of named ones.

use get_size2::GetSize;

use crate::json::Json;

#[derive(Debug, GetSize)]
pub(super) struct AvroModel {
    pub(super) root: AvroType,
    /// The named types of the schema and of its references.
    pub(super) definitions: Vec<NamedType>,
    /// The definitions that are the root of a reference.
    pub(super) referenced: Vec<usize>,
}

/// The members of an object that Avro gives no meaning, in their order.
pub(super) type Properties = Vec<(String, Json)>;

#[derive(Debug, PartialEq, GetSize)]
pub(super) struct AvroType {
    pub(super) kind: AvroKind,
    /// The properties are empty for a union, and for a named type, whose definition has them.
    pub(super) properties: Properties,
}

#[derive(Debug, PartialEq, GetSize)]
pub(super) enum AvroKind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(Box<AvroType>),
    Map(Box<AvroType>),
    /// No branch is a union, and no two have the same [`AvroKind::label`].
    Union(Vec<AvroType>),
    /// An index into [`AvroModel::definitions`].
    Named(usize),
}

#[derive(Debug, PartialEq, GetSize)]
pub(super) struct NamedType {
    pub(super) name: FullName,
    pub(super) doc: Option<String>,
    pub(super) aliases: Vec<FullName>,
    pub(super) properties: Properties,
    pub(super) body: NamedBody,
}

#[derive(Debug, PartialEq, GetSize)]
pub(super) enum NamedBody {
    Record { fields: Vec<AvroField>, is_error: bool },
    Enum { symbols: Vec<String>, default: Option<String> },
    Fixed { size: usize },
}

#[derive(Debug, PartialEq, GetSize)]
pub(super) struct AvroField {
    pub(super) name: String,
    pub(super) ty: AvroType,
    pub(super) doc: Option<String>,
    pub(super) default: Option<Json>,
    /// The sort order, or `None` for ascending.
    pub(super) order: Option<&'static str>,
    pub(super) aliases: Vec<String>,
    pub(super) properties: Properties,
}

/// A full name. It has no dot if its namespace is empty.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, GetSize)]
pub(super) struct FullName(String);

impl AvroModel {
    /// Whether a payload is the value's bytes without their length. Confluent's serializers write the schema `bytes` so.
    pub(super) fn is_bare(&self) -> bool {
        self.root.kind == AvroKind::Bytes
    }
}

impl From<AvroKind> for AvroType {
    fn from(kind: AvroKind) -> Self {
        Self { kind, properties: Vec::new() }
    }
}

impl AvroKind {
    pub(super) fn primitive(name: &str) -> Option<Self> {
        Some(match name {
            "null" => Self::Null,
            "boolean" => Self::Boolean,
            "int" => Self::Int,
            "long" => Self::Long,
            "float" => Self::Float,
            "double" => Self::Double,
            "bytes" => Self::Bytes,
            "string" => Self::String,
            _ => return None,
        })
    }

    /// Returns Avro's keyword for this kind of type.
    pub(super) fn keyword(&self, definitions: &[NamedType]) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Named(index) => match definitions[*index].body {
                NamedBody::Record { .. } => "record",
                NamedBody::Enum { .. } => "enum",
                NamedBody::Fixed { .. } => "fixed",
            },
        }
    }

    /// Returns the name of this type as a union's branch: its full name, or else its keyword.
    pub(super) fn label<'a>(&self, definitions: &'a [NamedType]) -> &'a str {
        match self {
            Self::Named(index) => definitions[*index].name.full(),
            _ => self.keyword(definitions),
        }
    }
}

impl FullName {
    /// Joins a name with its namespace. A `name` with a dot has its own, and `namespace` is then ignored.
    pub(super) fn new(name: &str, namespace: &str) -> Self {
        match name.rsplit_once('.').unwrap_or((namespace, name)) {
            ("", short) => Self(short.to_owned()),
            (namespace, short) => Self(format!("{namespace}.{short}")),
        }
    }

    pub(super) fn full(&self) -> &str {
        &self.0
    }

    pub(super) fn short(&self) -> &str {
        self.0.rsplit_once('.').map_or(&self.0, |(_, short)| short)
    }

    pub(super) fn namespace(&self) -> &str {
        self.0.rsplit_once('.').map_or("", |(namespace, _)| namespace)
    }

    /// Returns the name as Java writes it inside `namespace`.
    pub(super) fn within(&self, namespace: &str) -> &str {
        let short = self.short();
        let is_keyword = AvroKind::primitive(short).is_some()
            || ["record", "enum", "fixed", "array", "map", "union"].contains(&short);
        if self.namespace() == namespace && !is_keyword { short } else { self.full() }
    }
}
