//! The routes that read subjects and contexts (pure).

use std::collections::BTreeSet;

use super::{
    Error, RestCall, RestOperation, RestReply, Result, query::ContextScope, route::VersionRef,
};
use crate::{
    record::subject,
    state::{Subject, SubjectVersion},
};

/// The most other contexts that are searched, because a look-up parses its schema for each one that has the subject.
const CONTEXTS_SEARCHED_MAX: usize = 100;

impl<'a> RestCall<'a> {
    /// Lists each context whose prefix, or one of whose subjects, the principal may describe.
    pub(super) fn contexts(&self) -> RestReply {
        let is_open = |context: &str| context.is_empty() || self.shows(context);
        let mut shown = BTreeSet::new();
        if !self.state.contexts().all(is_open) {
            let names = self.state.subjects().map(|(name, _)| name);
            shown.extend(names.filter(|name| self.shows(name)).map(subject::context));
        }
        let contexts = self.state.contexts().filter(|it| is_open(it) || shown.contains(it));
        let names: BTreeSet<_> = contexts.map(subject::context_name).collect();
        self.page(names.into_iter().filter(|it| it.starts_with(&self.query.context_prefix)))
    }

    pub(super) fn subjects(&self) -> RestReply {
        let has_prefix = self.query.prefix(ContextScope::All);
        let is_listed = |subject: &Subject| match (self.query.deleted_only, self.query.deleted) {
            (true, _) => subject.has_versions() && !subject.is_live(),
            (false, true) => subject.has_versions(),
            (false, false) => subject.is_live(),
        };
        let subjects = self.state.subjects().filter(|(_, it)| is_listed(it));
        let names = subjects.map(|(name, _)| name);
        self.page(names.filter(|name| has_prefix(name) && self.shows(name)))
    }

    pub(super) fn versions(&self, name: &str) -> Result<RestReply> {
        self.authorize(RestOperation::Describe, name)?;
        let listed = |version: &SubjectVersion| match version.is_deleted {
            true if self.query.deleted_as_negative => Some(-version.number),
            false if self.query.deleted_as_negative => Some(version.number),
            is_deleted if self.query.deleted_only => is_deleted.then_some(version.number),
            _ => self.query.sees(version).then_some(version.number),
        };
        Ok(self.page(self.subject(name)?.versions().filter_map(listed)))
    }

    pub(super) fn version(&self, name: &str, selector: VersionRef) -> Result<RestReply> {
        let entry =
            self.in_any_context(name, |name| self.entry(name, self.select(name, selector)?));
        entry.map(RestReply::of)
    }

    pub(super) fn version_text(&self, name: &str, selector: VersionRef) -> Result<RestReply> {
        let text =
            self.in_any_context(name, |name| self.text(&self.select(name, selector)?.schema));
        text.map(RestReply::text)
    }

    pub(super) fn referenced_by(&self, name: &str, selector: VersionRef) -> Result<RestReply> {
        let referrers = self.state.referrers(name, self.select(name, selector)?.number);
        let referrers = referrers.filter(|id| {
            let mut uses = self.state.uses(id);
            uses.any(|(name, version)| self.query.sees(version) && self.shows(name))
        });
        let ids: BTreeSet<_> = referrers.map(|id| id.number).collect();
        Ok(self.page(ids.into_iter()))
    }

    /// Returns the newest version that has all the properties of the request.
    pub(super) fn with_metadata(&self, name: &str) -> Result<RestReply> {
        self.authorize(RestOperation::Describe, name)?;
        let version = self.subject(name)?.versions().rfind(|version| {
            let content = &version.schema.content;
            let mut wanted = self.query.properties.iter();
            self.query.sees(version)
                && content.metadata.is_some()
                && wanted.all(|(key, value)| content.property(key) == Some(value))
        });
        self.entry(name, version.ok_or_else(Error::schema_not_found)?).map(RestReply::of)
    }

    /// Returns the subject, or an error unless it has a version that the request sees.
    pub(super) fn subject(&self, name: &str) -> Result<&'a Subject> {
        let with_deleted =
            self.query.deleted || self.query.deleted_only || self.query.deleted_as_negative;
        let subject = self.state.subject(name);
        let subject = subject.filter(|it| it.is_live() || with_deleted && it.has_versions());
        subject.ok_or_else(|| Error::subject_not_found(name))
    }

    /// Returns the result of `find` for the subject. If a subject without a context has no result, returns the first result among the
    /// readable subjects of that name in other contexts.
    pub(super) fn in_any_context<T>(
        &self,
        name: &str,
        find: impl Fn(&str) -> Result<T>,
    ) -> Result<T> {
        let missing = match find(name) {
            Err(error) if error.is_not_found() && subject::context(name).is_empty() => error,
            found => return found,
        };
        let names = self.state.contexts().skip(1).map(|it| subject::qualify(it, name));
        let names = names.filter(|it| self.state.subject(it).is_some() && self.shows(it));
        let mut found = names.take(CONTEXTS_SEARCHED_MAX).filter_map(|it| find(&it).ok());
        found.next().ok_or(missing)
    }

    /// Authorizes reading the version, then finds it.
    fn select(&self, name: &str, selector: VersionRef) -> Result<&'a SubjectVersion> {
        let version = match selector {
            VersionRef::Latest => {
                self.authorize(RestOperation::Describe, name)?;
                self.subject(name)?.versions().rfind(|it| self.query.sees(it))
            }
            VersionRef::Number(number) => {
                self.authorize_version(name, number)?;
                self.subject(name)?;
                self.state.version(name, number).filter(|it| self.query.sees(it))
            }
        };
        version.ok_or_else(|| Error::version_not_found(selector))
    }
}
