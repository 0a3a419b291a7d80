//! The syntax tree of a `.proto` file. Names are as written, and comments are gone.

use std::borrow::Cow;

use get_size2::GetSize;
pub(super) use prost_types::field_descriptor_proto::{Label, Type as Scalar};

/// How deep messages nest in a file, and how deep the value of an option nests. Every recursion over the tree relies on it.
pub(super) const NESTING_MAX: usize = 32;
/// In bytes, of a name with its package. Normalized text repeats it for each field of that type.
pub(super) const NAME_SIZE_MAX: usize = 512;
pub(super) const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

const SCALARS: [(&str, Scalar); 15] = [
    ("double", Scalar::Double),
    ("float", Scalar::Float),
    ("int32", Scalar::Int32),
    ("int64", Scalar::Int64),
    ("uint32", Scalar::Uint32),
    ("uint64", Scalar::Uint64),
    ("sint32", Scalar::Sint32),
    ("sint64", Scalar::Sint64),
    ("fixed32", Scalar::Fixed32),
    ("fixed64", Scalar::Fixed64),
    ("sfixed32", Scalar::Sfixed32),
    ("sfixed64", Scalar::Sfixed64),
    ("bool", Scalar::Bool),
    ("string", Scalar::String),
    ("bytes", Scalar::Bytes),
];

#[derive(Debug, Clone, Default, GetSize)]
pub(super) struct File {
    pub syntax: Option<Syntax>,
    /// Empty if the file has none.
    pub package: String,
    pub imports: Vec<(ImportKind, String)>,
    /// The file's options, messages, enums and `extend` blocks. It has no name and no fields.
    pub top: Message,
    pub services: Vec<Service>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, GetSize)]
pub(super) enum Syntax {
    Proto2,
    Proto3,
    Edition2023,
    Edition2024,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, GetSize)]
pub(super) enum ImportKind {
    Plain,
    Public,
    Weak,
    /// The file uses only the options that the import defines.
    Option,
}

/// Whether other files may use a message or an enum. It has no effect here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, GetSize)]
pub(super) enum Visibility {
    Local = 1,
    Export = 2,
}

#[derive(Debug, Clone, Default, GetSize)]
pub(super) struct Message {
    pub(crate) visibility: Option<Visibility>,
    pub name: String,
    /// One list a statement, here and in `extensions`.
    pub reserved: Vec<Vec<Reservation>>,
    pub options: Vec<Setting>,
    pub fields: Vec<Field>,
    pub(crate) oneofs: Vec<Block>,
    pub extensions: Vec<Vec<Reservation>>,
    pub(crate) extends: Vec<Block>,
    pub messages: Vec<Message>,
    pub(crate) enums: Vec<Enum>,
}

/// A `oneof`, or an `extend` of the message `name`.
#[derive(Debug, Clone, Default, GetSize)]
pub(super) struct Block {
    pub name: String,
    pub options: Vec<Setting>,
    pub fields: Vec<Field>,
}

#[derive(Debug, Clone, GetSize)]
pub(super) struct Field {
    #[get_size(ignore)]
    pub label: Option<Label>,
    pub ty: Type,
    pub name: String,
    pub number: i32,
    /// With `default` and `json_name`, which only look like options.
    pub options: Vec<Setting>,
}

#[derive(Debug, Clone, GetSize)]
pub(super) enum Type {
    /// A scalar, a message or an enum.
    Named(String),
    Map(String, String),
    Group(Box<Message>),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, GetSize)]
pub(super) enum Reservation {
    /// Both ends belong to it.
    Range(i32, i32),
    Name(String),
}

#[derive(Debug, Clone, Default, GetSize)]
pub(super) struct Enum {
    pub(crate) visibility: Option<Visibility>,
    pub name: String,
    pub reserved: Vec<Vec<Reservation>>,
    pub options: Vec<Setting>,
    pub(crate) constants: Vec<Constant>,
}

#[derive(Debug, Clone, GetSize)]
pub(super) struct Constant {
    pub name: String,
    pub number: i32,
    pub options: Vec<Setting>,
}

#[derive(Debug, Clone, Default, GetSize)]
pub(super) struct Service {
    pub name: String,
    pub options: Vec<Setting>,
    pub(crate) methods: Vec<Method>,
}

#[derive(Debug, Clone, GetSize)]
pub(super) struct Method {
    pub name: String,
    pub request: Argument,
    pub response: Argument,
    pub options: Vec<Setting>,
}

#[derive(Debug, Clone, GetSize)]
pub(super) struct Argument {
    pub(crate) is_stream: bool,
    pub message: String,
}

/// An option with its value.
#[derive(Debug, Clone, GetSize)]
pub(super) struct Setting {
    /// `(a.b).c` has two keys. Never empty.
    pub path: Vec<Key>,
    pub value: Value,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, GetSize)]
pub(super) enum Key {
    Field(String),
    Extension(String),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, GetSize)]
pub(super) enum Value {
    /// A number, a bool or an enum constant, as written.
    Word(String),
    Text(Vec<u8>),
    Message(Vec<(Key, Value)>),
    /// No element is a list.
    List(Vec<Value>),
}

