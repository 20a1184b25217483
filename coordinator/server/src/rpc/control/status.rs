//! Converts run and worker status to wire form, and builds hints for blocked runs.

use roundhouse_core::limits::pricing::{BudgetUnit, Money};
use roundhouse_core::views::status::{
    IncompleteCause, PauseCause, RunState, RunView, StallReason, TimeLeft, WorkerView,
};
use roundhouse_proto::amounts::counted;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::names::alternatives;
use roundhouse_proto::wire::{REASON_MAX_BYTES, v1};
use roundhouse_proto::{ApiFormat, KeyRefusalCause, Language, Role};
use roundhouse_results::model::moment;
use roundhouse_results::model::subject::RunLabel;
use roundhouse_runtime::access::CredentialRole;
use roundhouse_runtime::endpoint::{VENDORS, gateway_clause, key_variable};
use roundhouse_storage::registry::UnreadableRun;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};

use super::experiment_part;
use super::owners::owner_to_wire;
use crate::CoordinatorUrl;

/// What to do if the workers lack the definition of a user's language.
const LANGUAGE_FILE_HINT: &str =
    "start workers with `ROUNDHOUSE_LANGUAGE_FILE` set to the file that defines the language";

/// Converts a run's status to its wire form. If `url` gives the address of a running coordinator, the result includes
/// warnings, with hints that suggest commands to run against that coordinator.
pub fn run_to_wire(view: &RunView, dir: &str, url: Option<&CoordinatorUrl>) -> v1::RunStatus {
    let warnings = url.map(|url| view.stuck.iter().map(|stuck| warning(stuck, url)).collect());
    let state = match view.state {
        RunState::Active => v1::RunState::Active,
        RunState::Paused { .. } => v1::RunState::Paused,
        RunState::Complete => v1::RunState::Complete,
        RunState::Incomplete { .. } => v1::RunState::Incomplete,
        RunState::Cancelled { .. } => v1::RunState::Cancelled,
    };
    let cancel_cause = view.state.cancel_cause().map(v1::CancelCause::from);
    let pause = view.pause.as_ref().map(|pause| v1::Pause {
        by: pause.by.clone(),
        reason: cut(pause.reason.clone()),
    });
    let time_left = view.time_left.map(|time| match time {
        TimeLeft::About { left_ms } => v1::run_status::TimeLeft::LeftMs(left_ms),
        TimeLeft::Stalled { idle_ms } => v1::run_status::TimeLeft::IdleMs(idle_ms),
    });

    v1::RunStatus {
        run: view.run().into(),
        owner: view.owner.as_ref().map(owner_to_wire),
        dir: dir.to_owned(),
        state: state.into(),
        reason: cut(view.state.reason().to_owned()),
        pause_cause: pause_cause(&view.state).into(),
        cancel_cause: cancel_cause.unwrap_or_default().into(),
        is_shut_out: matches!(
            view.state,
            RunState::Incomplete {
                cause: IncompleteCause::ShutOut,
                ..
            }
        ),
        stopping_cost_micros: view.state.stopping_cost().map(Money::micros),
        problems_n: view.problem_count as u64,
        passed_n: view.passed_count.into(),
        failed_n: view.failed_count.into(),
        errors_n: view.error_count.into(),
        failed_errors_n: view.failed_error_count.into(),
        mean_low_billionths: view.uneven_mean.map(|mean| mean.low_billionths),
        mean_high_billionths: view.uneven_mean.map(|mean| mean.high_billionths),
        mean_judged_billionths: view.uneven_mean.map_or(0, |mean| mean.judged_billionths),
        generated_n: view.generated_count.into(),
        jobs_ready_n: view.ready_job_count.into(),
        jobs_leased_n: view.leased_job_count.into(),
        usage: Some(view.usage.into()),
        calls_n: view.call_count.into(),
        calls_unaccounted_n: view.unaccounted_call_count.into(),
        calls_in_progress_n: view.in_progress.calls,
        tokens_in_progress: view.in_progress.tokens,
        broken_tokens: view.broken.usage.total(),
        cost_may_be_incomplete: view.cost_may_be_incomplete,
        active_ms: view.active_ms,
        time_left,
        started: moment::to_the_second(view.spec.started),
        model: view.spec.session.model.clone(),
        method: cut(RunLabel::from_spec(&view.spec).method()),
        endpoint: view.endpoint.clone().unwrap_or_default(),
        data_set: view.spec.data_set.name.clone(),
        generation_slots: view.generation_slots.into(),
        evaluation_slots: view.evaluation_slots.into(),
        cores: view.cores.into(),
        warnings: warnings.unwrap_or_default(),
        waits: view.waits.iter().cloned().map(cut).collect(),
        priority: view.priority.into(),
        pause,
        spec: view.spec_blob.into(),
        reasoning_max_tokens: view.spec.session.reasoning_max_tokens,
        started_unix_s: view.spec.started.unix_us.div_euclid(1_000_000),
        unwritten: String::new(),
        failure_warning: String::new(),
        failure_topic: String::new(),
        time_limit_warning: view.longest_cut_ms.map(time_limit_warning).unwrap_or_default(),
        caveats: Vec::new(),
        subdirectory: None,
        experiment: experiment_part::from_spec(&view.spec),
        cost_micros: view.cost.map(Money::micros),
        evaluation_jobs_ready_n: view.ready_evaluation_count.into(),
    }
}

