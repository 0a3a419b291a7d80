//! The filter that selects the entries to list or to delete.

use super::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD};

/// A filter of ACL entries. A field that is `ANY` or `None` matches every entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AclFilter {
    pub resource_type: ResourceType,
    /// [`PatternType::MATCH`] finds all entries that apply to a resource of this name.
    pub pattern_type: PatternType,
    pub name: Option<String>,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: Operation,
    pub permission: Permission,
}

impl AclFilter {
    /// The filter that matches every entry.
    pub const EVERYTHING: Self = Self {
        resource_type: ResourceType::ANY,
        pattern_type: PatternType::ANY,
        name: None,
        principal: None,
        host: None,
        operation: Operation::ANY,
        permission: Permission::ANY,
    };

    pub fn matches(&self, acl: &Acl) -> bool {
        let is = |wanted: &Option<String>, text: &str| wanted.as_ref().is_none_or(|it| it == text);
        [ResourceType::ANY, acl.resource_type].contains(&self.resource_type)
            && [Operation::ANY, acl.operation].contains(&self.operation)
            && [Permission::ANY, acl.permission].contains(&self.permission)
            && is(&self.principal, &acl.principal)
            && is(&self.host, acl.host())
            && self.matches_pattern(acl)
    }

    fn matches_pattern(&self, acl: &Acl) -> bool {
        let is_open = [PatternType::ANY, PatternType::MATCH].contains(&self.pattern_type);
        if !is_open && self.pattern_type != acl.pattern_type {
            return false;
        }
        let Some(name) = &self.name else { return true };
        if self.pattern_type != PatternType::MATCH {
            return **name == *acl.name;
        }
        match acl.pattern_type {
            PatternType::PREFIXED => name.starts_with(&*acl.name),
            _ => **name == *acl.name || &*acl.name == WILDCARD,
        }
    }
}
