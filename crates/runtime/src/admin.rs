//! The plain HTTP endpoints of every process: health and metrics.

mod pace;
mod server;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use tokio::net::{TcpListener, TcpSocket, ToSocketAddrs, lookup_host};
use tokio_util::sync::CancellationToken;

use crate::BoxError;
use crate::health::Health;
use crate::metrics::Registry;
pub use pace::paced;
pub use server::{limit_socket_buffers, serve_http};

/// Length of the listen queue. The sidecars of a whole cluster may connect within milliseconds; one that finds the
/// queue full is reset or retries after a second. The kernel limits this to `net.core.somaxconn`.
const BACKLOG: u32 = 4096;
/// Query parameter of `/healthz` that also checks that the certificate has not expired. Readiness probes set it.
/// Liveness probes do not, because a restart would end connections that still work.
const CERTIFICATE: &str = "certificate";
/// Query parameter of `/healthz` that adds the check from [`Health::member`]. The readiness probes of Raft members set
/// it.
const MEMBER: &str = "member";

/// The listener could not be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}")]
pub struct ListenError {
    /// Requested address and port.
    address: String,
    #[source]
    source: io::Error,
}

/// Opens a TCP listener. As in Go, an empty `address`, `0.0.0.0` and `::` all mean every address, both IPv6 and IPv4
/// where available.
pub async fn listen(address: &str, port: u16) -> Result<TcpListener, ListenError> {
    let host = address.trim_matches(['[', ']']);
    let fail = |source| ListenError { address: host_port(host, port), source };
    if !host.is_empty() && !host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
        return bind((host, port)).await.map_err(fail);
    }
    match open(SocketAddr::from(([0u16; 8], port))) {
        Ok(listener) => Ok(listener),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Err(fail(error)),
        Err(_) => open(SocketAddr::from(([0u8; 4], port))).map_err(fail),
    }
}