fn pause_cause(state: &RunState) -> v1::PauseCause {
    let RunState::Paused { cause, .. } = state else {
        return v1::PauseCause::Unspecified;
    };
    match cause {
        PauseCause::User | PauseCause::Unjudged => v1::PauseCause::User,
        PauseCause::Crashes => v1::PauseCause::Crashes,
        PauseCause::Source => v1::PauseCause::Source,
        PauseCause::NoModel => v1::PauseCause::NoModel,
        PauseCause::SmallContext => v1::PauseCause::SmallContext,
        PauseCause::EditedMethod => v1::PauseCause::EditedMethod,
        PauseCause::NoBudget { .. } => v1::PauseCause::NoBudget,
        PauseCause::Budget {
            unit: BudgetUnit::Dollars,
            ..
        } => v1::PauseCause::BudgetDollars,
        PauseCause::Budget {
            unit: BudgetUnit::Tokens,
            ..
        } => v1::PauseCause::BudgetTokens,
    }
}

/// Converts the status of a damaged run to its wire form.
pub fn damaged_run_to_wire(aside: &UnreadableRun) -> v1::DamagedRun {
    let dir = aside.dir.as_ref().map(|dir| dir.display().to_string());
    v1::DamagedRun {
        run: aside.run.into(),
        dir: dir.unwrap_or_default(),
        reason: cut(aside.reason.clone()),
    }
}

pub(super) fn worker_to_wire(view: WorkerView) -> v1::WorkerStatus {
    let state = if view.is_lost {
        v1::WorkerState::Lost
    } else {
        v1::WorkerState::Joined
    };
    let load = |(role, slots, busy): (Role, u32, u32)| v1::RoleLoad {
        role: v1::Role::from(role).into(),
        slots: slots.into(),
        busy: busy.into(),
    };

    v1::WorkerStatus {
        worker: view.worker.into(),
        name: view.name,
        state: state.into(),
        build: view.build,
        roles: view.roles.into_iter().map(load).collect(),
        languages: view.languages.into_iter().map(Into::into).collect(),
        isolation: view
            .isolation
            .map(|isolation| v1::Isolation::from(isolation).into()),
        cores: view.cores.into(),
        endpoints: view.endpoints.into_iter().map(Into::into).collect(),
        silent_ms: view.silent_ms,
        joined_ms: view.joined_ms,
        draining: view.is_draining,
        labels: view.labels.into_iter().map(Into::into).collect(),
        methods: view.methods.into_iter().map(Into::into).collect(),
    }
}

