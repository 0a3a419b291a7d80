//! The types of a set of files, with every name resolved. They form a tree of scopes, kept in one vector.

use std::collections::BTreeMap;
use std::iter::successors;
use std::ops::Index;

use get_size2::GetSize;

use super::features::FeatureSet;
use super::syntax::{
    self, FieldDecl, FieldType, Label, MessageDecl, NAME_SIZE_MAX, ProtoFile, Reservation, Scalar,
};
use crate::source::{InvalidInput, Result};

pub(super) type ScopeId = usize;

const ROOT: ScopeId = 0;

#[derive(Debug, GetSize)]
pub(super) struct TypeTree {
    scopes: Vec<TypeScope>,
    /// The package of the first file.
    package: ScopeId,
}

/// A package, a message or an enum.
#[derive(Debug, Default, GetSize)]
pub(super) struct TypeScope {
    /// The full name, without a leading dot.
    pub name: String,
    pub role: ScopeRole,
    /// The index of the declaring file.
    pub file: usize,
    parent: Option<ScopeId>,
    children: BTreeMap<String, ScopeId>,
    /// The nested messages, by message index. A package lists only the messages of the first file.
    messages: Vec<ScopeId>,
    /// The extensions that are declared here, by their short names, with the extended message.
    extensions: BTreeMap<String, (ScopeId, LinkedField)>,
    /// A message's fields and extensions, or an enum's constants. They are sorted by number, which may repeat.
    pub fields: Vec<LinkedField>,
    /// Indexes of `fields`, sorted by name.
    by_name: Vec<usize>,
    pub(crate) oneofs: Vec<String>,
    pub(crate) required_count: usize,
    /// The ranges of numbers that extensions may have, sorted. Both ends belong to a range.
    pub(crate) extension_ranges: Vec<(i32, i32)>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, GetSize)]
pub(super) enum ScopeRole {
    #[default]
    Package,
    Message,
    MapEntry,
    Enum,
}

#[derive(Debug, Clone, GetSize)]
pub(super) struct LinkedField {
    /// The field's name, which for an extension is its full name.
    pub name: String,
    pub number: i32,
    pub kind: FieldKind,
    pub(crate) presence: Presence,
    pub(crate) is_extension: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, GetSize)]
pub(super) enum FieldKind {
    Scalar(#[get_size(ignore)] Scalar),
    Enum(ScopeId),
    Message(ScopeId),
    Group(ScopeId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, GetSize)]
pub(super) enum Presence {
    /// The field has no label, so a zero is the same as no value.
    Implicit,
    Optional,
    /// The field is required, and has this rank among the message's required fields.
    Required(usize),
    Repeated,
    /// The field belongs to the oneof with this index.
    Oneof(usize),
}

impl TypeTree {
    /// Resolves the names in `files`, each of which sees the types of all. Fails for a type that is unknown or declared twice.
    pub(super) fn link(files: &[&ProtoFile]) -> Result<Self> {
        let mut types = Self::default();
        let mut packages = Vec::new();
        for (index, file) in files.iter().enumerate() {
            let mut package = ROOT;
            for name in file.package.split_terminator('.') {
                package = match types[package].children.get(name) {
                    Some(&known) if types[known].role == ScopeRole::Package => known,
                    _ => types.add(package, name, ScopeRole::Package, index)?,
                };
            }
            types.declare(package, &file.top, index)?;
            packages.push(package);
        }
        for (file, &package) in files.iter().zip(&packages) {
            types.define(package, &file.top, FeatureSet::of(file))?;
            for method in file.services.iter().flat_map(|it| &it.methods) {
                types.resolve_message(package, &method.request.message)?;
                types.resolve_message(package, &method.response.message)?;
            }
        }
        types.package = packages.first().copied().unwrap_or(ROOT);
        types.scopes.iter_mut().for_each(TypeScope::sort);
        Ok(types)
    }

    /// Returns the package of the first file.
    pub(super) fn package(&self) -> ScopeId {
        self.package
    }

    /// Returns the messages of the first file, at every depth.
    pub(super) fn own_messages(&self) -> impl Iterator<Item = ScopeId> {
        (0..self.scopes.len())
            .filter(|&id| self[id].file == 0 && self[id].role == ScopeRole::Message)
    }

    /// Returns each message of the first file that a record can have, with its index among its siblings, sorted by name.
    pub(super) fn indexed_messages(&self) -> Vec<(&str, usize)> {
        let all = self.scopes.iter().flat_map(|it| it.messages.iter().enumerate());
        let all = all.filter(|(_, id)| self[**id].role == ScopeRole::Message);
        let mut all = Vec::from_iter(all.map(|(index, id)| (&*self[*id].name, index)));
        all.sort_unstable();
        all
    }

    pub(super) fn at(&self, indexes: &[u32]) -> Option<ScopeId> {
        let nested = |id: ScopeId, index: &u32| self[id].messages.get(*index as usize).copied();
        indexes.iter().try_fold(self.package, nested).filter(|_| !indexes.is_empty())
    }

