//! The routes under `/config` and `/mode` (pure). A scope is a subject or a context.

use super::{
    Error, RestCall, RestOperation, RestReply, Result,
    error::RestCode,
    route::{ConfigChange, SettingAction},
};
use crate::{
    json::Json,
    record::{
        SubjectItem,
        config::{SubjectConfig, SubjectMode},
        fields::JsonFields,
        subject::{self, DEFAULT_CONTEXT, GLOBAL_CONTEXT},
    },
};

/// The maximum size of a subject's name with its context, in bytes.
const NAME_SIZE_MAX: usize = 2048;

impl<'a> RestCall<'a> {
    pub(super) fn config(
        &self,
        scope: &'a str,
        action: &SettingAction<Box<ConfigChange>>,
    ) -> Result<RestReply> {
        self.authorize_setting(scope, action)?;
        let own = self.state.subject(scope).and_then(|it| it.config.as_deref());
        // A missing level is filled in with the one that holds, because clients expect a level in every config.
        let shown = |mut config: SubjectConfig| {
            let level = self.state.config(scope).level;
            config.level = level.or(Some(self.server.compatibility));
            config.fields(SubjectConfig::LEVEL)
        };
        match action {
            SettingAction::Get if self.inherits(scope) => {
                Ok(RestReply::of(shown(self.state.config(scope))))
            }
            SettingAction::Get => match own {
                Some(own) => Ok(RestReply::of(shown(own.known.clone()))),
                None => Err(RestCode::NoConfig.because(format_args!(
                    "Subject '{scope}' does not have subject-level compatibility configured"
                ))),
            },
            SettingAction::Put(change) => {
                check_name(scope)?;
                self.check_writable(scope)?;
                let old = own.map(|it| (it.known.clone(), it.unknown.clone()));
                let (known, unknown) = old.unwrap_or_default();
                let merged = change.set.clone().or(&known).fields(SubjectConfig::LEVEL);
                let mut merged = merged.and(unknown);
                let mut echo = change.set.fields("compatibility");
                for name in &change.removed {
                    merged.take(if name == "compatibility" { SubjectConfig::LEVEL } else { name });
                    echo.set(name, Json::Null);
                }
                let mut batch = self.batch(scope);
                batch.set(SubjectItem::Config, merged)?;
                batch.reply(echo)
            }
            SettingAction::Delete => {
                self.check_writable(scope)?;
                let old = shown(own.map(|it| it.known.clone()).unwrap_or_default());
                self.unset(scope, SubjectItem::Config, own.is_some(), old)
            }
        }
    }

    pub(super) fn mode(
        &self,
        scope: &'a str,
        action: &SettingAction<SubjectMode>,
    ) -> Result<RestReply> {
        self.authorize_setting(scope, action)?;
        let own = self.state.subject(scope).and_then(|it| it.mode);
        let shown = |mode: SubjectMode| JsonFields::default().with("mode", mode.to_string());
        match action {
            SettingAction::Get if self.inherits(scope) => {
                Ok(RestReply::of(shown(self.state.mode(scope))))
            }
            SettingAction::Get => own.map(shown).map(RestReply::of).ok_or_else(|| {
                RestCode::NoMode.because(format_args!(
                    "Subject '{scope}' does not have subject-level mode configured"
                ))
            }),
            SettingAction::Put(mode) => {
                check_name(scope)?;
                let starts_import =
                    *mode == SubjectMode::Import && self.state.mode(scope) != SubjectMode::Import;
                if starts_import && !self.query.force && self.has_live_versions(scope) {
                    return Err(RestCode::NotPermitted
                        .because("Cannot import since found existing subjects"));
                }
                let mut batch = self.batch(scope);
                batch.set(SubjectItem::Mode, shown(*mode))?;
                batch.reply(shown(*mode))
            }
            SettingAction::Delete if self.query.recursive && subject::is_context(scope) => {
                let old = own.or((scope == DEFAULT_CONTEXT).then(|| self.state.mode(scope)));
                let mut batch = self.batch(scope);
                batch.remove_modes_within();
                batch.reply(old.map(shown).unwrap_or_default())
            }
            SettingAction::Delete => {
                let old = shown(own.unwrap_or(self.state.mode(scope)));
                self.unset(scope, SubjectItem::Mode, own.is_some(), old)
            }
        }
    }

    pub(super) fn check_writable(&self, scope: &str) -> Result<()> {
        match self.state.mode(scope) {
            SubjectMode::ReadWrite | SubjectMode::Import => Ok(()),
            SubjectMode::ReadOnly | SubjectMode::ReadOnlyOverride => {
                Err(wrong_mode(scope, "in read-only"))
            }
        }
    }

    fn authorize_setting<T>(&self, scope: &str, action: &SettingAction<T>) -> Result<()> {
        match action {
            SettingAction::Get => self.authorize(RestOperation::Describe, scope),
            SettingAction::Put(_) | SettingAction::Delete => {
                self.authorize(RestOperation::AlterConfigs, scope)
            }
        }
    }

    /// Whether a GET shows the setting that holds, rather than the scope's own.
    fn inherits(&self, scope: &str) -> bool {
        self.query.default_to_global || scope == DEFAULT_CONTEXT
    }

    fn unset(
        &self,
        scope: &'a str,
        item: SubjectItem,
        is_set: bool,
        old: JsonFields,
    ) -> Result<RestReply> {
        match is_set {
            true => {
                let mut batch = self.batch(scope);
                batch.remove(|it| it == item);
                batch.reply(old)
            }
            false if scope == DEFAULT_CONTEXT => Ok(RestReply::of(old)),
            false => Err(Error::subject_not_found(scope)),
        }
    }

    fn has_live_versions(&self, scope: &str) -> bool {
        if !subject::is_context(scope) {
            return self.state.latest(scope).is_some();
        }
        let is_inside = |name| scope == GLOBAL_CONTEXT || subject::context(name) == scope;
        self.state.subjects().any(|(name, it)| it.is_live() && is_inside(name))
    }
}

/// Refuses a name that nothing may be stored under. Names that another registry has stored can still be read and deleted.
pub(super) fn check_name(scope: &str) -> Result<()> {
    let (context, rest) = subject::split(scope);
    let is_reserved = matches!(rest, "__GLOBAL" | "__EMPTY")
        || rest.starts_with(":*:")
        || context == GLOBAL_CONTEXT && !rest.is_empty();
    if is_reserved || NAME_SIZE_MAX < scope.len() || scope.contains(char::is_control) {
        return Err(invalid_subject(scope));
    }
    Ok(())
}

pub(super) fn invalid_subject(name: &str) -> Error {
    RestCode::InvalidSubject
        .because(format_args!("The specified subject '{name:.200}' is not valid."))
}

/// Returns the error "Subject S is ... mode", which `state` completes.
pub(super) fn wrong_mode(scope: &str, state: &str) -> Error {
    RestCode::NotPermitted.because(if subject::is_context(scope) {
        format!("Context {} is {state} mode", subject::context_name(scope))
    } else {
        format!("Subject {scope} is {state} mode")
    })
}
