//! Chooses the proxy for the API server from environment variables. The rules are modelled on those of Go, which
//! kubectl follows.

use std::net::IpAddr;

use http::Uri;
use ipnet::IpNet;

/// Parses a URL, adding `scheme` if the text has none.
pub fn url(text: &str, scheme: &str) -> Option<Uri> {
    if text.contains("://") { text.parse().ok() } else { format!("{scheme}://{text}").parse().ok() }
}

/// The proxy for `server` according to `HTTPS_PROXY` and `NO_PROXY`, or `None` for a direct connection. `variable`
/// looks up an environment variable. `localhost` and loopback addresses are always reached directly. So is a server
/// without TLS, because the client can use a proxy only as a tunnel.
pub fn of_environment(server: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let either = |names: [&str; 2]| names.into_iter().filter_map(&variable).find(|value| !value.is_empty());
    let host = server.host()?.trim_matches(['[', ']']).to_ascii_lowercase();
    let is_local = host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
    let exceptions = either(["NO_PROXY", "no_proxy"]).unwrap_or_default().to_ascii_lowercase();
    let is_excepted = exceptions.split(',').any(|entry| covers(entry.trim(), &host, server.port_u16().unwrap_or(443)));
    either(["HTTPS_PROXY", "https_proxy"]).filter(|_| server.scheme_str() == Some("https") && !is_local && !is_excepted)
}

/// Whether one entry of `NO_PROXY` matches the host and port. An entry is `*`, a domain, an IP address or a CIDR range.
/// A malformed entry matches nothing.
fn covers(entry: &str, host: &str, port: u16) -> bool {
    let name = entry.strip_suffix(&format!(":{port}")).unwrap_or(entry).trim_matches(['[', ']']);
    let domain = name.strip_prefix("*.").or(name.strip_prefix('.')).unwrap_or(name);
    match host.parse::<IpAddr>() {
        _ if entry == "*" => true,
        Ok(address) => name.parse() == Ok(address) || entry.parse().is_ok_and(|net: IpNet| net.contains(&address)),
        Err(_) => host == name || !domain.is_empty() && host.ends_with(&format!(".{domain}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exceptions_are_compared_with_the_server() {
        let exceptions = "<local>, *.Corp.example,shop.example,,10.0.0.0/8,192.0.2.1:6443,[fd00::1]:443,proxy";
        let has_proxy = |server: &str, exceptions: &str| {
            let variables = [("HTTPS_PROXY", ""), ("https_proxy", "proxy:3128"), ("NO_PROXY", exceptions)];
            let variable = |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
            of_environment(&url(server, "https").unwrap(), variable).is_some()
        };
        let names = ["localhost", "api.corp.example", "shop.example", "a.shop.example"];
        for server in ["127.0.0.2:1", "[::1]", "10.1.2.3", "192.0.2.1:6443", "[fd00::1]"].into_iter().chain(names) {
            assert!(!has_proxy(server, exceptions), "{server}");
        }
        for server in ["corp.example", "workshop.example", "192.0.2.1", "[fd00::2]", "other.example."] {
            assert!(has_proxy(server, exceptions) && !has_proxy(server, "*"), "{server}");
        }
    }
}
