//! Released names that the product no longer uses. Only programs outside this workspace do.

impl crate::http::Allowed {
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

pub(crate) mod acl {
    pub use crate::acl::WILDCARD_PRINCIPAL as EVERYBODY;
}
