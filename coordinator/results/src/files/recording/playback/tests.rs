//! Tests for reading recordings, rejecting invalid ones, and issuing warnings for replayed runs.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use roundhouse_proto::{FinishReason, Usage};
use roundhouse_tests::encodings::with_byte_order_marks;
use roundhouse_tests::run_fixture::Fixture;

use super::*;

const SHA256: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

fn head() -> String {
    format!(
        "{{\"roundhouse_recording\":1,\"run_id\":\"r\",\"model\":\"m\",\"model_for\":{{\"tester\":\"t\"}},\
         \"data_set\":{{\"name\":\"d\",\"sha256\":\"{SHA256}\"}},\"settings\":{{\"method\":\"self-collaboration\",\
         \"max_rounds\":4,\"tester\":\"public+cases\",\"final_program\":\"public\",\"sampling\":{{\"temperature\":0.0,\
         \"top_p\":0.95,\"max_tokens\":4096}},\"patch\":true,\"comparator\":\"code-contests\"}}}}\n"
    )
}

fn line(source_id: &str, position: u32, ask: u32) -> String {
    format!(
        "{{\"source_id\":\"{source_id}\",\"position\":{position},\"speaker\":\"coder\",\"round\":1,\"ask\":{ask},\
         \"model\":\"m\",\"prompt\":\"{SHA256}\",\"reply\":\"of {source_id}\",\"reasoning\":null,\"finish\":\"stop\",\
         \"usage\":{{\"input\":3,\"cached_input\":2,\"output\":1,\"reasoning\":0}},\"duration_ms\":9,\"later\":1}}\n"
    )
}

fn call(source_id: &str, ask: u32) -> RecordedCall {
    RecordedCall {
        speaker: Speaker::Coder,
        round: 1,
        ask,
        prompt: SHA256.parse().unwrap(),
        reply: format!("of {source_id}"),
        reasoning: None,
        finish: FinishReason::Stop,
        usage: Some(Usage {
            input: 3,
            cached_input: 2,
            output: 1,
            ..Usage::NONE
        }),
    }
}

fn parse(text: &str) -> Result<LoadedRecording, PlaybackError> {
    LoadedRecording::parse(Path::new("f"), text.as_bytes())
}

#[test]
fn recording_may_have_a_byte_order_mark() {
    let text = head() + &line("价", 1, 0);
    let file = tempfile::NamedTempFile::new().unwrap();
    for bytes in with_byte_order_marks(&text) {
        std::fs::write(file.path(), bytes).unwrap();
        assert_eq!(LoadedRecording::read(file.path()).unwrap(), parse(&text).unwrap());
    }
}

#[test]
fn problems_are_matched_by_id_then_position() {
    let text = head() + &line("a", 1, 0) + &line("b", 2, 0) + &line("b", 2, 1) + "\n";
    let ended = "{\"source_id\":\"b\",\"position\":2,\"unanswered\":\"context_limit\"}\n";
    let playback = parse(&(text + ended)).unwrap();
    let of_a = Recording {
        calls: vec![call("a", 0)],
        unanswered: None,
    };
    let of_b = Recording {
        calls: vec![call("b", 0), call("b", 1)],
        unanswered: Some(StopReason::ContextLimit),
    };
    // The recorded problems have moved. A new problem must not get the responses of the problem whose position it took.
    let moved = [(1, "b"), (2, "c"), (3, "a")];
    assert_eq!(
        playback.answers(&moved, 0),
        BTreeMap::from([(1, &of_b), (3, &of_a)])
    );
    let renamed = [(1, "x"), (2, "y"), (3, "z")];
    assert_eq!(
        playback.answers(&renamed, 0),
        BTreeMap::from([(1, &of_a), (2, &of_b)])
    );
    assert_eq!(playback.model(), "recorded:m");
    let for_tester = BTreeMap::from([(Speaker::Tester, "recorded:t".to_owned())]);
    assert_eq!(playback.model_for(), for_tester);
}

