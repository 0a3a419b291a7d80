//! Writing a record: a new one, or one that is edited first.
//!
//! A field that the user leaves unchanged keeps the record's bytes. Bytes that a text field would alter are in Base64. Only
//! a value that has a schema is encoded anew.

use std::hash::{DefaultHasher, Hash, Hasher};

use axum::response::Response;
use base64::{Engine, prelude::BASE64_STANDARD as BASE64};
use contents::{
    decoding::PREVIEW_SIZE_MAX,
    hit::{DataFormat, HitDetail, ShownData},
};
use maud::{Html, html};
use regex::regex;
use registry::{
    framing::{FramedPayload, RecordPart},
    json::{Json, Quoted},
    schema,
};
use security::escape::is_special;
use serde_json::{Map, Value};
use tokio::time::timeout;

use super::{
    ChangeKind,
    command::ToolCommand,
    form::{self, Field},
    plan::{BackLink, ChangePlan},
    topics::TOPIC,
};
use crate::{
    context::{PageCx, Params, TIMEOUT},
    pages::{
        records::{
            producing::{OutgoingRecord, TargetPartition},
            record,
        },
        schemas::{
            has_registry,
            subjects::{SchemaVersion, found},
        },
    },
    reports::{
        QueryError,
        records::{EncodeQuery, SampleQuery},
    },
    ui::{self, PageResult, Section, Sentence, fmt, invalid, link},
};

const FORMATS: &[&str] = &["text", "schema", "int32", "int64", "base64", "null"];
const HEADERS_MAX: usize = 10_000;
const SCHEMA_HINT: &str = "For the format schema: an id, and for Protobuf a message's name after it. Empty means the topic's latest.";

pub(super) const WRITE: ChangeKind = ChangeKind {
    name: "write-record",
    title: "Write record",
    section: Section::Topics,
    fields: &[
        TOPIC,
        Field::optional("value", "Value", "").rows(10),
        Field::required("value_format", "Format of the value")
            .one_of(FORMATS)
            .hint("With schema, the value is JSON for a schema of the registry."),
        Field::optional("value_schema", "Schema of the value", SCHEMA_HINT),
        Field::optional("key", "Key", "An empty text means no key.").rows(1),
        Field::required("key_format", "Format of the key").one_of(FORMATS),
        Field::optional("key_schema", "Schema of the key", SCHEMA_HINT),
        Field::optional(
            "headers",
            "Headers",
            "One on each line: name=text or name: text, name:=Base64, or only the name for null.",
        )
        .lines(),
        Field::optional(
            "partition",
            "Partition",
            "Empty means that of the key, as the Java client chooses it, or else 0.",
        ),
    ],
    plan: |cx, form| Box::pin(write(cx, form)),
};

/// Renders the form of [`WRITE`], filled with samples of the topic's schemas. It is empty if the registry does not give them in time.
pub(super) async fn new(cx: PageCx) -> PageResult<Response> {
    if cx.is_read_only() {
        return Err(crate::guard::read_only());
    }
    let samples = timeout(TIMEOUT, async {
        tokio::join!(sample(&cx, RecordPart::Key), sample(&cx, RecordPart::Value))
    });
    let (key, value) = samples.await.unwrap_or_default();
    let values = Params([key, value].into_iter().flatten().flatten().collect());
    Ok(WRITE.form(&cx, &form::values(WRITE.fields, &values, &cx.params), None))
}

/// Returns the fields of the key or the value, or `None` if the topic has no schema for it.
async fn sample(cx: &PageCx, part: RecordPart) -> Option<[(String, String); 2]> {
    let topic = cx.params.get("topic");
    let query = SampleQuery {
        topic: topic.to_owned(),
        part: part.to_string(),
        schema_id: latest(cx, topic, part).await.ok()??.id,
    };
    let sample = cx.query(cx.config().node_id, &query).await.ok().flatten();
    let sample =
        sample.filter(|it| it.len() <= PREVIEW_SIZE_MAX).and_then(|it| Json::parse(&it).ok());
    Some([
        (part.to_string(), sample.map(|it| format!("{it:#}")).unwrap_or_default()),
        (format!("{part}_format"), "schema".to_owned()),
    ])
}

