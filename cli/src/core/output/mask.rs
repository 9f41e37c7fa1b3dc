//! Masks credentials in text from logs, Events and errors before it is shown. This is needed because Components quote
//! their connection strings in error messages. Credentials are recognized by their form, with regular expressions, so
//! one in an unknown form is missed.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use rules::{Finding, Inventory};

/// Matches the end of a key that certainly names a credential, such as `password` or `client-secret`.
const NAME: &str = concat!(
    r"passw(?:or)?d|passphrase|pwd|\bpass|[\w-](?:secret|token)|[?&](?:key|code)|",
    r"(?:api|access|account|private|master|secret|shared|encryption)[_-]?key",
);
/// Matches words that may name a credential, but also occur in ordinary sentences. The patterns treat these more
/// cautiously than `NAME`.
const WORD: &str = r"secret|token|credentials?|signature|\bsig";
/// Matches a value in quotes, including escaped quotes, or in brackets or braces.
const QUOTED: &str =
    r#"(?:\w+\(|\[\]string|[bu])?(?:\\"(?:\\\\\\"|[^"])*"|"(?:\\.|[^"])*"|'(?:\\.|[^'])*'|\[[^\]]*\]\S*|\{[^}]*\}\S*)"#;
/// The patterns of credentials. In each match, the first capture group is kept, as is the second if there is one, and
/// the rest becomes `***`. `NAME`, `WORD`, `QUOTED` and `HOST` are placeholders that `PATTERNS` expands.
const CREDENTIALS: [&str; 18] = [
    // Any text that a parser rejects. A special character in a password makes a parser take the pieces for a host, a
    // port or an escape, so they no longer look like a credential. Go quotes with `"`, and pgx with backticks.
    concat!(
        r"((?:\bpars(?:e|ing)|invalid (?:port|host|URL escape|character|database number|duration)) |ParseAddr\()",
        r#"(?:\\"(?:\\\\\\"|[^"])*"|"(?:\\.|[^"])*"|`(?s:.*?)(`: |$))"#,
    ),
    r"(addr for network |invalid URL path: |unexpected option: )\S+",
    // The host in a DNS error, unless it has the form of `redis-master` or `db.shop`. It may be a piece of a password:
    // with the password `a@b#c`, a driver looks up `b`.
    r"(lookup )(?:[^\s:.-]+|\S*[^\sa-z0-9.:_-][^\s:]*)(: no such host|: i/o timeout| on \S+:53)",
    // What follows the first colon of a URL, unless it is a port. The `@` may come after a space, or be cut off.
    r#"(://[^\s:/?#"\[]*:)\d*[^\s\d/?#@"'`,;:.)\]>\\](?:[^@]*(?:@[^\s"]*)?(@)|[^\s"]*)"#,
    // The password or token in a URL. It may contain almost any character, so it extends to the last `@`, or to the
    // end of a shortened URL. pgx takes the part after a slash for the name of the database.
    r#"(://(?:[^\s:/?#"]*:)?|\bdatabase=)[^\s"]*([@…])"#,
    // In a list of settings with semicolons, a value may contain spaces.
    r#"(?i)(;[\w -]*(?:NAME|WORD) ?=)[^"'{\n].*?(;[\w ]+=)"#,
    // A value after a key with `=`, `=>` or `->`, or after a quoted key with a colon, as in JSON.
    r#"(?i)((?:NAME|WORD)(?:(?:\\?["'])?\]?\s*(?:=>|->|=)|\\?["']\s*:)\s*)(?:QUOTED|\S+?([;&][\w ]+=|\s|$))"#,
    r"(?i)((?:NAME):\s*|(?:WORD):)(?:QUOTED|\S+)",
    // After a word like "token: ", a plain word such as "Get" or "couldn't" is taken for the rest of a sentence.
    r"((?i:WORD): +)(?:QUOTED|(?:[^\sa-zA-Z]|\S[a-z':,.]*[^\sa-z':,.])\S*)",
    r#"(?i)((?:NAME|WORD)["'], ?(?:["']?value["']?: ?)?)(?:QUOTED)"#,
    r"(?i)(--[\w-]*(?:NAME|WORD) )(?:QUOTED|\S+)",
    r"(?i)(<[\w-]*(?:NAME|WORD)>)[^<]+",
    r#"(?i)(passw(?:or)?d:? )(?:\\?"[^"]*"|'[^']*')"#,
    r"((?i:bearer|authorization\W{1,5}\w+) )[\w.~+/=-]{8,}",
    // `user:password@host` without a URL scheme, as for MySQL and Redis, and `user/password@host:port` for Oracle. An
    // image with a digest does not match, because no host follows its `@`.
    r#"((?:^|[\s"'=(\[])[\w.@-]*:)/?[^\s/"][^\s"]*(@HOST)"#,
    r#"((?:^|[\s"'=(\[])\w+/)\S+(@(?://)?[\w.-]+:\d{2,5}\b)"#,
    // Tokens with a recognizable format: JWTs, AWS access key IDs, and the tokens of Vault and OpenBao.
    r"()\b(?:eyJ[\w-]+\.[\w-]+\.[\w-]*|(?:AKIA|ASIA)[A-Z0-9]{16}|(?:hv[sb]|s)\.[\w-]{24,})",
    r"(?s)(-----BEGIN [A-Z ]*PRIVATE KEY-----).*",
];
/// Max number of characters that `quote` returns.
const LENGTH: usize = 500;
/// Max number of characters that are searched for credentials. It exceeds `LENGTH`, because a credential that begins in
/// the returned part may end after it.
const SEARCHED: usize = 16 * LENGTH;

