//! Generates `docs/settings.md` from the table of keys. With `UPDATE=1` the test rewrites the page.
//!
//! A key has an effect if a node reads it: the warning at startup has the same rule. Many keys are read only with TLS, SASL or tiered
//! storage, so the page is made from nodes that have all of them.

use std::{collections::BTreeSet, env, fs};

use super::*;
use crate::key::Valid;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/settings.md");

const ALL_FEATURES: &str = "
    listeners=SASL_SSL://:9092,SSL://:9094,CONTROLLER://:9093
    listener.security.protocol.map=SASL_SSL:SASL_SSL,SSL:SSL,CONTROLLER:PLAINTEXT
    controller.listener.names=CONTROLLER
    inter.broker.listener.name=SASL_SSL
    sasl.enabled.mechanisms=OAUTHBEARER
    sasl.mechanism.inter.broker.protocol=OAUTHBEARER
    sasl.oauthbearer.allow.unverified.audience=true
    sasl.oauthbearer.allow.unverified.issuer=true
    sasl.oauthbearer.jwks.endpoint.url=file:/keys
    sasl.oauthbearer.token.endpoint.url=http://127.0.0.1:26000/token
    listener.name.sasl_ssl.oauthbearer.sasl.jaas.config=\
        org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId=node clientSecret=secret;
    listener.name.sasl_ssl.oauthbearer.sasl.server.callback.handler.class=\
        org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler
    replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector
    remote.log.storage.system.enable=true
    rsm.config.storage.root=/tier";

const INTRODUCTION: &str = "\
<!-- Generated from crates/config/src/table.rs by crates/config/src/tests/manual.rs. -->
# Settings

Every key, with its default and its effect. [Configuration](configuration.md) says how to set them.

