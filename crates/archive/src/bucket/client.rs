//! The client of a bucket. Each option of `object_store` takes effect, or is refused.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::{HttpClient, HttpConnector};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::multipart::MultipartStore;
use object_store::{ClientConfigKey, ClientOptions, ObjectStore, RetryConfig};
use reqwest::{ClientBuilder, NoProxy, Proxy};

type Stores = (Arc<dyn ObjectStore>, Arc<dyn MultipartStore>);
type Refusal = Box<dyn Error + Send + Sync>;

pub(super) fn connect(url: &str, options: &[(String, String)]) -> object_store::Result<Stores> {
    // The replica repeats a failed call, and shows its cause meanwhile.
    let retry = RetryConfig { max_retries: 3, ..RetryConfig::default() };
    // The builders have the same methods, but no common trait.
    macro_rules! build {
        ($builder:ident) => {{
            let mut builder = $builder::from_env().with_url(url).with_retry(retry);
            for (key, value) in options {
                builder = builder.with_config(key.to_ascii_lowercase().parse()?, value);
            }
            let store = Arc::new(builder.with_http_connector(TlsConnector).build()?);
            Ok((store.clone(), store))
        }};
    }
    match url.split(':').next() {
        Some("gs") => build!(GoogleCloudStorageBuilder),
        Some("az") => build!(MicrosoftAzureBuilder),
        _ => build!(AmazonS3Builder),
    }
}

/// Makes clients with Quorate's provider of TLS, because the process may have none.
#[derive(Debug)]
struct TlsConnector;

impl HttpConnector for TlsConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        http_client(options)
            .map(HttpClient::new)
            .map_err(|source| object_store::Error::Generic { store: "HTTP", source })
    }
}

fn http_client(options: &ClientOptions) -> Result<reqwest::Client, Refusal> {
    let allows_http = changed(options, "allow_http")?.is_some();
    let provider = quorate_streams::crypto_provider()?;
    let tls = rustls::ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()?;
    let tls = match rustls_platform_verifier::Verifier::new(provider) {
        Ok(trust) => tls.dangerous().with_custom_certificate_verifier(Arc::new(trust)),
        Err(_) if allows_http => tls.with_root_certificates(rustls::RootCertStore::empty()),
        Err(error) => return Err(error.into()),
    };
    let client = reqwest::Client::builder().tls_backend_preconfigured(tls.with_no_client_auth());
    // Features that the application has enabled would hide the length of an object.
    let client = client.no_gzip().no_brotli().no_zstd().no_deflate();
    Ok(with_options(client.https_only(!allows_http), options)?.build()?)
}

fn with_options(
    mut client: ClientBuilder,
    options: &ClientOptions,
) -> Result<ClientBuilder, Refusal> {
    for name in UNSUPPORTED {
        if changed(options, name)?.is_some() {
            return Err(format!("Quorate does not support the option {name}").into());
        }
    }
    if let Some(url) = changed(options, "proxy_url")? {
        let excluded = changed(options, "proxy_excludes")?;
        let excluded = excluded.as_deref().and_then(NoProxy::from_string);
        // The error would show the URL, which may have a password.
        let proxy = Proxy::all(url).map_err(|_| "the option proxy_url is no URL")?;
        client = client.proxy(proxy.no_proxy(excluded));
    }
    if let Some(agent) = changed(options, "user_agent")? {
        client = client.user_agent(agent);
    }
    if let Some(count) = changed(options, "pool_max_idle_per_host")? {
        let count = count.parse().map_err(|_| "the option pool_max_idle_per_host is no number")?;
        client = client.pool_max_idle_per_host(count);
    }
    if let Some(time) = changed_time(options, "pool_idle_timeout")? {
        client = client.pool_idle_timeout(time);
    }
    // Its default cannot be told from a stated value, and would end each long download.
    if let Some(time) = changed_time(options, "timeout")? {
        client = client.timeout(time);
    }
    if let Some(time) = changed_time(options, "read_timeout")? {
        client = client.read_timeout(time);
    }
    Ok(client.connect_timeout(changed_time(options, "connect_timeout")?.unwrap_or(CONNECT_TIME)))
}

/// Returns the value of an option, unless it is the default.
fn changed(options: &ClientOptions, name: &str) -> Result<Option<String>, Refusal> {
    let key: ClientConfigKey = name.parse()?;
    let Some(value) = options.get_config_value(&key) else { return Ok(None) };
    let default = ClientOptions::default().get_config_value(&key);
    let is_default = match (default.as_deref(), &*value.to_ascii_lowercase()) {
        (Some(flag @ ("true" | "false")), "1" | "on" | "true" | "y" | "yes") => flag == "true",
        (Some(flag @ ("true" | "false")), "0" | "off" | "false" | "n" | "no") => flag == "false",
        (Some("true" | "false"), _) => return Err(format!("{name} must be true or false").into()),
        _ => default.as_ref() == Some(&value),
    };
    Ok((!is_default).then_some(value))
}

fn changed_time(options: &ClientOptions, name: &str) -> Result<Option<Duration>, Refusal> {
    let Some(text) = changed(options, name)? else { return Ok(None) };
    let time = quorate_types::parse_duration(&text);
    Ok(Some(time.map_err(|_| format!("the option {name} is no time, such as 30s"))?))
}

/// Those about certificates would need another verifier; the platform's reads `SSL_CERT_FILE`.
const UNSUPPORTED: [&str; 10] = [
    "allow_invalid_certificates",
    "disable_system_certificates",
    "proxy_ca_certificate",
    "http1_only",
    "http2_only",
    "http2_keep_alive_interval",
    "http2_keep_alive_timeout",
    "http2_keep_alive_while_idle",
    "http2_max_frame_size",
    "randomize_addresses",
];

const CONNECT_TIME: Duration = Duration::from_secs(5);