/// Renders the form of [`WRITE`], filled with the record that the URL names.
pub(super) async fn edit(cx: PageCx) -> PageResult<Response> {
    if cx.is_read_only() {
        return Err(crate::guard::read_only());
    }
    let shown = record::read(&cx, &cx.params, HitDetail::Preview).await?;
    let mut record = OutgoingRecord::of(&record::read(&cx, &cx.params, HitDetail::Raw).await?)?;
    let mut values = Params::default();
    for (part, bytes, shown) in
        [(RecordPart::Key, &record.key, shown.key), (RecordPart::Value, &record.value, shown.value)]
    {
        let schema = bytes
            .as_deref()
            .zip(shown.as_ref())
            .and_then(|(bytes, shown)| schema_of(part, bytes, shown, &record.headers));
        let (format, text) = match (bytes, shown) {
            (Some(bytes), Some(shown)) => editable(bytes, &shown, schema.is_some()),
            _ => ("null", String::new()),
        };
        let fields = |format: &str, text, schema| {
            let values = [("", text), ("_format", format.to_owned()), ("_schema", schema)];
            Params(values.map(|(name, value)| (format!("{part}{name}"), value)).into())
        };
        let mut own =
            fields(format, text, schema.filter(|_| format == "schema").unwrap_or_default());
        if format == "schema" {
            own.0.push(("topic".to_owned(), cx.params.get("topic").to_owned()));
            let encoded = self::bytes(&cx, &own, part, &mut Vec::new()).await.ok().flatten();
            // A key that would be encoded to other bytes, even other white space, would be another key. It is shown in base64.
            match bytes.as_ref().filter(|_| part == RecordPart::Key && encoded != *bytes) {
                Some(key) => own = fields("base64", BASE64.encode(key), String::new()),
                None => record.headers.retain(|(name, _)| name != part.header().as_bytes()),
            }
        }
        values.0.extend(own.0);
    }
    let headers: Option<String> = record.headers.iter().map(header_line).collect();
    let headers = headers.ok_or_else(|| {
        invalid("The form cannot hold the name of one of the headers. \"Send again\" keeps it.")
    })?;
    values.0.push(("headers".to_owned(), headers));
    Ok(WRITE.form(&cx, &form::values(WRITE.fields, &values, &cx.params), None))
}

async fn write(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let topic = form.get("topic");
    let headers = form.get("headers").lines().filter(|it| !it.trim().is_empty()).map(header);
    if HEADERS_MAX < headers.clone().count() {
        return Err(invalid(format!("The console writes at most {HEADERS_MAX} headers.")));
    }
    let mut record =
        OutgoingRecord { headers: headers.collect::<Result<_, _>>()?, ..OutgoingRecord::default() };
    record.key = bytes(&cx, &form, RecordPart::Key, &mut record.headers).await?;
    record.value = bytes(&cx, &form, RecordPart::Value, &mut record.headers).await?;
    let target =
        TargetPartition::new(&cx, topic, form.number("partition")?, record.key.as_deref(), 0)?;

    let shown = |part: &str, bytes: &Option<Vec<u8>>| {
        let text = form.get(part);
        let start = &text[..text.floor_char_boundary(PREVIEW_SIZE_MAX)];
        html! {
            @if let Some(bytes) = bytes {
                span.muted {
                    (fmt::bytes(bytes.len() as u64)) ", " (form.get(&format!("{part}_format")))
                    @if start.len() < text.len() { ", cut here" }
                }
                (ui::code(start))
            } @else { span.muted { "null" } }
        }
    };
    let facts = ui::facts(&[
        ("Key", shown("key", &record.key)),
        ("Value", shown("value", &record.value)),
        ("Headers", shown_headers(&record.headers)),
    ]);
    let lacks_schema = !["schema", "base64", "null"].contains(&form.get("value_format"))
        && latest(&cx, topic, RecordPart::Value).await.is_ok_and(|it| it.is_some());
    let without_schema = sentence! { "The topic has a schema for its values, and this value has none. Consumers may fail on it. Choose the format schema." };
    let command = command(&cx, &form, &record, target.partition);
    let plan = append(&cx, target, record, command, &Sentence::default());
    Ok(plan.warning_if(lacks_schema, without_schema).details("Record", facts))
}

/// Plans the write of one record. `what` continues the sentence of the effect.
pub(super) fn append(
    cx: &PageCx,
    target: TargetPartition,
    record: OutgoingRecord,
    command: ToolCommand,
    what: &Sentence,
) -> ChangePlan {
    let partition = link::partition(&target.topic, target.partition);
    let effect = sentence! { "This appends one record to " (partition) ", with the current time. It cannot be taken back." (*what) };
    let is_tombstone = record.key.is_some() && record.value.is_none();
    // The basis covers the encoded record, because the latest schema may change before the confirmation.
    let mut basis = DefaultHasher::new();
    (target.partition, &record).hash(&mut basis);

    let as_user = cx.clone();
    let back = BackLink::to("the records", "/topic/records", &[("name", &target.topic)]);
    let plan = ChangePlan::new(cx, command, back, move |_, _| async move {
        let offset = target.produce(&as_user, &record).await?;
        let offset = link::record(&target.topic, target.partition, offset);
        Ok(sentence! { "Wrote the record at offset " (offset) " of " (partition) "." })
    });
    let deletes =
        sentence! { "The value is null. In a compacted topic, the record deletes its key." };
    plan.effect(effect).warning_if(is_tombstone, deletes).basis(basis.finish())
}

