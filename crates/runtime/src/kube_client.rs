//! Creates clients for the API server.

use std::time::Duration;

use http::header::{RETRY_AFTER, USER_AGENT};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use kube::client::{Body, ClientBuilder, DynBody};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::core::Status;
use kube::core::response::StatusDetails;
use kube::{Client, Config};
use tower::BoxError;
use tower::util::{AndThenLayer, BoxService, MapResponseLayer};

use crate::args::KubeArgs;

/// No client could be created.
#[derive(Debug, thiserror::Error)]
pub enum KubeConfigError {
    /// The kubeconfig file cannot be used.
    #[error("kubeconfig {path} cannot be used")]
    File {
        /// Path of the file.
        path: String,
        /// Error of `kube`, which reads the file.
        #[source]
        source: Box<kube::config::KubeconfigError>,
    },
    /// There are neither a pod's credentials nor a kubeconfig file.
    #[error("no access to Kubernetes: not in a pod, and no usable kubeconfig (set --kubeconfig or $KUBECONFIG)")]
    None(#[source] Box<kube::config::InferConfigError>),
    /// No client can be created from the credentials.
    #[error("the credentials found for Kubernetes cannot be used")]
    Client(#[source] Box<kube::Error>),
}

/// Read timeout, after which a connection counts as dead. It must exceed the 290 s that a watch without events can
/// last.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(310);

/// Creates a client from `--kubeconfig`, `$KUBECONFIG`, the pod's service account or `~/.kube/config`, in this order,
/// without making a request. The client retries after 429, 503 and 504, up to 15 times.
///
/// `service` determines the user agent: `sentry` becomes `dapr-sentry`. The API server shows that name in its audit
/// log, and as the field manager of what the client writes.
pub async fn kube_client(args: &KubeArgs, service: &str) -> Result<Client, KubeConfigError> {
    client(config(args, service).await?)
}

/// Like [`kube_client`], without retries: for callers with their own backoff.
pub async fn kube_client_without_retries(args: &KubeArgs, service: &str) -> Result<Client, KubeConfigError> {
    let mut config = config(args, service).await?;
    config.default_retry = false;
    client(config)
}

/// Like [`kube_client_without_retries`]. `observe` is called with the headers of every response.
pub async fn kube_client_with_observer(
    args: &KubeArgs,
    service: &str,
    observe: impl Fn(&HeaderMap) + Clone + Send + 'static,
) -> Result<Client, KubeConfigError> {
    let mut config = config(args, service).await?;
    config.default_retry = false;
    let observe_response = move |response: Response<Box<DynBody>>| {
        observe(response.headers());
        response
    };
    Ok(builder(config)?.with_layer(&MapResponseLayer::new(observe_response)).build())
}

fn client(config: Config) -> Result<Client, KubeConfigError> {
    Ok(builder(config)?.build())
}

type Transport = BoxService<Request<Body>, Response<Box<DynBody>>, BoxError>;

fn builder(mut config: Config) -> Result<ClientBuilder<Transport>, KubeConfigError> {
    config.read_timeout = Some(SILENCE_TIMEOUT);
    config.reset_reader_on_write = true;
    // Always connect directly. With a kubeconfig, `kube` uses `HTTPS_PROXY`, but its proxy features match `NO_PROXY`
    // against the proxy instead of the API server, and without those features it refuses to build a client. The proxy's
    // URL is not logged, because it may contain a password.
    if config.proxy_url.take().is_some() {
        tracing::info!("connecting to the API server directly, without the proxy of HTTPS_PROXY or the kubeconfig");
    }
    let builder = ClientBuilder::try_from(config).map_err(|source| KubeConfigError::Client(Box::new(source)))?;
    Ok(builder.with_layer(&AndThenLayer::new(keep_retry_after)).with_layer(&BoxService::layer()))
}

/// Copies the header `Retry-After` of a 429 or 503 response into `details.retryAfterSeconds` of a Status, because the
/// errors of `kube` have no headers. API priority and fairness rejects requests with this header and plain text.
async fn keep_retry_after(response: Response<Box<DynBody>>) -> Result<Response<Box<DynBody>>, BoxError> {
    let code = response.status();
    if !matches!(code, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
        return Ok(response);
    }
    let Some(seconds) = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok()) else {
        return Ok(response);
    };
    let (parts, body) = response.into_parts();
    let body = body.collect().await?.to_bytes();
    let of_text = |_| Status::failure(String::from_utf8_lossy(&body).trim(), "");
    let mut status = serde_json::from_slice(&body).unwrap_or_else(of_text).with_code(code.as_u16());
    // All fields have defaults, but the type does not implement `Default`.
    let details = status.details.take().map_or_else(|| serde_json::from_str("{}"), Ok)?;
    status.details = Some(StatusDetails { retry_after_seconds: seconds, ..details });
    let body = Full::from(serde_json::to_vec(&status)?).map_err(BoxError::from);
    Ok(Response::from_parts(parts, Box::new(body)))
}

async fn config(args: &KubeArgs, service: &str) -> Result<Config, KubeConfigError> {
    let mut config = if args.kubeconfig.is_empty() { inferred().await } else { from_file(&args.kubeconfig).await }?;
    let name = format!("dapr-{service}/{}", env!("CARGO_PKG_VERSION"));
    config.headers.push((USER_AGENT, HeaderValue::try_from(name).expect("names of services are ASCII")));
    Ok(config)
}

async fn from_file(path: &str) -> Result<Config, KubeConfigError> {
    let fail = |source| KubeConfigError::File { path: path.to_owned(), source: Box::new(source) };
    let file = Kubeconfig::read_from(path).map_err(fail)?;
    Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await.map_err(fail)
}

async fn inferred() -> Result<Config, KubeConfigError> {
    if std::env::var_os("KUBECONFIG").is_none()
        && let Ok(config) = Config::incluster()
    {
        return Ok(config);
    }
    Config::infer().await.map_err(|source| KubeConfigError::None(Box::new(source)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_unusable_kubeconfig_is_named() {
        let args = KubeArgs { kubeconfig: "/no/such/file".into() };
        let error = kube_client(&args, "sentry").await.err().expect("there is no such file");
        assert!(error.to_string().contains("/no/such/file"), "{error}");
    }

    /// The answer of `server` to one request of sentry.
    async fn ask(server: axum::Router) -> kube::Result<String> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let kubeconfig = tempfile::NamedTempFile::new().unwrap();
        let config = serde_json::json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "it",
            "clusters": [{ "name": "it", "cluster": { "server": url } }],
            "users": [{ "name": "it", "user": {} }],
            "contexts": [{ "name": "it", "context": { "cluster": "it", "user": "it" } }],
        });
        std::fs::write(kubeconfig.path(), config.to_string()).unwrap();
        let args = KubeArgs { kubeconfig: kubeconfig.path().display().to_string() };
        let client = kube_client_without_retries(&args, "sentry").await.unwrap();
        tokio::select! {
            answer = client.request_text(Request::get("/version").body(Vec::new()).unwrap()) => answer,
            ended = axum::serve(listener, server) => panic!("the server ended: {ended:?}"),
        }
    }

