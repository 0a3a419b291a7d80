//! Requests go to the named endpoint with the named credentials. The mock checks no signature.

use crate::{
    Keys, MIB, containing,
    mock::{Fault, Mock, Request},
    open, s3,
    sample::Sample,
    unavailable,
};

/// "secret-account-key" in base64.
const AZURE_KEY: &str = "c2VjcmV0LWFjY291bnQta2V5";
const AZURE_SAS: &str = "sv=2024-11-04&sp=rwdl&sig=open%2Fsesame%3D";

/// The requests of a small segment's life, and of one with two parts. `{url}` in a value is the mock's.
async fn requests(keys: Keys<'_>) -> Vec<Request> {
    let mock = Mock::start().await;
    let values: Vec<String> = keys.iter().map(|it| it.1.replace("{url}", &mock.url)).collect();
    let keys: Vec<_> = keys.iter().zip(&values).map(|(it, value)| (it.0, &**value)).collect();
    let bucket = open(&keys, &[]);
    Sample::even(3, 10).round_trip(&bucket).await;
    Sample::even(6, MIB).round_trip(&bucket).await;
    mock.state().requests.clone()
}

#[tokio::test]
async fn s3_gets_the_keys_the_storage_class_and_a_cheap_checksum() {
    let keys = [
        ("storage.s3.bucket.name", "tiered"),
        ("storage.s3.endpoint.url", "{url}/"),
        ("storage.s3.region", "eu-north-1"),
        ("storage.s3.storage.class", "STANDARD_IA"),
        ("storage.aws.access.key.id", "id"),
        ("storage.aws.secret.access.key", "secret"),
        ("storage.aws.session.token", "token"),
    ];
    for request in requests(&keys).await {
        containing(request.header("authorization"), &["Credential=id/", "/eu-north-1/s3/"]);
        assert_eq!(request.header("x-amz-security-token"), "token");
        if request.method == "PUT" {
            assert_eq!(request.header("x-amz-content-sha256"), "UNSIGNED-PAYLOAD");
            containing(request.header("authorization"), &["x-amz-checksum-crc64nvme"]);
            assert!(request.header("content-length").parse::<usize>().unwrap() <= 5 * MIB);
        }
        if request.is("PUT", ".indexes") || request.query("uploads").is_some() {
            assert_eq!(request.header("x-amz-storage-class"), "STANDARD_IA");
        }
    }
}

#[tokio::test]
async fn an_older_s3_server_gets_sha_256_and_an_ip_address_gets_no_subdomain() {
    let mock = Mock::start().await;
    let keys = [
        ("storage.s3.legacy.md5.plugin.enabled", "true"),
        ("storage.s3.path.style.access.enabled", "false"),
        ("storage.aws.certificate.check.enabled", "false"),
    ];
    Sample::even(3, 10).upload(&s3(&mock.url, &keys)).await.unwrap();
    let request = mock.state().requests[0].clone();
    assert_eq!(request.header("x-amz-content-sha256").len(), 64);
    assert_eq!(request.header("x-amz-checksum-crc64nvme"), "");
}

#[tokio::test]
async fn gcs_gets_the_token_or_none() {
    let json = ("storage.gcs.credentials.json", r#"{"access_token":"sesame"}"#);
    let anonymous = ("storage.gcs.credentials.default", "false");
    for (credentials, expected) in [(json, "sesame"), (anonymous, "")] {
        let keys = [
            ("storage.gcs.bucket.name", "tiered"),
            ("storage.gcs.endpoint.url", "{url}"),
            credentials,
        ];
        for request in requests(&keys).await {
            let token = request.header("authorization").trim_start_matches("Bearer ");
            assert_eq!(token, expected, "{request:?}");
        }
    }
}

#[tokio::test]
async fn azure_gets_the_key_or_the_sas_token_also_from_a_connection_string() {
    let container = ("storage.azure.container.name", "tiered");
    let endpoint = ("storage.azure.endpoint.url", "{url}");
    let account = ("storage.azure.account.name", "me");
    let key = ("storage.azure.account.key", AZURE_KEY);
    let text = format!("AccountName=me;AccountKey={AZURE_KEY};BlobEndpoint={{url}}/;");
    let connection = ("storage.azure.connection.string", &*text);
    for keys in [&[container, endpoint, account, key][..], &[container, connection]] {
        for request in requests(keys).await {
            containing(request.header("authorization"), &["SharedKey me:"]);
        }
    }
    for request in requests(&[container, endpoint, ("storage.azure.sas.token", AZURE_SAS)]).await {
        assert_eq!(request.query("sig"), Some("open/sesame="));
    }
}

#[tokio::test]
async fn a_sas_token_is_not_shown_even_if_the_server_repeats_the_url() {
    let mock = Mock::start().await;
    let text = format!("BlobEndpoint={};SharedAccessSignature={AZURE_SAS}", mock.url);
    let keys =
        [("storage.azure.container.name", "tiered"), ("storage.azure.connection.string", &text)];
    let bucket = open(&keys, &[]);
    mock.rule(|request| {
        let echo = format!("{} has {}", request.target, request.query("sig").unwrap());
        Some(Fault::error(403, "AuthenticationFailed", &echo))
    });
    let error = unavailable(bucket.check().await, &["AuthenticationFailed", "connection.string"]);
    assert!(!format!("{error}{bucket:?}").contains("sesame"), "{error}");
}