/// Renders each header as it will be written. The quotes show where a text begins and ends.
fn shown_headers(headers: &[Header]) -> Html {
    let shown = |bytes: &[u8]| match str::from_utf8(bytes) {
        Ok(text) => html! { code.exact { (Quoted(text).to_string()) } },
        Err(_) => html! { code { (BASE64.encode(bytes)) } span.muted { " in Base64" } },
    };
    html! {
        @if headers.is_empty() { span.muted { "none" } }
        @for (name, value) in headers {
            div { (shown(name)) " = " @if let Some(value) = value { (shown(value)) } @else { span.muted { "null" } } }
        }
    }
}

type Header = (Vec<u8>, Option<Vec<u8>>);

/// Returns the key or the value of the form. A schema's GUID goes into a header, as Confluent's serializers have it.
async fn bytes(
    cx: &PageCx,
    form: &Params,
    part: RecordPart,
    headers: &mut Vec<Header>,
) -> PageResult<Option<Vec<u8>>> {
    let topic = form.get("topic");
    let text = form.get(&part.to_string());
    let format = form.get(&format!("{part}_format"));
    let bytes = match format {
        "text" if part == RecordPart::Key && text.is_empty() => return Ok(None),
        "null" if text.is_empty() => return Ok(None),
        "text" => Some(text.into()),
        "int32" => text.trim().parse().ok().map(|it: i32| it.to_be_bytes().into()),
        "int64" => text.trim().parse().ok().map(|it: i64| it.to_be_bytes().into()),
        "base64" => BASE64.decode(String::from_iter(text.split_whitespace())).ok(),
        "schema" => {
            let named = form.get(&format!("{part}_schema")).trim();
            let (schema, message) = named.split_once(' ').unwrap_or((named, ""));
            let missing = || {
                invalid(format!(
                    "There is no subject {topic}-{part}. Register a schema, or name one by its id."
                ))
            };
            let query = EncodeQuery {
                topic: topic.to_owned(),
                part: part.to_string(),
                schema: match schema {
                    "" => latest(cx, topic, part).await?.ok_or_else(missing)?.id.to_string(),
                    _ => schema.to_owned(),
                },
                message: message.trim().to_owned(),
                json: text.to_owned(),
            };
            let mut encoded =
                cx.query(cx.config().node_id, &query).await.map_err(|refusal| match refusal {
                    QueryError::Failed(why) => invalid(why),
                    forbidden => forbidden.into(),
                })?;
            if query.schema.parse::<i32>().is_err() {
                headers.push((part.header().into(), Some(std::mem::take(&mut encoded.framing))));
            }
            Some([encoded.framing, encoded.payload].concat())
        }
        _ => None,
    };
    bytes.map(Some).ok_or_else(|| invalid(format!("The {part} does not have the format {format}.")))
}

async fn latest(cx: &PageCx, topic: &str, part: RecordPart) -> PageResult<Option<SchemaVersion>> {
    if has_registry(cx) {
        found(SchemaVersion::read(cx, &format!("{topic}-{part}"), None).await)
    } else {
        Ok(None)
    }
}

/// Parses a line of the headers. The name ends at the first `=`, `:=` or `: `, or else at the first colon.
fn header(line: &str) -> PageResult<Header> {
    let separator = regex!(":=|=|: ").find(line).or_else(|| regex!(":").find(line));
    let Some(separator) = separator else {
        return Ok((line.trim().into(), None));
    };
    let (name, text) = (line[..separator.start()].trim(), &line[separator.end()..]);
    let value = match separator.as_str() {
        ":=" => BASE64
            .decode(text.trim())
            .map_err(|_| invalid(format!("The header {name} is not in Base64.")))?,
        _ => text.into(),
    };
    Ok((name.into(), Some(value)))
}

