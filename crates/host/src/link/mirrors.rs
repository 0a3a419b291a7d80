//! A broker's call that changes a mirror, with both of its sides.

use client::{BrokerError, own_call::OwnRequest, own_calls};
use controller::{active::Controller, decisions::mirrors::MirrorChange, error::Error};

use super::{
    CONTROLLER_TIMEOUT, ControllerLink,
    request::{ControllerRequest, HandOver},
};
use crate::{controller::ActiveController, request::error::refusal};

own_calls! {
    /// Has the active controller decide a change. Returns a metadata offset that includes the change.
    pub struct ChangeMirror { change: MirrorChange } -> i64;
}

impl ControllerLink {
    /// Returns when the change is committed, and in this node's image unless that is far behind.
    pub async fn change_mirror(
        &self,
        change: MirrorChange,
    ) -> Result<Result<(), BrokerError>, Error> {
        let offset = match self.call(OwnRequest::from(ChangeMirror { change })).await? {
            Ok(offset) => offset,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let mut images = self.router.watch_image();
        let replayed = async { images.wait_for(|it| offset <= it.offset).await.is_ok() };
        let _ = tokio::time::timeout(CONTROLLER_TIMEOUT, replayed).await;
        Ok(Ok(()))
    }
}

impl ChangeMirror {
    pub async fn serve(self, controller: &Controller) -> Result<i64, BrokerError> {
        controller.change_mirror(self.change).await.map_err(refusal)?.map_err(refusal)?;
        Ok(controller.image().offset)
    }
}

impl ControllerRequest for OwnRequest<ChangeMirror> {
    fn error_code(response: &Self::Response) -> i16 {
        response.as_ref().err().map_or(0, |refusal| refusal.code.code())
    }
}

impl HandOver for OwnRequest<ChangeMirror> {
    async fn hand_over(self, controller: &ActiveController) -> Self::Response {
        self.call.serve(controller.decisions()).await
    }
}
