//! The quantities that can be limited, by Kafka's names.

/// The entity type of users.
pub const USER: &str = "user";
/// The entity type of client ids.
pub const CLIENT_ID: &str = "client-id";
/// The entity type of IP addresses.
pub const IP: &str = "ip";

/// The quantity that a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum QuotaKey {
    /// The bytes of Produce requests per second.
    ProducerByteRate,
    /// The bytes of Fetch responses per second.
    ConsumerByteRate,
    /// The time of the broker's threads, in percent of one thread.
    RequestPercentage,
    /// The partitions that are created or deleted per second.
    ControllerMutationRate,
    /// The new connections from an address per second.
    ConnectionCreationRate,
}

impl QuotaKey {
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

    /// Whether the key applies to IP addresses. All other keys apply to users and client ids.
    pub fn applies_to_addresses(self) -> bool {
        self == Self::ConnectionCreationRate
    }

    /// Whether the limit must be a whole number.
    pub fn is_whole(self) -> bool {
        match self {
            Self::ProducerByteRate | Self::ConsumerByteRate | Self::ConnectionCreationRate => true,
            Self::RequestPercentage | Self::ControllerMutationRate => false,
        }
    }
}
