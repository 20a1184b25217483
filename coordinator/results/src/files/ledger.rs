//! Accounts for a run's calls and their cost. Produces ledger.jsonl, with one line per call, and the totals in
//! summary.json.
//!
//! Together, the ledger's lines cover all usage that the endpoint reported.

use std::collections::BTreeMap;

use bytes::Bytes;
use roundhouse_core::limits::pricing::Money;
use roundhouse_core::record::AnswerOrigin;
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::{ProblemSummary, RunSummary};
use roundhouse_proto::{ReportedModel, SessionEvent, Usage, is_default};
use serde::Serialize;

use super::error::ReportError;
use super::json::push_json_line;
use crate::model::copies::{RunCopies, SampleCopy};
use crate::model::retry::SampleCost;
use crate::model::summary::SpeakerTotals;

/// The file name of the ledger.
pub const LEDGER_FILE: &str = "ledger.jsonl";

/// A ledger line for one response, or for all late responses of one session.
#[derive(Default, Serialize)]
struct LedgerEntry<'a> {
    problem: &'a str,
    speaker: Option<&'a str>,
    round: Option<u32>,
    /// For a call of an external method, whose `round` counts its calls, the round that has this call.
    #[serde(skip_serializing_if = "Option::is_none")]
    method_round: Option<u32>,
    ask: Option<u32>,
    model: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    answered_by: Option<&'a ReportedModel>,
    calls: u32,
    /// Whether the responses arrived too late to be used.
    lost: bool,
    /// Whether the response was reused instead of being paid for again.
    reused: bool,
    /// Whether the response was set aside, because the context was too small for it.
    #[serde(skip_serializing_if = "is_default")]
    spoiled: bool,
    usage: Option<Usage>,
    usd: Option<Money>,
    duration_ms: Option<u64>,
    #[serde(flatten)]
    caller: Option<AnswerOrigin>,
}

impl LedgerEntry<'_> {
    fn is_copied(&self) -> bool {
        self.caller.is_some_and(|caller| caller.is_copied)
    }
}

/// Returns a ledger line for each accepted response in a session, with the name of its role.
fn answers<'a>(
    spec: &'a RunSpec,
    problem: &'a ProblemSummary,
) -> impl Iterator<Item = (&'a str, LedgerEntry<'a>)> + 'a {
    let mut callers = problem.callers.iter();
    let events = SessionEvent::with_rounds(&problem.events);
    events.filter_map(move |(current_round, event)| match event {
        SessionEvent::Said {
            speaker,
            round,
            ask,
            usage,
            duration_ms,
            reused,
            answered_by,
            role,
            exchange,
            ..
        } => {
            let model = spec.session.model_of(*speaker);
            let role = role.as_deref().unwrap_or(speaker.as_ref());
            let caller = callers
                .next()
                .copied()
                .flatten()
                .map(|caller| caller.with_payer(spec));
            let usd = if *reused {
                Some(Money::default())
            } else {
                cost(spec, model, *usage, caller)
            };

            let line = LedgerEntry {
                speaker: Some(role),
                round: Some(*round),
                method_round: exchange.is_some().then_some(current_round),
                ask: Some(*ask),
                model,
                answered_by: answered_by.as_deref(),
                calls: 1,
                usage: *usage,
                reused: *reused,
                spoiled: event.spoiling_context().is_some(),
                usd,
                duration_ms: Some(*duration_ms),
                caller,
                ..LedgerEntry::default()
            };
            Some((role, line))
        }
        SessionEvent::CallsInFlight { .. }
        | SessionEvent::FilesRead { .. }
        | SessionEvent::MethodEnded(_)
        | SessionEvent::TestRequest { .. }
        | SessionEvent::RoundEnd { .. }
        | SessionEvent::Finished(_) => None,
    })
}

/// Returns the part of a sample that other runs have paid for, if there is one.
pub(crate) fn sample_copy(spec: &RunSpec, problem: &ProblemSummary) -> Option<SampleCopy> {
    if !problem.callers.iter().flatten().any(|caller| caller.is_copied) {
        return None;
    }

    let mut copy = SampleCopy {
        paid_usd: own_cost(spec, std::slice::from_ref(problem)),
        ..SampleCopy::default()
    };
    for (_, line) in answers(spec, problem) {
        if !line.is_copied() {
            copy.own_calls += 1;
            continue;
        }

        copy.tokens += line.usage.map_or(0, Usage::total);
        if let Some(payer) = line.caller.and_then(|caller| caller.paid_by)
            && !copy.paid_by.contains(&payer.to_string())
        {
            copy.paid_by.push(payer.to_string());
        }
    }
    Some(copy)
}

