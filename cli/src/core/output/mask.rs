//! Masks credentials in text from logs, Events and errors before it is shown. This is needed because Components quote
//! their connection strings in error messages. Credentials are recognized by their form, with regular expressions, so
//! one in an unknown form is missed.

use std::sync::LazyLock;

use regex::Regex;

/// Matches the end of a key that certainly names a credential, such as `password` or `client-secret`.
const NAME: &str =
    r"passw(?:or)?d|passphrase|pwd|\bpass|[\w-](?:secret|token)|(?:api|access|account|private|master|secret)[_-]?key";
/// Matches words that may name a credential, but also occur in ordinary sentences. The patterns treat these more
/// cautiously than `NAME`.
const WORD: &str = r"secret|token|credentials?|signature|\bsig";
/// Matches a value in quotes, including escaped quotes, or in brackets or braces.
const QUOTED: &str =
    r#"(?:\w+\(|\[\]string|[bu])?(?:\\"(?:\\\\\\"|[^"])*"|"(?:\\.|[^"])*"|'(?:\\.|[^'])*'|\[[^\]]*\]\S*|\{[^}]*\}\S*)"#;
/// The patterns of credentials. In each match, the first capture group is kept, as is the second if there is one, and
/// the rest becomes `***`. `NAME`, `WORD`, `QUOTED` and `HOST` are placeholders that `PATTERNS` expands.
const CREDENTIALS: [&str; 14] = [
    // The password in a URL. It may contain almost any character, so it extends to the last `@`.
    r#"(://[^\s:/@"]*:)[^\s"]*(@)"#,
    r#"(://)[^\s:/@"]+(@)"#,
    // A value after a key with `=`, `=>` or `->`, or after a quoted key with a colon, as in JSON.
    r#"(?i)((?:NAME|WORD)(?:(?:\\?["'])?\]?\s*(?:=>|->|=)|\\?["']\s*:)\s*)(?:QUOTED|\S+?([;&][\w ]+=|\s|$))"#,
    r"(?i)((?:NAME):\s*|(?:WORD):)(?:QUOTED|\S+)",
    // After a word like "token: ", a plain lower-case word is taken for the rest of a sentence, and is not masked.
    r"((?i:WORD): +)(?:QUOTED|[a-z]*[^\sa-z:]\S*)",
    r#"(?i)((?:NAME|WORD)["'], ?(?:["']?value["']?: ?)?)(?:QUOTED)"#,
    r"(?i)(--[\w-]*(?:NAME|WORD) )(?:QUOTED|\S+)",
    r"(?i)(<[\w-]*(?:NAME|WORD)>)[^<]+",
    r#"(?i)(passw(?:or)?d:? )(?:\\?"[^"]*"|'[^']*')"#,
    r"((?i:bearer|authorization\W{1,5}\w+) )[\w.~+/=-]{8,}",
    // `user:password@host` without a URL scheme, as for MySQL and Redis, and `user/password@host:port` for Oracle. An
    // image with a digest does not match, because no host follows its `@`.
    r#"((?:^|[\s"'=(\[])[\w.-]*:)/?[^\s/"][^\s"]*(@HOST)"#,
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

/// Masks all matches of one pattern. The search resumes at the start of the second capture group, because that group
/// may be the key of the next credential.
fn hide(text: &str, pattern: &Regex) -> String {
    let (mut masked, mut at) = (String::new(), 0);
    while let Some((found, kept)) =
        pattern.captures_at(text, at).and_then(|found| found.get(1).map(|kept| (found, kept)))
    {
        masked.extend([&text[at..kept.end()], "***"]);
        at = found.get(2).map_or(kept.start() + found[0].len(), |rest| rest.start());
    }
    masked + &text[at..]
}

/// Prepares untrusted text for display: replaces each recognized credential with `***`, joins the text into one line,
/// and truncates it to 500 characters.
pub fn quote(text: &str) -> String {
    let masked =
        PATTERNS.iter().fold(text.chars().take(SEARCHED).collect(), |text: String, pattern| hide(&text, pattern));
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

    /// How languages, drivers and tools print the KEY with its VALUE.
    const FORMS: [&str; 31] = [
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
            "pull daprd:1.19.2@sha256:0123456789abcdef of dapr/daprd@sha256:12ab",
            "WRONGPASS invalid username-password pair or user is disabled.",
            "Get \"http://10.0.0.1:3501/v1.0/healthz\": dial tcp 10.0.0.1:3501: connect: connection refused",
            "open /var/run/secrets/kubernetes.io/serviceaccount/token: no such file or directory",
        ] {
            assert_eq!(quote(text), text);
        }
    }
}
