//! The quantities that can be limited, by Kafka's names.

/// The type of an entity: a user.
pub const USER: &str = "user";
/// The type of an entity: a client id.
pub const CLIENT_ID: &str = "client-id";
/// The type of an entity: an address.
pub const IP: &str = "ip";

/// A key of a quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Key {
    /// Bytes of Produce requests a second.
    ProducerByteRate,
    /// The bytes of Fetch responses per second.
    ConsumerByteRate,
    /// Time of the broker's threads, in percent of one thread.
    RequestPercentage,
    /// Partitions that are created or deleted a second.
    ControllerMutationRate,
    /// New connections from an address a second.
    ConnectionCreationRate,
}

impl Key {
    pub const ALL: [Self; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|key| key.name() == name)
    }

    /// Addresses have a key of their own, users and clients the others.
    pub fn is_of_addresses(self) -> bool {
        self == Self::ConnectionCreationRate
    }

    /// Must its value be a whole number?
    pub fn is_whole(self) -> bool {
        match self {
            Self::ProducerByteRate | Self::ConsumerByteRate | Self::ConnectionCreationRate => true,
            Self::RequestPercentage | Self::ControllerMutationRate => false,
        }
    }
}
