//! The rules of protoc that a new file must keep. Confluent's registry has stored files that break them, so the parser does not apply them.
//!
//! Two rules are left out, because clients rely on that: an option may be unknown, and an import that nothing uses may be missing.

use std::collections::HashSet;
use std::fmt::Display;

use super::features::Features;
use super::options::{self, Misfit, Target};
use super::syntax::{Enum, Field, File, Key, Message, Reservation, Scalar, Setting, Value};
use super::types::{Id, Kind, Types};
use super::wire::WireType;
use crate::source::Invalid;

/// The field numbers that Protobuf keeps for itself.
const INTERNAL_NUMBERS: std::ops::Range<i32> = 19_000..20_000;

/// `file` is the first of those in `types`.
pub(super) fn check(file: &File, types: &Types) -> Result<(), Invalid> {
    let scope = Checker {
        types,
        id: types.package(),
        is_proto3: file.is_proto3(),
        features: Features::of(file),
    };
    scope.options(Target::File, &file.top.options)?;
    scope.declarations(&file.top, file.services.iter().map(|it| &*it.name))?;
    for service in &file.services {
        scope.unique(service.methods.iter().map(|it| &*it.name))?;
        scope.options(Target::Service, &service.options)?;
        let mut methods = service.methods.iter();
        methods.try_for_each(|it| scope.options(Target::Method, &it.options))?;
    }
    Ok(())
}

/// Checks the declarations of the scope `id`.
#[derive(Clone, Copy)]
struct Checker<'a> {
    types: &'a Types,
    id: Id,
    is_proto3: bool,
    features: Features,
}

/// Numbers and names that no field or constant may have.
struct Exclusions<'a> {
    /// Sorted. They do not overlap.
    ranges: Vec<(i32, i32)>,
    names: HashSet<&'a str>,
}

