//! Released names that the product no longer uses. Only programs outside this workspace do.

use crate::{
    error::Error,
    log::Log,
    producers::{Producers, VerificationGuard},
};

pub(crate) mod producers {
    pub use crate::producers::VerificationGuard as Standing;
}

impl Log {
    #[deprecated = "use `verification_guard`"]
    pub fn standing(
        &self,
        producer_id: i64,
        epoch: i16,
        bumps: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        self.verification_guard(producer_id, epoch, bumps, now)
    }
}

impl Producers {
    #[deprecated = "use `verification_guard`"]
    pub fn standing(&self, producer_id: i64, epoch: i16) -> VerificationGuard {
        self.verification_guard(producer_id, epoch)
    }
}
