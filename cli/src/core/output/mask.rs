//! Hides credentials in the texts of logs, Events and errors. Components quote their connection strings in errors.

use std::sync::LazyLock;

use regex::Regex;

/// Ends of the names of credentials. `secret` and `token` alone are also words in sentences.
const NAME: &str =
    r"passw(?:or)?d|passphrase|pwd|\bpass|[\w-](?:secret|token)|(?:api|access|account|private|master|secret)[_-]?key";
const WORD: &str = r"secret|token|credentials?|signature|\bsig";
/// A value in quotes, which may be escaped, or in brackets.
const QUOTED: &str =
    r#"(?:\w+\(|\[\]string|[bu])?(?:\\"(?:\\\\\\"|[^"])*"|"(?:\\.|[^"])*"|'(?:\\.|[^'])*'|\[[^\]]*\]\S*|\{[^}]*\}\S*)"#;
/// Of each match, the first group stays, and the second one if there is one.
const CREDENTIALS: [&str; 14] = [
    // The password of a URL may contain any character, so it ends at the last `@`.
    r#"(://[^\s:/@"]*:)[^\s"]*(@)"#,
    r#"(://)[^\s:/@"]+(@)"#,
    // A key in quotes, or with an equals sign or an arrow.
    r#"(?i)((?:NAME|WORD)(?:(?:\\?["'])?\]?\s*(?:=>|->|=)|\\?["']\s*:)\s*)(?:QUOTED|\S+?([;&][\w ]+=|\s|$))"#,
    r"(?i)((?:NAME):\s*|(?:WORD):)(?:QUOTED|\S+)",
    // The rest of a sentence begins with a word in lower case.
    r"((?i:WORD): +)(?:QUOTED|[a-z]*[^\sa-z:]\S*)",
    r#"(?i)((?:NAME|WORD)["'], ?(?:["']?value["']?: ?)?)(?:QUOTED)"#,
    r"(?i)(--[\w-]*(?:NAME|WORD) )(?:QUOTED|\S+)",
    r"(?i)(<[\w-]*(?:NAME|WORD)>)[^<]+",
    r#"(?i)(passw(?:or)?d:? )(?:\\?"[^"]*"|'[^']*')"#,
    r"((?i:bearer|authorization\W{1,5}\w+) )[\w.~+/=-]{8,}",
    // Without a scheme, as for MySQL and Redis, and with a slash for Oracle. The digest of an image has no host.
    r#"((?:^|[\s"'=(\[])[\w.-]*:)/?[^\s/"][^\s"]*(@HOST)"#,
    r#"((?:^|[\s"'=(\[])\w+/)\S+(@(?://)?[\w.-]+:\d{2,5}\b)"#,
    // Tokens that are known by their form: JWTs, keys of AWS, and tokens of Vault and OpenBao.
    r"()\b(?:eyJ[\w-]+\.[\w-]+\.[\w-]*|(?:AKIA|ASIA)[A-Z0-9]{16}|(?:hv[sb]|s)\.[\w-]{24,})",
    r"(?s)(-----BEGIN [A-Z ]*PRIVATE KEY-----).*",
];
/// Characters of a quoted text.
const LENGTH: usize = 500;
/// Characters that are searched. A credential that begins in the quoted part may end after it.
const SEARCHED: usize = 16 * LENGTH;

static PATTERNS: LazyLock<[Regex; CREDENTIALS.len()]> = LazyLock::new(|| {
    let host = r"(?:(?:tcp|unix)\(|[\w.\[\]-]+(?::\d{1,5}\b|:?(?:[^\w:]|$)))";
    // Classes of Unicode take long to compile.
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

/// The second group is searched again, because it may be the name of the next credential.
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

/// One line of limited length, with `***` for each credential.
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
