//! Hides credentials in the texts of logs, Events and errors. Components quote their connection strings in errors.

use std::sync::LazyLock;

use regex::Regex;

/// Of each match, the first group stays, and the second one if there is one.
const CREDENTIALS: [&str; 8] = [
    // The password of a URL may contain any character, so it ends at the last `@`.
    r#"(://[^\s:/@"]*:)[^\s"]*(@)"#,
    r#"(://)[^\s:/@"]+(@)"#,
    // MySQL.
    r"(\w:)[^\s/]\S*(@(?:tcp|unix)\()",
    r#"(?i)((?:passw(?:or)?d|pwd|secret|token|credentials?|signature|\bsig|(?:api|access|account|private|master|secret)[_-]?key)(?:\\?"\s*:\s*|\s*=\s*))(?:\\?"[^"]*"|'[^']*'|[^\s;&]+)"#,
    r#"(?i)(passw(?:or)?d:? )(?:\\?"[^"]*"|'[^']*')"#,
    r"((?i:bearer|authorization: basic) )[\w.~+/=-]{8,}",
    // Tokens that are known by their form: JWTs, keys of AWS, and tokens of Vault and OpenBao.
    r"()\b(?:eyJ[\w-]+\.[\w-]+\.[\w-]*|(?:AKIA|ASIA)[A-Z0-9]{16}|(?:hv[sb]|s)\.[\w-]{24,})",
    r"(?s)(-----BEGIN [A-Z ]*PRIVATE KEY-----).*",
];
/// Characters of a quoted text.
const LENGTH: usize = 500;

static PATTERNS: LazyLock<[Regex; CREDENTIALS.len()]> =
    LazyLock::new(|| CREDENTIALS.map(|pattern| Regex::new(pattern).expect("the patterns are valid")));

/// One line of limited length, with `***` for each credential.
pub fn quote(text: &str) -> String {
    let masked =
        PATTERNS.iter().fold(text.to_owned(), |text, pattern| pattern.replace_all(&text, "${1}***${2}").into());
    masked.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(LENGTH).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_hidden_and_the_rest_stays() {
        for (text, wanted) in [
            ("parse \"postgres://shop:hun/t@er2@db:5432/x\": bad", "parse \"postgres://shop:***@db:5432/x\": bad"),
            ("redis://:hunter2@cache and nats://hunter2@bus", "redis://:***@cache and nats://***@bus"),
            ("open shop:hunter2@tcp(db:3306)/x", "open shop:***@tcp(db:3306)/x"),
            ("host=db password=hunter2 user=a", "host=db password=*** user=a"),
            ("Endpoint=sb://a/;SharedAccessKey=hunter2=;X=1", "Endpoint=sb://a/;SharedAccessKey=***;X=1"),
            ("GET /c?sv=1&sig=hunter2&se=2", "GET /c?sv=1&sig=***&se=2"),
            (r#"{"client_secret": "hunter 2", "a": 1}"#, r#"{"client_secret": ***, "a": 1}"#),
            ("invalid password 'hunter2' given", "invalid password *** given"),
            ("Authorization: Bearer hunter2hunter2", "Authorization: Bearer ***"),
            ("bad eyJhbGc.eyJzdWI.c2ln of AKIAABCDEFGHIJKLMNOP", "bad *** of ***"),
            ("key -----BEGIN EC PRIVATE KEY-----\nhunter2", "key -----BEGIN EC PRIVATE KEY-----***"),
        ] {
            assert_eq!(quote(text), wanted);
        }
    }

    #[test]
    fn what_explains_a_failure_is_not_taken_for_a_credential() {
        for text in [
            "secret \"orders\" not found",
            "WRONGPASS invalid username-password pair or user is disabled.",
            "Get \"http://10.0.0.1:3501/v1.0/healthz\": dial tcp 10.0.0.1:3501: connect: connection refused",
            "open /var/run/secrets/kubernetes.io/serviceaccount/token: no such file or directory",
        ] {
            assert_eq!(quote(text), text);
        }
    }
}
