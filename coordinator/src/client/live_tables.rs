//! Formats workers, jobs and rate limits as tables and sentences, for the web pages and for `coordinator watch`.

use roundhouse_proto::Role;
use roundhouse_proto::wire::v1;
use roundhouse_results::output::pages::duration;
use roundhouse_results::output::pages::table::ColumnType::{Number, Text};
use roundhouse_results::output::pages::table::DisplayTable;
use roundhouse_results::sentences::fill;
use roundhouse_results::sentences::pages::PageTexts;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};
use roundhouse_text::number::thousands;

use crate::client::ClientError;
use crate::client::seen::{SeenEndpoint, SeenWorker, SeenWorkerState};

/// Builds a table of workers with their busy and total slots. Lost workers are listed first.
pub(crate) fn workers(words: &PageTexts, workers: &[SeenWorker]) -> DisplayTable {
    let columns = [
        (words.worker, Text),
        (words.state, Text),
        (words.generation, Number),
        (words.evaluation, Number),
        (words.last_heard, Number),
        (words.cores, Number),
        (words.endpoint, Text),
        (words.languages, Text),
        (words.labels, Text),
    ];
    let row = |worker: &SeenWorker| {
        let slots = |role| {
            let loads = worker.roles.iter().filter(|load| load.role == role);
            listed(loads.map(|load| format!("{}/{}", load.busy, load.slots)))
        };
        [
            worker.name.clone(),
            listed(worker.states().iter().map(|state| words.state_name(state))),
            slots(Role::Gen),
            slots(Role::Eval),
            time(worker.silent_ms),
            worker.cores.to_string(),
            listed(worker.endpoints.iter().map(SeenEndpoint::label)),
            listed(worker.languages.iter().map(|one| one.language.as_str())),
            listed(worker.labels.iter().map(|(key, value)| format!("{key}={value}"))),
        ]
    };

    let mut workers: Vec<&SeenWorker> = workers.iter().collect();
    workers.sort_by_key(|worker| worker.state == SeenWorkerState::Joined);
    DisplayTable::new(words.workers, columns, workers.into_iter().map(row))
}

/// Builds the tables of a run's slowest jobs and rate limits, omitting empty tables.
pub(crate) fn for_run(words: &PageTexts, details: &v1::RunDetails) -> Vec<DisplayTable> {
    let tables = [slowest(words, &details.slowest), limits(words, &details.limits)];
    tables
        .into_iter()
        .filter(|table| !table.rows.is_empty())
        .collect()
}

/// Explains why a run's jobs are waiting, with one line per group of jobs.
pub(crate) fn waits(words: &PageTexts, details: &v1::RunDetails) -> Vec<String> {
    let line = |jobs: &v1::WaitingJobs| {
        let first = jobs.first.as_ref()?;
        let why = match &*first.state {
            "queued" => words.slots_busy,
            "awaits-all-sessions" | "awaits-source" => words.awaits_generation,
            "one-at-a-time" => words.one_at_a_time,
            _ => &first.details,
        };
        let role = if jobs.role() == v1::Role::Gen {
            words.generation
        } else {
            words.evaluation
        };

        let why = one_line(why, MESSAGE_CHARS_MAX);
        Some(fill(words.jobs_wait, &[&role, &jobs.jobs_n, &why]))
    };
    details.waiting.iter().filter_map(line).collect()
}

/// Explains why a run's details are unavailable.
pub(crate) fn without_details(words: &PageTexts, error: &ClientError) -> String {
    fill(words.no_answer, &[&error.first_line()])
}

/// Formats a duration given in milliseconds, using a suitable unit.
pub(crate) fn time(ms: u64) -> String {
    duration(ms as f64 / 1_000.0)
}

fn slowest(words: &PageTexts, jobs: &[v1::RunningJob]) -> DisplayTable {
    let columns = [
        (words.problem, Text),
        (words.time, Number),
        (words.state, Text),
        (words.attempt, Number),
        (words.worker, Text),
    ];
    let row = |job: &v1::RunningJob| {
        [
            job.problem.clone(),
            time(job.held_ms),
            words.state_name(&job.activity).to_owned(),
            job.attempts.to_string(),
            job.worker_name.clone(),
        ]
    };
    DisplayTable::new(words.slowest, columns, jobs.iter().map(row))
}

fn limits(words: &PageTexts, limits: &[v1::RateLimit]) -> DisplayTable {
    let columns = [
        (words.model, Text),
        (words.in_flight, Number),
        (words.waiting, Number),
        (words.backoff, Number),
        (words.calls_per_minute, Number),
        (words.tokens_per_minute, Number),
        (words.endpoint, Text),
    ];
    let row = |limit: &v1::RateLimit| {
        let window = limit.window.map(|window| format!("/{window}"));
        let backoff = (limit.backoff_ms > 0).then(|| time(limit.backoff_ms));
        [
            limit.model.clone(),
            format!("{}{}", limit.in_flight_n, window.unwrap_or_default()),
            limit.waiting_n.to_string(),
            backoff.unwrap_or_default(),
            limit.requests_per_minute.map(thousands).unwrap_or_default(),
            limit.tokens_per_minute.map(thousands).unwrap_or_default(),
            limit.endpoint.clone(),
        ]
    };
    DisplayTable::new(words.rate_limits, columns, limits.iter().map(row))
}

fn listed(items: impl Iterator<Item: Into<String>>) -> String {
    items.map(Into::into).collect::<Vec<String>>().join(", ")
}

#[cfg(test)]
mod tests {
    use roundhouse_core::run::ReportLanguage;
    use roundhouse_results::sentences::Texts;

    use super::*;

    const LINE: &str = "Generation (7 waiting): no generation worker is connected.";

    fn lines_of(text: &str, details: &str) -> Vec<String> {
        let first = v1::JobExplanation {
            job: "generate:001".to_owned(),
            state: "no-worker".to_owned(),
            text: text.to_owned(),
            details: details.to_owned(),
            ..Default::default()
        };
        let details = v1::RunDetails {
            waiting: vec![v1::WaitingJobs {
                role: v1::Role::Gen.into(),
                jobs_n: 7,
                first: Some(first),
            }],
            ..Default::default()
        };
        waits(&Texts::for_language(ReportLanguage::En).pages, &details)
    }

    #[test]
    fn reason_for_waiting_does_not_depend_on_wording() {
        assert_eq!(
            lines_of("other words", "no generation worker is connected."),
            [LINE]
        );
    }
}