    pub(super) fn indexes_of(&self, name: &str) -> Option<Vec<u32>> {
        let mut id = self.resolve_message(self.package, name).ok()?;
        let mut indexes = Vec::new();
        while id != self.package {
            let parent = self[id].parent?;
            let index = self[parent].messages.iter().position(|it| *it == id)?;
            indexes.insert(0, u32::try_from(index).ok()?);
            id = parent;
        }
        Some(indexes)
    }

    /// Returns a type's name without its package.
    pub(super) fn local_name(&self, id: ScopeId) -> &str {
        let package = self.outwards(id).find(|&it| self[it].role == ScopeRole::Package);
        self[id].name[self[package.unwrap_or(ROOT)].name.len()..].trim_start_matches('.')
    }

    pub(super) fn by_full_name(&self, name: &str) -> Option<ScopeId> {
        self.descend(ROOT, name)
    }

    /// Returns the scope that a linked file declares as `name` in `parent`.
    pub(super) fn child(&self, parent: ScopeId, name: &str) -> ScopeId {
        self.descend(parent, name).unwrap_or(parent)
    }

    /// Returns the type that `name` means in `scope`.
    pub(super) fn resolve(&self, scope: ScopeId, name: &str) -> Result<FieldKind> {
        let named = |outer, name: &str| {
            let id = self.descend(outer, name)?;
            match self[id].role {
                ScopeRole::Package => None,
                ScopeRole::Enum => Some(FieldKind::Enum(id)),
                ScopeRole::Message | ScopeRole::MapEntry => Some(FieldKind::Message(id)),
            }
        };
        let kind =
            syntax::scalar(name).map(FieldKind::Scalar).or_else(|| self.search(scope, name, named));
        kind.ok_or_else(|| {
            InvalidInput::new(format_args!(
                "unknown type '{name}' in '{}': an imported one needs a reference whose name is the import's path",
                self[scope].name
            ))
        })
    }

    pub(super) fn resolve_message(&self, scope: ScopeId, name: &str) -> Result<ScopeId> {
        match self.resolve(scope, name)? {
            FieldKind::Message(id) => Ok(id),
            _ => Err(InvalidInput::new(format_args!("'{name}' is not a message"))),
        }
    }

    /// Returns the extension that `name` means in `scope`, with the extended message.
    pub(super) fn resolve_extension(
        &self,
        scope: ScopeId,
        name: &str,
    ) -> Option<&(ScopeId, LinkedField)> {
        self.search(scope, name, |outer, name| {
            let (path, last) = name.rsplit_once('.').unwrap_or(("", name));
            self[self.descend(outer, path)?].extensions.get(last)
        })
    }

    pub(super) fn declared(&self, scope: ScopeId, name: &str) -> Option<&LinkedField> {
        let extension = || Some(&self[scope].extensions.get(name)?.1);
        let field = self[scope].field_named(name).filter(|it| !it.is_extension);
        field.or_else(extension)
    }

    /// Returns the kind as a descriptor has it: there a message is no group just because its features encode it as one.
    pub(super) fn kind_of(&self, scope: ScopeId, field: &FieldDecl) -> Result<FieldKind> {
        Ok(match (self.resolve(scope, &field.type_name())?, &field.ty) {
            (FieldKind::Message(id), FieldType::Group(_)) => FieldKind::Group(id),
            (kind, _) => kind,
        })
    }

    /// Tries `scope`, then each scope around it. A leading dot skips to the root.
    fn search<T>(
        &self,
        scope: ScopeId,
        name: &str,
        find: impl Fn(ScopeId, &str) -> Option<T>,
    ) -> Option<T> {
        let (start, name) = name.strip_prefix('.').map_or((scope, name), |name| (ROOT, name));
        self.outwards(start).find_map(|id| find(id, name))
    }

    fn outwards(&self, scope: ScopeId) -> impl Iterator<Item = ScopeId> {
        successors(Some(scope), |&id| self[id].parent)
    }

    pub(super) fn descend(&self, scope: ScopeId, path: &str) -> Option<ScopeId> {
        path.split_terminator('.').try_fold(scope, |id, name| self[id].children.get(name).copied())
    }

    fn declare(&mut self, scope: ScopeId, body: &MessageDecl, file: usize) -> Result<()> {
        for message in body.nested() {
            let role =
                if message.claims_map_entry() { ScopeRole::MapEntry } else { ScopeRole::Message };
            let id = self.add(scope, &message.name, role, file)?;
            if role == ScopeRole::MapEntry && message.as_map_entry().is_none() {
                let name = &self[id].name;
                return Err(InvalidInput::new(format_args!(
                    "the map '{name}' needs a key that is an integer, a bool or a string, and a value"
                )));
            }
            if file == 0 {
                self.scopes[scope].messages.push(id);
            }
            self.declare(id, &message, file)?;
        }
        for item in &body.enums {
            let id = self.add(scope, &item.name, ScopeRole::Enum, file)?;
            self.scopes[id].fields.extend(item.constants.iter().map(|constant| LinkedField {
                name: constant.name.clone(),
                number: constant.number,
                kind: FieldKind::Enum(id),
                presence: Presence::Optional,
                is_extension: false,
            }));
        }
        Ok(())
    }

