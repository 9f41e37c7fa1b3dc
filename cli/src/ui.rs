//! The command `ui`: a web server on 127.0.0.1 with read-only pages about the installation. It reads the cluster with
//! the credentials of the user who runs it.

mod cell;
mod html;
mod kept;
mod options;
mod pages;
mod picture;
mod site;
mod snapshots;
mod table;
mod timeline;
mod trends;

use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use http::{HeaderValue, StatusCode, header};
use k8s_openapi::api::core::v1::Pod;
use tokio::net::TcpListener;

use self::site::{Reach, Site};
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::core::facts::seen::Unseen;

const HEADERS: [(header::HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; style-src 'self'; img-src data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    (header::REFERRER_POLICY, "no-referrer"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::CACHE_CONTROL, "no-store"),
];

/// Middleware that controls access, and adds the security headers to every response.
///
/// The `Host` header must name loopback, which stops other websites that use DNS rebinding. The path must begin with
/// the random secret `base`, which keeps out other users of the machine.
async fn guard(State(base): State<Arc<str>>, request: Request, next: Next) -> Response {
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    let beginning = request.uri().path().as_bytes().get(..base.len()).unwrap_or_default();
    let mut response = if !matches!(name, "127.0.0.1" | "localhost") {
        (StatusCode::MISDIRECTED_REQUEST, "These pages are served only as 127.0.0.1 and localhost.\n").into_response()
    } else if verify_slices_are_equal(beginning, base.as_bytes()).is_err() {
        (StatusCode::FORBIDDEN, "Open the whole address that `kubectl dapr ui` has printed.\n").into_response()
    } else {
        next.run(request).await
    };
    response.headers_mut().extend(HEADERS.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

fn guarded(pages: Router, base: &str) -> Router {
    Router::new().nest(base, pages).layer(from_fn_with_state(Arc::from(base), guard))
}

/// Prints the secret URL, and serves the pages until the process ends.
pub async fn serve(cluster: Cluster, flags: &Connection, port: u16) -> Result<()> {
    let all_pods = cluster.objects::<Pod>(None).try_listing().await;
    let reach = match all_pods {
        _ if flags.all_namespaces => Reach::All,
        _ if flags.namespace.is_some() => Reach::Fixed,
        Err(Unseen::Forbidden(_)) => Reach::OneAtATime,
        _ => Reach::All,
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener = listener.with_context(|| format!("cannot listen on 127.0.0.1:{port}"))?;
    let base = format!("/{}/", hex::encode(rand::random::<[u8; 16]>()));
    println!("http://{}{base}", listener.local_addr()?);
    eprintln!("Open this address in a browser; whoever has it sees what you may see. Ctrl-C ends it.");
    let site = Site::new(cluster, reach, base.clone(), flags.timeout);
    Ok(axum::serve(listener, guarded(pages::router(site), &base)).await?)
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::routing::get;
    use tower::ServiceExt as _;

    use super::*;

    #[tokio::test]
    async fn only_reads_with_the_own_host_and_the_secret_path_are_answered() {
        let router = guarded(Router::new().route("/", get(async || "page")), "/secret/");
        for (method, host, path, status) in [
            ("GET", "127.0.0.1:9", "/secret/", 200),
            ("GET", "localhost:9", "/secret/", 200),
            ("GET", "localhost.example.com:9", "/secret/", 421),
            ("GET", "", "/secret/", 421),
            ("GET", "localhost:9", "/", 403),
            ("GET", "localhost:9", "/secreT/", 403),
            ("POST", "localhost:9", "/secret/", 405),
        ] {
            let request = Request::builder().method(method).uri(path).header("host", host).body(Body::empty());
            let response = router.clone().oneshot(request.unwrap()).await.unwrap();
            assert_eq!(response.status(), status, "{method} {host} {path}");
            assert!(response.headers()["content-security-policy"].to_str().unwrap().starts_with("default-src 'none'"));
        }
    }
}
