//! Soft and hard deletes of subjects and versions, and the deletion of contexts (pure).

use super::{
    Error, RestCall, RestOperation, RestReply, Result, error::RestCode, route::VersionRef,
};
use crate::{
    record::{
        RegistryKey, RegistryRecord, SubjectItem,
        fields::{JsonFields, ToJson},
        subject,
    },
    state::SubjectVersion,
};

impl<'a> RestCall<'a> {
    pub(super) fn delete_subject(&self, name: &'a str) -> Result<RestReply> {
        self.authorize(RestOperation::Delete, name)?;
        self.check_writable(name)?;
        let Some(highest) = self.state.versions(name).next_back() else {
            return Err(Error::subject_not_found(name));
        };
        match (self.query.permanent, self.state.latest(name)) {
            (false, None) => {
                let message = format!("Subject '{name}' was soft deleted.");
                return Err(RestCode::SubjectSoftDeleted.because(message));
            }
            (true, Some(_)) => {
                return Err(RestCode::SubjectNotSoftDeleted.because(format_args!(
                    "Subject '{name}' was not deleted first before being permanently deleted"
                )));
            }
            _ => {}
        }
        let versions = self.state.versions(name).filter(|it| self.is_affected(it));
        let numbers: Vec<i32> = versions.map(|it| it.number).collect();
        for number in &numbers {
            self.check_unreferenced(name, *number, |referrer| referrer != name)?;
        }
        let mut batch = self.batch(name);
        if self.query.permanent {
            batch.remove(|_| true);
        } else {
            // Compaction keeps only the subject's newest delete record, so this one must also cover the versions of earlier deletes.
            let value = JsonFields::default().with("subject", name);
            let value = value.with("version", highest.number);
            batch.push(RegistryRecord::new(&RegistryKey::DeleteSubject(name.into()), &value));
        }
        batch.reply(numbers)
    }

    pub(super) fn delete_version(&self, name: &'a str, selector: VersionRef) -> Result<RestReply> {
        self.authorize(RestOperation::Delete, name)?;
        self.check_writable(name)?;
        if self.state.versions(name).next().is_none() {
            return Err(Error::subject_not_found(name));
        }
        let version = match selector {
            VersionRef::Latest => self.state.versions(name).rfind(|it| self.is_affected(it)),
            VersionRef::Number(number) => self.state.version(name, number),
        };
        let version = version.ok_or_else(|| Error::version_not_found(selector))?;
        let number = version.number;
        match (self.query.permanent, version.is_deleted) {
            (false, true) => {
                return Err(RestCode::VersionSoftDeleted
                    .because(format_args!("Subject '{name}' Version {number} was soft deleted.")));
            }
            (true, false) => {
                return Err(RestCode::VersionNotSoftDeleted.because(format_args!(
                    "Subject '{name}' Version {number} was not deleted first before being permanently deleted"
                )));
            }
            _ => self.check_unreferenced(name, number, |_| true)?,
        }
        let mut batch = self.batch(name);
        if self.query.permanent {
            // The config and the mode go with the last version.
            let is_last = self.state.versions(name).nth(1).is_none();
            batch.remove(|item| is_last || item == SubjectItem::Version(number));
        } else {
            batch.soft_delete(version);
        }
        batch.reply(number)
    }

    /// Deletes an empty context. Its config, its mode and the records of its ids stay, so that no id is used again.
    pub(super) fn delete_context(&self, context: &'a str) -> Result<RestReply> {
        self.authorize(RestOperation::AlterConfigs, context)?;
        let mut subjects = self.state.subjects();
        if subjects.any(|(name, it)| it.has_versions() && subject::context(name) == context) {
            let name = subject::context_name(context);
            return Err(RestCode::ContextNotEmpty
                .because(format_args!("The specified context '{name}' is not empty.")));
        }
        let mut reply = RestReply::text("");
        if self.state.has_context_record(context) {
            let key = RegistryKey::Context(context.into()).to_json().to_string();
            reply.records.push(RegistryRecord::tombstone(key.as_bytes()));
        }
        Ok(reply)
    }

    /// Fails if a schema refers to the version. A hard delete counts soft-deleted ones too. Their ids still decode records, and would
    /// change their meaning if the version's number were used again.
    fn check_unreferenced(
        &self,
        name: &str,
        number: i32,
        stays: impl Fn(&str) -> bool,
    ) -> Result<()> {
        let mut uses = self.state.referrers(name, number).flat_map(|id| self.state.uses(id));
        match uses.find(|(referrer, version)| stays(referrer) && self.is_affected(version)) {
            None => Ok(()),
            Some((_, referrer)) => Err(RestCode::Referenced.because(format_args!(
                "One or more references exist to the schema of subject '{name}', version {number}: one is from the {}schema with \
                 id {}",
                if referrer.is_deleted { "soft-deleted " } else { "" },
                referrer.schema.id.number,
            ))),
        }
    }

    /// Whether the request concerns the version: a soft delete concerns live versions, and a hard delete all.
    fn is_affected(&self, version: &SubjectVersion) -> bool {
        self.query.permanent || !version.is_deleted
    }
}
