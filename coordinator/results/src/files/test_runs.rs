//! Reads which programs a session has tested, and on which tests.

use std::io::Read as _;

use roundhouse_core::views::summary::FinishedRound;
use roundhouse_proto::task::OUTPUT_LINE;
use roundhouse_proto::{Case, Digest, ProblemSpec, SessionEvent, TestSet, Tier};

use super::blobs::{BlobReader, unless_lost};
use super::error::ReportError;

/// How much of a test set is read to recognise a copy of the public tests. A method may have a thousand large sets.
const COMPARED_BYTES_MAX: u64 = 1 << 20;

/// A [`FinishedRound`] with the digest of its program, which is compared many times.
pub(crate) struct EndedRound {
    /// The program as it is run.
    pub(crate) program: Digest,
    pub(crate) passed: Option<bool>,
}

impl EndedRound {
    /// An external method's round without code has an empty program.
    pub(crate) fn has_program(&self) -> bool {
        self.program != Digest::compute(b"")
    }
}

/// Returns a session's finished rounds, earliest first.
pub(crate) fn ended_rounds(events: &[SessionEvent]) -> Vec<EndedRound> {
    let rounds = FinishedRound::all_in(events).map(|round| EndedRound {
        program: round.program.digest(),
        passed: round.passed,
    });
    rounds.collect()
}

/// Whether a session shows a revision of its first program. A method that only reports its final program has two rounds
/// as well, and may then drop that program or tidy it.
pub(crate) fn has_second_round(events: &[SessionEvent]) -> bool {
    let rounds = ended_rounds(events);
    let [first, second] = &rounds[..] else {
        return rounds.len() > 2;
    };

    let is_later_call = |(round, event): (u32, &SessionEvent)| round > 0 && event.is_answer();
    let is_replaced = second.has_program() && second.program != first.program && first.passed != Some(true);
    is_replaced || SessionEvent::with_rounds(events).any(is_later_call)
}

/// Whether `cases` are the problem's public tests. They have another digest if the method has passed them as its own tests,
/// or if the session was copied from a run of another variant.
pub(crate) fn are_public(
    spec: &ProblemSpec,
    cases: Digest,
    blobs: &dyn BlobReader,
) -> Result<bool, ReportError> {
    if spec.public_cases == Some(cases) {
        return Ok(true);
    }

    let Some(cases) = read_small_set(spec, cases, blobs)? else {
        return Ok(false);
    };
    if cases.iter().all(|case| case.tier == Tier::Public) {
        return Ok(true);
    }

    let public = match spec.public_cases {
        Some(public) => read_small_set(spec, public, blobs)?.unwrap_or_default(),
        None => Vec::new(),
    };
    Ok(cases
        .iter()
        .map(as_the_method_sees)
        .eq(public.iter().map(as_the_method_sees)))
}

/// Returns a test's input or code, and its expected output.
pub(super) fn as_the_method_sees(case: &Case) -> (&[u8], &[u8]) {
    let input = case
        .input
        .strip_suffix(OUTPUT_LINE.as_bytes())
        .unwrap_or(&case.input);
    (input, &case.expected)
}

/// Returns `None` if the set is lost, malformed or larger than [`COMPARED_BYTES_MAX`].
fn read_small_set(
    spec: &ProblemSpec,
    set: Digest,
    blobs: &dyn BlobReader,
) -> Result<Option<Vec<Case>>, ReportError> {
    let mut bytes = Vec::new();
    let read = blobs
        .stream_blob(&set)
        .and_then(|blob| blob.take(COMPARED_BYTES_MAX + 1).read_to_end(&mut bytes));
    let read = read.map_err(|source| ReportError::Blob {
        problem: spec.name.clone(),
        what: "tests of a round",
        source,
    });

    if unless_lost(read)?.is_none() || bytes.len() as u64 > COMPARED_BYTES_MAX {
        return Ok(None);
    }
    Ok(TestSet::from_bytes(bytes.into()).ok().map(|set| set.cases))
}
