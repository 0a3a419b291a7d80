//! Decoders for the keys and values of records.

use bytes::Bytes;
use protocol::{
    error::DecodeError,
    json::Json,
    record::Record,
    records::{
        group::{self, GroupRecord},
        metadata::MetadataRecord,
        transaction::TransactionRecord,
    },
};

use super::remote_log;
use crate::{ToolResult, refuse};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordDecoder {
    Text,
    /// Decodes the records of `__consumer_offsets`.
    Offsets,
    /// Decodes the records of `__transaction_state`.
    Transactions,
    /// Decodes the records of `__cluster_metadata`.
    Metadata,
    /// Decodes the records of `__remote_log_metadata`.
    RemoteLog,
}

/// The texts that are printed for a record's key and value.
type KeyValueText = (Option<String>, Option<String>);

impl RecordDecoder {
    pub(super) fn parse(self, record: &Record) -> ToolResult<KeyValueText> {
        match self {
            Self::Text if has_secret(record) => Self::Metadata.parse(record),
            Self::Text => Ok((text(record.key.as_ref()), text(record.value.as_ref()))),
            Self::Offsets => coordinator(record, offsets),
            Self::Transactions => coordinator(record, transactions),
            Self::Metadata => Ok((None, Some(metadata(record)))),
            Self::RemoteLog => Ok((None, Some(remote_log::show(record)))),
        }
    }
}

fn text(bytes: Option<&Bytes>) -> Option<String> {
    bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned())
}

/// A record of a coordinator: the number of its type, its key, and its value if there is one.
struct CoordinatorRecordJson {
    number: i16,
    key: Json,
    value: Option<Json>,
}

/// The result of decoding a coordinator's record. The inner error is the number of an unknown record type.
type DecodeResult = Result<Result<CoordinatorRecordJson, i16>, DecodeError>;

fn coordinator(
    record: &Record,
    decode: impl Fn(Bytes, Option<Bytes>, i16) -> DecodeResult,
) -> ToolResult<KeyValueText> {
    let offset = record.offset;
    let Some(key) = record.key.clone() else {
        return refuse(format!(
            "Failed to decode message at offset {offset} using the specified decoder (message had a missing key)"
        ));
    };
    let value = record.value.clone();
    let version = value.as_deref().and_then(|value| value.first_chunk());
    let version = version.map_or(0, |version| i16::from_be_bytes(*version));
    Ok(match decode(key, value, version) {
        Ok(Ok(parts)) => {
            let key =
                Json::object([("type", Json::text(parts.number.to_string())), ("data", parts.key)]);
            let value = parts.value.map(|value| {
                Json::object([("version", Json::text(version.to_string())), ("data", value)])
                    .to_string()
            });
            (Some(key.to_string()), Some(value.unwrap_or_else(|| "<DELETE>".to_owned())))
        }
        Ok(Err(number)) => {
            let text = format!("Unknown record type {number} at offset {offset}, skipping.");
            (Some(text), None)
        }
        Err(err) => (Some(format!("Error at offset {offset}, skipping. {err}")), None),
    })
}

fn offsets(key: Bytes, value: Option<Bytes>, version: i16) -> DecodeResult {
    let record = GroupRecord::decode(key, value)?;
    if let GroupRecord::Unknown(number) = record {
        return Ok(Err(number));
    }
    let mut value = record.value_json(version);
    if let (GroupRecord::GroupMetadata { value: Some(group), .. }, Some(shown)) =
        (&record, &mut value)
    {
        group::explain_members(group, shown);
    }
    Ok(Ok(CoordinatorRecordJson { number: record.number(), key: record.key_json(), value }))
}

fn transactions(key: Bytes, value: Option<Bytes>, version: i16) -> DecodeResult {
    let record = TransactionRecord::decode(key, value)?;
    Ok(match record {
        TransactionRecord::Unknown(number) => Err(number),
        record => Ok(CoordinatorRecordJson {
            number: record.number(),
            key: record.key_json(),
            value: record.value_json(version),
        }),
    })
}

/// Whether the record is from the metadata log, and has a setting of a mirror's source.
fn has_secret(record: &Record) -> bool {
    let decoded = record.value.clone().map(MetadataRecord::decode_with_version);
    matches!(decoded, Some(Ok((MetadataRecord::Config(config), _))) if cluster::mirrors::is_secret(&config))
}

fn metadata(record: &Record) -> String {
    let value = record.value.clone().unwrap_or_default();
    let mut decoded = MetadataRecord::decode_with_version(value);
    if let Ok((MetadataRecord::Config(config), _)) = &mut decoded
        && cluster::mirrors::is_secret(config)
        && let Some(value) = &mut config.value
    {
        "[hidden]".clone_into(value);
    }
    match decoded {
        Ok((decoded, version)) => Json::object([
            ("type", Json::Text(upper_snake_case(decoded.name()))),
            ("version", Json::from(version)),
            ("data", decoded.json(version)),
        ])
        .to_string(),
        Err(err) => format!("Error at {}, skipping. {err}", record.offset),
    }
}

/// Converts a name such as `TopicRecord` to `TOPIC_RECORD`.
fn upper_snake_case(name: &str) -> String {
    let mut constant = String::new();
    for c in name.chars() {
        if c.is_ascii_uppercase() && !constant.is_empty() {
            constant.push('_');
        }
        constant.push(c.to_ascii_uppercase());
    }
    constant
}

#[cfg(test)]
mod tests {
    use cluster::mirrors::MirrorEntry;
    use protocol::batch::BatchBuilder;

    use super::*;

    #[test]
    fn no_decoder_shows_the_password_of_a_source() {
        let setting =
            MirrorEntry::Setting { mirror: "m", key: "sasl.password", value: Some("geheim") };
        let value = MetadataRecord::Config(setting.record()).encode_for(i16::MAX).unwrap();
        let mut batch = BatchBuilder::new();
        batch.push(0, None, value.as_deref(), &[]);
        let batch = batch.build().unwrap();
        let record = batch.records(1000).unwrap().next().unwrap().unwrap();
        for decoder in [RecordDecoder::Text, RecordDecoder::Metadata] {
            let Ok((_, Some(shown))) = decoder.parse(&record) else { panic!("it has a value") };
            assert!(shown.contains("sasl.password") && !shown.contains("geheim"), "{shown}");
        }
    }
}
