//! Lists the RPCs that the `.proto` files define, for tests that must cover every one of them.

use std::collections::BTreeSet;
use std::path::Path;

/// A method of a gRPC service.
#[derive(Debug, Clone)]
pub struct Rpc {
    /// Name of the service, without its package.
    pub service: String,
    /// Name of the method.
    pub method: String,
    /// The HTTP/2 path of the method: `/package.Service/Method`.
    pub path: String,
}

/// The RPCs of all services.
pub fn all() -> Vec<Rpc> {
    let mut found = Vec::new();
    for file in crate::files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto/proto"), "proto") {
        let text = std::fs::read_to_string(file).expect("a .proto file is readable");
        let (mut package, mut service) = ("", "");
        for line in text.lines() {
            let mut words = line.split([' ', '\t', ';', '(', '{']).filter(|word| !word.is_empty());
            match (words.next(), words.next()) {
                (Some("package"), Some(name)) => package = name,
                (Some("service"), Some(name)) => service = name,
                (Some("rpc"), Some(method)) => {
                    let path = format!("/{package}.{service}/{method}");
                    found.push(Rpc { service: service.to_owned(), method: method.to_owned(), path });
                }
                _ => {}
            }
        }
    }
    found
}

/// Panics unless `tested` names exactly the methods of `service`. Case and underscores are ignored, so `GetJob` may be
/// written `get_job`.
pub fn assert_complete<'a>(service: &str, tested: impl IntoIterator<Item = &'a str>) {
    let plain = |method: &str| method.replace('_', "").to_lowercase();
    let defined: BTreeSet<_> =
        all().iter().filter(|rpc| rpc.service == service).map(|rpc| plain(&rpc.method)).collect();
    let tested: BTreeSet<_> = tested.into_iter().map(plain).collect();
    assert_eq!(tested, defined, "the test (left) must go through all RPCs of {service} (right)");
}

#[cfg(test)]
mod tests {
    #[test]
    #[should_panic(expected = "all RPCs of KV")]
    fn an_rpc_that_a_test_does_not_know_is_noticed() {
        super::assert_complete("KV", ["range", "put", "delete_range"]);
    }
}
