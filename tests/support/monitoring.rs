//! Reads a process's metrics, health check and pages over HTTP.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::Duration;

use crate::{TestDir, coordinator};

/// Time limit for a response.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// Extracts the metrics address from a process's output. Returns `None` if the process has not printed it yet.
pub fn address_in(output: &str) -> Option<String> {
    let (_, after) = output.split_once("metrics: http://")?;
    after
        .split_once("/metrics")
        .map(|(address, _)| address.to_owned())
}

/// Fetches a page, and returns its status and body.
///
/// # Panics
/// Panics if the server does not respond.
pub fn page(address: &str, path: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).expect("somebody listens");
    stream
        .set_read_timeout(Some(ANSWER_TIMEOUT))
        .expect("the timeout is nonzero");
    let request = format!("GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("the response is UTF-8");
    let (head, text) = answer.split_once("\r\n\r\n").expect("headers and a body");
    let status = head.split_whitespace().nth(1).expect("a status");
    (status.parse().expect("a number"), text.to_owned())
}

/// One metric, as parsed from a metrics page.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScrapedMetric {
    /// `counter`, `gauge` or `histogram`.
    pub kind: String,
    /// The metric's label names in order of appearance, excluding the bucket label `le`.
    pub labels: Vec<String>,
    /// The metric's values, keyed by the text that follows the metric name, such as `{role="gen"}` or the empty string.
    pub values: BTreeMap<String, f64>,
}

/// Parses a metrics page into a map keyed by metric name.
///
/// # Panics
/// Panics if the text violates the Prometheus text format.
pub fn figures(text: &str) -> BTreeMap<String, ScrapedMetric> {
    let mut figures: BTreeMap<String, ScrapedMetric> = BTreeMap::new();
    let mut helped = Vec::new();
    let mut current = String::new();
    assert!(text.ends_with('\n'), "the last line ends with a newline");
    for line in text.lines() {
        if let Some(help) = line.strip_prefix("# HELP ") {
            let (name, words) = help.split_once(' ').expect("a name and a description");
            assert!(!words.is_empty() && !helped.contains(&name), "{line}");
            helped.push(name);
        } else if let Some(typed) = line.strip_prefix("# TYPE ") {
            let (name, kind) = typed.split_once(' ').expect("a name and a type");
            assert_eq!(helped.last(), Some(&name), "HELP must come before TYPE: {line}");
            assert!(is_name(name), "{line}");
            assert!(["counter", "gauge", "histogram"].contains(&kind), "{line}");
            assert_eq!(kind == "counter", name.ends_with("_total"), "{line}");
            current = name.to_owned();
            let kind = kind.to_owned();
            let before = figures.insert(
                current.clone(),
                ScrapedMetric {
                    kind,
                    ..ScrapedMetric::default()
                },
            );
            assert_eq!(before, None, "{name} must appear only once");
        } else {
            take_sample(line, &current, &mut figures);
        }
    }
    for (name, figure) in figures.iter().filter(|(_, figure)| figure.kind == "histogram") {
        assert_adds_up(name, figure);
    }
    figures
}

fn is_name(name: &str) -> bool {
    let is_word = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    name.bytes().all(is_word) && name.starts_with(|first: char| first.is_ascii_lowercase())
}

/// Parses a line that holds a value, and adds the value to its metric.
fn take_sample(line: &str, current: &str, figures: &mut BTreeMap<String, ScrapedMetric>) {
    let (sample, value) = line.rsplit_once(' ').expect("a name and a value");
    let value: f64 = value.parse().unwrap_or_else(|_| panic!("not a number: {line}"));
    let behind = sample
        .strip_prefix(current)
        .unwrap_or_else(|| panic!("{line} does not belong to {current}"));
    let figure = figures.get_mut(current).expect("its type was declared");
    let (suffix, labels) = behind.split_once('{').unwrap_or((behind, ""));
    if figure.kind == "histogram" {
        assert!(["_bucket", "_sum", "_count"].contains(&suffix), "{line}");
    } else {
        assert_eq!(suffix, "", "{line}");
    }
    let labels = labels.trim_suffix('}');
    let names = labels
        .split("\",")
        .filter_map(|label| label.split_once("=\"").map(|(name, _)| name));
    let names: Vec<String> = names.filter(|name| *name != "le").map(str::to_owned).collect();
    assert!(names.iter().all(|name| is_name(name)), "{line}");
    if figure.values.is_empty() {
        figure.labels = names;
    } else {
        assert_eq!(
            figure.labels, names,
            "{line} must have the same labels as the other samples"
        );
    }
    assert_eq!(
        figure.values.insert(behind.to_owned(), value),
        None,
        "{line} twice"
    );
}

/// Asserts that a histogram's `+Inf` buckets add up to its total count.
fn assert_adds_up(name: &str, figure: &ScrapedMetric) {
    let of = |suffix: &str| -> f64 {
        let values = figure.values.iter();
        values
            .filter(|(behind, _)| behind.starts_with(suffix))
            .map(|(_, n)| n)
            .sum()
    };
    let widest = figure.values.iter();
    let widest = widest.filter(|(behind, _)| behind.contains("le=\"+Inf\""));
    let widest: f64 = widest.map(|(_, n)| n).sum();
    assert_eq!(widest, of("_count"), "{name}");
}

/// The sum of a metric's values over all labels.
///
/// # Panics
/// Panics if the metric does not exist.
pub fn sum(figures: &BTreeMap<String, ScrapedMetric>, name: &str) -> f64 {
    let figure = figures.get(name).unwrap_or_else(|| panic!("there is no {name}"));
    figure.values.values().sum()
}

/// Starts the viewer in `place`, and returns the pages at these addresses.
pub fn viewed(place: &TestDir, addresses: &[String]) -> Vec<String> {
    let mut view = place.command(&coordinator());
    view.args(["view", "-q", "--listen", "127.0.0.1:0"])
        .stdout(Stdio::piped());
    let mut view = view.spawn().expect("the viewer starts");
    let mut site = String::new();
    BufReader::new(view.stdout.as_mut().expect("its output is piped"))
        .read_line(&mut site)
        .expect("it prints a line");
    let host = site.trim().split('/').nth(2).expect("that line is its address");

    let pages: Vec<_> = addresses.iter().map(|address| page(host, address).1).collect();
    view.kill().expect("it can be killed");
    view.wait().expect("it is our child");

    pages
}