static PATTERNS: LazyLock<[Regex; CREDENTIALS.len()]> = LazyLock::new(|| {
    let host = r"(?:(?:tcp|unix)\(|[\w.\[\]-]+(?::\d{1,5}\b|:?(?:[^\w:]|$)))";
    // `\w` and `\b` are replaced by their ASCII forms, because Unicode classes take long to compile.
    let parts = [
        ("NAME", NAME),
        ("WORD", WORD),
        ("QUOTED", QUOTED),
        ("HOST", host),
        (r"\w", "[[:word:]]"),
        (r"\b", r"(?-u:\b)"),
    ];
    let whole =
        |pattern: &str| parts.iter().fold(pattern.to_owned(), |pattern, (name, part)| pattern.replace(name, part));
    CREDENTIALS.map(|pattern| Regex::new(&whole(pattern)).expect("the patterns are valid"))
});

/// Replaces all that any pattern finds with `***`. Each pattern sees the original text, because one mask could hide the
/// key by which another pattern knows its credential.
fn masked(text: &str) -> String {
    let text: String = text.chars().take(SEARCHED).collect();
    let mut is_hidden = vec![false; text.len()];
    for pattern in PATTERNS.iter() {
        let mut at = 0;
        while let Some((found, kept)) =
            pattern.captures_at(&text, at).and_then(|found| found.get(1).map(|kept| (found, kept)))
        {
            // The search resumes at the second capture group, which may be the key of the next credential.
            at = found.get(2).map_or(kept.start() + found[0].len(), |rest| rest.start());
            is_hidden[kept.end()..at].fill(true);
        }
    }
    let shown = text.char_indices().filter(|(at, _)| *at == 0 || !is_hidden[*at] || !is_hidden[at - 1]);
    shown.map(|(at, c)| if is_hidden[at] { "***" } else { &text[at..at + c.len_utf8()] }).collect()
}

/// Prepares untrusted text for display: replaces each recognized credential with `***`, joins the text into one line,
/// and truncates it to 500 characters.
pub fn quote(text: &str) -> String {
    masked(text).split_whitespace().collect::<Vec<_>>().join(" ").chars().take(LENGTH).collect()
}

pub fn has_credential(text: &str) -> bool {
    PATTERNS.iter().any(|pattern| pattern.is_match(text))
}

/// Masks the password in the target of a call, which is an app ID or a URL, with or without its scheme.
pub fn target(name: &str) -> String {
    match name.split_once(':') {
        None => name.into(),
        Some((_, rest)) if rest.starts_with("//") => quote(name),
        Some(_) => quote(&format!("://{name}")).replacen("://", "", 1),
    }
}

