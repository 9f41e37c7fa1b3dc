//! Finds common mistakes in CEL expressions: invalid operators, words such as `and` in place of an operator, unclosed
//! brackets and quotes, and unknown variables.
//!
//! This is a token-level check and not a full parser, which would add megabytes to each service. It prefers missing a
//! mistake to rejecting a valid expression.

use crate::sidecar::finding::quoted;

const OPERATORS: [&str; 17] =
    ["==", "!=", "<=", ">=", "&&", "||", "<", ">", "+", "-", "*", "/", "%", "?", ":", ",", "."];
/// Identifiers that CEL defines itself, and that are therefore not unknown variables.
const BUILT_IN: [&str; 13] =
    ["true", "false", "null", "int", "uint", "double", "bool", "string", "bytes", "list", "map", "null_type", "google"];
/// CEL macros whose first argument declares a variable, such as `x` in `list.all(x, x > 0)`.
const MACROS: [&str; 5] = ["all", "exists", "exists_one", "map", "filter"];

/// Longer expressions are not checked, to limit memory: each token takes 16 bytes, even if its text has only one.
const MAX_BYTES: usize = 16 << 10;

/// What is wrong with an expression.
#[derive(Debug, PartialEq, Eq)]
pub enum Mistake<'a> {
    /// The expression does not compile. Contains a description of the problem.
    Syntax(String),
    /// The expression uses this unknown variable, so it compiles but fails when it is evaluated.
    Variable(&'a str),
}

/// Returns one mistake in `expression`, if any is found. A syntax error takes precedence over an unknown variable.
/// `variables` are the names that daprd provides to it.
pub fn mistake<'a>(expression: &'a str, variables: &[&str]) -> Option<Mistake<'a>> {
    if expression.len() > MAX_BYTES {
        return None;
    }
    let tokens = match tokens(expression) {
        Ok(tokens) => tokens,
        Err(problem) => return Some(Mistake::Syntax(problem)),
    };
    syntax(&tokens).map(Mistake::Syntax).or_else(|| unknown_variable(&tokens, variables).map(Mistake::Variable))
}

fn is_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

fn tokens(expression: &str) -> Result<Vec<&str>, String> {
    let (mut tokens, mut rest) = (Vec::new(), expression.trim_start());
    while let Some(first) = rest.chars().next() {
        if rest.starts_with("//") {
            rest = rest.split_once('\n').unwrap_or_default().1.trim_start();
            continue;
        }
        let word = rest.find(|c| !is_word(c)).unwrap_or(rest.len());
        let is_prefix = word <= 2 && rest[..word].chars().all(|c| "rRbB".contains(c));
        let length = if is_prefix && rest[word..].starts_with(['"', '\'', '`']) {
            word + string(&rest[word..], rest[..word].contains(['r', 'R'])).ok_or("a quote is not closed")?
        } else if word > 0 {
            word
        } else {
            OPERATORS.iter().find(|operator| rest.starts_with(**operator)).map_or(first.len_utf8(), |found| found.len())
        };
        tokens.push(&rest[..length]);
        rest = rest[length..].trim_start();
    }
    Ok(tokens)
}

/// The length in bytes of the string literal at the start of `text`, including its quotes. `None` if it is not closed.
fn string(text: &str, is_raw: bool) -> Option<usize> {
    let quote = &text.as_bytes()[..if text.starts_with("\"\"\"") || text.starts_with("'''") { 3 } else { 1 }];
    let mut at = quote.len();
    while at < text.len() {
        if text.as_bytes()[at..].starts_with(quote) {
            return Some(at + quote.len());
        }
        at += if !is_raw && text.as_bytes()[at] == b'\\' { 2 } else { 1 };
    }
    None
}

/// Describes the first syntax error, if there is one. Operands and operators must alternate, and brackets must match.
fn syntax(tokens: &[&str]) -> Option<String> {
    let (mut open, mut has_operand, mut last) = (Vec::new(), false, "");
    for &token in tokens {
        let fits = match token {
            "(" | "[" | "{" => {
                open.push(token);
                true
            }
            ")" | "]" | "}" => {
                let is_pair = matches!((open.pop(), token), (Some("("), ")") | (Some("["), "]") | (Some("{"), "}"));
                is_pair && (has_operand || matches!(last, "(" | "[" | "{" | ","))
            }
            "-" | "." => true,
            "!" => !has_operand,
            _ if token == "in" || OPERATORS.contains(&token) => has_operand,
            _ => !has_operand && is_operand(token),
        };
        if !fits {
            return Some(format!("{} is not expected there", quoted(token)));
        }
        (has_operand, last) = (matches!(token, ")" | "]" | "}") || is_operand(token), token);
    }
    match open.last() {
        Some(bracket) => Some(format!("{} is not closed", quoted(bracket))),
        None => (!has_operand).then(|| "it ends too early".to_owned()),
    }
}

fn is_operand(token: &str) -> bool {
    token != "in" && token.starts_with(|c| is_word(c) || matches!(c, '"' | '\'' | '`'))
}

fn unknown_variable<'a>(tokens: &[&'a str], variables: &[&str]) -> Option<&'a str> {
    let calls = tokens.windows(3).filter(|call| MACROS.contains(&call[0]) && call[1] == "(");
    let declared: std::collections::BTreeSet<&str> = calls.map(|call| call[2]).collect();
    let names = tokens.iter().enumerate().filter(|&(at, token)| {
        let is_name = *token != "in" && token.chars().all(is_word) && !token.starts_with(|c: char| c.is_ascii_digit());
        let is_field = at > 0 && tokens[at - 1] == "." || matches!(tokens.get(at + 1), Some(&("(" | ":")));
        is_name && !is_field
    });
    let mut names = names.map(|(_, name)| *name);
    names.find(|name| !variables.contains(name) && !BUILT_IN.contains(name) && !declared.contains(name))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn valid_expressions_pass() {
        for good in [
            "event.type == \"a\" && event.data.amount >= -1.5e+3",
            "event.data.list.exists(x, x > .5) || has(event.data.a) // or not\n",
            "!(event.type in ['a', \"b\\\"\",]) ? event.data['k'][0] != null : size(event.id) % 2u == 0x0",
            "event.id.matches(r'^\\d+\\') && {'a': 1}.a == int(event.data.n) && type(event.data) == map",
            "event.data.note == '''it's = and''' && event.data.bytes != b'\\xff' && event.time.size() > 0",
        ] {
            assert_eq!(mistake(good, &["event"]), None, "{good}");
        }
    }

    #[test]
    fn common_mistakes_are_named() {
        for (bad, wanted) in [
            ("event.type = 'a'", "\"=\" is not expected there"),
            ("event.type === 'a'", "\"=\" is not expected there"),
            ("event.a and event.b", "\"and\" is not expected there"),
            ("event.a & event.b", "\"&\" is not expected there"),
            ("event.type == “a”", "\"“\" is not expected there"),
            ("(event.a]", "\"]\" is not expected there"),
            ("has(event.a", "\"(\" is not closed"),
            ("event.type == 'a", "a quote is not closed"),
            ("event.a ||", "it ends too early"),
        ] {
            assert_eq!(mistake(bad, &["event"]), Some(Mistake::Syntax(wanted.to_owned())), "{bad}");
        }
        assert_eq!(mistake("event.type == order", &["event"]), Some(Mistake::Variable("order")));
    }

    proptest! {
        #[test]
        fn any_text_is_answered_without_a_panic(text in "([rb'\"\\\\(). /é]|\\PC){0,16}") {
            let _ = mistake(&text, &[]);
        }
    }
}