/// Adds up a run's copies. Returns `None` if it has neither a copy nor a source.
pub(crate) fn copies(run: &RunSummary) -> Option<RunCopies> {
    let mut copies = RunCopies::default();
    for copy in run
        .problems
        .iter()
        .filter_map(|problem| sample_copy(&run.spec, problem))
    {
        copies.samples += 1;
        copies.continued += usize::from(copy.own_calls > 0);
        copies.tokens += copy.tokens;
    }
    if copies.samples == 0 && run.spec.source.is_none() {
        return None;
    }

    copies.paid_usd = own_cost(&run.spec, &run.problems);
    Some(copies)
}

/// Adds up the dollars of the calls that are no copies. Returns `None` if the cost of one is unknown.
fn own_cost(spec: &RunSpec, problems: &[ProblemSummary]) -> Option<f64> {
    let mut sum = Money::default();
    for problem in problems {
        let lost = (problem.lost.calls > 0).then(|| late(spec, problem));
        let lines = answers(spec, problem).map(|(_, line)| line).chain(lost);
        for line in lines.filter(|line| !line.is_copied()) {
            sum = sum.plus(line.usd?);
        }
    }
    Some(sum.dollars())
}

pub(crate) fn cost(
    spec: &RunSpec,
    model: &str,
    usage: Option<Usage>,
    caller: Option<AnswerOrigin>,
) -> Option<Money> {
    let price = spec.calls.prices.get(model)?;
    let answered = caller.and_then(|caller| caller.answered_unix_s);
    usage.map(|usage| price.cost(usage, answered))
}

/// Returns what it costs to draw a sample. The cost of a program that was given to the run is unknown. The highest
/// of the price windows applies, so that a comparison does not depend on the time of day. An answer that a small context has
/// spoiled is no cost of the method.
pub(crate) fn sample_cost(spec: &RunSpec, problem: &ProblemSummary) -> SampleCost {
    if problem.events.is_empty() {
        return SampleCost::default();
    }

    let mut tokens = Some(0.0);
    let mut usd = (!spec.calls.prices.is_empty()).then(Money::default);
    for (_, line) in answers(spec, problem).filter(|(_, line)| !line.spoiled) {
        tokens = tokens
            .zip(line.usage)
            .map(|(sum, usage)| sum + usage.total() as f64);
        let call_cost = cost(spec, line.model, line.usage, None);
        usd = usd.zip(call_cost).map(|(sum, cost)| sum.plus(cost));
    }

    SampleCost {
        tokens,
        cost_usd: usd.map(Money::dollars),
    }
}

/// The cost of the responses that have token counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PaidTotals {
    /// The total cost for models with a known price, or `None` if there are no such models.
    pub(crate) priced: Option<Money>,
    /// The tokens used by models without a known price.
    pub(crate) unpriced_tokens: u64,
}

/// Adds up the cost of all responses. Late responses are attributed to the session's default model.
pub(crate) fn paid(run: &RunSummary) -> PaidTotals {
    let spec = &*run.spec;
    let mut paid = PaidTotals::default();

    for problem in &run.problems {
        let lost = (!is_default(&problem.lost)).then(|| late(spec, problem));
        for line in answers(spec, problem).map(|(_, line)| line).chain(lost) {
            match (line.usd, line.usage) {
                (Some(usd), _) if spec.calls.prices.contains_key(line.model) => {
                    paid.priced = Some(paid.priced.unwrap_or_default().plus(usd));
                }
                (None, Some(usage)) => paid.unpriced_tokens += usage.total(),
                _ => {}
            }
        }
    }

    paid
}

/// Returns the ledger line for a session's late responses.
fn late<'a>(spec: &'a RunSpec, problem: &ProblemSummary) -> LedgerEntry<'a> {
    let model = spec.session.model.as_str();
    let usage = Some(problem.lost.usage);
    LedgerEntry {
        model,
        calls: problem.lost.calls,
        lost: true,
        usage,
        usd: cost(spec, model, usage, None),
        ..LedgerEntry::default()
    }
}

/// Returns separate totals for each role that made a call.
pub(crate) fn by_speaker(run: &RunSummary) -> BTreeMap<String, SpeakerTotals> {
    let mut sums = BTreeMap::<_, SpeakerTotals>::new();
    let mut costs = BTreeMap::<_, Money>::new();
    let problems = run.problems.iter();
    for (speaker, line) in problems.flat_map(|problem| answers(&run.spec, problem)) {
        let sum = sums.entry(speaker.to_owned()).or_default();
        sum.calls += 1;
        sum.usage = sum.usage.plus(line.usage.unwrap_or_default());
        if let Some(usd) = line.usd {
            let cost = costs.entry(speaker).or_default();
            *cost = cost.plus(usd);
            sum.usd = Some(cost.dollars());
        }
    }
    sums
}

