//! Finds the Kubernetes Services that the addresses in a Component's metadata may refer to, such as the Service of its
//! Redis server. The health check looks them up to explain why a Component fails.

use literals::names::is_subdomain;
use rules::Object;

use crate::core::output::words::{items, text};

/// A Service that an address in a Component may refer to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Backend {
    pub namespace: String,
    pub name: String,
    /// Whether the address contains `.svc`, and so certainly names a Service. A shorter name could also be a host
    /// outside of the cluster.
    pub is_certain: bool,
}

impl Backend {
    /// The Services for all addresses in the Component. The result is empty if any address cannot be the name of a
    /// Service. Addresses that are stored in Secrets are not known here.
    pub fn all(component: &Object) -> Vec<Self> {
        let entries = items(&component.json()["spec"]["metadata"]).iter();
        let addresses = entries.filter(|entry| rules::is_address(text(&entry["name"])));
        let hosts = addresses.flat_map(|entry| hosts(text(&entry["value"])));
        hosts.map(|host| Self::of(host, component.namespace())).collect::<Option<_>>().unwrap_or_default()
    }

    /// Interprets a host name as a Service. `own` is the Component's namespace, which applies if the name has none.
    fn of(host: &str, own: &str) -> Option<Self> {
        let (name, namespace, is_certain) = match host.split('.').collect::<Vec<_>>()[..] {
            [name] => (name, own, false),
            [name, namespace] => (name, namespace, false),
            [name, namespace, "svc", ..] | [_, name, namespace, "svc", ..] => (name, namespace, true),
            _ => return None,
        };
        (is_subdomain(name) && is_subdomain(namespace)).then(|| Self {
            namespace: namespace.into(),
            name: name.into(),
            is_certain,
        })
    }
}

/// Extracts the host names from an address, which may be a comma-separated list of hosts, a URL, or a connection
/// string.
fn hosts(address: &str) -> impl Iterator<Item = &str> {
    let mut settings = address.split([' ', ';']).filter_map(|setting| setting.split_once('='));
    let named = settings.find(|(key, _)| ["host", "server"].contains(&&*key.to_lowercase()));
    let list = named.map_or(address, |(_, hosts)| hosts).rsplit('@').next().unwrap_or_default();
    list.split(',').filter_map(|one| one.trim().rsplit("://").next()?.split([':', '/']).next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_are_found_in_lists_urls_and_connection_strings() {
        for (address, wanted) in [
            ("cache:6379", "shop/cache"),
            ("k-0.kafka.bus.svc.cluster.local:9092, other.bus:9092", "bus/kafka bus/other"),
            ("amqp://a:b,c@d@rabbit:5672/x", "shop/rabbit"),
            ("user=a host=db.data port=5432", "data/db"),
            ("10.0.0.1:6379,db.example.com,password=x,a/..", "shop/a"),
        ] {
            let found = hosts(address).filter_map(|host| Backend::of(host, "shop"));
            assert_eq!(found.map(|it| format!("{}/{}", it.namespace, it.name)).collect::<Vec<_>>().join(" "), wanted);
        }
    }
}
