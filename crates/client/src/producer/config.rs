//! The producer's properties (pure), with the defaults and the rules of Kafka's Java producer.

use std::time::Duration;

use protocol::compression::Compression;

use crate::{ClientSettings, Error, property::ClientProperty};

/// A broker remembers this many batches of a producer in each partition, to detect duplicates.
const IDEMPOTENT_IN_FLIGHT_MAX: usize = 5;

const ACKS_ALL: i16 = -1;

/// The producer's properties. Sizes are in bytes.
#[derive(Debug, Clone)]
pub struct ProducerConfig {
    pub(super) acks: i16,
    pub(super) is_idempotent: bool,
    pub(super) compression: Compression,
    /// `None` means the codec's default level.
    pub(super) compression_level: Option<i32>,
    /// `batch.size`
    pub batch_size: usize,
    pub(super) linger: Duration,
    pub(super) buffer_memory: usize,
    /// `max.request.size`. The producer fills a request up to this size. It does not refuse a larger record.
    pub request_size_max: usize,
    pub(super) in_flight_max: usize,
    /// How often a batch is sent again that a leader has refused or may have received. An attempt that reached no leader does
    /// not count, so the producer waits for a broker that restarts.
    pub(super) retries: usize,
    pub(super) retry_backoff: Duration,
    pub(super) retry_backoff_max: Duration,
    pub(super) delivery_timeout: Duration,
    /// `max.block.ms`
    pub max_block: Duration,
    pub(super) metadata_max_age: Duration,
    /// `partitioner.adaptive.partitioning.enable`
    pub(super) is_adaptive: bool,
    /// `transactional.id`
    pub transactional_id: Option<String>,
    pub(super) transaction_timeout: Duration,
}

impl ProducerConfig {
    /// Reads properties, of which later ones win. Those that are not the producer's own go to `settings`.
    ///
    /// # Errors
    /// [`Error::Setting`] for an invalid value, or for values that exclude each other.
    pub fn read(
        properties: &[(String, String)],
        settings: &mut ClientSettings,
    ) -> Result<Self, Error> {
        let mut config = Self {
            acks: ACKS_ALL,
            is_idempotent: true,
            compression: Compression::None,
            compression_level: None,
            batch_size: 16 << 10,
            linger: Duration::from_millis(5),
            buffer_memory: 32 << 20,
            request_size_max: 1 << 20,
            in_flight_max: IDEMPOTENT_IN_FLIGHT_MAX,
            retries: i32::MAX as usize,
            retry_backoff: Duration::from_millis(100),
            retry_backoff_max: Duration::from_secs(1),
            delivery_timeout: Duration::from_secs(120),
            max_block: Duration::from_secs(60),
            metadata_max_age: Duration::from_secs(300),
            is_adaptive: true,
            transactional_id: None,
            transaction_timeout: Duration::from_secs(60),
        };
        // The codec and the transactional id are set first, because they decide whether other keys have an effect.
        let (deciding, others): (Vec<_>, Vec<_>) = properties
            .iter()
            .partition(|(key, _)| key == "compression.type" || key == "transactional.id");
        for (key, value) in deciding.into_iter().chain(others) {
            config.set(ClientProperty { key, value }, settings)?;
        }
        let is_set = |wanted: &str| properties.iter().any(|(key, _)| key == wanted);
        let least = config.linger + settings.request_timeout;
        if config.delivery_timeout < least && is_set("delivery.timeout.ms") {
            return Err(Error::Setting(
                "delivery.timeout.ms should be equal to or larger than linger.ms + request.timeout.ms"
                    .to_owned(),
            ));
        }
        config.delivery_timeout = config.delivery_timeout.max(least);
        if !is_set("enable.idempotence") {
            config.is_idempotent = config.acks == ACKS_ALL && 0 < config.retries;
        }
        config.check_idempotence().map_err(Error::Setting)?;
        Ok(config)
    }

    /// Checks the size of a record that has only a value, of `size` bytes. The error has the words of Kafka's producer.
    ///
    /// # Errors
    /// If the record exceeds `max.request.size` or `buffer.memory`.
    pub fn check_value_size(&self, size: usize) -> Result<(), Error> {
        // Kafka's upper bound: the batch's header, the record's longest fixed fields, a null key and no headers.
        let size_of_size = ((2 * size).max(1).ilog2() / 7 + 1) as usize;
        let size = 84 + size_of_size + size;
        let limits =
            [("max.request.size", self.request_size_max), ("buffer.memory", self.buffer_memory)];
        match limits.into_iter().find(|(_, limit)| *limit < size) {
            None => Ok(()),
            Some((key, limit)) => Err(Error::Setting(format!(
                "The message is {size} bytes when serialized which is larger than {limit}, which is the value of the {key} configuration."
            ))),
        }
    }

