//! Host, path and method rules of the OIDC discovery server.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use sentry::clock::unix_now;
use sentry::core::bundle::{Bundle, X509Bundle};
use sentry::core::issuance::validity::Lifetimes;
use sentry::core::keys::PublicKey;
use sentry::core::tokens::jwks::{Jwk, JwkSet};
use sentry::core::tokens::jwt::{Algorithm, Hash};
use sentry::core::tokens::oidc::{Discovery, DiscoveryRequest, DiscoveryResponse, Resource};
use sentry::issuer::Issuer;
use tower::ServiceExt as _;

use crate::support::Ca;

fn discovery() -> Discovery {
    Discovery {
        issuer: None,
        jwks_uri: None,
        prefix: String::new(),
        allowed_hosts: Vec::new(),
        algorithm: Algorithm::Rs(Hash::Sha256),
        tls: true,
    }
}

fn keys() -> JwkSet {
    JwkSet { keys: vec![Jwk::of(&PublicKey::ed25519(&[7; 32]).unwrap())] }
}

const REQUEST: DiscoveryRequest<'static> =
    DiscoveryRequest { method: "GET", resource: Resource::Configuration, host: "a.example:9080", forwarded_host: "" };

fn document(discovery: &Discovery, request: &DiscoveryRequest<'_>) -> serde_json::Value {
    match discovery.respond(request, Some(&keys())) {
        DiscoveryResponse::Json(json) => serde_json::from_str(&json).unwrap(),
        DiscoveryResponse::Text(status, text) => panic!("{status} {text}"),
    }
}

fn status(discovery: &Discovery, request: &DiscoveryRequest<'_>) -> u16 {
    match discovery.respond(request, Some(&keys())) {
        DiscoveryResponse::Json(_) => 200,
        DiscoveryResponse::Text(status, _) => status,
    }
}

#[tokio::test]
async fn only_the_two_paths_below_the_literal_prefix_exist() {
    let x509 = X509Bundle::load(Ca::new(&rcgen::PKCS_ED25519).stored(), unix_now()).unwrap();
    let issuer = Arc::new(Issuer::new(Bundle { x509, jwt: None }, Lifetimes::default()));
    // This bundle has no keys, so a path that exists is known by its text.
    for (prefix, path, text) in [
        ("", "/jwks.json", "JWKS not available\n"),
        ("", "/", "404 page not found\n"),
        ("", "/jwks.json/", "404 page not found\n"),
        ("/oidc", "/oidc/.well-known/openid-configuration", "OIDC configuration not available\n"),
        ("/oidc", "/.well-known/openid-configuration", "404 page not found\n"),
        ("oidc", "/oidc/jwks.json", "404 page not found\n"),
        ("/:a/{b}", "/:a/{b}/jwks.json", "JWKS not available\n"),
        ("/:a/{b}", "/:a/c/jwks.json", "404 page not found\n"),
    ] {
        let router = sentry::oidc::router(&Discovery { prefix: prefix.into(), ..discovery() }, &issuer);
        let response = router.oneshot(http::Request::get(path).body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(response.status(), 404);
        assert_eq!(to_bytes(response.into_body(), 100).await.unwrap(), text, "{prefix} {path}");
    }
}

#[test]
fn only_get_is_allowed() {
    assert_eq!(status(&discovery(), &DiscoveryRequest { method: "HEAD", ..REQUEST }), 405);
    assert_eq!(status(&discovery(), &DiscoveryRequest { resource: Resource::Keys, ..REQUEST }), 200);
}

#[test]
fn the_prefix_is_part_of_the_jwks_uri_and_not_of_the_issuer() {
    let document = document(&Discovery { prefix: "/oidc".into(), ..discovery() }, &REQUEST);
    assert_eq!(document["jwks_uri"], "https://a.example:9080/oidc/jwks.json");
    assert_eq!(document["issuer"], "https://a.example:9080");
}

#[test]
fn allowed_hosts_with_and_without_port_and_the_wildcard() {
    let with =
        |hosts: &[&str]| Discovery { allowed_hosts: hosts.iter().map(ToString::to_string).collect(), ..discovery() };
    assert_eq!(status(&with(&["a.example"]), &REQUEST), 200);
    assert_eq!(status(&with(&["a.example:9080"]), &REQUEST), 200);
    assert_eq!(status(&with(&["A.example"]), &REQUEST), 403, "case-sensitive");
    assert_eq!(status(&with(&["b.example"]), &REQUEST), 403);
    assert_eq!(status(&with(&["*"]), &REQUEST), 200);
    let forwarded = DiscoveryRequest { forwarded_host: "b.example", ..REQUEST };
    assert_eq!(status(&with(&["b.example"]), &forwarded), 200);
    assert_eq!(status(&with(&["a.example"]), &forwarded), 403);
    assert_eq!(
        status(&with(&["b.example"]), &DiscoveryRequest { method: "POST", ..REQUEST }),
        403,
        "the host is checked before the method"
    );
}

#[test]
fn an_allowed_ipv6_address_needs_no_brackets() {
    for allowed in ["fd00::1", "[fd00::1]"] {
        let discovery = Discovery { allowed_hosts: vec![allowed.into()], ..discovery() };
        for (host, expected) in [("[fd00::1]:9080", 200), ("[fd00::1]", 200), ("[fd00::2]:9080", 403)] {
            assert_eq!(status(&discovery, &DiscoveryRequest { host, ..REQUEST }), expected, "{allowed} {host}");
        }
    }
}

#[test]
fn a_forwarded_host_is_used_only_with_a_list_of_allowed_hosts() {
    let forwarded = DiscoveryRequest { forwarded_host: "evil.example", ..REQUEST };
    assert_eq!(document(&discovery(), &forwarded)["issuer"], "https://a.example:9080");
    let wildcard = Discovery { allowed_hosts: vec!["*".into(), "x".into()], ..discovery() };
    assert_eq!(document(&wildcard, &forwarded)["issuer"], "https://a.example:9080");
    let concrete = Discovery { allowed_hosts: vec!["b.example".into()], ..discovery() };
    let forwarded = DiscoveryRequest { forwarded_host: "b.example", ..REQUEST };
    assert_eq!(document(&concrete, &forwarded)["issuer"], "https://b.example");
}

#[test]
fn scheme_follows_tls_and_a_custom_jwks_uri_is_verbatim() {
    let discovery = Discovery { tls: false, jwks_uri: Some("urn:anything".into()), ..discovery() };
    let document = document(&discovery, &REQUEST);
    assert_eq!(document["issuer"], "http://a.example:9080");
    assert_eq!(document["jwks_uri"], "urn:anything");
    assert_eq!(document.get("authorization_endpoint"), None);
}

#[test]
fn an_illegal_host_is_refused() {
    assert_eq!(status(&discovery(), &DiscoveryRequest { host: "a b/c", ..REQUEST }), 400);
    assert_eq!(status(&discovery(), &DiscoveryRequest { host: "", ..REQUEST }), 400);
}

#[test]
fn private_members_of_a_key_are_never_served() {
    let set = JwkSet::parse(
        br#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc","d":"c2VjcmV0"}]}"#,
    )
    .unwrap();
    let DiscoveryResponse::Json(json) =
        discovery().respond(&DiscoveryRequest { resource: Resource::Keys, ..REQUEST }, Some(&set))
    else {
        panic!()
    };
    assert!(json.contains("\"x\"") && !json.contains("\"d\"") && !json.contains("c2VjcmV0"), "{json}");
}