impl Checker<'_> {
    /// `others` are the further names of the scope. An enum's constants belong to the scope around the enum, as in C++.
    fn declarations<'n>(
        self,
        parent: &'n Message,
        others: impl Iterator<Item = &'n str>,
    ) -> Result<(), Invalid> {
        let nested = Vec::from_iter(parent.nested());
        let extensions = parent.extends.iter().flat_map(|it| &it.fields);
        let constants = parent.enums.iter().flat_map(|it| &it.constants);
        let mut names = Vec::from_iter(nested.iter().map(|it| &*it.name));
        others.for_each(|name| names.push(name));
        names.extend(parent.enums.iter().map(|it| &*it.name));
        names.extend(constants.map(|it| &*it.name));
        names.extend(extensions.map(|it| &*it.name));
        self.unique(names.into_iter())?;
        for block in &parent.extends {
            let extended = self.types.resolve_message(self.id, &block.name)?;
            block.fields.iter().try_for_each(|it| self.extension(extended, it))?;
        }
        parent.enums.iter().try_for_each(|it| self.enumeration(it))?;
        nested.iter().try_for_each(|message| {
            let inside = Self {
                id: self.types.child(self.id, &message.name),
                features: self.features.with(&message.options),
                ..self
            };
            inside.message(message)
        })
    }

    fn message(self, message: &Message) -> Result<(), Invalid> {
        if self.is_proto3 && !message.extensions.is_empty() {
            return self.refuse("has a range of extensions, which proto3 lacks");
        }
        self.options(Target::Message, &message.options)?;
        let excluded = self.excluded(message.reserved.iter().chain(&message.extensions))?;
        let mut numbers = HashSet::new();
        for (field, _) in message.members() {
            if !numbers.insert(field.number) {
                return self.refuse(format_args!("has the number {} twice", field.number));
            }
            self.exclude(&excluded, &field.name, field.number)?;
            self.field(field)?;
        }
        for oneof in &message.oneofs {
            if oneof.fields.is_empty() {
                return self.refuse(format_args!("has no field in the oneof '{}'", oneof.name));
            }
            self.options(Target::Oneof, &oneof.options)?;
        }
        let fields = message.members().map(|(field, _)| &*field.name);
        self.declarations(message, fields.chain(message.oneofs.iter().map(|it| &*it.name)))
    }

    fn extension(self, extended: Id, field: &Field) -> Result<(), Invalid> {
        let scope = &self.types[extended];
        let name = &field.name;
        let number = field.number;
        let ranges = &scope.extension_ranges;
        let range = ranges.get(ranges.partition_point(|it| it.1 < number));
        if range.is_none_or(|it| number < it.0) {
            return self.refuse(format_args!(
                "has the extension '{name}', but '{}' takes none with the number {number}",
                scope.name
            ));
        }
        self.field(field)
    }

    fn field(self, field: &Field) -> Result<(), Invalid> {
        let name = &field.name;
        let kind = self.types.kind_of(self.id, field)?;
        if INTERNAL_NUMBERS.contains(&field.number) {
            return self.refuse(format_args!("gives '{name}' a number from 19000 to 19999"));
        }
        let has_default = !self.is_proto3 && !field.is_repeated();
        let is_packable = field.is_repeated() && WireType::of(kind).is_number();
        for option in &field.options {
            let (is_right, key) = match &option.value {
                value if option.is("default") => {
                    (has_default && self.is_of(kind, value), "default")
                }
                value if option.is("json_name") => (matches!(value, Value::Text(_)), "json_name"),
                Value::Word(word) if option.is("packed") => {
                    (is_packable || word != "true", "packed")
                }
                _ => continue,
            };
            if !is_right {
                return self.refuse(format_args!(
                    "has an option {key} that does not fit the field '{name}'"
                ));
            }
        }
        self.options(Target::Field, &field.options)
    }

    fn is_of(self, kind: Kind, value: &Value) -> bool {
        match (kind, value) {
            (Kind::Scalar(Scalar::String | Scalar::Bytes), Value::Text(_)) => true,
            // Confluent's printer leaves out the quotes around a default of bytes.
            (Kind::Scalar(Scalar::Bytes), Value::Word(_)) => true,
            (Kind::Scalar(scalar), Value::Word(word)) => options::is_value(scalar, word),
            (Kind::Enum(id), Value::Word(word)) => self.types[id].field_named(word).is_some(),
            _ => false,
        }
    }

    fn enumeration(self, item: &Enum) -> Result<(), Invalid> {
        let inside = Self { id: self.types.child(self.id, &item.name), ..self };
        self.options(Target::Enum, &item.options)?;
        let is_true = |it: &Setting| matches!(&it.value, Value::Word(word) if word == "true");
        let has_aliases = item.options.iter().any(|it| it.is("allow_alias") && is_true(it));
        let excluded = inside.excluded(item.reserved.iter())?;
        let mut numbers = HashSet::new();
        for constant in &item.constants {
            if !numbers.insert(constant.number) && !has_aliases {
                let number = constant.number;
                return inside
                    .refuse(format_args!("has the number {number} twice, without allow_alias"));
            }
            inside.exclude(&excluded, &constant.name, constant.number)?;
            self.options(Target::EnumValue, &constant.options)?;
        }
        // protoc wants the zero first, but normalized text has negative numbers before it.
        match self.features.with(&item.options).is_closed {
            true if numbers.is_empty() => inside.refuse("has no constant"),
            false if !numbers.contains(&0) => inside.refuse("has no constant that is zero"),
            _ => Ok(()),
        }
    }

    fn options(self, target: Target, options: &[Setting]) -> Result<(), Invalid> {
        let mut seen = HashSet::new();
        for option in options {
            let (Key::Field(name) | Key::Extension(name)) = &option.path[0];
            if options::misfit(self.types, self.id, target, option) == Some(Misfit::WrongType) {
                return self
                    .refuse(format_args!("gives the option {name} a value of the wrong type"));
            }
            // Custom options may be repeated, and so may these.
            let is_single = option.is(name) && !["targets", "edition_defaults"].contains(&&**name);
            if is_single && !seen.insert(name) {
                return self.refuse(format_args!("sets the option {name} twice"));
            }
        }
        Ok(())
    }

    fn excluded<'n>(
        self,
        statements: impl Iterator<Item = &'n Vec<Reservation>>,
    ) -> Result<Exclusions<'n>, Invalid> {
        let mut ranges = Vec::new();
        let mut names = HashSet::new();
        for item in statements.flatten() {
            match *item {
                Reservation::Range(first, last) if last < first => {
                    return self
                        .refuse(format_args!("has a range that ends before its start {first}"));
                }
                Reservation::Range(first, last) => ranges.push((first, last)),
                Reservation::Name(ref name) => drop(names.insert(name.as_str())),
            }
        }
        ranges.sort_unstable();
        match ranges.windows(2).find(|pair| pair[1].0 <= pair[0].1) {
            Some(pair) => self.refuse(format_args!("has ranges that overlap at {}", pair[1].0)),
            None => Ok(Exclusions { ranges, names }),
        }
    }

    fn exclude(self, excluded: &Exclusions<'_>, name: &str, number: i32) -> Result<(), Invalid> {
        let ranges = &excluded.ranges;
        let range = ranges.get(ranges.partition_point(|it| it.1 < number));
        if excluded.names.contains(name) || range.is_some_and(|it| it.0 <= number) {
            return self
                .refuse(format_args!("has '{name} = {number}', whose name or number is reserved"));
        }
        Ok(())
    }

    fn unique<'n>(self, mut names: impl Iterator<Item = &'n str>) -> Result<(), Invalid> {
        let mut seen = HashSet::new();
        match names.find(|name| !seen.insert(*name)) {
            Some(name) => self.refuse(format_args!("declares '{name}' twice")),
            None => Ok(()),
        }
    }

    fn refuse<T>(self, fault: impl Display) -> Result<T, Invalid> {
        Err(if self.id == self.types.package() {
            Invalid::new(format_args!("the file {fault}"))
        } else {
            Invalid::new(format_args!("'{}' {fault}", self.types[self.id].name))
        })
    }
}