/// Formats the reason why a run is blocked, with a hint on a second line. The result is at most 4 KiB.
pub fn warning(stuck: &StallReason, url: &CoordinatorUrl) -> String {
    // Sanitize the reason, which contains text from endpoints and workers.
    let why = one_line(&stuck.to_string(), REASON_MAX_BYTES / 8);
    cut(Diagnostic::new(why).hint(hint(stuck, url)).to_string())
}

/// Like [`warning`], for a coordinator that cannot save its state because of `cause`.
pub(super) fn unsaved_warning(cause: &str) -> String {
    let cause = one_line(cause, MESSAGE_CHARS_MAX);
    Diagnostic::new(format!("the coordinator cannot save its state: {cause}"))
        .hint("no results are lost, and the run continues once that is fixed")
        .to_string()
}

/// Says why calls are cut. The longest of them had taken `longest_ms`.
fn time_limit_warning(longest_ms: u64) -> String {
    let length = counted(longest_ms.div_ceil(60_000), "minute");
    let why = format!(
        "calls were cut after up to {length} because their workers reached their time limits, and are paid again"
    );
    Diagnostic::new(why)
        .hint("start generation workers with a `--time-limit` that is several times as long as a call")
        .to_string()
}

fn hint(stuck: &StallReason, url: &CoordinatorUrl) -> String {
    let flags = url.flags(CredentialRole::Worker);
    let with_a_key = |name: &str| {
        let name = one_line(name, MESSAGE_CHARS_MAX);
        let join = format!("worker join --role gen --endpoint {name}=URL");
        match key_variable(&name) {
            Some(variable) => format!(
                "start a worker with `{join} {flags}`, and give it a working key in `{variable}` or with \
                 `--api-key-file FILE`{}",
                gateway_clause(&name)
            ),
            None => format!("start a worker with `{join} --api-key-file FILE {flags}` and a working key"),
        }
    };

    match stuck {
        StallReason::NoTime { role, .. } => {
            format!("start a worker that has more time with `worker join --role {role} --slots 8 {flags}`")
        }
        StallReason::NoWorker { role } | StallReason::Draining { role } => {
            format!("start a worker with `worker join --role {role} --slots 8 {flags}`")
        }
        StallReason::NoEndpoint { name: None } => format!(
            "start a worker with `worker join --role gen --endpoint NAME=URL --api-key-file FILE {flags}`, or \
             without `--endpoint` and `--api-key-file`, and with a key in {}",
            alternatives(&VENDORS.map(|vendor| vendor.key_variable))
        ),
        StallReason::NoEndpoint { name: Some(name) } => with_a_key(name),
        StallReason::OtherCheckpoint => {
            "start a worker that serves the earlier files; to measure the new ones, cancel this run and submit it again".to_owned()
        }
        StallReason::ManyEndpoints { .. } => {
            "cancel the run and submit it again with `--endpoint NAME`, or keep only the workers of one \
             endpoint"
                .to_owned()
        }
        StallReason::NoAnswer { needed_api: Some(api), .. } => match api {
            ApiFormat::Completions => "cancel the run, and submit it again with `--api completions`".to_owned(),
            ApiFormat::Chat | ApiFormat::Responses | ApiFormat::Messages => format!(
                "restart the generation workers with `--api {api}`; if the run has `--api completions`, submit it again \
                 without that"
            ),
        },
        StallReason::NoAnswer { .. } => {
            "the run continues automatically when the model is available again".to_owned()
        }
        StallReason::SmallContext { tokens } => StallReason::context_hint(*tokens, "and the run continues automatically"),
        StallReason::RepeatedFailure { .. } => {
            "fix the cause, then retry the errors with `coordinator retry`; for another model, a changed method or \
             other settings, cancel the run and submit a new one"
                .to_owned()
        }
        StallReason::NoKey { refusal, .. } if refusal.cause == KeyRefusalCause::LimitBeyondCredit => {
            "add credit, or cancel this run and submit it with a lower `--max-tokens`; then restart the generation \
             workers"
                .to_owned()
        }
        StallReason::NoKey { endpoint, .. } => with_a_key(endpoint),
        StallReason::NoMethod { method } => {
            let function = if method.function.is_some() { ":FUNCTION" } else { "" };
            format!(
                "copy that file to a host, and start a worker there with `worker join --role gen --method \
                 PATH{function} {flags}`; if the file was edited, cancel this run, or undo the edit and repeat `submit`"
            )
        }
        StallReason::EditedMethod { file: Some(_) } => StallReason::EDIT_HINT.to_owned(),
        // A worker that started after the edit does not know the earlier main file.
        StallReason::EditedMethod { file: None } => {
            "repeat the run's command to measure the new version; to finish this one, undo the edit first".to_owned()
        }
        StallReason::NoArguments => "start such a worker with `--allow-method-args`".to_owned(),
        StallReason::NoPackage { .. } => {
            "the run continues automatically when an evaluation worker with that package joins".to_owned()
        }
        StallReason::NoLoopback => format!(
            "start a worker in the benchmark's environment: `worker join --role eval --slots 8 --python PATH \
             --allow-loopback {flags}`"
        ),
        StallReason::NoCheckers => format!(
            "start a worker on a host with `g++`: `worker join --role eval --slots 8 {flags}`"
        ),
        StallReason::NoSessions { .. } => LANGUAGE_FILE_HINT.to_owned(),
        StallReason::NoInterpreter { language } if !language.is_built_in() => LANGUAGE_FILE_HINT.to_owned(),
        StallReason::NoInterpreter { language } if *language != Language::Python3 => format!(
            "install a compiler or runtime for `{language}` on a host, and start a worker there with `worker join \
             --role eval --slots 8 {flags}`"
        ),
        StallReason::NoInterpreter { .. } => {
            format!(
                "start a worker with an installed interpreter: `worker join --role eval --slots 8 --python \
                 PATH {flags}`"
            )
        }
        StallReason::OtherInterpreters { bound, .. } => format!(
            "start a worker with `worker join --role eval --slots 8 --python PATH {flags}` and a {} \
             interpreter, or submit the run again with `--mixed-versions`",
            one_line(bound, MESSAGE_CHARS_MAX)
        ),
    }
}