/// Returns the contents of ledger.jsonl.
///
/// # Errors
/// Fails if a value cannot be serialised as JSON.
pub fn ledger(run: &RunSummary) -> Result<Bytes, ReportError> {
    let mut lines = Vec::new();
    let spec = &*run.spec;

    for (problem_spec, summary) in spec.problems.iter().zip(&run.problems) {
        let problem = problem_spec.name.as_str();
        let lost = (summary.lost.calls > 0).then(|| late(spec, summary));
        for line in answers(spec, summary).map(|(_, line)| line).chain(lost) {
            push_json_line(&mut lines, LEDGER_FILE, &LedgerEntry { problem, ..line })?;
        }
    }

    Ok(lines.into())
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::sync::Arc;

    use roundhouse_core::limits::pricing::ModelPrice;
    use roundhouse_core::record::LostCalls;
    use roundhouse_proto::{RunId, WorkerId};
    use serde_json::{Value, json};

    use roundhouse_proto::Speaker;

    use super::*;
    use roundhouse_tests::run_fixture::Fixture;

    /// Returns the run from `Fixture::mixed`, with a model price, some late responses, and a known worker for the first
    /// response.
    fn run() -> RunSummary {
        let mut run = Fixture::mixed().run;
        let spec = Arc::make_mut(&mut run.spec);
        let price = ModelPrice {
            input: 1_000_000,
            cached_input: 100_000,
            output: 2_000_000,
            ..ModelPrice::default()
        };
        spec.calls.prices.insert(spec.session.model.clone(), price);
        let usage = Usage {
            input: 1_000_000,
            ..Usage::NONE
        };
        run.problems[0].lost = LostCalls { calls: 2, usage };
        let worker = WorkerId(uuid::Uuid::from_u128(7));
        run.problems[0].callers = vec![Some(AnswerOrigin {
            worker,
            attempt: 2,
            answered_unix_s: Some(1_770_622_245),
            is_copied: false,
            paid_by: None,
            server: None,
            checkpoint: None,
        })];
        run
    }

    #[test]
    fn continued_sample_pays_only_for_its_own_calls() {
        let mut run = run();
        assert_eq!(copies(&run), None);

        let [payer, source] = [1, 2].map(|id| RunId(uuid::Uuid::from_u128(id)));
        Arc::make_mut(&mut run.spec).source =
            serde_json::from_value(json!({"run": source, "name": "a"})).unwrap();
        let problem = &mut run.problems[0];
        let answer = problem.events.iter().find(|event| event.is_answer());
        problem.events = vec![answer.unwrap().clone(); 3];
        let own = problem.callers[0].unwrap();
        let copy = |paid_by| AnswerOrigin {
            is_copied: true,
            paid_by,
            ..own
        };
        problem.callers = [copy(Some(payer)), copy(None), own].map(Some).into();

        let (_, call) = answers(&run.spec, &run.problems[0]).next().unwrap();
        let late_usd = late(&run.spec, &run.problems[0]).usd.unwrap();
        let expected = SampleCopy {
            paid_by: vec![payer.to_string(), source.to_string()],
            tokens: 2 * call.usage.unwrap().total(),
            own_calls: 1,
            paid_usd: Some(call.usd.unwrap().plus(late_usd).dollars()),
        };
        assert_eq!(sample_copy(&run.spec, &run.problems[0]), Some(expected));
        assert_eq!(copies(&run).map(|all| (all.samples, all.continued)), Some((1, 1)));
    }

    #[test]
    fn ledger_lists_accepted_and_late_responses() {
        let run = run();
        let ledger = ledger(&run).unwrap();
        let lines: Vec<Value> = std::str::from_utf8(&ledger)
            .unwrap()
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        assert_eq!(
            (&lines[0]["attempt"], &lines[0]["worker"]),
            (&json!(2), &json!("00000000-0000-0000-0000-000000000007"))
        );
        let late: Vec<_> = lines.iter().filter(|line| line["lost"] == true).collect();
        assert_eq!(late.len(), 1);
        assert_eq!(
            (&late[0]["calls"], &late[0]["usd"], &late[0]["speaker"]),
            (&json!(2), &json!(1.0), &Value::Null)
        );
        let calls: u64 = lines.iter().map(|line| line["calls"].as_u64().unwrap()).sum();
        let responses = run.problems.iter().flat_map(|problem| &problem.events);
        let responses = responses.filter(|event| event.is_answer());
        assert_eq!(calls, responses.count() as u64 + 2);
        let usd: f64 = lines.iter().filter_map(|line| line["usd"].as_f64()).sum();
        assert!((paid(&run).priced.unwrap().dollars() - usd).abs() < 1e-9);
    }

    #[test]
    fn per_role_totals_add_up_to_run_cost() {
        let mut run = run();
        let sums = by_speaker(&run);
        let calls: u64 = sums.values().map(|sum| sum.calls).sum();
        let usd: f64 = sums.values().filter_map(|sum| sum.usd).sum();
        assert!(calls > 0 && usd > 0.0);
        // The late responses cost one dollar.
        assert!((paid(&run).priced.unwrap().dollars() - (usd + 1.0)).abs() < 1e-13);

        let session = &mut Arc::make_mut(&mut run.spec).session;
        session.model_for.insert(Speaker::Analyst, "other".to_owned());
        assert!(paid(&run).unpriced_tokens > 0);
    }
}
