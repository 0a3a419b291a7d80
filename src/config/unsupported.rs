//! What is refused, because leaving it out in silence would be dangerous or because a single node cannot be it.

use replication::cluster::ResourceKind;

use super::{Config, listeners, settings::Reader};

pub(super) fn refuse(read: &mut Reader<'_>, config: &Config) {
    const PRINCIPALS: &str = "principal.builder.class";
    const OTHER_NAMES: &str = "users would have other names";
    const ALLOWED: &str = "everything that it forbids would be allowed";
    refuse_class(read, "alter.config.policy.class.name", ALLOWED);
    refuse_class(
        read,
        "client.quota.callback.class",
        "clients would have no limits",
    );
    refuse_class(read, "create.topic.policy.class.name", ALLOWED);
    refuse_class(read, PRINCIPALS, OTHER_NAMES);
    for listener in config.listeners.iter().chain(&config.controller_listeners) {
        read.of_listener(&listener.name, |read| {
            if read.is_own(PRINCIPALS) {
                refuse_class(read, PRINCIPALS, OTHER_NAMES);
            }
        });
    }
    if read.boolean("remote.log.storage.system.enable") {
        read.refuse(
            "remote.log.storage.system.enable",
            "tiered storage is not supported, so records that are only there would be missing",
        );
    }
    let roles = read.list("process.roles");
    let id = read.int("node.id");
    let voters = listeners::voters(read);
    if roles == ["broker"] {
        let is_told = !read.list("controller.quorum.bootstrap.servers").is_empty();
        if voters.is_empty() && !is_told || voters.iter().any(|voter| voter.id == id) {
            read.refuse(
                "process.roles",
                "a node that is only a broker needs the controllers of its cluster in controller.quorum.voters or \
                 controller.quorum.bootstrap.servers, and must not be one of them",
            );
        }
    } else if (roles == ["controller"] || !voters.is_empty())
        && voters.iter().all(|voter| voter.id != id)
    {
        read.refuse(
            "controller.quorum.voters",
            &format!("node {id} has the role of a controller, and is not among the voters"),
        );
    } else if 1 < voters.len() && read.list("controller.listener.names").is_empty() {
        read.refuse(
            "controller.quorum.voters",
            "the other controllers reach this one by a listener that controller.listener.names names",
        );
    }
    if voters.is_empty()
        && roles != ["broker"]
        && 1 < read.list("controller.quorum.bootstrap.servers").len()
    {
        read.refuse(
            "controller.quorum.bootstrap.servers",
            "several controllers are to be named in controller.quorum.voters: dynamic quorums are not supported yet",
        );
    }
}

/// Whoever writes down Kafka's default wants nothing else.
fn refuse_class(read: &mut Reader<'_>, name: &'static str, result: &str) {
    let default = Config::key(ResourceKind::Broker, name).and_then(|key| key.default);
    let class = read.text(name);
    if !class.is_empty() && default != Some(&class) {
        read.refuse(name, &format!("Java classes cannot be loaded, so {result}"));
    }
}
