//! The endpoint and the credentials of a cloud store, from the settings and the variables.
//!
//! `object_store` queries the machine's metadata address whenever it is given no credentials. It therefore never reads variables
//! itself, and gets either complete credentials from here, or none if the operator has switched that address on.

use std::{collections::BTreeMap, fs, path::Path};

use serde_json::Value;

use super::{
    BucketSettings,
    settings::{self as key, AwsProvider, MACHINE_CREDENTIALS, StoreKind, is_endpoint, is_name},
};

/// A function that returns the value of an environment variable.
pub(super) type EnvLookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The endpoint and the credentials of a store. It has no `Debug`, because it holds secrets.
#[derive(Default)]
pub(super) struct StoreAccess {
    /// The client's options, by the names that `object_store` gives them.
    pub(super) options: BTreeMap<&'static str, String>,
    /// Where the credentials come from, for error messages.
    pub(super) source: String,
    /// Texts that must not be shown.
    pub(super) secrets: Vec<String>,
}

impl BucketSettings {
    /// Returns why the store would have no usable credentials with these environment variables, or `None` if it has some. It sends no
    /// request.
    pub fn missing_credentials(&self, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
        StoreAccess::new(self, &variable).err()
    }
}

impl StoreAccess {
    /// Collects the options without sending a request. It reads the file of GCS credentials, if there is one.
    pub(super) fn new(
        settings: &BucketSettings,
        env: EnvLookup<'_>,
    ) -> Result<StoreAccess, String> {
        let env = &|name: &str| {
            let value = env(name)?.trim().to_owned();
            (!value.is_empty()).then_some(value)
        };
        let mut access = StoreAccess::default();
        match settings.kind {
            StoreKind::Directory => {}
            StoreKind::S3 => {
                access.s3_location(settings, env)?;
                access.s3_credentials(settings, env)?;
            }
            StoreKind::Gcs => access.gcs(settings, env)?,
            StoreKind::Azure => access.azure(settings, env)?,
        }
        // Secrets must be printable ASCII, because `object_store` panics at a value that cannot be in an HTTP header.
        let is_printable = |secret: &String| secret.bytes().all(|it| (b' '..=b'~').contains(&it));
        if access.secrets.iter().all(is_printable) {
            Ok(access)
        } else {
            Err(format!(
                "the credentials in {} have a character that is not printable ASCII",
                access.source
            ))
        }
    }

