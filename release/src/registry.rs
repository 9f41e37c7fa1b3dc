//! Where images are published.

use std::fmt;
use std::str::FromStr;

/// A host with a path, such as `registry.example.com/dapr`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registry(String);

impl Registry {
    /// Images with the host `localhost` are loaded on the nodes, and never pulled.
    pub const DEFAULT: &str = "localhost/dapr";

    pub fn is_nowhere(&self) -> bool {
        self.host() == "localhost"
    }

    /// Clients reach such a registry without TLS.
    pub fn is_on_loopback(&self) -> bool {
        matches!(self.host().split(':').next(), Some("localhost" | "127.0.0.1"))
    }

    fn host(&self) -> &str {
        self.0.split('/').next().unwrap_or_default()
    }
}

impl FromStr for Registry {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim_end_matches('/');
        let is_made_of = |part: &str, signs: &str| {
            part.starts_with(|c: char| c.is_ascii_alphanumeric())
                && part.ends_with(|c: char| c.is_ascii_alphanumeric())
                && part.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || signs.contains(c))
        };
        let mut parts = text.split('/');
        if parts.next().is_some_and(|host| is_made_of(host, ".-:")) && parts.all(|part| is_made_of(part, "._-")) {
            Ok(Self(text.to_owned()))
        } else {
            Err("expected a host and a path in lower case, without scheme or tag, such as registry.example.com/dapr")
        }
    }
}

impl fmt::Display for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_is_a_host_with_a_path() {
        for (text, read) in [("r.example/a/b_c/", "r.example/a/b_c"), ("127.0.0.1:5000", "127.0.0.1:5000")] {
            assert_eq!(text.parse::<Registry>().unwrap().to_string(), read);
        }
        for text in ["", "https://r.example/a", "r.example/Team", "r.example/a:1", "r.example//a", "a|b", "a b", "-a"] {
            assert!(text.parse::<Registry>().is_err(), "{text}");
        }
    }

    #[test]
    fn only_a_registry_on_this_machine_needs_no_tls() {
        let facts = |text: &str| text.parse().map(|it: Registry| (it.is_on_loopback(), it.is_nowhere())).unwrap();
        assert_eq!(facts(Registry::DEFAULT), (true, true));
        assert_eq!(facts("localhost:5000/dapr"), (true, false));
        assert_eq!(facts("localhost.example.com/dapr"), (false, false));
    }
}