impl File {
    pub(super) fn is_proto3(&self) -> bool {
        self.syntax == Some(Syntax::Proto3)
    }
}

impl Syntax {
    /// Each edition with its name, and its number in a descriptor.
    pub(super) const EDITIONS: [(Self, &str, i32); 2] =
        [(Self::Edition2023, "2023", 1000), (Self::Edition2024, "2024", 1001)];

    /// The name and the number. `None` for proto2 and proto3.
    pub(super) fn edition(syntax: Option<Self>) -> Option<(&'static str, i32)> {
        let row = Self::EDITIONS.into_iter().find(|it| Some(it.0) == syntax);
        row.map(|(_, name, number)| (name, number))
    }
}

impl Message {
    /// The fields, each with the index of its oneof.
    pub(super) fn members(&self) -> impl Iterator<Item = (&Field, Option<usize>)> {
        let oneofs = self.oneofs.iter().enumerate();
        let choices =
            oneofs.flat_map(|(index, it)| it.fields.iter().map(move |field| (field, Some(index))));
        self.fields.iter().map(|field| (field, None)).chain(choices)
    }

    /// The nested messages in the order of message indexes: the declared ones, then those that maps and groups imply.
    pub(super) fn nested(&self) -> impl Iterator<Item = Cow<'_, Self>> {
        let extensions = self.extends.iter().flat_map(|it| &it.fields);
        let fields = self.members().map(|(field, _)| field).chain(extensions);
        self.messages.iter().map(Cow::Borrowed).chain(fields.filter_map(Field::implied))
    }

    /// The types of key and value, if this is the entry message of a map.
    pub(super) fn as_map_entry(&self) -> Option<(&str, &str)> {
        let [key, value] = &self.fields[..] else {
            return None;
        };
        let (Type::Named(key_type), Type::Named(value_type)) = (&key.ty, &value.ty) else {
            return None;
        };
        let is_plain = |it: &Field| matches!(it.label, None | Some(Label::Optional));
        let is_entry = self.claims_map_entry()
            && (key.number, value.number) == (1, 2)
            && (is_plain(key) && is_plain(value) && self.oneofs.is_empty())
            && scalar(key_type)
                .is_some_and(|it| !matches!(it, Scalar::Double | Scalar::Float | Scalar::Bytes));
        is_entry.then_some((key_type, value_type))
    }

    pub(super) fn claims_map_entry(&self) -> bool {
        let is_false = |it: &Setting| matches!(&it.value, Value::Word(word) if word == "false");
        self.options.iter().any(|it| it.is("map_entry") && !is_false(it))
    }
}

impl Field {
    pub(super) fn type_name(&self) -> Cow<'_, str> {
        match &self.ty {
            Type::Named(name) => name.into(),
            Type::Map(..) => self.entry_name().into(),
            Type::Group(body) => (&body.name).into(),
        }
    }

    /// The name that protoc gives to the entry message, if this field is a map.
    pub(super) fn entry_name(&self) -> String {
        camel_case(&format!("_{}_entry", self.name))
    }

    pub(super) fn is_repeated(&self) -> bool {
        self.label == Some(Label::Repeated) || matches!(self.ty, Type::Map(..))
    }

    pub(super) fn option(&self, name: &str) -> Option<&Value> {
        self.options.iter().find(|it| it.is(name)).map(|it| &it.value)
    }

    fn implied(&self) -> Option<Cow<'_, Message>> {
        let part = |name: &str, number, ty: &String| Self {
            label: None,
            ty: Type::Named(ty.clone()),
            name: name.to_owned(),
            number,
            options: Vec::new(),
        };
        match &self.ty {
            Type::Named(_) => None,
            Type::Group(body) => Some(Cow::Borrowed(body)),
            Type::Map(key, value) => Some(Cow::Owned(Message {
                name: self.entry_name(),
                options: vec![Setting::new("map_entry", Value::Word("true".to_owned()))],
                fields: vec![part("key", 1, key), part("value", 2, value)],
                ..Message::default()
            })),
        }
    }
}

impl Setting {
    pub(super) fn new(name: &str, value: Value) -> Self {
        Self { path: vec![Key::Field(name.to_owned())], value }
    }

    pub(super) fn is(&self, name: &str) -> bool {
        matches!(&self.path[..], [Key::Field(own)] if own == name)
    }
}

pub(super) fn scalar(name: &str) -> Option<Scalar> {
    SCALARS.iter().find(|it| it.0 == name).map(|it| it.1)
}

pub(super) fn scalar_name(scalar: Scalar) -> Option<&'static str> {
    SCALARS.iter().find(|it| it.1 == scalar).map(|it| it.0)
}

/// A field's default name in JSON.
pub(super) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut result = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        result.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        result.extend(letters);
    }
    result
}

pub(super) fn is_identifier(word: &str) -> bool {
    word.starts_with(|first: char| !first.is_ascii_digit())
        && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Reads a decimal, octal or hexadecimal literal.
pub(super) fn integer(word: &str) -> Option<i128> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    let magnitude = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => u64::from_str_radix(&digits[2..], 16),
        [b'0', ..] => u64::from_str_radix(digits, 8),
        _ => digits.parse(),
    };
    Some(sign * i128::from(magnitude.ok()?))
}
