//! Links to the pages of topics, groups and the other things that have one. A name is only ever an encoded parameter.

use super::Sentence;

/// Returns a path of the console with these parameters, encoded.
pub(crate) fn url(path: &str, params: &[(&str, &str)]) -> String {
    if params.is_empty() {
        return path.to_owned();
    }
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(params).finish();
    format!("{path}?{query}")
}

pub(crate) fn topic(name: &str) -> Sentence {
    link("/topic", &[("name", name)], name)
}

/// Returns a link to a topic's partitions that reads like `orders-3`.
pub(crate) fn partition(topic: &str, index: i32) -> Sentence {
    let text = format!("{topic}-{index}");
    link("/topic/partitions", &[("name", topic)], &text)
}

pub(crate) fn group(id: &str) -> Sentence {
    link("/group", &[("id", id)], id)
}

pub(crate) fn queue(id: &str) -> Sentence {
    link("/queue", &[("id", id)], id)
}

/// Returns a link to a node that reads as its bare id.
pub(crate) fn node(id: i32) -> Sentence {
    let id = id.to_string();
    link("/node", &[("id", &id)], &id)
}

pub(crate) fn client(client_id: &str, principal: &str) -> Sentence {
    let params = [("id", client_id), ("principal", principal)];
    link("/client", &params, client_id)
}

pub(crate) fn mirror(name: &str) -> Sentence {
    link("/topics/mirror", &[("name", name)], name)
}

pub(crate) fn subject(name: &str) -> Sentence {
    link("/subject", &[("name", name)], name)
}

pub(crate) fn transaction(id: &str) -> Sentence {
    link("/transaction", &[("id", id)], id)
}

/// Returns a link to a record that reads as its bare offset.
pub(crate) fn record(topic: &str, partition: i32, offset: i64) -> Sentence {
    let partition = partition.to_string();
    let offset = offset.to_string();
    let params = [("topic", topic), ("partition", &partition), ("offset", &offset)];
    link("/record", &params, &offset)
}

fn link(path: &str, params: &[(&str, &str)], text: &str) -> Sentence {
    sentence! { [Link(url(path, params)): [if text.is_empty() => { [Emphasis: "(empty)"] } else { (text) }]] }
}