    fn s3_location(&mut self, settings: &BucketSettings, env: EnvLookup<'_>) -> Result<(), String> {
        let either = |key, names: [&str; 2]| {
            let set = settings.text(key).map(str::to_owned);
            set.or_else(|| names.into_iter().find_map(env))
        };
        let bucket = settings.text(key::S3_BUCKET).unwrap_or_default();
        let region = either(key::S3_REGION, ["AWS_REGION", "AWS_DEFAULT_REGION"]);
        if region.as_deref().is_some_and(|region| !is_name(region)) {
            return Err("the variable AWS_REGION or AWS_DEFAULT_REGION is no region".into());
        }
        let url = either(key::S3_ENDPOINT, ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
        let mut url = endpoint(url, "the variable AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL")?;
        // Path style is the default for a bucket with dots, which no certificate covers as a host, and for an endpoint, which may be an IP.
        let is_path_style = settings.flag(key::S3_PATH_STYLE);
        let mut is_path_style = is_path_style.unwrap_or(url.is_some() || bucket.contains('.'));
        if let Some(plain) = url.as_ref().filter(|_| !is_path_style) {
            let hosted = plain.replacen("://", &format!("://{bucket}."), 1);
            if is_endpoint(&hosted) { url = Some(hosted) } else { is_path_style = true }
        }
        self.set("bucket", Some(bucket));
        self.set("region", region);
        self.set("endpoint", url);
        let is_hosted = (!is_path_style).to_string();
        self.set("virtual_hosted_style_request", Some(is_hosted));
        // A signed CRC64 lets the server find damage at a fraction of the CPU time of SHA-256, which older servers need.
        if settings.flag(key::S3_LEGACY_CHECKSUM) != Some(true) {
            self.set("unsigned_payload", Some("true"));
            self.set("checksum_algorithm", Some("crc64nvme"));
        }
        if settings.flag(key::AWS_CERTIFICATE_CHECK) == Some(false) {
            self.set("allow_invalid_certificates", Some("true"));
        }
        Ok(())
    }

    fn s3_credentials(
        &mut self,
        settings: &BucketSettings,
        env: EnvLookup<'_>,
    ) -> Result<(), String> {
        let may_use = |provider| {
            [Some(AwsProvider::Chain), Some(provider)].contains(&settings.aws_provider())
        };
        let both = |first, second| env(first).zip(env(second));
        if let Some(id) = settings.text(key::AWS_KEY_ID) {
            self.source =
                format!("{} and {}", full_key(key::AWS_KEY_ID), full_key(key::AWS_SECRET));
            self.set_secret("access_key_id", Some(id));
            self.set_secret("secret_access_key", settings.text(key::AWS_SECRET));
            self.set_secret("token", settings.text(key::AWS_TOKEN));
        } else if may_use(AwsProvider::Variables)
            && let Some((id, secret)) = both("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
        {
            self.source = "the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".into();
            self.set_secret("access_key_id", Some(id));
            self.set_secret("secret_access_key", Some(secret));
            self.set_secret("token", env("AWS_SESSION_TOKEN"));
        } else if may_use(AwsProvider::WebIdentity)
            && let Some((file, role)) = both("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN")
        {
            self.source = "the variables AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN".into();
            self.set("web_identity_token_file", Some(file));
            self.set("role_arn", Some(role));
            self.set("role_session_name", env("AWS_ROLE_SESSION_NAME"));
            let sts = env("AWS_ENDPOINT_URL_STS");
            let sts = endpoint(sts, "the variable AWS_ENDPOINT_URL_STS")?;
            self.set("endpoint_url_sts", sts);
        } else {
            let missing = format!(
                "S3 has no credentials: set {} and {}, or the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN",
                full_key(key::AWS_KEY_ID),
                full_key(key::AWS_SECRET)
            );
            self.use_machine_identity(settings, &missing)?;
            let relative = env("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
            let pod = both(
                "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
            );
            if may_use(AwsProvider::Container) && (relative.is_some() || pod.is_some()) {
                let (url, token_file) = pod.unzip();
                self.set("container_credentials_relative_uri", relative);
                self.set("container_credentials_full_uri", url);
                self.set("container_authorization_token_file", token_file);
            } else if !may_use(AwsProvider::Instance) {
                let class = full_key(key::AWS_PROVIDER);
                return Err(format!("the variables that {class} needs are not set"));
            }
        }
        Ok(())
    }

    fn gcs(&mut self, settings: &BucketSettings, env: EnvLookup<'_>) -> Result<(), String> {
        self.set("bucket", settings.text(key::GCS_BUCKET));
        let url = settings.text(key::GCS_ENDPOINT);
        self.set("base_url", url.map(|url| url.trim_end_matches('/')));
        let of_gcloud = env("HOME")
            .map(|home| format!("{home}/.config/gcloud/application_default_credentials.json"));
        let (source, path) = if let Some(json) = settings.text(key::GCS_JSON) {
            self.source = full_key(key::GCS_JSON);
            return self.gcs_json(json, None);
        } else if let Some(path) = settings.text(key::GCS_PATH) {
            (full_key(key::GCS_PATH), path.to_owned())
        } else if settings.flag(key::GCS_DEFAULT) == Some(false) {
            // Aiven's plug-in reaches an emulator with this setting. The empty token keeps `object_store` from looking for credentials.
            self.source = full_key(key::GCS_DEFAULT);
            self.set("skip_signature", Some("true"));
            self.set("bearer_token", Some(""));
            return Ok(());
        } else if let Some(path) = env("GOOGLE_APPLICATION_CREDENTIALS") {
            ("the variable GOOGLE_APPLICATION_CREDENTIALS".into(), path)
        } else if let Some(path) = of_gcloud.filter(|path| Path::new(path).exists()) {
            (path.clone(), path)
        } else {
            let missing = format!(
                "GCS has no credentials: set {} or {}, or the variable GOOGLE_APPLICATION_CREDENTIALS",
                full_key(key::GCS_PATH),
                full_key(key::GCS_JSON)
            );
            return self.use_machine_identity(settings, &missing);
        };
        self.source = source;
        let json = fs::read_to_string(&path)
            .map_err(|err| format!("the file in {} cannot be read: {err}", self.source))?;
        self.gcs_json(&json, Some(path))
    }

    fn gcs_json(&mut self, text: &str, path: Option<String>) -> Result<(), String> {
        let json: Value = serde_json::from_str(text).unwrap_or_default();
        for field in ["private_key", "client_secret", "refresh_token"] {
            let lines = json[field].as_str().unwrap_or_default().lines();
            self.secrets.extend(lines.map(str::to_owned));
        }
        match (json["type"].as_str(), json["access_token"].as_str(), path) {
            (Some("service_account"), ..) => self.set("service_account_key", Some(text)),
            (Some("authorized_user"), _, Some(path)) => {
                self.set("application_credentials", Some(path));
            }
            // A token in a file is refused: it is meant to be replaced before it expires, and the file is read only once.
            (None, Some(token), None) => self.set_secret("bearer_token", Some(token)),
            _ => {
                return Err(format!(
                    "the credentials in {} are not supported: use the JSON key of a service account",
                    self.source
                ));
            }
        }
        Ok(())
    }

    fn azure(&mut self, settings: &BucketSettings, env: EnvLookup<'_>) -> Result<(), String> {
        self.set("container_name", settings.text(key::AZURE_CONTAINER));
        let set = |key| settings.text(key).map(str::to_owned);
        let any = |names: &[&str]| names.iter().copied().find_map(env);
        let mut account = set(key::AZURE_ACCOUNT);
        let mut url = set(key::AZURE_ENDPOINT);
        let mut access_key = set(key::AZURE_KEY);
        let mut sas = set(key::AZURE_SAS);
        let mut connection = set(key::AZURE_CONNECTION);
        self.source = match (&connection, &access_key, &sas) {
            (Some(_), ..) => full_key(key::AZURE_CONNECTION),
            (_, Some(_), _) => full_key(key::AZURE_KEY),
            (.., Some(_)) => full_key(key::AZURE_SAS),
            _ => {
                connection = env("AZURE_STORAGE_CONNECTION_STRING")
                    .filter(|_| account.is_none() && url.is_none());
                access_key = any(&["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"]);
                sas = env("AZURE_STORAGE_SAS_TOKEN");
                "the AZURE_ variables".into()
            }
        };
        if let Some(connection) = &connection {
            let field = |wanted: &str| {
                let mut fields = connection.split(';').filter_map(|it| it.split_once('='));
                let found = fields.find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted));
                found.map(|(_, value)| value.trim().to_owned())
            };
            account = field("AccountName");
            access_key = field("AccountKey");
            sas = field("SharedAccessSignature");
            url = field("BlobEndpoint").or_else(|| {
                let scheme = field("DefaultEndpointsProtocol").unwrap_or("https".into());
                let suffix = field("EndpointSuffix").unwrap_or("core.windows.net".into());
                Some(format!("{scheme}://{}.blob.{suffix}", account.as_ref()?))
            });
        }
        let url = endpoint(url, &format!("the endpoint in {}", self.source))?;
        let account = account
            .or_else(|| any(&["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"]))
            // The account's name may be missing here, because only the default endpoint and a key's signature need it.
            .or_else(|| (url.is_some() && access_key.is_none()).then(|| "unnamed".into()))
            .filter(|account| is_name(account))
            .ok_or_else(|| format!("Azure has no account: set {}", full_key(key::AZURE_ACCOUNT)))?;
        self.set("account_name", Some(account));
        self.set("endpoint", url);

        let application = env("AZURE_CLIENT_ID").zip(env("AZURE_TENANT_ID"));
        let token_file = env("AZURE_FEDERATED_TOKEN_FILE");
        let client_secret = env("AZURE_CLIENT_SECRET");
        let credential_type = if access_key.is_some() {
            self.set_secret("access_key", access_key);
            "access_key"
        } else if let Some(sas) = sas {
            let signatures = sas.split(['?', '&']).filter_map(|it| it.strip_prefix("sig="));
            for signature in signatures {
                // The signature is hidden with and without its escapes, because a server may repeat it in either form.
                let escapes = [("%2B", "+"), ("%2F", "/"), ("%3D", "=")].iter();
                let plain = escapes.fold(signature.to_owned(), |text, (escape, plain)| {
                    let text = text.replace(escape, plain);
                    text.replace(&escape.to_lowercase(), plain)
                });
                self.secrets.extend([signature.to_owned(), plain]);
            }
            self.set_secret("sas_token", Some(sas));
            "sas_token"
        } else if let Some((client, tenant)) = application
            && (token_file.is_some() || client_secret.is_some())
        {
            let authority = env("AZURE_AUTHORITY_HOST");
            let authority = endpoint(authority, "the variable AZURE_AUTHORITY_HOST")?;
            self.set("authority_host", authority);
            self.set("client_id", Some(client));
            self.set("tenant_id", Some(tenant));
            self.set_secret("client_secret", client_secret);
            self.set("federated_token_file", token_file.as_ref());
            token_file.map_or("client_secret", |_| "workload_identity")
        } else {
            let missing = format!(
                "Azure has no credentials: set {}, {} or {}, or the variables of a service principal or a workload identity",
                full_key(key::AZURE_KEY),
                full_key(key::AZURE_SAS),
                full_key(key::AZURE_CONNECTION)
            );
            self.use_machine_identity(settings, &missing)?;
            self.set("client_id", env("AZURE_CLIENT_ID"));
            self.set("msi_endpoint", env("IDENTITY_ENDPOINT"));
            "managed_identity"
        };
        self.set("credential_type", Some(credential_type));
        Ok(())
    }

    /// Selects the machine's identity if the settings allow it. No variable can allow it, and it is the only way to do without credentials.
    fn use_machine_identity(
        &mut self,
        settings: &BucketSettings,
        missing: &str,
    ) -> Result<(), String> {
        let switch = full_key(MACHINE_CREDENTIALS);
        if settings.flag(MACHINE_CREDENTIALS) != Some(true) {
            return Err(format!("{missing}, or {switch}=true for the machine's own identity"));
        }
        self.source = format!("the machine's identity, which {switch} selects");
        Ok(())
    }

    fn set(&mut self, option: &'static str, value: Option<impl Into<String>>) {
        self.options.extend(value.map(|it| (option, it.into())));
    }

    fn set_secret(&mut self, option: &'static str, value: Option<impl Into<String>>) {
        let value = value.map(Into::into);
        self.secrets.extend(value.clone());
        self.set(option, value);
    }
}

fn endpoint(url: Option<String>, source: &str) -> Result<Option<String>, String> {
    match url {
        Some(url) if !is_endpoint(&url) => Err(format!(
            "{source} must be a URL such as https://host:port, without a user or a query"
        )),
        url => Ok(url.map(|url| url.trim_end_matches('/').to_owned())),
    }
}

pub(super) fn full_key(key: &str) -> String {
    format!("rsm.config.{key}")
}
