//! The rules of protoc that a new file must keep. Confluent's registry has stored files that break them, so the parser does not apply them.
//!
//! Two rules are left out, because clients rely on that: an option may be unknown, and an import that nothing uses may be missing.

use std::collections::HashSet;
use std::fmt::Display;

use super::features::FeatureSet;
use super::options::{self, Misfit, OptionTarget};
use super::syntax::{
    EnumDecl, FieldDecl, MessageDecl, OptionDecl, OptionKey, OptionValue, ProtoFile, Reservation,
    Scalar,
};
use super::types::{FieldKind, ScopeId, TypeTree};
use super::wire::WireType;
use crate::source::{InvalidInput, Result};

/// The field numbers that Protobuf keeps for itself.
const INTERNAL_NUMBERS: std::ops::Range<i32> = 19_000..20_000;

/// Checks `file`, which must be the first of those in `types`.
pub(super) fn check(file: &ProtoFile, types: &TypeTree) -> Result<()> {
    let scope = ScopeChecker {
        types,
        id: types.package(),
        is_proto3: file.is_proto3(),
        features: FeatureSet::of(file),
    };
    scope.options(OptionTarget::File, &file.top.options)?;
    scope.declarations(&file.top, file.services.iter().map(|it| &*it.name))?;
    for service in &file.services {
        scope.unique(service.methods.iter().map(|it| &*it.name))?;
        scope.options(OptionTarget::Service, &service.options)?;
        let mut methods = service.methods.iter();
        methods.try_for_each(|it| scope.options(OptionTarget::Method, &it.options))?;
    }
    Ok(())
}

/// The checker of the declarations in the scope `id`.
#[derive(Clone, Copy)]
struct ScopeChecker<'a> {
    types: &'a TypeTree,
    id: ScopeId,
    is_proto3: bool,
    features: FeatureSet,
}

/// Numbers and names that no field or constant may have.
struct ReservedSet<'a> {
    /// The ranges are sorted, and do not overlap.
    ranges: Vec<(i32, i32)>,
    names: HashSet<&'a str>,
}

impl ScopeChecker<'_> {
    /// Checks a scope, whose further names are `others`. An enum's constants belong to the scope around the enum, as in C++.
    fn declarations<'n>(
        self,
        parent: &'n MessageDecl,
        others: impl Iterator<Item = &'n str>,
    ) -> Result<()> {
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

    fn message(self, message: &MessageDecl) -> Result<()> {
        if self.is_proto3 && !message.extensions.is_empty() {
            return self.refuse("has a range of extensions, which proto3 lacks");
        }
        self.options(OptionTarget::Message, &message.options)?;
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
            self.options(OptionTarget::Oneof, &oneof.options)?;
        }
        let fields = message.members().map(|(field, _)| &*field.name);
        self.declarations(message, fields.chain(message.oneofs.iter().map(|it| &*it.name)))
    }

    fn extension(self, extended: ScopeId, field: &FieldDecl) -> Result<()> {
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

    fn field(self, field: &FieldDecl) -> Result<()> {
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
                value if option.is("json_name") => {
                    (matches!(value, OptionValue::Text(_)), "json_name")
                }
                OptionValue::Word(word) if option.is("packed") => {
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
        self.options(OptionTarget::Field, &field.options)
    }

    fn is_of(self, kind: FieldKind, value: &OptionValue) -> bool {
        match (kind, value) {
            (FieldKind::Scalar(Scalar::String | Scalar::Bytes), OptionValue::Text(_)) => true,
            // Any word passes, because Confluent's printer leaves out the quotes around a default of bytes.
            (FieldKind::Scalar(Scalar::Bytes), OptionValue::Word(_)) => true,
            (FieldKind::Scalar(scalar), OptionValue::Word(word)) => options::is_value(scalar, word),
            (FieldKind::Enum(id), OptionValue::Word(word)) => {
                self.types[id].field_named(word).is_some()
            }
            _ => false,
        }
    }

    fn enumeration(self, item: &EnumDecl) -> Result<()> {
        let inside = Self { id: self.types.child(self.id, &item.name), ..self };
        self.options(OptionTarget::Enum, &item.options)?;
        let is_true =
            |it: &OptionDecl| matches!(&it.value, OptionValue::Word(word) if word == "true");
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
            self.options(OptionTarget::EnumValue, &constant.options)?;
        }
        // The zero may be anywhere. protoc wants it first, but normalized text has negative numbers before it.
        match self.features.with(&item.options).is_closed {
            true if numbers.is_empty() => inside.refuse("has no constant"),
            false if !numbers.contains(&0) => inside.refuse("has no constant that is zero"),
            _ => Ok(()),
        }
    }

    fn options(self, target: OptionTarget, options: &[OptionDecl]) -> Result<()> {
        let mut seen = HashSet::new();
        for option in options {
            let (OptionKey::Field(name) | OptionKey::Extension(name)) = &option.path[0];
            if options::misfit(self.types, self.id, target, option) == Some(Misfit::WrongType) {
                return self
                    .refuse(format_args!("gives the option {name} a value of the wrong type"));
            }
            // Custom options may be repeated, and so may `targets` and `edition_defaults`.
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
    ) -> Result<ReservedSet<'n>> {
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
            None => Ok(ReservedSet { ranges, names }),
        }
    }

    fn exclude(self, excluded: &ReservedSet<'_>, name: &str, number: i32) -> Result<()> {
        let ranges = &excluded.ranges;
        let range = ranges.get(ranges.partition_point(|it| it.1 < number));
        if excluded.names.contains(name) || range.is_some_and(|it| it.0 <= number) {
            return self
                .refuse(format_args!("has '{name} = {number}', whose name or number is reserved"));
        }
        Ok(())
    }

    fn unique<'n>(self, mut names: impl Iterator<Item = &'n str>) -> Result<()> {
        let mut seen = HashSet::new();
        match names.find(|name| !seen.insert(*name)) {
            Some(name) => self.refuse(format_args!("declares '{name}' twice")),
            None => Ok(()),
        }
    }

    fn refuse<T>(self, fault: impl Display) -> Result<T> {
        Err(if self.id == self.types.package() {
            InvalidInput::new(format_args!("the file {fault}"))
        } else {
            InvalidInput::new(format_args!("'{}' {fault}", self.types[self.id].name))
        })
    }
}
