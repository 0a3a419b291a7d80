//! What a node without a setting keeps closed.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use kafka_protocol::messages::{CreateAclsRequest, create_acls_request::AclCreation};
use security::acl::{Operation, PatternType, Permission, ResourceType};
use storage::disk;

use crate::common::{TestBroker, batch};

const AUTHORIZER: &str = "authorizer.class.name";

#[test]
fn other_users_can_read_nothing_that_the_node_has_created() {
    fn check(path: &Path) {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o007, 0, "{path:?}");
        fs::read_dir(path).into_iter().flatten().for_each(|it| check(&it.unwrap().path()));
    }
    let broker = TestBroker::start();
    broker.client().create_topic_with("t", 1, &[("flush.messages", "1")]);
    (0..2).for_each(|_| drop(broker.client().produce("t", 0, batch(&["secret"]))));
    check(&broker.dir.path().join("data"));
}

#[test]
fn a_broker_does_not_ignore_the_acls_of_its_cluster_unless_it_is_told_to() {
    let mut broker = TestBroker::start_with(&[
        (AUTHORIZER, "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
    ]);
    let acl = AclCreation::default()
        .with_resource_type(ResourceType::TOPIC.0)
        .with_resource_name("t".into())
        .with_resource_pattern_type(PatternType::LITERAL.0)
        .with_principal("User:shop".into())
        .with_host("*".into())
        .with_operation(Operation::READ.0)
        .with_permission_type(Permission::ALLOW.0);
    let created = broker.client().call(3, &CreateAclsRequest::default().with_creations(vec![acl]));
    assert_eq!(created.results[0].error_code, 0);
    broker.stop();
    let data = broker.dir.path().join("data").display().to_string();
    let refusal = TestBroker::try_start(&[("log.dirs", &data)]).err().expect("a refusal");
    assert!(refusal.to_string().contains(AUTHORIZER), "{refusal}");
    let home = tempfile::tempdir().unwrap();
    TestBroker::start_on(disk::real(), home, &[("log.dirs", &data), (AUTHORIZER, "")]);
}
