//! The schemas with which one user may decode records.
//!
//! Any client that may write to a topic can put any id into a record. A schema of another subject therefore needs the same permission as
//! at the REST API.

use std::sync::Arc;

use bytes::Bytes;
use hyper::http;
use registry::{
    framing::SchemaId,
    rest::{RestRequest, ServerInfo},
    schema::ParsedSchema,
    source::InvalidInput,
};
use security::acl::access::RequestAccess;

use super::{RegistryPermissions, RegistrySnapshot, SchemaRegistry, server};

/// One user's view of the registry, as far as this broker has read it.
pub struct ReadableSchemas {
    snapshot: Arc<RegistrySnapshot>,
    server: ServerInfo,
    permissions: RegistryPermissions,
}

pub enum UnreadableSchema {
    Unknown,
    Forbidden,
    Invalid(InvalidInput),
}

impl ReadableSchemas {
    pub fn new(registry: &SchemaRegistry, access: &RequestAccess) -> Self {
        Self {
            snapshot: registry.snapshot.load_full(),
            server: server(&registry.host),
            permissions: RegistryPermissions::new(&registry.host, access.clone()),
        }
    }

    /// Returns the schema of a key or value whose `subject` belongs to a topic that the user may read. It blocks, because it may parse the
    /// schema.
    pub fn schema(
        &self,
        subject: &str,
        id: SchemaId,
    ) -> Result<Arc<ParsedSchema>, UnreadableSchema> {
        let (stored, route) = match id {
            SchemaId::Id(id) => (self.snapshot.by_id(id, subject), "ids"),
            SchemaId::Guid(guid) => (self.snapshot.by_guid(guid, subject), "guids"),
        };
        let stored = stored.ok_or(UnreadableSchema::Unknown)?;
        if !self.snapshot.is_registered(stored, subject)
            && !self.is_served(&format!("/schemas/{route}/{id}?subject={subject}"))
        {
            return Err(UnreadableSchema::Forbidden);
        }
        self.snapshot.parsed(stored).map_err(UnreadableSchema::Invalid)
    }

    fn is_served(&self, target: &str) -> bool {
        let request = http::Request::get(target).body(Bytes::new()).ok();
        let request = request.and_then(|it| RestRequest::parse(&it).ok());
        let response =
            request.and_then(|it| it.known_slowly(&self.snapshot, &self.server, &self.permissions));
        response.is_some_and(|it| it.status().is_success())
    }
}