    fn set(
        &mut self,
        property: ClientProperty<'_>,
        settings: &mut ClientSettings,
    ) -> Result<(), Error> {
        match property.key {
            "acks" => {
                self.acks = property.one_of(&[("all", -1), ("-1", -1), ("0", 0), ("1", 1)])?;
            }
            "enable.idempotence" => self.is_idempotent = property.boolean()?,
            "compression.type" => {
                self.compression = property.one_of(&Compression::ALL.map(|it| (it.name(), it)))?;
            }
            "compression.gzip.level" if self.compression == Compression::Gzip => {
                let lowest = if property.value.trim() == "-1" { -1 } else { 1 };
                self.compression_level = Some(property.int(lowest..=9)?);
            }
            "compression.lz4.level" if self.compression == Compression::Lz4 => {
                self.compression_level = Some(property.int(1..=17)?);
            }
            "compression.zstd.level" if self.compression == Compression::Zstd => {
                self.compression_level = Some(property.int(-131_072..=22)?);
            }
            "batch.size" => self.batch_size = property.count(0)?,
            "linger.ms" => self.linger = property.duration()?,
            "buffer.memory" => {
                self.buffer_memory = usize::try_from(property.long()?).unwrap_or(usize::MAX);
            }
            "max.request.size" => self.request_size_max = property.count(0)?,
            "max.in.flight.requests.per.connection" => self.in_flight_max = property.count(1)?,
            "retries" => self.retries = property.count(0)?,
            "retry.backoff.ms" => self.retry_backoff = property.duration()?,
            "retry.backoff.max.ms" => self.retry_backoff_max = property.duration()?,
            "delivery.timeout.ms" => self.delivery_timeout = property.duration()?,
            "max.block.ms" => self.max_block = property.duration()?,
            "metadata.max.age.ms" => self.metadata_max_age = property.duration()?,
            "partitioner.adaptive.partitioning.enable" => self.is_adaptive = property.boolean()?,
            "transactional.id" => match property.value.trim() {
                "" => return Err(property.invalid("String must be non-empty")),
                id => self.transactional_id = Some(id.to_owned()),
            },
            "transaction.timeout.ms" if self.transactional_id.is_some() => {
                self.transaction_timeout = property.duration()?;
            }
            key => settings.set(key, property.value)?,
        }
        Ok(())
    }

    fn check_idempotence(&self) -> Result<(), String> {
        let why = match self.is_idempotent {
            false if self.transactional_id.is_some() => {
                "Cannot set a transactional.id without also enabling idempotence."
            }
            true if self.retries == 0 => {
                "Must set retries to non-zero when using the idempotent producer."
            }
            true if self.acks != ACKS_ALL => {
                "Must set acks to all in order to use the idempotent producer. Otherwise we cannot guarantee idempotence."
            }
            true if IDEMPOTENT_IN_FLIGHT_MAX < self.in_flight_max => &format!(
                "To use the idempotent producer, max.in.flight.requests.per.connection must be set to at most 5. Current value is {}.",
                self.in_flight_max
            ),
            _ => return Ok(()),
        };
        Err(why.to_owned())
    }
}

#[cfg(test)]
impl ProducerConfig {
    /// `line` has `key=value` pairs with blanks between them.
    pub(super) fn of(line: &str) -> Result<Self, Error> {
        let pairs = line.split(' ').filter_map(|pair| pair.split_once('='));
        let pairs: Vec<_> = pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect();
        Self::read(&pairs, &mut ClientSettings::new("test"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idempotence_gives_way_only_if_it_was_not_demanded() {
        for (line, expected) in [
            ("", Ok(true)),
            ("acks=1", Ok(false)),
            ("retries=0", Ok(false)),
            ("acks=1 enable.idempotence=TRUE", Err("Must set acks")),
            ("retries=0 enable.idempotence=true", Err("Must set retries")),
            ("acks=0 transactional.id=a", Err("Cannot set a trans")),
            ("max.in.flight.requests.per.connection=6", Err("To use the")),
            ("enable.idempotence=yes", Err("Invalid value yes")),
        ] {
            match (ProducerConfig::of(line), expected) {
                (Ok(config), Ok(expected)) => assert_eq!(config.is_idempotent, expected, "{line}"),
                (Err(err), Err(start)) => assert!(err.to_string().starts_with(start), "{err}"),
                (other, _) => panic!("{line}: {other:?}"),
            }
        }
    }

    #[test]
    fn only_the_level_of_the_chosen_codec_counts() {
        let line = "compression.zstd.level=7 compression.gzip.level=2 compression.type=zstd";
        assert_eq!(ProducerConfig::of(line).unwrap().compression_level, Some(7));
    }
}
