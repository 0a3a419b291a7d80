//! Requests sent directly to the controllers (`--bootstrap-controller`, KIP-919). They need no broker.
//!
//! A controller forwards nothing, so the client connects to the active one. If it cannot, it stays with the controller that
//! responded. That controller still describes the cluster, and refuses changes.

use kafka_protocol::messages::{
    DescribeClusterRequest, DescribeClusterResponse, UnregisterControllerRequest,
};
use protocol::{address::host_and_port, error::ErrorCode};

use crate::{BrokerError, Client, Error, refused};

/// The endpoint type of controllers' listeners.
const CONTROLLERS: i8 = 2;

impl Client {
    /// Sends all further requests to the active controller. Fails if the client is connected to a broker's listener.
    pub async fn turn_to_active_controller(&mut self) -> Result<(), Error> {
        self.uses_controllers = true;
        loop {
            let active = self.describe_controllers().await?.controller_id.0;
            if let Some(address) = self.addresses.get(&active)
                && let Ok(peer) = self.dialer.connect(address).await
            {
                self.any_broker = Some(peer);
                return Ok(());
            }
            if !(self.settings.waits && self.pause().await) {
                return Ok(());
            }
        }
    }

    /// Returns `true` if `refusal` says that another controller is active, and the deadline leaves time to send the request again.
    /// A client of controllers has then looked for the active one.
    pub async fn follows_election(&mut self, refusal: &BrokerError) -> Result<bool, Error> {
        let has_moved =
            matches!(refusal.code, ErrorCode::NotController | ErrorCode::NotLeaderOrFollower);
        if !has_moved || !self.pause().await {
            return Ok(false);
        }
        if self.uses_controllers {
            self.turn_to_active_controller().await?;
        }
        Ok(true)
    }

    /// Removes the registration of a controller (KIP-1312). The voters stay as they are.
    pub async fn unregister_controller(&mut self, id: i32) -> Result<(), Error> {
        let request = UnregisterControllerRequest::default().with_controller_id(id);
        loop {
            let response = self.any(i16::MAX, &request).await?;
            match refused(response.error_code, response.error_message.as_ref()) {
                Err(refusal) if self.follows_election(&refusal).await? => (),
                outcome => return Ok(outcome?),
            }
        }
    }

    pub fn uses_controllers(&self) -> bool {
        self.uses_controllers
    }

    /// Describes the cluster. The response lists the controllers in place of the brokers.
    pub async fn describe_controllers(&mut self) -> Result<DescribeClusterResponse, Error> {
        let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLERS);
        let response = self.describe_cluster(&request).await?;
        let controllers = response.brokers.iter();
        self.addresses =
            controllers.map(|it| (it.broker_id.0, host_and_port(&it.host, it.port))).collect();
        Ok(response)
    }
}