#[test]
fn error_for_malformed_line_gives_location_and_field() {
    let wrong = |from: &str, to: &str| {
        let text = line("a", 1, 0);
        assert!(text.contains(from), "{from}");
        let text = head() + &line("b", 2, 0) + &text.replace(from, to);
        parse(&text).unwrap_err().to_string()
    };
    for (from, to, expected_message) in [
        (
            "\"round\":1,",
            "",
            "field `round`: expected a whole number from 0, found nothing",
        ),
        (
            "\"round\":1",
            "\"round\":-1",
            "field `round`: expected a whole number from 0, found `-1`",
        ),
        (
            "\"coder\"",
            "\"critic\"",
            "field `speaker`: expected `analyst`, `coder` or `tester`, found `\"critic\"`",
        ),
        (
            SHA256,
            "12",
            "field `prompt`: expected 64 hexadecimal digits, found `\"12\"`",
        ),
        (
            "\"of a\"",
            "7",
            "field `reply`: expected a text of at most 8 MiB, found `7`",
        ),
        (
            "\"reasoning\":null",
            "\"reasoning\":[]",
            "field `reasoning`: expected a text of at most 8 MiB, found `[]`",
        ),
        (
            "\"finish\":\"stop\"",
            "\"finish\":null",
            "field `finish`: expected `stop`, `length` or `content_filter`, found `null`",
        ),
        (
            "\"input\":3,",
            "",
            "field `usage`: expected `input`, `cached_input`, `output` and `reasoning` as whole numbers, found \
             `{\"cached_input\":2,\"output\":1,\"reasoning\"…`",
        ),
        (
            "\"a\",\"position\":1",
            "\"b\",\"position\":2",
            "coder, round 1, ask 0 of `b` is already recorded in an earlier line",
        ),
        (
            "\"later\":1}",
            "\"later\":1",
            "expected a JSON object: EOF while parsing an object at line 2 column 0",
        ),
    ] {
        let expected = format!("read the recording `f`, line 3: {expected_message}");
        assert_eq!(wrong(from, to), expected);
    }
    let ended = head() + "{\"source_id\":\"b\",\"position\":2,\"unanswered\":\"passed\"}\n";
    assert_eq!(
        parse(&ended).unwrap_err().to_string(),
        "read the recording `f`, line 2: field `unanswered`: expected `context_limit` or `budget`, found `\"passed\"`"
    );
}

#[test]
fn unrecognised_or_newer_file_is_rejected() {
    for text in ["", "\n", "{}", "{\"name\": 1}\n", "PAR1"] {
        let error = parse(text).unwrap_err();
        assert_eq!(
            error.to_string(),
            "`f` is not a recording: its first line has no `roundhouse_recording`"
        );
        assert!(error.hint().unwrap().contains("--record FILE"));
    }
    let newer = parse("{\"roundhouse_recording\":4}\n").unwrap_err();
    assert_eq!(
        newer.to_string(),
        "the recording `f` has version 4, but this release supports versions up to 3"
    );
    assert!(newer.hint().is_some());
    let unknown = parse(&head().replace("self-collaboration", "solo")).unwrap_err();
    assert!(
        unknown
            .to_string()
            .starts_with("read the recording `f`, line 1: field `settings`: expected `method`,"),
        "{unknown}"
    );
}

#[test]
fn replay_warns_about_differences_from_recording() {
    let playback = parse(&(head() + &line("1575_1. Sorting?", 1, 0))).unwrap();
    let mut spec = (*Fixture::mixed().run.spec).clone();
    spec.problems.truncate(3);
    spec.session.extraction_version = playback.settings().extraction_version;
    let nothing = Digest::compute(&Recording::default().to_bytes());
    for problem in &mut spec.problems {
        problem.recording = Some(nothing);
    }
    let known = &playback.sessions[&("1575_1. Sorting?".to_owned(), 0)].recording;
    spec.problems[0].recording = Some(Digest::compute(&known.to_bytes()));
    assert_eq!(
        playback.warnings(&spec),
        [
            "`recorded:` is not a model: it replays the answers of `m` in run r, so nothing new is measured"
                .to_owned(),
            format!(
                "the problems differ from those of the recording, whose data set has the SHA-256 {SHA256}"
            ),
            "`--max-rounds` is `2`, but was `4` in the recording, so the result can differ".to_owned(),
            "`repeat-rules` is `default_limit`, but was `doubling` in the recording, so the result can differ".to_owned(),
            "`--tester` is `cases`, but was `public+cases` in the recording, so the result can differ"
                .to_owned(),
            "`--final` is `last`, but was `public` in the recording, so the result can differ".to_owned(),
            "the recording has no answers for 2 of 3 problems, such as `problem_002`; these problems will \
             end as errors"
                .to_owned(),
        ]
    );
}
