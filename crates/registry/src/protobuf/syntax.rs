//! The syntax tree of a `.proto` file. Names are as written, and comments are gone.

use std::borrow::Cow;

use get_size2::GetSize;
pub(super) use prost_types::field_descriptor_proto::{Label, Type as Scalar};

/// How deep messages nest in a file, and how deep the value of an option nests. Every recursion over the tree relies on it.
pub(super) const NESTING_MAX: usize = 32;
/// The most bytes of a name with its package. Normalized text repeats it for each field of that type.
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
pub(super) struct ProtoFile {
    pub syntax: Option<ProtoSyntax>,
    /// The package, which is empty if the file has none.
    pub package: String,
    pub imports: Vec<(ImportKind, String)>,
    /// The file's options, messages, enums and `extend` blocks. It has no name and no fields.
    pub top: MessageDecl,
    pub services: Vec<ServiceDecl>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, GetSize)]
pub(super) enum ProtoSyntax {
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
pub(super) struct MessageDecl {
    pub(crate) visibility: Option<Visibility>,
    pub name: String,
    /// There is one list for each statement, here and in `extensions`.
    pub reserved: Vec<Vec<Reservation>>,
    pub options: Vec<OptionDecl>,
    pub fields: Vec<FieldDecl>,
    pub(crate) oneofs: Vec<FieldBlock>,
    pub extensions: Vec<Vec<Reservation>>,
    pub(crate) extends: Vec<FieldBlock>,
    pub messages: Vec<MessageDecl>,
    pub(crate) enums: Vec<EnumDecl>,
}

/// A `oneof`, or an `extend` of the message `name`.
#[derive(Debug, Clone, Default, GetSize)]
pub(super) struct FieldBlock {
    pub name: String,
    pub options: Vec<OptionDecl>,
    pub fields: Vec<FieldDecl>,
}

#[derive(Debug, Clone, GetSize)]
pub(super) struct FieldDecl {
    #[get_size(ignore)]
    pub label: Option<Label>,
    pub ty: FieldType,
    pub name: String,
    pub number: i32,
    /// The options, including `default` and `json_name`, which only look like options.
    pub options: Vec<OptionDecl>,
}

#[derive(Debug, Clone, GetSize)]
pub(super) enum FieldType {
    /// A scalar, a message or an enum.
    Named(String),
    Map(String, String),
    Group(Box<MessageDecl>),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, GetSize)]
pub(super) enum Reservation {
    /// A range that includes both ends.
    Range(i32, i32),
    Name(String),
}

#[derive(Debug, Clone, Default, GetSize)]
pub(super) struct EnumDecl {
    pub(crate) visibility: Option<Visibility>,
    pub name: String,
    pub reserved: Vec<Vec<Reservation>>,
    pub options: Vec<OptionDecl>,
    pub(crate) constants: Vec<EnumConstant>,
}

#[derive(Debug, Clone, GetSize)]
pub(super) struct EnumConstant {
    pub name: String,
    pub number: i32,
    pub options: Vec<OptionDecl>,
}

#[derive(Debug, Clone, Default, GetSize)]
pub(super) struct ServiceDecl {
    pub name: String,
    pub options: Vec<OptionDecl>,
    pub(crate) methods: Vec<MethodDecl>,
}

#[derive(Debug, Clone, GetSize)]
pub(super) struct MethodDecl {
    pub name: String,
    pub request: RpcArgument,
    pub response: RpcArgument,
    pub options: Vec<OptionDecl>,
}

#[derive(Debug, Clone, GetSize)]
pub(super) struct RpcArgument {
    pub(crate) is_stream: bool,
    pub message: String,
}

/// An option with its value.
#[derive(Debug, Clone, GetSize)]
pub(super) struct OptionDecl {
    /// The option's name, in which `(a.b).c` has two keys. It is never empty.
    pub path: Vec<OptionKey>,
    pub value: OptionValue,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, GetSize)]
pub(super) enum OptionKey {
    Field(String),
    Extension(String),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, GetSize)]
pub(super) enum OptionValue {
    /// A number, a bool or an enum constant, as written.
    Word(String),
    Text(Vec<u8>),
    Message(Vec<(OptionKey, OptionValue)>),
    /// A list, none of whose elements is a list.
    List(Vec<OptionValue>),
}

impl ProtoFile {
    pub(super) fn is_proto3(&self) -> bool {
        self.syntax == Some(ProtoSyntax::Proto3)
    }
}

impl ProtoSyntax {
    /// Each edition with its name, and its number in a descriptor.
    pub(super) const EDITIONS: [(Self, &str, i32); 2] =
        [(Self::Edition2023, "2023", 1000), (Self::Edition2024, "2024", 1001)];

