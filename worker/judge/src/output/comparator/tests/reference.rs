//! Non-streaming implementations of the comparison rules, used as a reference when testing the streaming ones.

use std::cmp::Ordering;

use roundhouse_proto::Comparator;

/// Whether the outputs match. Panics if the comparator is a checker or an interactor.
pub(super) fn agree(comparator: Comparator, expected: &[u8], actual: &[u8]) -> bool {
    match comparator {
        Comparator::Exact => actual == expected,
        Comparator::SandboxFusion => super::folded_lines::agree(actual, expected),
        Comparator::Any => true,
        Comparator::Lines => lines(actual) == lines(expected),
        Comparator::UnorderedLines => sorted(lines(actual)) == sorted(lines(expected)),
        Comparator::Tokens => tokens(actual, " \n\t\r\x0b\x0c") == tokens(expected, " \n\t\r\x0b\x0c"),
        Comparator::CodeContests => all(
            &tokens(&actual.to_ascii_lowercase(), " \n\t\r\x0b"),
            &tokens(&expected.to_ascii_lowercase(), " \n\t\r\x0b"),
            |a, e| {
                let (a, e) = (a.trim_matches('\x0c'), e.trim_matches('\x0c'));
                match (integer(a), integer(e), a.parse::<f64>(), e.parse::<f64>()) {
                    (Some(a), Some(e), _, _) => a == e,
                    (_, _, Ok(a), Ok(e)) => (a - e).abs() < 1e-5,
                    _ => false,
                }
            },
        ),
        Comparator::Strict { has_fractions } => all(
            &tokens(actual, " \n\t\r\x0b\x0c"),
            &tokens(expected, " \n\t\r\x0b\x0c"),
            |a, e| {
                let is_padded = |token: &str| {
                    matches!(
                        token.trim_start_matches(['+', '-']).as_bytes(),
                        [b'0', b'0'..=b'9', ..]
                    )
                };
                match (a.parse::<f64>(), e.parse::<f64>()) {
                    (Ok(x), Ok(y)) if has_fractions && !is_padded(a) && !is_padded(e) => {
                        (integer(e).is_none() || integer(a).is_none() && y.abs() < 2_f64.powi(53))
                            && (x - y).abs() < 1e-5
                    }
                    _ => {
                        a.eq_ignore_ascii_case(e)
                            && ["yes", "no", "possible", "impossible"].contains(&&*e.to_ascii_lowercase())
                    }
                }
            },
        ),
        Comparator::Float { abs, rel } => all(
            &tokens(actual, " \n\t\r\x0b\x0c"),
            &tokens(expected, " \n\t\r\x0b\x0c"),
            |a, e| match (a.parse::<f64>(), e.parse::<f64>()) {
                (Ok(a), Ok(e)) if a.is_infinite() || e.is_infinite() => a == e,
                (Ok(a), Ok(e)) => (a - e).abs() <= abs.max(rel * e.abs()),
                _ => false,
            },
        ),
        Comparator::LiveCodeBench => {
            let [actual, expected] = [actual, expected].map(|bytes| {
                let text = text(bytes);
                let lines = text.trim_matches(SPACE).split('\n');
                lines
                    .map(|line| line.trim_matches(SPACE).to_owned())
                    .collect::<Vec<_>>()
            });
            let numbers = |line: &str| {
                line.split(SPACE)
                    .filter(|token| !token.is_empty())
                    .map(decimal)
                    .collect()
            };
            all(&actual, &expected, |a, e| {
                let (a, e): (Option<Vec<_>>, Option<Vec<_>>) = (numbers(a), numbers(e));
                a.is_some() && a == e
            })
        }
        Comparator::Checker { .. }
        | Comparator::Package { .. }
        | Comparator::Testlib { .. }
        | Comparator::Interactor { .. }
        | Comparator::TestlibInteractor { .. }
        | Comparator::CheckedInteractor { .. } => unreachable!("a checker is not a comparison rule"),
    }
}

fn all(actual: &[String], expected: &[String], agree: impl Fn(&str, &str) -> bool) -> bool {
    actual.len() == expected.len() && actual.iter().zip(expected).all(|(a, e)| a == e || agree(a, e))
}

/// Decodes bytes as Latin-1, so that distinct bytes stay distinct even if they are not valid UTF-8.
fn text(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn tokens(bytes: &[u8], separators: &str) -> Vec<String> {
    text(bytes)
        .split(|letter| separators.contains(letter))
        .filter(|token| !token.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Parses an integer into its sign and its digits.
fn integer(token: &str) -> Option<(Ordering, &str)> {
    let digits = token.trim_prefix(['+', '-']);
    if digits.is_empty() || digits.contains(|letter: char| !letter.is_ascii_digit()) {
        return None;
    }
    let sign = match (digits.trim_matches('0').is_empty(), token.starts_with('-')) {
        (true, _) => Ordering::Equal,
        (false, true) => Ordering::Less,
        (false, false) => Ordering::Greater,
    };
    Some((sign, digits.trim_start_matches('0')))
}

/// Parses a number into its sign, its digits without redundant zeros, and the last digit's power of ten.
fn decimal(token: &str) -> Option<(bool, String, i128)> {
    let token = token.replace('_', "").to_ascii_lowercase();
    let number = token.trim_prefix(['+', '-']);
    let is_negative = token.starts_with('-');
    if ["inf", "infinity"].contains(&number) {
        return Some((is_negative, "infinity".to_owned(), 0));
    }
    let (mantissa, exponent) = number.split_once('e').unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let mut digits = format!("{whole}{fraction}");
    let digits_of_exponent = exponent.trim_prefix(['+', '-']);
    let is_number = |text: &str| !text.is_empty() && text.chars().all(|letter| letter.is_ascii_digit());
    if !is_number(&digits) || !is_number(digits_of_exponent) {
        return None;
    }
    let exponent: i128 = exponent
        .parse()
        .ok()
        .filter(|power: &i128| power.abs() < 10_i128.pow(18))?;
    let mut power = exponent - fraction.len() as i128;
    while digits.len() > 1 && digits.ends_with('0') {
        digits.pop();
        power += 1;
    }
    match digits.trim_start_matches('0') {
        "" => Some((false, String::new(), 0)),
        digits => Some((is_negative, digits.to_owned(), power)),
    }
}

const SPACE: [char; 6] = [' ', '\n', '\t', '\r', '\x0b', '\x0c'];

/// Splits an output into lines. An empty output yields one empty line.
fn lines(bytes: &[u8]) -> Vec<String> {
    text(bytes)
        .trim_end_matches(SPACE)
        .split('\n')
        .map(|line| line.trim_end_matches(SPACE).to_owned())
        .collect()
}

fn sorted(mut lines: Vec<String>) -> Vec<String> {
    lines.sort();
    lines
}
