//! Released names that the product no longer uses. Only programs outside this workspace do.

impl crate::http::AllowedCredentials {
    #[deprecated = "use `requires_no_credentials`"]
    pub fn asks_for_nothing(&self) -> bool {
        self.requires_no_credentials()
    }
}

impl crate::sasl::gssapi::Client {
    #[deprecated = "use `handle_response`"]
    pub fn answer(
        &mut self,
        message: &[u8],
    ) -> Result<Option<Vec<u8>>, crate::sasl::gssapi::Error> {
        self.handle_response(message)
    }
}

impl crate::sasl::client::Next {
    #[deprecated = "use `handle_response`"]
    pub fn answer(
        self,
        message: &[u8],
    ) -> Result<Option<crate::sasl::client::Step>, crate::sasl::client::Error> {
        self.handle_response(message)
    }
}

impl crate::sasl::oauthbearer::issued::Token {
    #[deprecated = "use `from_response`"]
    pub fn of_answer(response: &str, now_ms: i64) -> Result<Self, String> {
        Self::from_response(response, now_ms)
    }
}

pub(crate) mod acl {
    pub use crate::acl::WILDCARD_PRINCIPAL as EVERYBODY;
}

pub(crate) mod acl_access {
    use std::{net::IpAddr, sync::Arc};

    use protocol::ApiKey;

    use crate::{
        acl::{
            Operation, ResourceType,
            access::{Access, AccessDenial, Authorization, DenialObserver},
            authorizer::Rule,
            list::Acls,
        },
        principal::Principal,
    };

    /// Hears of a request's denials as they happen, if the request is of a released API.
    pub trait Observer: Send + Sync {
        fn denied(&self, denial: &Denial<'_>);
    }

    /// An operation that a client has requested and may not do.
    #[derive(Debug)]
    pub struct Denial<'a> {
        pub api_key: ApiKey,
        pub operation: Operation,
        pub resource_type: ResourceType,
        pub name: &'a str,
        pub rule: Rule<'a>,
    }

    impl<T: Observer> DenialObserver for T {
        fn denied(&self, denial: &AccessDenial<'_>) {
            let &AccessDenial { api_key, operation, resource_type, name, rule, .. } = denial;
            if let Some(api_key) = api_key.as_released() {
                Observer::denied(self, &Denial { api_key, operation, resource_type, name, rule });
            }
        }
    }

    impl Authorization {
        /// Returns the permissions of a client that sends a request now.
        pub fn access(
            self: &Arc<Self>,
            acls: Arc<Acls>,
            principal: Principal,
            host: IpAddr,
            api_key: ApiKey,
        ) -> Access {
            self.access_for(acls, principal, host, api_key.into())
        }
    }
}

pub(crate) mod acl_list {
    pub use crate::acl::list::AclMatch as Found;
}

pub(crate) mod http {
    pub use crate::http::AllowedCredentials as Allowed;
}

pub(crate) mod sasl_gssapi {
    pub use crate::sasl::gssapi::KerberosCredentials as Login;
    pub use crate::sasl::gssapi::ServerStep as Answer;
}

pub(crate) mod sasl_oauthbearer {
    pub use crate::sasl::oauthbearer::SignedValidator as Signed;
    pub use crate::sasl::oauthbearer::UnsecuredValidator as Unsecured;
}

pub(crate) mod sasl_scram {
    pub use crate::sasl::scram::ExpectedSignature as Expected;
}

pub(crate) mod sasl {
    pub use crate::sasl::AuthenticationRefusal as Refused;
}

pub(crate) mod sasl_client {
    pub use crate::sasl::client::SaslCredentials as Login;
}