/// Returns the line that [`header`] parses into this header, or `None` if no line can hold the header's name.
fn header_line(wanted: &Header) -> Option<String> {
    let in_line = |bytes| plain_text(bytes).filter(|it| !it.contains('\n'));
    let name = in_line(&wanted.0)?;
    let line = match wanted.1.as_deref().map(|it| in_line(it).ok_or(it)) {
        None => name.to_owned(),
        Some(Ok(text)) => format!("{name}={text}"),
        Some(Err(bytes)) => format!("{name}:={}", BASE64.encode(bytes)),
    };
    (!line.is_empty() && header(&line).ok()? == *wanted).then(|| line + "\n")
}

/// Returns the field `*_schema` for a key or a value that its schema has decoded whole.
fn schema_of(
    part: RecordPart,
    bytes: &[u8],
    shown: &ShownData,
    headers: &[Header],
) -> Option<String> {
    let id = shown.schema.clone().filter(|_| !shown.is_cut)?;
    if shown.format != DataFormat::Protobuf {
        return Some(id);
    }
    let headers = headers.iter().map(|(name, value)| (&name[..], value.as_deref()));
    let (indexes, _) = FramedPayload::parse(part, bytes, headers)
        .ok()?
        .split(schema::SchemaType::Protobuf)
        .ok()?;
    let indexes: Vec<String> = indexes.iter().map(u32::to_string).collect();
    Some(format!("{id} {}", indexes.join(".")))
}

/// Returns the format and the text of a field.
fn editable(bytes: &[u8], shown: &ShownData, has_schema: bool) -> (&'static str, String) {
    let json = Json::parse(&shown.text).ok().filter(|_| has_schema).map(|it| format!("{it:#}"));
    if let Some(json) = json.filter(|it| plain_text(it.as_bytes()).is_some()) {
        return ("schema", json);
    }
    match (plain_text(bytes), bytes.len()) {
        (Some(text), 1..) => ("text", text.to_owned()),
        (_, 4) if shown.is_number() => ("int32", shown.text.clone()),
        (_, 8) if shown.is_number() => ("int64", shown.text.clone()),
        _ => ("base64", BASE64.encode(bytes)),
    }
}

/// Returns the bytes as text, or `None` if they have characters that a text area would hide or change.
fn plain_text(bytes: &[u8]) -> Option<&str> {
    let is_altered =
        |c: char| (is_special(c) || "\u{200e}\u{200f}\u{61c}".contains(c)) && !"\n\t".contains(c);
    str::from_utf8(bytes).ok().filter(|it| !it.contains(is_altered))
}

/// Returns the equivalent command. A plain line holds only a value of text, and any other record needs a line of JSON.
fn command(cx: &PageCx, form: &Params, record: &OutgoingRecord, partition: i32) -> ToolCommand {
    let command = ToolCommand::new(cx, "produce").option("topic", form.get("topic"));
    let is_plain = form.get("value_format") == "text"
        && !form.get("value").contains(['\n', '\r'])
        && record.key.is_none()
        && record.headers.is_empty()
        && form.get("partition").is_empty();
    if is_plain {
        return command.input(form.get("value"));
    }
    let object = |members: [(&str, Option<&[u8]>); 2]| {
        let mut object = Map::new();
        for (name, bytes) in members {
            let text = bytes
                .map(|it| str::from_utf8(it).map_or_else(|_| BASE64.encode(it), str::to_owned));
            object.insert(name.to_owned(), text.into());
            if bytes.is_some_and(|it| str::from_utf8(it).is_err()) {
                object.insert(format!("{name}_format"), "Base64".into());
            }
        }
        Value::Object(object)
    };
    let mut line = object([("key", record.key.as_deref()), ("value", record.value.as_deref())]);
    let headers = record.headers.iter();
    line["headers"] =
        headers.map(|it| object([("name", Some(&it.0[..])), ("value", it.1.as_deref())])).collect();
    line["partition"] = partition.into();
    command.words("--json --keep-partition").input(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_written_as_in_http_or_as_a_setting() {
        for (line, name, value) in [
            ("Content-Type: application/json", "Content-Type", Some("application/json")),
            ("link: a=b", "link", Some("a=b")),
            ("urn:a=b: c ", "urn:a", Some("b: c ")),
            ("at:12:30", "at", Some("12:30")),
            (" id:=YQ== ", "id", Some("a")),
            ("empty=", "empty", Some("")),
            (" none ", "none", None),
        ] {
            let expected: Header = (name.into(), value.map(Vec::from));
            assert_eq!(header(line).ok().as_ref(), Some(&expected), "{line}");
            let written = header_line(&expected).unwrap();
            assert_eq!(header(written.trim_end_matches('\n')).ok(), Some(expected), "{written}");
        }
        assert_eq!(header_line(&(b"a=b".to_vec(), None)), None);
    }
}