- [Keys of sordini](#keys-of-sordini), and [Apache Kafka's keys](#broker-keys), for a broker or a controller
- [Topic keys](#topic-keys), [group keys](#group-keys) and [client metrics keys](#client-metrics-keys)
- [Keys without effect](#keys-without-effect)

Other pages have `super.users` and `allow.everyone.if.no.acl.found` for [ACLs](acls.md), and `rsm.config.*` and `rlmm.config.*` for
[tiered storage](tiered-storage.md).

A blank default is empty or not set, and *unlimited* is the largest number of the key's type. Some defaults are
[smaller below 1 GiB of memory](docker.md#small-containers), or differ
[on a single node or without any configuration](configuration.md#without-any-configuration).

| dynamic | the key can be [changed while the broker runs](configuration.md#change-a-running-broker) |
|---|---|
| no | never: it needs a restart |
| yes | for one broker, or for all |
| cluster | only for all brokers at once |
| broker | only for one broker. An open listener keeps its protocol and its TLS and SASL settings. |
| listener | only for one broker, with the prefix `listener.name.NAME.` |
";

#[test]
fn the_page_of_settings_is_current() {
    let page = page();
    if env::var_os("UPDATE").is_some() {
        fs::write(PAGE, &page).expect("a writable page");
    }
    let is_current = fs::read_to_string(PAGE).is_ok_and(|it| it == page);
    assert!(is_current, "run this test with UPDATE=1 to rewrite {PAGE}");
}

#[test]
fn a_node_warns_of_the_keys_that_the_page_lists_as_without_effect() {
    let effective = keys_with_effect();
    let idle = table::broker_keys().filter(|key| !effective.contains(key.name));
    for key in idle {
        let setting = format!("{}={}", key.name, key.default.unwrap_or("1"));
        let config = load(ALL_FEATURES, &[], &[&setting]).expect(key.name);
        let warning = format!("configuration keys that have no effect here: {}", key.name);
        assert!(config.warnings().contains(&warning), "{setting}");
    }
    for name in [
        "group.share.max.session.timeout.ms",
        "remote.log.reader.threads",
        "sasl.kerberos.principal.to.local.rules",
        "sasl.oauthbearer.scope",
        "ssl.client.auth",
    ] {
        assert!(effective.contains(name), "{name}");
    }
}

#[test]
fn a_sentence_is_not_read_as_markdown() {
    assert_eq!(
        markdown("* or a|b <c> [d](e), see log.dirs."),
        r"\* or a\|b \<c\> \[d\](e), see `log.dirs`."
    );
}

fn page() -> String {
    let effective = keys_with_effect();
    let (mut keys, mut idle): (Vec<_>, Vec<_>) =
        table::broker_keys().partition(|key| effective.contains(key.name));
    keys.sort_by_key(|key| key.name);
    idle.sort_by_key(|key| key.name);
    let (own, kafkas): (Vec<_>, Vec<_>) =
        (keys.into_iter()).partition(|key| key.name.starts_with("sordini."));
    let (group, idle_group): (Vec<_>, Vec<_>) =
        (table::GROUP.iter()).partition(|key| key.broker.is_none_or(|it| effective.contains(it)));

    let nodes = ["num.partitions=1", ""].map(|file| load(file, &[], &[]).expect("a configuration"));
    let of_broker = |keys: Vec<&Key>| {
        rows("dynamic", keys, |key| [broker_default(key, &nodes), update_mode(key).to_owned()])
    };
    let of_resource =
        |keys: Vec<&Key>| rows("broker key", keys, |key| [value(key.default), value(key.broker)]);
    let client_metrics = (table::CLIENT_METRICS.iter())
        .map(|key| format!("|`{}`|{}|{}|\n", key.name, value(key.default), effect(key)));
    format!(
        "{INTRODUCTION}
## Keys of sordini

The [topic keys](#topic-keys) that begin with `sordini.`, `confluent.` or `redpanda.` are not Apache Kafka's either.

{}
## Broker keys

{}
## Topic keys

All can be changed at any time. A topic without a value of its own takes that of the broker key.

{}
## Group keys

All can be changed at any time. A group without a value of its own takes that of the broker key.

{}
## Client metrics keys

These are the keys of a [subscription](client-metrics.md).

|key|default|effect|
|---|---|---|
{}
## Keys without effect

sordini accepts these keys of Apache Kafka, checks their values and describes them, but does nothing else with them. A node warns if one
of these broker keys is set. It also warns of a key for a feature that is off, such as `ssl.*` without a TLS listener.

{}
Group keys:

{}",
        of_broker(own),
        of_broker(kafkas),
        of_resource(table::TOPIC.iter().collect()),
        of_resource(group),
        client_metrics.collect::<Vec<_>>().concat(),
        names(&idle),
        names(&idle_group),
    )
}

/// The broker keys that a node reads, with or without the prefix of a listener.
fn keys_with_effect() -> BTreeSet<&'static str> {
    // The providers are resolved before any other key is read.
    let mut names = BTreeSet::from([providers::PROVIDERS]);
    // Some keys are read only while another one is not set.
    let renamed = format!("{ALL_FEATURES}\nremote.log.manager.follower.thread.pool.size=2");
    for file in ["", ALL_FEATURES, &renamed] {
        let config = load(file, &[], &[]).expect("a configuration");
        let mut read = Reader::new(&config.settings);
        Config::read(&mut read);
        // Only a build with the feature `gssapi` can enable this mechanism.
        let entry = "org.apache.kafka.common.security.plain.PlainLoginModule required;";
        let entry = security::sasl::jaas::parse(entry).expect("JAAS text");
        sasl::kerberos(&mut read, &entry, "SASL_SSL");
        let (used, _) = read.finish();
        let keys = (used.iter()).filter_map(|it| table::broker(it).or(table::of_listener(it)));
        names.extend(keys.map(|key| key.name));
    }
    names
}

/// A table whose `cells` are the default and the column `third`.
fn rows(third: &str, keys: Vec<&Key>, cells: impl Fn(&Key) -> [String; 2]) -> String {
    let row = |key: &Key| format!("|`{}`|{}|{}|\n", key.name, cells(key).join("|"), effect(key));
    let rows: Vec<String> = keys.into_iter().map(row).collect();
    let rows = rows.concat();
    format!("|key|default|{third}|effect|\n|---|---|---|---|\n{rows}")
}

/// The default that applies, which is not always the one in the table. Of the two nodes, only the first has a file.
fn broker_default(key: &Key, [configured, bare]: &[Config; 2]) -> String {
    let built_in = |config: &Config| {
        let settings = &config.settings;
        (settings.is_built_in(key.name)).then(|| value(settings.value(key)))
    };
    let default = built_in(configured).unwrap_or_else(|| value(key.default));
    let buffer = |bytes: Option<usize>| bytes.map_or("the system's".into(), |it| format!("`{it}`"));
    let alone = sources::UNREPLICATED.iter().find(|it| it.0 == key.name);
    match (key.name, alone, built_in(bare)) {
        ("socket.listen.backlog.size", ..) => format!("`{}`", configured.sockets.listen_backlog),
        ("socket.receive.buffer.bytes", ..) => buffer(configured.sockets.receive_buffer_bytes),
        ("socket.send.buffer.bytes", ..) => buffer(configured.sockets.send_buffer_bytes),
        ("log.dir", ..) => String::new(),
        ("advertised.listeners", ..) => format!("{default} with the default on loopback"),
        ("listeners", ..) => format!("{}, on a single node {default}", value(key.default)),
        (name, ..) if memory::KEYS.contains(&name) => format!("{default}, smaller below 1 GiB"),
        (_, Some((_, alone)), _) => format!("{default}, on a single node `{alone}`"),
        (_, _, Some(bare)) if bare != default => format!("{bare} only without any configuration"),
        _ => default,
    }
}

fn update_mode(key: &Key) -> &'static str {
    match key.update {
        Update::ReadOnly => "no",
        _ if table::PER_LISTENER.contains(&key.name) => "listener",
        _ if check::is_cluster_only(key.name) => "cluster",
        Update::PerBroker => "broker",
        Update::ClusterWide => "yes",
    }
}

fn value(text: Option<&str>) -> String {
    match text {
        None | Some("") => String::new(),
        Some("2147483647" | "9223372036854775807" | "1.7976931348623157E308") => "unlimited".into(),
        Some(text) => format!("`{}`", text.replace('|', r"\|")),
    }
}

fn effect(key: &Key) -> String {
    let sentence = markdown(key.documentation);
    match key.valid {
        Valid::OneOf(names) | Valid::OneOfAnyCase(names) => {
            format!("{sentence} Values: `{}`.", names.join("`, `"))
        }
        Valid::Between(..) | Valid::BetweenOr(..) => format!("{sentence} Range: {}.", key.valid),
        _ => sentence,
    }
}

/// Escapes plain text, and marks the names of keys as code.
fn markdown(text: &str) -> String {
    let word = |word: &str| {
        let name = word.trim_end_matches(['.', ',', ';']);
        let is_key = table::broker(name).or(table::find(table::TOPIC, name));
        if is_key.is_some() && name.contains('.') {
            return word.replacen(name, &format!("`{name}`"), 1);
        }
        let special = r"\`*_[]<>|&~$".chars();
        special.fold(word.to_owned(), |it, c| it.replace(c, &format!(r"\{c}")))
    };
    text.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// A list with one item for each first word of a name.
fn names(keys: &[&Key]) -> String {
    let items = keys.chunk_by(|a, b| a.name.split('.').next() == b.name.split('.').next());
    let item = |keys: &[&Key]| {
        let names: Vec<&str> = keys.iter().map(|key| key.name).collect();
        format!("- `{}`\n", names.join("`, `"))
    };
    items.map(item).collect::<Vec<_>>().concat()
}