/// `host:port`, with brackets around an IPv6 address. `host` may already have them.
pub fn host_port(host: &str, port: u16) -> String {
    let host = host.trim_matches(['[', ']']);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Like [`TcpListener::bind`], with a longer listen queue.
pub async fn bind(name: impl ToSocketAddrs) -> io::Result<TcpListener> {
    let mut outcome = Err(io::Error::new(io::ErrorKind::InvalidInput, "the name has no address"));
    for address in lookup_host(name).await? {
        outcome = open(address);
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

fn open(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv6() { TcpSocket::new_v6()? } else { TcpSocket::new_v4()? };
    if address.is_ipv6() {
        // The default depends on `net.ipv6.bindv6only`.
        rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    }
    // Allows a restart while connections of the previous process are in TIME_WAIT.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Serves `/healthz` and the routes of `more` until `stop` is cancelled.
///
/// `/healthz` has no body. It returns 200 if every health target is ready, and 503 otherwise. With `?certificate` it
/// also returns 503 if the certificate has expired, and with `?member` if the check from [`Health::member`] fails.
pub async fn serve_health(
    listener: TcpListener,
    health: Health,
    more: Router,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    serve_http(listener, health_router(health).merge(more), stop).await
}

/// The router of [`serve_health`].
pub fn health_router(health: Health) -> Router {
    Router::new().route("/healthz", any(healthz)).with_state(health)
}

async fn healthz(State(health): State<Health>, RawQuery(query): RawQuery) -> StatusCode {
    let mut waiting = health.waiting_for();
    let asks = |check| query.as_deref().is_some_and(|query| query.split('&').any(|asked| asked == check));
    if asks(CERTIFICATE) && health.certificate_seconds().is_some_and(|seconds| seconds < 0) {
        waiting.push(CERTIFICATE);
    }
    if asks(MEMBER) && !health.is_ready_as_member() {
        waiting.push(MEMBER);
    }
    if waiting.is_empty() {
        return StatusCode::OK;
    }
    tracing::debug!(targets = waiting.join(","), "not ready");
    StatusCode::SERVICE_UNAVAILABLE
}

/// Serves `registry` to GET and HEAD on every path: OpenMetrics if the client accepts it, otherwise the classic text
/// format.
pub async fn serve_metrics(
    listener: TcpListener,
    registry: Arc<Registry>,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    serve_metrics_beside(listener, registry, Router::new(), stop).await
}

/// Like [`serve_metrics`], but also serves `routes` on their paths. They are throttled by [`paced`], independently of
/// the metrics.
pub async fn serve_metrics_beside(
    listener: TcpListener,
    registry: Arc<Registry>,
    routes: Router,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    // Upstream's tests wait for this text.
    tracing::info!("metrics server started on {}/", listener.local_addr()?);
    serve_http(listener, paced(routes).merge(metrics_router(registry)), stop).await
}

/// The router of [`serve_metrics`].
pub fn metrics_router(registry: Arc<Registry>) -> Router {
    paced(Router::new().fallback(scrape).with_state(registry))
}

async fn scrape(State(registry): State<Arc<Registry>>, method: Method, headers: HeaderMap) -> Response {
    if !matches!(method, Method::GET | Method::HEAD) {
        return (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "GET, HEAD")]).into_response();
    }
    let open_metrics = headers
        .get(header::ACCEPT)
        .and_then(|accept| accept.to_str().ok())
        .is_some_and(|accept| accept.contains("application/openmetrics-text"));
    let (content_type, text) = if open_metrics {
        let mut text = String::new();
        let written = prometheus_client::encoding::text::encode(&mut text, &registry);
        ("application/openmetrics-text; version=1.0.0; charset=utf-8", written.map(|()| text))
    } else {
        ("text/plain; version=0.0.4; charset=utf-8", crate::metrics::exposition(&registry))
    };
    match text {
        Ok(text) => ([(header::CONTENT_TYPE, content_type)], text).into_response(),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, Ordering};
    use std::time::Duration;

    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tower::ServiceExt as _;

    async fn get(address: SocketAddr, path: &str) -> String {
        ask(address, "GET", path).await
    }

    async fn ask(address: SocketAddr, method: &str, path: &str) -> String {
        let mut stream = tokio::net::TcpStream::connect(address).await.expect("the server listens");
        let request = format!("{method} {path} HTTP/1.1\r\nHost: here\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.expect("the server reads");
        let mut reply = String::new();
        stream.read_to_string(&mut reply).await.expect("the server answers");
        reply
    }

    #[tokio::test]
    async fn healthz_follows_the_targets_and_other_paths_are_unknown() {
        let health = Health::new();
        let target = health.target("part");
        let stop = CancellationToken::new();
        let listener = listen("127.0.0.1", 0).await.expect("a port is free");
        let address = listener.local_addr().expect("it is bound");
        let server = serve_health(listener, health, Router::new(), stop.clone());
        let client = async {
            assert!(get(address, "/healthz").await.starts_with("HTTP/1.1 503"));
            target.ready();
            assert!(get(address, "/healthz").await.starts_with("HTTP/1.1 200"));
            assert!(get(address, "/other").await.starts_with("HTTP/1.1 404"));
            stop.cancel();
        };
        let (served, ()) = tokio::join!(server, client);
        served.expect("the server ends in order");
    }

    #[tokio::test]
    async fn an_expired_certificate_makes_a_process_unready_but_not_unhealthy() {
        let health = Health::new();
        let not_after = Arc::new(AtomicI64::new(i64::MAX));
        let stop = CancellationToken::new();
        let listener = listen("127.0.0.1", 0).await.expect("a port is free");
        let address = listener.local_addr().expect("it is bound");
        let server = serve_health(listener, health.clone(), Router::new(), stop.clone());
        let client = async {
            assert!(get(address, "/healthz?certificate").await.starts_with("HTTP/1.1 200"), "there is none yet");
            let end = not_after.clone();
            health.certificate(move || Some(end.load(Ordering::Relaxed)));
            for (end, status) in [(i64::MAX, "HTTP/1.1 200"), (1, "HTTP/1.1 503"), (i64::MAX, "HTTP/1.1 200")] {
                not_after.store(end, Ordering::Relaxed);
                assert!(get(address, "/healthz?certificate").await.starts_with(status), "{end}");
                assert!(get(address, "/healthz").await.starts_with("HTTP/1.1 200"));
            }
            stop.cancel();
        };
        let (served, ()) = tokio::join!(server, client);
        served.expect("the server ends in order");
    }

    #[tokio::test]
    async fn an_address_with_too_many_connections_loses_its_first_and_probes_are_answered() {
        let (stop, health) = (CancellationToken::new(), Health::new());
        let listener = listen("127.0.0.1", 0).await.expect("a port is free");
        let address = listener.local_addr().expect("it is bound");
        let server = serve_health(listener, health, Router::new(), stop.clone());
        let client = async {
            let mut silent = Vec::new();
            for _ in 0..65 {
                let socket = TcpSocket::new_v4().expect("a socket");
                socket.bind(([127, 0, 0, 2], 0).into()).expect("an address of this machine");
                silent.push(socket.connect(address).await.expect("the server listens"));
            }
            let end = tokio::time::timeout(Duration::from_secs(5), silent[0].read(&mut [0; 1])).await;
            assert!(matches!(end.expect("it is ended"), Ok(0) | Err(_)));
            assert!(get(address, "/healthz").await.starts_with("HTTP/1.1 200"));
            stop.cancel();
        };
        let (served, ()) = tokio::join!(server, client);
        served.expect("the server ends in order");
    }

    #[tokio::test]
    async fn hundreds_of_connections_can_wait_to_be_accepted() {
        let allowed = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap_or_else(|_| "128".into());
        let connections: usize = allowed.trim().parse::<usize>().expect("a number").min(400) - 50;
        let listener = listen("127.0.0.1", 0).await.expect("a port is free");
        let address = listener.local_addr().expect("it is bound");
        let mut waiting = Vec::new();
        for number in 0..connections {
            // Without room the kernel answers after a second at the earliest.
            let connect = tokio::net::TcpStream::connect(address);
            let connected = tokio::time::timeout(Duration::from_millis(900), connect).await;
            waiting.push(connected.unwrap_or_else(|_| panic!("no room for connection {number}")).expect("it connects"));
        }
    }

    #[tokio::test]
    async fn metrics_are_served_on_every_path_to_get_and_head_only() {
        let health = Health::new();
        health.certificate(|| Some(1));
        let stop = CancellationToken::new();
        let listener = listen("127.0.0.1", 0).await.expect("a port is free");
        let address = listener.local_addr().expect("it is bound");
        let server = serve_metrics(listener, Arc::new(crate::metrics::registry(&health)), stop.clone());
        let client = async {
            for path in ["/", "/metrics", "/x/y"] {
                let reply = get(address, path).await;
                assert!(reply.contains("# TYPE process_cpu_seconds_total counter"), "{reply}");
                assert!(reply.contains("\ndapr_certificate_expiry_seconds -"), "{reply}");
                let build = format!("\ndapr_build_info{{version=\"{}\",commit=\"unknown\"}} 1\n", crate::VERSION);
                assert!(reply.contains(&build), "{reply}");
                let reply = ask(address, "HEAD", path).await;
                assert!(reply.starts_with("HTTP/1.1 200") && reply.ends_with("\r\n\r\n"), "{reply}");
                for method in ["POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE"] {
                    let reply = ask(address, method, path).await;
                    assert!(reply.starts_with("HTTP/1.1 405") && reply.contains("allow: GET, HEAD\r\n"), "{reply}");
                }
            }
            stop.cancel();
        };
        let (served, ()) = tokio::join!(server, client);
        served.expect("the server ends in order");
    }

    #[tokio::test]
    async fn a_collector_that_accepts_open_metrics_gets_them() {
        let router = metrics_router(Arc::new(crate::metrics::registry(&Health::new())));
        let open_metrics = "application/openmetrics-text; version=1.0.0; charset=utf-8";
        for (accept, format, counter) in [
            ("application/openmetrics-text;version=1.0.0,text/plain;q=0.5", open_metrics, "process_cpu_seconds"),
            ("text/plain", "text/plain; version=0.0.4; charset=utf-8", "process_cpu_seconds_total"),
        ] {
            let request = http::Request::get("/metrics").header("accept", accept).body(axum::body::Body::empty());
            let response = router.clone().oneshot(request.expect("a request")).await.expect("an answer");
            assert_eq!(response.headers()["content-type"], format);
            let body = axum::body::to_bytes(response.into_body(), 1 << 20).await.expect("a body");
            let text = String::from_utf8_lossy(&body);
            assert!(text.contains(&format!("# TYPE {counter} counter\n")), "{text}");
            assert_eq!(text.ends_with("# EOF\n"), format == open_metrics, "{text}");
        }
    }

    #[tokio::test]
    async fn a_port_in_use_is_named() {
        for address in ["127.0.0.1", ""] {
            let taken = listen(address, 0).await.expect("a port is free");
            let port = taken.local_addr().expect("it is bound").port();
            let error = listen(address, port).await.expect_err("it is in use");
            assert_eq!(error.to_string(), format!("cannot listen on {address}:{port}"));
        }
    }

    /// Go does so, and upstream's arguments rely on it.
    #[tokio::test]
    async fn an_unspecified_address_of_one_family_listens_on_both() {
        for address in ["", "0.0.0.0", "::", "[::]"] {
            let listener = listen(address, 0).await.expect("a port is free");
            let port = listener.local_addr().expect("it is bound").port();
            for host in ["127.0.0.1", "::1"] {
                let connected = tokio::net::TcpStream::connect((host, port)).await;
                connected.unwrap_or_else(|error| panic!("{address:?} is not reached at {host}: {error}"));
            }
        }
    }

    #[tokio::test]
    async fn an_ipv6_address_in_use_is_named_with_brackets() {
        let taken = listen("[::1]", 0).await.expect("a port is free");
        let port = taken.local_addr().expect("it is bound").port();
        let error = listen("::1", port).await.expect_err("it is in use");
        assert_eq!(error.to_string(), format!("cannot listen on [::1]:{port}"));
    }
}
