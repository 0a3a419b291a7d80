//! The routes under `/schemas` (pure).

use std::collections::HashMap;

use super::{
    Error, RestCall, RestReply, Result,
    entry::entry,
    error::RestCode,
    query::ContextScope,
    route::{RestRoute, SchemaKey, SchemaView},
};
use crate::{
    record::{fields::JsonFields, subject},
    state::StoredSchema,
};

/// The most entries of `/schemas`.
const LIST_MAX: usize = 1000;

impl<'a> RestCall<'a> {
    pub(super) fn schemas(&self) -> RestReply {
        let has_prefix = self.query.prefix(ContextScope::Default);
        let mut aliases: HashMap<&str, Vec<&str>> = HashMap::new();
        for (name, target) in self.state.aliases().take_while(|_| self.query.aliases) {
            if has_prefix(name) && self.shows(name) {
                aliases.entry(target).or_default().push(name);
            }
        }
        let is_listed = |name| (has_prefix(name) || aliases.contains_key(name)) && self.shows(name);
        let subjects = self.state.subjects().filter(|(name, _)| is_listed(*name));
        let versions = subjects.flat_map(|(name, subject)| {
            let seen = || subject.versions().filter(|it| self.query.sees(it));
            let latest = seen().next_back().filter(|_| self.query.latest_only);
            let lowest = latest.map_or(0, |it| it.number);
            seen().filter(move |it| lowest <= it.number).map(move |it| (name, it))
        });
        let rule_type = &self.query.rule_type;
        let versions = versions.filter(|(_, version)| {
            let rules = version.schema.content.rules.as_deref();
            rule_type.is_empty() || rules.is_some_and(|it| it.has_executor(rule_type))
        });
        let page = self.query.page(versions).take(LIST_MAX);
        let entries = page.map(|(name, it)| entry(name, it).with("aliases", aliases.get(name)));
        RestReply::of(entries.collect::<Vec<_>>())
    }

    pub(super) fn schema(&self, key: SchemaKey, view: SchemaView) -> Result<RestReply> {
        let ids = self.ids(key);
        if ids.is_empty() {
            return Err(match key {
                SchemaKey::Id(id) => {
                    RestCode::SchemaNotFound.because(format_args!("Schema {id} not found"))
                }
                SchemaKey::Guid(_) => Error::schema_not_found(),
            });
        }
        let grant = self.authorize_schema(&ids)?;
        let schema = &*grant.version.schema;
        let uses = self.state.uses(&schema.id);
        let uses = uses.filter(|(name, version)| self.query.sees(version) && self.shows(name));
        Ok(match view {
            SchemaView::Entry => {
                let mut entry = self.entry(grant.subject, grant.version)?;
                entry.take("id");
                let highest = self.state.highest_id(&schema.id.context);
                RestReply::of(entry.with("maxId", self.query.fetch_max_id.then_some(highest)))
            }
            SchemaView::Text => RestReply::text(self.text(schema)?),
            SchemaView::Subjects => {
                let mut names: Vec<_> = uses.map(|(name, _)| name).collect();
                names.dedup();
                self.page(names.into_iter())
            }
            SchemaView::Versions => self.page(uses.map(|(name, version)| {
                let fields = JsonFields::default().with("subject", name);
                fields.with("version", version.number)
            })),
            SchemaView::Ids => {
                let readable = ids.iter().filter(|it| self.grant(&[**it]).is_some());
                self.page(readable.map(|it| {
                    let context = subject::context_name(&it.id.context);
                    JsonFields::default().with("context", context).with("id", it.id.number)
                }))
            }
        })
    }

    /// Whether the route requests a schema that the state has, and that the principal may read.
    pub(super) fn is_known(&self, route: &RestRoute) -> bool {
        self.known_schema(route).is_some()
    }

    /// Whether the schema is known, needs no parser, and would be the same in a newer state.
    pub(super) fn is_final(&self, route: &RestRoute) -> bool {
        self.known_schema(route).is_some_and(|schema| {
            // A subject without a context may yet turn out to have the id in another context.
            let name = self.state.follow_alias(&self.query.subject);
            let is_certain = name.is_empty()
                || !subject::context(name).is_empty()
                || self.state.version_in(&schema.id, name).is_some();
            // The request's context may yet turn out to have the GUID, with references of its own.
            let is_own = self.is_in_context(schema) || schema.content.references.is_empty();
            is_certain && is_own && !self.is_formatted(schema)
        })
    }

    fn is_in_context(&self, schema: &StoredSchema) -> bool {
        &*schema.id.context == subject::context(self.state.follow_alias(&self.query.subject))
    }

    fn known_schema(&self, route: &RestRoute) -> Option<&'a StoredSchema> {
        let RestRoute::Schema(key, SchemaView::Entry | SchemaView::Text) = route else {
            return None;
        };
        Some(&self.grant(&self.ids(*key))?.version.schema)
    }

    /// Returns the schemas that the key names. A GUID may have several ids, and those of the request's context come first.
    fn ids(&self, key: SchemaKey) -> Vec<&'a StoredSchema> {
        match key {
            SchemaKey::Id(id) => {
                Vec::from_iter(self.state.by_id(id, &self.query.subject).map(|it| &**it))
            }
            SchemaKey::Guid(guid) => {
                let mut ids: Vec<_> = self.state.with_guid(guid).map(|it| &**it).collect();
                ids.sort_by_key(|it| !self.is_in_context(it));
                ids
            }
        }
    }
}
