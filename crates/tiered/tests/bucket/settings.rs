//! Settings, and the decision where credentials come from. No bucket is opened here.

use tiered::bucket::BucketSettings;

use crate::{Keys, MIB, containing, map};

const CLASS: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
const S3: (&str, &str) = ("storage.s3.bucket.name", "b");
const GCS: (&str, &str) = ("storage.gcs.bucket.name", "b");
const AZURE: Keys<'_> =
    &[("storage.azure.container.name", "b"), ("storage.azure.account.name", "a")];
const MACHINE: (&str, &str) = ("storage.machine.credentials.enabled", "true");
const PROVIDER: &str = "storage.aws.credentials.provider.class";

fn parse(keys: Keys<'_>) -> BucketSettings {
    BucketSettings::parse(None, &map(keys)).unwrap()
}

fn missing_credentials(keys: Keys<'_>, variables: Keys<'_>) -> Option<String> {
    let variables = map(variables);
    parse(keys).missing_credentials(|name| variables.get(name).cloned())
}

fn provider(name: &str) -> String {
    format!("software.amazon.awssdk.auth.credentials.{name}CredentialsProvider")
}

#[test]
fn the_settings_of_the_plug_in_are_accepted_and_their_secrets_hidden() {
    let keys = map(&[
        ("storage.backend.class", "io.aiven.kafka.tieredstorage.storage.s3.S3Storage"),
        S3,
        GCS,
        ("storage.aws.access.key.id", "sesame1"),
        ("storage.aws.secret.access.key", "sesame2"),
        ("compression.enabled", "true"),
        ("encryption.enabled", "false"),
        ("segment.format", "kafka"),
        ("unknown.password", "sesame3"),
    ]);
    let settings = BucketSettings::parse(Some(CLASS), &keys).unwrap();
    assert!(!containing(format!("{settings:?}"), &["S3Storage"]).contains("sesame"));
    for (key, value) in &keys {
        assert!(!value.contains("sesame") || BucketSettings::is_secret(key));
    }
    assert!(!BucketSettings::is_secret(S3.0) && BucketSettings::has_effect(S3.0));
    assert!(!BucketSettings::has_effect("compression.enabled"));
}

#[test]
fn a_setting_that_cannot_be_honoured_is_refused_by_name() {
    let other = BucketSettings::parse(Some("org.Other"), &map(&[S3])).unwrap_err();
    assert_eq!(other[0].key, "");
    containing(&other[0].why, &["org.Other"]);
    assert_eq!(BucketSettings::parse(None, &map(&[])).unwrap_err()[0].key, S3.0);
    for (key, value) in [
        ("storage.backend.class", "org.Other"),
        ("encryption.enabled", "true"),
        ("segment.format", "iceberg"),
        ("iceberg.catalog.class", "org.Catalog"),
        ("storage.proxy.password", "sesame"),
        ("storage.s3.sse.kms.key.id", "sesame"),
        ("storage.aws.credentials.file", "file"),
        (PROVIDER, &provider("Profile")),
        (PROVIDER, &provider("InstanceProfile")),
        ("storage.aws.access.key.id", "sesame"),
        ("storage.s3.endpoint.url", "localhost:9000"),
        ("storage.s3.endpoint.url", "http://user:sesame@localhost"),
        ("storage.s3.endpoint.url", "http://localhost/?sig=sesame"),
        ("storage.s3.endpoint.url", "http://127.0.0.256"),
        ("storage.s3.endpoint.url", "http://localhost:65536"),
        ("storage.s3.bucket.name", "s3://b"),
        ("storage.s3.path.style.access.enabled", "yes"),
        ("storage.gcs.bucket.name", "b"),
        ("key.prefix", "/a"),
        ("key.prefix", "../"),
        ("chunk.size", "0"),
    ] {
        let errors = BucketSettings::parse(None, &map(&[S3, (key, value)])).unwrap_err();
        assert_eq!((errors.len(), &*errors[0].key), (1, key), "{value}");
        assert!(!errors[0].why.contains("sesame"));
    }
}

#[test]
fn the_size_of_a_cache_on_disk_or_without_a_bound_is_not_taken_for_memory() {
    let size = |keys: Keys<'_>| parse(&[&[S3], keys].concat()).cache_bytes() / MIB as u64;
    let large = ("fetch.chunk.cache.size", "1073741824");
    let on_disk = "io.aiven.kafka.tieredstorage.fetch.cache.DiskChunkCache";
    assert_eq!(size(&[large]), 1024);
    assert_eq!(size(&[large, ("fetch.chunk.cache.class", on_disk)]), 128);
    assert_eq!(size(&[("fetch.chunk.cache.size", "-1")]), 128);
}

#[test]
fn only_the_setting_allows_the_machines_identity() {
    // Each is incomplete or empty, or would lead to a metadata address.
    let variables = [
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", ""),
        ("AWS_ROLE_ARN", "role"),
        ("AWS_EC2_METADATA_DISABLED", "false"),
        ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/role"),
        ("GCE_METADATA_HOST", "127.0.0.1"),
        ("AZURE_CLIENT_ID", "id"),
        ("AZURE_TENANT_ID", "id"),
        ("AZURE_CREDENTIAL_TYPE", "managed_identity"),
        ("IDENTITY_ENDPOINT", "http://127.0.0.1"),
    ];
    let default = ("storage.gcs.credentials.default", "true");
    for store in [&[S3][..], &[GCS], &[GCS, default], AZURE] {
        let why = missing_credentials(store, &variables).unwrap();
        containing(why, &["no credentials", MACHINE.0]);
        let allowed = [store, &[MACHINE]].concat();
        assert_eq!(missing_credentials(&allowed, &variables), None);
    }
    // A provider that cannot find its credentials does not fall back on the machine.
    let keys = [S3, MACHINE, (PROVIDER, &provider("EnvironmentVariable"))];
    containing(missing_credentials(&keys, &variables).unwrap(), &[PROVIDER]);
}

#[test]
fn the_usual_variables_give_credentials() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, r#"{"type":"service_account"}"#).unwrap();
    let (client, tenant) = (("AZURE_CLIENT_ID", "c"), ("AZURE_TENANT_ID", "t"));
    let cases: [(Keys<'_>, Keys<'_>); 7] = [
        (&[S3], &[("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")]),
        (&[S3], &[("AWS_WEB_IDENTITY_TOKEN_FILE", "f"), ("AWS_ROLE_ARN", "r")]),
        (&[GCS], &[("GOOGLE_APPLICATION_CREDENTIALS", file.path().to_str().unwrap())]),
        (AZURE, &[("AZURE_STORAGE_KEY", "a2V5")]),
        (&AZURE[..1], &[("AZURE_STORAGE_CONNECTION_STRING", "AccountName=a;AccountKey=a2V5")]),
        (AZURE, &[client, tenant, ("AZURE_FEDERATED_TOKEN_FILE", "f")]),
        (AZURE, &[client, tenant, ("AZURE_CLIENT_SECRET", "s")]),
    ];
    for (keys, variables) in cases {
        assert_eq!(missing_credentials(keys, variables), None, "{variables:?}");
    }
}

#[test]
fn unusable_credentials_are_refused_without_being_shown() {
    let json = ("storage.gcs.credentials.json", r#"{"type":"external_account","a":"sesame"}"#);
    let id = ("storage.aws.access.key.id", "sesame\u{7}");
    for keys in [&[GCS, json][..], &[S3, id, ("storage.aws.secret.access.key", "s")]] {
        let why = containing(missing_credentials(keys, &[]).unwrap(), &[keys[1].0]);
        assert!(!why.contains("sesame"));
    }
}
