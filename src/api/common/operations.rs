//! Authorized operations as the protocol encodes them: one bit for each operation's code (KIP-430).

use host::request::Context;
use security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// The value for a client that has not requested the operations.
pub(crate) const NOT_REQUESTED: i32 = i32::MIN;

/// The operations on a topic: read, write, create, delete, alter, describe, describe and alter
/// its configs.
pub(crate) const TOPIC: i32 =
    bit(3) | bit(4) | bit(5) | bit(6) | bit(7) | bit(8) | bit(10) | bit(11);

/// The operations on a group: read, delete, describe, describe and alter its configs.
const GROUP: i32 = bit(3) | bit(6) | bit(8) | bit(10) | bit(11);

/// The operations on the cluster: create, alter, describe, cluster action, describe and alter
/// its configs, write idempotently.
const CLUSTER: i32 = bit(5) | bit(7) | bit(8) | bit(9) | bit(10) | bit(11) | bit(12);

/// The operations that the client may do on the topic.
pub(crate) fn of_topic(ctx: &Context, name: &str) -> i32 {
    ctx.access.operations(TOPIC, ResourceType::TOPIC, name)
}

/// The operations that the client may do on the group.
pub(crate) fn of_group(ctx: &Context, id: &str) -> i32 {
    ctx.access.operations(GROUP, ResourceType::GROUP, id)
}

/// The operations that the client may do on the cluster. A client that may not describe it gets none.
pub(crate) fn of_cluster(ctx: &Context) -> i32 {
    if ctx.access.has_cluster(Operation::DESCRIBE) {
        ctx.access.operations(CLUSTER, ResourceType::CLUSTER, CLUSTER_NAME)
    } else {
        0
    }
}

const fn bit(operation: u32) -> i32 {
    1 << operation
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_broker_without_authorizer_allows_what_a_real_one_allows() {
        assert_eq!(super::TOPIC, 3576);
        assert_eq!(super::GROUP, 3400);
        assert_eq!(super::CLUSTER, 8096);
    }
}
