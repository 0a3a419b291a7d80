//! The normal form of a file: full type names, `map<>` for entry messages, and one order wherever order has no meaning.
//!
//! Messages keep their order, because records name them by index.

use std::collections::{BTreeMap, HashMap};
use std::mem::take;

use super::options::{self, OptionTarget};
use super::syntax::{
    EnumDecl, FieldBlock, FieldDecl, FieldType, Label, MessageDecl, OptionDecl, OptionKey,
    OptionValue, ProtoFile, ProtoSyntax, Reservation, camel_case, scalar,
};
use super::types::{ScopeId, TypeTree};

pub(super) fn file(file: &ProtoFile, types: &TypeTree) -> ProtoFile {
    let mut file = file.clone();
    let scope = ScopeNormalizer { types, id: types.package() };
    // The normal form always names its syntax, because a descriptor does not tell whether the text named proto2.
    file.syntax.get_or_insert(ProtoSyntax::Proto2);
    file.imports.sort();
    file.imports.dedup();
    scope.options(OptionTarget::File, &mut file.top.options);
    scope.declarations(&mut file.top);
    for service in &mut file.services {
        scope.options(OptionTarget::Service, &mut service.options);
        for method in &mut service.methods {
            scope.qualify(&mut method.request.message);
            scope.qualify(&mut method.response.message);
            scope.options(OptionTarget::Method, &mut method.options);
        }
    }
    file
}

/// The normalizer of the declarations in the scope `id`.
#[derive(Clone, Copy)]
struct ScopeNormalizer<'a> {
    types: &'a TypeTree,
    id: ScopeId,
}

impl ScopeNormalizer<'_> {
    fn declarations(self, parent: &mut MessageDecl) {
        parent.messages.iter_mut().for_each(|it| self.message(it));
        parent.enums.iter_mut().for_each(|it| self.enumeration(it));
        let mut extends: BTreeMap<String, Vec<FieldDecl>> = BTreeMap::new();
        for mut block in take(&mut parent.extends).into_iter().filter(|it| !it.fields.is_empty()) {
            self.qualify(&mut block.name);
            extends.entry(block.name).or_default().extend(block.fields);
        }
        for (name, mut fields) in extends {
            self.fields(&mut fields);
            parent.extends.push(FieldBlock { name, fields, ..FieldBlock::default() });
        }
        parent.extends.sort_by_key(first_number);
    }

    fn message(self, message: &mut MessageDecl) {
        let inside = Self { id: self.types.child(self.id, &message.name), ..self };
        one_per_statement(&mut message.reserved);
        one_per_statement(&mut message.extensions);
        inside.options(OptionTarget::Message, &mut message.options);
        inside.fields(&mut message.fields);
        message.oneofs.retain(|it| !it.fields.is_empty());
        for oneof in &mut message.oneofs {
            inside.options(OptionTarget::Oneof, &mut oneof.options);
            inside.fields(&mut oneof.fields);
        }
        message.oneofs.sort_by_key(first_number);
        inside.declarations(message);
        inside.fold_maps(message);
    }

    /// Replaces each entry message that `map<>` would imply.
    fn fold_maps(self, message: &mut MessageDecl) {
        let is_bare = |it: &&MessageDecl| {
            it.messages.is_empty() && it.enums.is_empty() && it.extends.is_empty()
        };
        let entries = message.messages.iter().filter(is_bare).filter_map(|it| {
            let (key, value) = it.as_map_entry()?;
            Some((it.name.clone(), Some(FieldType::Map(key.to_owned(), value.to_owned()))))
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

    fn fields(self, fields: &mut [FieldDecl]) {
        fields.sort_by_key(|it| it.number);
        for field in fields {
            let json_name = OptionValue::Text(camel_case(&field.name).into_bytes());
            field.options.retain(|it| !(it.is("json_name") && it.value == json_name));
            let ty = scalar(&field.type_name());
            for option in field.options.iter_mut().filter(|it| it.is("default")) {
                if let OptionValue::Word(word) = &mut option.value
                    && let Some(respelled) = ty.and_then(|ty| options::respelled(ty, word))
                {
                    *word = respelled;
                }
            }
            self.options(OptionTarget::Field, &mut field.options);
            field.options.sort_by_key(|it| (it.is("json_name"), it.is("default")));
            match &mut field.ty {
                FieldType::Named(name) | FieldType::Map(_, name) => self.qualify(name),
                FieldType::Group(body) => self.message(body),
            }
        }
    }

    fn enumeration(self, item: &mut EnumDecl) {
        one_per_statement(&mut item.reserved);
        self.options(OptionTarget::Enum, &mut item.options);
        item.constants.sort_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name)));
        for constant in &mut item.constants {
            self.options(OptionTarget::EnumValue, &mut constant.options);
        }
    }

    /// Known options take the spelling that they would have after a trip through a descriptor.
    fn options(self, target: OptionTarget, options: &mut Vec<OptionDecl>) {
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

fn one_per_statement(statements: &mut Vec<Vec<Reservation>>) {
    *statements = take(statements).into_iter().flatten().map(|it| vec![it]).collect();
    statements.sort();
}

fn first_number(block: &FieldBlock) -> Option<i32> {
    block.fields.first().map(|it| it.number)
}

fn sort_keys(value: &mut OptionValue) {
    match value {
        OptionValue::Word(_) | OptionValue::Text(_) => {}
        OptionValue::List(values) => values.iter_mut().for_each(sort_keys),
        OptionValue::Message(entries) => {
            entries.sort_by(|a, b| name(&a.0).cmp(name(&b.0)));
            entries.iter_mut().for_each(|(_, value)| sort_keys(value));
        }
    }
}

fn name(key: &OptionKey) -> &str {
    let (OptionKey::Field(name) | OptionKey::Extension(name)) = key;
    name
}