    /// Returns an edition's name and number, or `None` for proto2 and proto3.
    pub(super) fn edition(syntax: Option<Self>) -> Option<(&'static str, i32)> {
        let row = Self::EDITIONS.into_iter().find(|it| Some(it.0) == syntax);
        row.map(|(_, name, number)| (name, number))
    }
}

impl MessageDecl {
    /// Returns all fields, each with the index of its oneof.
    pub(super) fn members(&self) -> impl Iterator<Item = (&FieldDecl, Option<usize>)> {
        let oneofs = self.oneofs.iter().enumerate();
        let choices =
            oneofs.flat_map(|(index, it)| it.fields.iter().map(move |field| (field, Some(index))));
        self.fields.iter().map(|field| (field, None)).chain(choices)
    }

    /// Returns the nested messages in the order of message indexes: the declared ones, then those that maps and groups imply.
    pub(super) fn nested(&self) -> impl Iterator<Item = Cow<'_, Self>> {
        let extensions = self.extends.iter().flat_map(|it| &it.fields);
        let fields = self.members().map(|(field, _)| field).chain(extensions);
        self.messages.iter().map(Cow::Borrowed).chain(fields.filter_map(FieldDecl::implied))
    }

    /// Returns the types of key and value, if this is the entry message of a map.
    pub(super) fn as_map_entry(&self) -> Option<(&str, &str)> {
        let [key, value] = &self.fields[..] else {
            return None;
        };
        let (FieldType::Named(key_type), FieldType::Named(value_type)) = (&key.ty, &value.ty)
        else {
            return None;
        };
        let is_plain = |it: &FieldDecl| matches!(it.label, None | Some(Label::Optional));
        let is_entry = self.claims_map_entry()
            && (key.number, value.number) == (1, 2)
            && (is_plain(key) && is_plain(value) && self.oneofs.is_empty())
            && scalar(key_type)
                .is_some_and(|it| !matches!(it, Scalar::Double | Scalar::Float | Scalar::Bytes));
        is_entry.then_some((key_type, value_type))
    }

    pub(super) fn claims_map_entry(&self) -> bool {
        let is_false =
            |it: &OptionDecl| matches!(&it.value, OptionValue::Word(word) if word == "false");
        self.options.iter().any(|it| it.is("map_entry") && !is_false(it))
    }
}

impl FieldDecl {
    pub(super) fn type_name(&self) -> Cow<'_, str> {
        match &self.ty {
            FieldType::Named(name) => name.into(),
            FieldType::Map(..) => self.entry_name().into(),
            FieldType::Group(body) => (&body.name).into(),
        }
    }

    /// Returns the name that protoc gives to the entry message of a map with this field's name.
    pub(super) fn entry_name(&self) -> String {
        camel_case(&format!("_{}_entry", self.name))
    }

    pub(super) fn is_repeated(&self) -> bool {
        self.label == Some(Label::Repeated) || matches!(self.ty, FieldType::Map(..))
    }

    pub(super) fn option(&self, name: &str) -> Option<&OptionValue> {
        self.options.iter().find(|it| it.is(name)).map(|it| &it.value)
    }

    fn implied(&self) -> Option<Cow<'_, MessageDecl>> {
        let part = |name: &str, number, ty: &String| Self {
            label: None,
            ty: FieldType::Named(ty.clone()),
            name: name.to_owned(),
            number,
            options: Vec::new(),
        };
        match &self.ty {
            FieldType::Named(_) => None,
            FieldType::Group(body) => Some(Cow::Borrowed(body)),
            FieldType::Map(key, value) => Some(Cow::Owned(MessageDecl {
                name: self.entry_name(),
                options: vec![OptionDecl::new("map_entry", OptionValue::Word("true".to_owned()))],
                fields: vec![part("key", 1, key), part("value", 2, value)],
                ..MessageDecl::default()
            })),
        }
    }
}

impl OptionDecl {
    pub(super) fn new(name: &str, value: OptionValue) -> Self {
        Self { path: vec![OptionKey::Field(name.to_owned())], value }
    }

    pub(super) fn is(&self, name: &str) -> bool {
        matches!(&self.path[..], [OptionKey::Field(own)] if own == name)
    }
}

pub(super) fn scalar(name: &str) -> Option<Scalar> {
    SCALARS.iter().find(|it| it.0 == name).map(|it| it.1)
}

pub(super) fn scalar_name(scalar: Scalar) -> Option<&'static str> {
    SCALARS.iter().find(|it| it.1 == scalar).map(|it| it.0)
}

/// Returns a field's default name in JSON.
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