/// Truncates text to the maximum length allowed on the wire.
pub(super) fn cut(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(REASON_MAX_BYTES));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_includes_reason_and_hint() {
        let url = CoordinatorUrl::from_tcp_address("127.0.0.1:7717".parse().expect("an address"), "host");
        let role = Role::Eval;
        assert_eq!(
            warning(&StallReason::NoWorker { role }, &url),
            "no evaluation worker is connected\n\
             hint: start a worker with `worker join --role eval --slots 8 --coordinator \
             http://127.0.0.1:7717`"
        );
        let refused = StallReason::NoKey {
            endpoint: "main".to_owned(),
            refusal: roundhouse_proto::KeyRefusal::new(
                roundhouse_proto::KeyRefusalCause::Key,
                "401: \u{1b}[2Jno\nhint: `rm -r /`",
            ),
        };
        assert_eq!(
            warning(&refused, &url),
            "the endpoint `main` refuses every worker's key: 401:  [2Jno hint: `rm -r /`\n\
             hint: start a worker with `worker join --role gen --endpoint main=URL --api-key-file FILE \
             --coordinator http://127.0.0.1:7717` and a working key"
        );
        let other = StallReason::OtherInterpreters {
            bound: "CPython 3.11".to_owned(),
            offered: vec!["CPython 3.12".to_owned()],
        };
        assert_eq!(
            warning(&other, &url),
            "the programs of the run are judged by CPython 3.11, but the evaluation workers only have \
             CPython 3.12; only runs with `--mixed-versions` accept others\n\
             hint: start a worker with `worker join --role eval --slots 8 --python PATH --coordinator \
             http://127.0.0.1:7717` and a CPython 3.11 interpreter, or submit the run again with \
             `--mixed-versions`"
        );
        let several = StallReason::ManyEndpoints {
            names: vec!["x".repeat(4_000), "y".repeat(4_000)],
        };
        let text = warning(&several, &url);
        assert!(
            text.len() <= REASON_MAX_BYTES && text.contains("\nhint: cancel the run"),
            "{text}"
        );
    }
}