    /// The API server derives the manager of written fields from the user agent.
    #[tokio::test]
    async fn every_request_names_the_service() {
        let echo = axum::Router::new().fallback(async |headers: HeaderMap| headers[USER_AGENT].as_bytes().to_vec());
        assert_eq!(ask(echo).await.unwrap(), concat!("dapr-sentry/", env!("CARGO_PKG_VERSION")));
    }

    /// Runs the test above in a process that has the variable.
    #[test]
    fn a_proxy_in_the_environment_is_ignored() {
        let proxy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut test = std::process::Command::new(std::env::current_exe().unwrap());
        test.args(["--exact", "kube_client::tests::every_request_names_the_service"]);
        let output = test.env("HTTPS_PROXY", format!("http://{}", proxy.local_addr().unwrap())).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("1 passed"), "{text}");
    }

    #[tokio::test]
    async fn the_time_in_retry_after_reaches_the_caller() {
        const TEXT: &str = "Too many requests, please try again later.";
        let status = r#"{"kind":"Status","code":429,"message":"later","details":{"name":"p"}}"#;
        let date = "Fri, 31 Dec 1999 23:59:59 GMT";
        for (code, header, body, expected) in [
            (429, "7", TEXT, (TEXT, 7, "")),
            (503, "2", TEXT, (TEXT, 2, "")),
            (429, "3", status, ("later", 3, "p")),
            (429, date, TEXT, (TEXT, 0, "")),
        ] {
            let answer = (StatusCode::from_u16(code).unwrap(), [("retry-after", header)], body);
            let server = axum::Router::new().fallback(move || std::future::ready(answer));
            let Err(kube::Error::Api(status)) = ask(server).await else { panic!("{code} is no error") };
            let (seconds, name) = status.details.as_ref().map_or((0, ""), |d| (d.retry_after_seconds, &*d.name));
            assert_eq!(status.code, code);
            assert_eq!((&*status.message, seconds, name), expected);
        }
    }
}