/// Runs the rules, and masks the credentials in the values that their findings quote. The rules' own words are not
/// searched, because they name fields such as `dapr.io/api-token-secret`.
pub fn findings(inventory: &Inventory) -> Vec<Finding> {
    static VALUE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r#""((?:\\.|[^"])*)""#).expect("the pattern is valid"));
    let mut findings = rules::analyze(inventory);
    for Finding { problem, .. } in &mut findings {
        *problem = VALUE.replace_all(problem, |value: &Captures<'_>| format!("\"{}\"", masked(&value[1]))).into();
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_hidden_and_the_rest_stays() {
        for (text, wanted) in [
            ("open \"postgres://shop:hun/t@er2@db:5432/x\": bad", "open \"postgres://shop:***@db:5432/x\": bad"),
            (
                r#"secret: couldn't generate request: parse "http://shop:hunter2": invalid port ":hunter2" after host"#,
                "secret: couldn't generate request: parse ***: invalid port *** after host",
            ),
            ("lookup ssw0rd on 10.96.0.10:53: no such host", "lookup *** on 10.96.0.10:53: no such host"),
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

    /// The errors for passwords whose parts all begin with `Zq`. They were recorded from Go 1.26 and the drivers of
    /// components-contrib 1.18.
    #[test]
    fn no_part_of_a_password_is_shown_in_the_errors_of_real_drivers() {
        let errors = include_str!("driver-errors.txt").lines();
        let shown = errors.flat_map(|error| [quote(error), quote(&format!("failed: {error:?}, retrying"))]);
        assert_eq!(shown.filter(|shown| shown.contains("Zq")).collect::<Vec<_>>(), [""; 0]);
    }

    /// How languages, drivers and tools print the KEY with its VALUE.
    const FORMS: [&str; 35] = [
        "KEY: VALUE",
        "KEY=VALUE",
        "KEY = VALUE",
        "token=a&KEY=VALUE&b=2",
        "User Id=a;KEY=VALUE;Pooling=true",
        "Uid=a;KEY={VALUE x};",
        r#"{"KEY":"a \" VALUE"}"#,
        r#"{\"KEY\": \"a VALUE\"}"#,
        r#"{"name":"KEY","value":"VALUE"}"#,
        "{'KEY': 'a VALUE'}",
        "Settings(KEY=b'a VALUE')",
        "[('KEY', 'VALUE')]",
        "{User:a KEY:VALUE}",
        r#"main.Login{KEY:"a VALUE"}"#,
        "map[KEY:[VALUE]]",
        r#"http.Header{"KEY":[]string{"VALUE"}}"#,
        "Login[user=a, KEY=VALUE]",
        "Map(KEY -> VALUE)",
        "{ KEY: 'a VALUE' }",
        r#"Login { KEY: Some("a VALUE") }"#,
        r#"{:KEY=>"a VALUE"}"#,
        r#"{"KEY" => "VALUE"}"#,
        "Array ( [KEY] => VALUE )",
        "<KEY>VALUE</KEY>",
        "--KEY VALUE",
        "amqp://shop:VALUE@bus",
        "amqp://shop:a VALUE@bus",
        "postgres://shop@azure:VALUE@db",
        "shop@azure:VALUE@tcp(db)/x",
        "Server=db;KEY=a VALUE;Pooling=true",
        "default:VALUE@127.0.0.1:1",
        ":VALUE@cache",
        "shop:VALUE@tcp(db)/x",
        "shop/VALUE@db:1521/y",
        "jdbc:oracle:thin:shop/VALUE@db:1521/y",
    ];

    proptest::proptest! {
        #[test]
        fn no_part_of_a_credential_is_shown_in_any_common_form(
            key in "password|Password|DB_PASSWORD|pwd|pass|secret|client_secret|token|accessToken|x-api-key|dapr-api-token",
            value in "[a-z0-9$]{0,3}Zq[a-z0-9!#$%&*+,./:;?@^_~é-]{0,8}Zq={0,2}",
            (before, after) in ("(dial tcp: |error |cannot parse \")?", "(: refused| and more|\n)?"),
        ) {
            // What follows such a separator is the next setting.
            proptest::prop_assume!(!(value.contains(['&', ';']) && value.ends_with('=')));
            for form in FORMS {
                let shown = quote(&format!("{before}{}{after}", form.replace("KEY", &key).replace("VALUE", &value)));
                proptest::prop_assert!(!shown.contains("Zq"), "{form}: {shown}");
            }
        }
    }

    #[test]
    fn what_explains_a_failure_is_not_taken_for_a_credential() {
        for text in [
            "secret \"orders\" not found",
            "failed to get the secret: connection refused",
            "Error getting secret: couldn't get secret: Get \"https://[::1]:8200/v1\": EOF",
            "bad token: expired, see http://docs:8080, dns:///api:443 or (tcp://cache:6379)",
            "lookup redis-master on 10.96.0.10:53: no such host, lookup db.example.com: no such host, lookup failed: x",
            "cannot parse 'enableTLS' as bool: invalid character 'x' looking for beginning of value",
            "pull daprd:1.19.2@sha256:0123456789abcdef of dapr/daprd@sha256:12ab",
            "WRONGPASS invalid username-password pair or user is disabled.",
            "Get \"http://10.0.0.1:3501/v1.0/healthz\": dial tcp 10.0.0.1:3501: connect: connection refused",
            "open /var/run/secrets/kubernetes.io/serviceaccount/token: no such file or directory",
        ] {
            assert_eq!(quote(text), text);
        }
    }
}
