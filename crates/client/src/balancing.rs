//! The call to the balancer, which brokers forward to the active controller.

use balancer::status::{BalancerCall, BalancerStatus};
use protocol::error::ErrorCode;

use crate::{Client, Error, own_calls};

own_calls! {
    /// Describes or steers the balancer, and returns its status after that.
    pub struct CallBalancer { pub call: BalancerCall } -> BalancerStatus;
}

impl Client {
    /// Returns the status after the call. UNSUPPORTED_VERSION means that the broker or the active controller runs Apache Kafka.
    pub async fn call_balancer(&mut self, call: &BalancerCall) -> Result<BalancerStatus, Error> {
        let call = CallBalancer { call: call.clone() };
        loop {
            let status = self.call(&call).await;
            let has_no_controller =
                matches!(&status, Err(Error::Refused(it)) if it.code == ErrorCode::NotController);
            if !has_no_controller || !self.pause().await {
                return status;
            }
        }
    }
}