    fn add(&mut self, outer: ScopeId, name: &str, role: ScopeRole, file: usize) -> Result<ScopeId> {
        let id = self.scopes.len();
        let full_name = self.full_name(outer, name)?;
        if self.scopes[outer].children.insert(name.to_owned(), id).is_some() {
            return Err(InvalidInput::new(format_args!("'{full_name}' is declared twice")));
        }
        self.scopes.push(TypeScope {
            name: full_name,
            role,
            file,
            parent: Some(outer),
            ..TypeScope::default()
        });
        Ok(id)
    }

    fn full_name(&self, parent: ScopeId, name: &str) -> Result<String> {
        let name =
            if parent == ROOT { name.to_owned() } else { format!("{}.{name}", self[parent].name) };
        if NAME_SIZE_MAX < name.len() {
            return Err(InvalidInput::new(format_args!(
                "a name is longer than {NAME_SIZE_MAX} bytes: {name}"
            )));
        }
        Ok(name)
    }

    /// Returns the kind as the wire has it. The entries and the values of a map always have a length.
    fn wire_kind(&self, scope: ScopeId, field: &FieldDecl, outer: FeatureSet) -> Result<FieldKind> {
        let is_in_map =
            |id: ScopeId| [scope, id].iter().any(|it| self[*it].role == ScopeRole::MapEntry);
        let is_delimited = outer.with(&field.options).is_delimited;
        Ok(match self.kind_of(scope, field)? {
            FieldKind::Message(id) if is_delimited && !is_in_map(id) => FieldKind::Group(id),
            kind => kind,
        })
    }

    fn define(&mut self, id: ScopeId, body: &MessageDecl, features: FeatureSet) -> Result<()> {
        for (field, oneof) in body.members() {
            let kind = self.wire_kind(id, field, features)?;
            let label = field.label.or(features.with(&field.options).label);
            let scope = &mut self.scopes[id];
            let presence = match (oneof, label) {
                (Some(index), _) => Presence::Oneof(index),
                _ if field.is_repeated() => Presence::Repeated,
                (_, Some(Label::Required)) => Presence::Required(scope.required_count),
                (_, Some(_)) => Presence::Optional,
                (_, None) => Presence::Implicit,
            };
            scope.required_count += usize::from(matches!(presence, Presence::Required(_)));
            scope.fields.push(LinkedField {
                name: field.name.clone(),
                number: field.number,
                kind,
                presence,
                is_extension: false,
            });
        }
        self.scopes[id].oneofs.extend(body.oneofs.iter().map(|it| it.name.clone()));
        for item in body.extensions.iter().flatten() {
            if let Reservation::Range(first, last) = *item {
                self.scopes[id].extension_ranges.push((first, last));
            }
        }
        for block in &body.extends {
            let extended = self.resolve_message(id, &block.name)?;
            for field in &block.fields {
                let extension = LinkedField {
                    name: self.full_name(id, &field.name)?,
                    number: field.number,
                    kind: self.wire_kind(id, field, features)?,
                    presence: if field.is_repeated() {
                        Presence::Repeated
                    } else {
                        Presence::Optional
                    },
                    is_extension: true,
                };
                self.scopes[extended].fields.push(extension.clone());
                self.scopes[id].extensions.insert(field.name.clone(), (extended, extension));
            }
        }
        body.nested().try_for_each(|message| {
            let features = features.with(&message.options);
            self.define(self.child(id, &message.name), &message, features)
        })
    }
}

impl Default for TypeTree {
    fn default() -> Self {
        Self { scopes: vec![TypeScope::default()], package: ROOT }
    }
}

impl Index<ScopeId> for TypeTree {
    type Output = TypeScope;

    fn index(&self, id: ScopeId) -> &TypeScope {
        &self.scopes[id]
    }
}

impl TypeScope {
    /// Returns the first field with this number.
    #[inline(always)]
    pub(super) fn field(&self, number: i32) -> Option<&LinkedField> {
        let index = self.fields.partition_point(|it| it.number < number);
        self.fields.get(index).filter(|it| it.number == number)
    }

    pub(super) fn field_named(&self, name: &str) -> Option<&LinkedField> {
        let rank = self.by_name.binary_search_by_key(&name, |&index| &self.fields[index].name);
        Some(&self.fields[self.by_name[rank.ok()?]])
    }

    fn sort(&mut self) {
        // The names decide among aliases, so that the order of declarations does not.
        self.fields.sort_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name)));
        self.extension_ranges.sort_unstable();
        self.by_name = (0..self.fields.len()).collect();
        self.by_name.sort_by_key(|&index| &self.fields[index].name);
    }
}

impl FieldKind {
    /// Returns the scope of the message or the enum, or `None` for a scalar.
    pub(super) fn id(self) -> Option<ScopeId> {
        match self {
            Self::Scalar(_) => None,
            Self::Enum(id) | Self::Message(id) | Self::Group(id) => Some(id),
        }
    }
}
