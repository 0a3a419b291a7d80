//! The producer's requests for its id and to the coordinator of its transactions.
//!
//! With `transaction.version` 2 (KIP-890) a Produce adds its partitions to the transaction, and each transaction has a new epoch.
//! Before that level the producer adds them by a request of its own.

use kafka_protocol::{
    messages::{
        AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, EndTxnRequest,
        InitProducerIdRequest, add_partitions_to_txn_request::AddPartitionsToTxnTopic,
    },
    protocol::Request,
};
use protocol::error::ErrorCode;

use super::{ProducerConfig, ProducerIdAndEpoch};
use crate::{
    Client, Error, groups::CoordinatorType, property::millis, refused, topic_name,
    transactions::transactional_id,
};

/// The client of a producer's transaction coordinator. A producer that is only idempotent gets its id from any broker.
pub(super) struct CoordinatorClient {
    client: Client,
    id: Option<String>,
    /// The coordinator's broker. It is looked up again after a request has failed.
    node: Option<i32>,
    has_version_2: bool,
    pub(super) identity: ProducerIdAndEpoch,
}

impl CoordinatorClient {
    /// Gets a producer id. The coordinator fences an earlier producer with the same transactional id, and aborts its transaction.
    pub(super) async fn init(mut client: Client, config: &ProducerConfig) -> Result<Self, Error> {
        let features = &client.versions().await?.finalized_features;
        let has_version_2 = features
            .iter()
            .any(|it| it.name.as_str() == "transaction.version" && 2 <= it.max_version_level);
        let mut coordinator = Self {
            client,
            id: config.transactional_id.clone(),
            node: None,
            has_version_2,
            identity: ProducerIdAndEpoch { id: -1, epoch: -1 },
        };
        let request = InitProducerIdRequest::default()
            .with_transactional_id(coordinator.id.as_deref().map(transactional_id))
            .with_transaction_timeout_ms(millis(config.transaction_timeout))
            .with_producer_id((-1).into())
            .with_producer_epoch(-1);
        let response = coordinator.call(5, &request, |it| it.error_code).await?;
        coordinator.identity =
            ProducerIdAndEpoch { id: response.producer_id.0, epoch: response.producer_epoch };
        Ok(coordinator)
    }

    /// Whether the producer must name its partitions itself. It may then not send Produce 12, by which a broker would add them.
    pub(super) fn adds_partitions(&self) -> bool {
        self.id.is_some() && !self.has_version_2
    }

    pub(super) async fn add_partitions(
        &mut self,
        topic: &str,
        partitions: Vec<i32>,
    ) -> Result<(), Error> {
        let Some(id) = self.id.as_deref().filter(|_| self.adds_partitions()) else {
            return Ok(());
        };
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(transactional_id(id))
            .with_v3_and_below_producer_id(self.identity.id.into())
            .with_v3_and_below_producer_epoch(self.identity.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let code = |response: &AddPartitionsToTxnResponse| {
            let topics = response.results_by_topic_v3_and_below.iter();
            let results = topics.flat_map(|topic| &topic.results_by_partition);
            let mut codes = results.map(|it| it.partition_error_code);
            let not_attempted = ErrorCode::OperationNotAttempted.code();
            let cause = codes.find(|code| ![0, not_attempted].contains(code));
            cause.unwrap_or(0)
        };
        self.call(3, &request, code).await.map(drop)
    }

    pub(super) async fn end(&mut self, ending: TransactionOutcome) -> Result<(), Error> {
        let Some(id) = &self.id else { return Ok(()) };
        let request = EndTxnRequest::default()
            .with_transactional_id(transactional_id(id))
            .with_producer_id(self.identity.id.into())
            .with_producer_epoch(self.identity.epoch)
            .with_committed(ending == TransactionOutcome::Commit);
        let newest = if self.has_version_2 { 5 } else { 4 };
        let response = self.call(newest, &request, |it| it.error_code).await?;
        if 0 <= response.producer_id.0 {
            self.identity =
                ProducerIdAndEpoch { id: response.producer_id.0, epoch: response.producer_epoch };
        }
        Ok(())
    }

    /// Sends a request, and retries it for as long as an operation may take. `code` extracts the error code from a response.
    async fn call<R: Request>(
        &mut self,
        newest: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, Error> {
        let Self { client, id, node: known, .. } = self;
        let attempt = async |client: &mut Client| -> Result<R::Response, Error> {
            let node = match (id.as_deref(), known.take()) {
                (Some(id), None) => {
                    Some(client.find_coordinator(CoordinatorType::Transaction, id).await?)
                }
                (_, node) => node,
            };
            let response = match node {
                Some(node) => client.at(node, newest, request).await?,
                None => client.any(newest, request).await?,
            };
            refused(code(&response), None)?;
            *known = node;
            Ok(response)
        };
        client.retry(attempt).await
    }
}

/// How a transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionOutcome {
    Commit,
    Abort,
}
