//! The parameters of a request (pure). Those that Confluent's registry does not know either are ignored.

use super::{Error, Result};
use crate::{record::subject, state::SubjectVersion};

/// The prefix that matches subjects in any context.
const ANY_CONTEXT: &str = ":*:";

#[derive(Debug, Default)]
pub(super) struct RestQuery {
    /// The context that a path under `/contexts/` names.
    context: Option<String>,
    /// The parameter `subject`, with its context.
    pub(super) subject: String,
    subject_prefix: Option<String>,
    /// The name of a parameter that selects by associations. Serializers send one when they look those up.
    pub(super) association_filter: Option<String>,
    pub(super) context_prefix: String,
    pub(super) format: String,
    /// The parameter `ruleType`, which filters nothing if it is empty.
    pub(super) rule_type: String,
    /// The values of `key` and `value`, paired in their order.
    pub(super) properties: Vec<(String, String)>,
    offset: usize,
    limit: Option<usize>,
    pub(super) aliases: bool,
    pub(super) deleted: bool,
    pub(super) deleted_as_negative: bool,
    pub(super) deleted_only: bool,
    pub(super) default_to_global: bool,
    pub(super) fetch_max_id: bool,
    pub(super) force: bool,
    pub(super) latest_only: bool,
    pub(super) normalize: bool,
    pub(super) permanent: bool,
    /// `referenceFormat=qualified`
    pub(super) qualifies_references: bool,
    pub(super) recursive: bool,
    pub(super) verbose: bool,
}

impl RestQuery {
    pub(super) fn parse(text: &str, context: Option<String>) -> Result<Self> {
        let mut query = Self { context, ..Self::default() };
        let mut keys = Vec::new();
        let mut values = Vec::new();
        for (name, value) in form_urlencoded::parse(text.as_bytes()) {
            let is_true = value.eq_ignore_ascii_case("true");
            let count = || match value.parse::<i64>() {
                Ok(count) => Ok(usize::try_from(count).ok()),
                Err(_) => Err(Error::bad_request(format_args!("{name} must be an integer"))),
            };
            match &*name {
                "subject" => query.subject = value.into(),
                "subjectPrefix" => query.subject_prefix = Some(value.into()),
                "format" => query.format = value.to_ascii_lowercase(),
                "contextPrefix" => query.context_prefix = value.into(),
                "ruleType" => query.rule_type = value.into(),
                "referenceFormat" if value == "qualified" => query.qualifies_references = true,
                "resourceType" | "associationType" | "lifecycle" => {
                    query.association_filter = Some(name.into())
                }
                "referenceFormat" | "findTags" if !value.is_empty() => {
                    return Err(Error::not_served(&format!("{name}={value:.100}")));
                }
                "key" => keys.push(value.into_owned()),
                "value" => values.push(value.into_owned()),
                "offset" => query.offset = count()?.unwrap_or(0),
                "limit" => query.limit = count()?,
                "aliases" => query.aliases = is_true,
                "deletedAsNegative" => query.deleted_as_negative = is_true,
                "deleted" => query.deleted = is_true,
                "deletedOnly" => query.deleted_only = is_true,
                "defaultToGlobal" => query.default_to_global = is_true,
                "fetchMaxId" => query.fetch_max_id = is_true,
                "force" => query.force = is_true,
                "latestOnly" => query.latest_only = is_true,
                "normalize" => query.normalize = is_true,
                "permanent" => query.permanent = is_true,
                "recursive" => query.recursive = is_true,
                "verbose" => query.verbose = is_true,
                _ => {}
            }
        }
        query.properties = keys.into_iter().zip(values).collect();
        query.subject = query.qualify(&query.subject);
        Ok(query)
    }

    /// Puts a subject of the request into the context of the path. A context may come without its last colon.
    pub(super) fn qualify(&self, name: &str) -> String {
        let context = self.context.as_deref().unwrap_or_default();
        let name = subject::qualify(context, name);
        if name.starts_with(":.") && subject::context(&name).is_empty() {
            return subject::context_named(&name);
        }
        name.into()
    }

    /// Returns the filter for `subjectPrefix`. If neither that nor the path names a context, `default` holds.
    pub(super) fn prefix(&self, default: ContextScope) -> impl Fn(&str) -> bool + use<> {
        let prefix = match (&self.subject_prefix, &self.context, default) {
            (Some(prefix), ..) => prefix,
            (None, None, ContextScope::All) => ANY_CONTEXT,
            (None, ..) => "",
        };
        let (is_anywhere, prefix) = match prefix.strip_prefix(ANY_CONTEXT) {
            Some(rest) => (true, rest.to_owned()),
            None => (false, self.qualify(prefix)),
        };
        move |name| {
            let ((context, rest), (wanted, start)) =
                (subject::split(name), subject::split(&prefix));
            (is_anywhere || context == wanted) && rest.starts_with(start)
        }
    }

    /// Whether `deleted` lets the request see a version.
    pub(super) fn sees(&self, version: &SubjectVersion) -> bool {
        self.deleted || !version.is_deleted
    }

    pub(super) fn page<T>(&self, items: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
        items.skip(self.offset).take(self.limit.unwrap_or(usize::MAX))
    }
}

#[derive(Clone, Copy)]
pub(super) enum ContextScope {
    Default,
    All,
}
