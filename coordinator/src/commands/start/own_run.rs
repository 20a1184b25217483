//! The run described by the flags of `coordinator start`. It is submitted as soon as the coordinator is up.
//!
//! As with `submit`, repeating the command resumes the same run.

use std::collections::BTreeMap;

use anyhow::{anyhow, ensure};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command};
use roundhouse_core::Owner;
use roundhouse_core::record::{JobOutcome, StoredRecords};
use roundhouse_core::run::RunSpec;
use roundhouse_core::run::method_version::MethodVersion;
use roundhouse_core::views::status::RunState;
use roundhouse_proto::RunId;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::v1;
use roundhouse_runtime::access::CredentialRole;
use roundhouse_server::rpc::RunSubmitter;
use roundhouse_server::{CoordinatorServer, CoordinatorUrl};
use roundhouse_storage::blobs::BlobStore;
use roundhouse_text::run_id::brief;

use super::StartArgs;
use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::{printing, retry_hint};
use crate::execute::fleet::plan::built_run::BuiltRun;
use crate::execute::fleet::plan::planner::FleetPlanner;
use crate::execute::unused::{RunFacts, Way};
use crate::flags::config::FlagValues;
use crate::flags::spec::SpecArgs;
use crate::observer::SideTask;
use crate::plan::RunProgress;
use crate::request::{Fleet, RunPurpose, RunRequest};
use crate::spec::build::store_with_parts;

/// Whether the command-line flags describe a run. Environment variables are ignored, because they may be intended for
/// clients. `--lang` is ignored too, because it sets the output language of any command. Rate limits alone are the
/// fleet's, unless the environment names both a model and problems.
pub(crate) fn is_described(start: &ArgMatches) -> bool {
    let is_set = |id: &str| {
        start
            .value_source(id)
            .is_some_and(|source| source != ValueSource::DefaultValue)
    };
    let is_fleet_limit = |id: &str| {
        matches!(id, "rpm" | "tpm" | "max_connections") && !(is_set("model") && is_set("problems"))
    };
    let describes_run = |id: &str| {
        id != "lang" && !is_fleet_limit(id) && start.value_source(id) == Some(ValueSource::CommandLine)
    };

    let run_flags = SpecArgs::augment_args(Command::new("run"));
    let has_run_flag = run_flags
        .get_arguments()
        .any(|arg| describes_run(arg.get_id().as_str()));
    has_run_flag || describes_run("endpoint")
}

/// A run that has not been submitted yet.
pub(super) struct OwnRun {
    request: RunRequest<Fleet>,
    built: BuiltRun,
}

impl OwnRun {
    /// Builds the run described by the flags, if any.
    ///
    /// # Errors
    /// Fails if a flag is missing or the problems cannot be read.
    pub(super) fn from_args(args: &StartArgs, typed: &FlagValues) -> anyhow::Result<Option<Self>> {
        if !args.describes_run {
            return Ok(None);
        }

        if args.spec.model.is_none() {
            let error = usage("no model given").hint(
                "some of these flags describe a run, so `start` would submit one; choose its model with \
                 `--model MODEL`",
            );
            return Err(
                error.hint("to set those flags for a later run, pass them to `coordinator submit` instead")
            );
        }

        let place = Fleet {
            endpoint: args.endpoint.clone(),
            priority: None,
        };
        let request = RunRequest::new(args.spec.clone().into(), place).with_flags(typed);
        let mut built = BuiltRun::load(&request)?;
        if built.spec.session.external.is_some() {
            built.spec.method_version = Some(MethodVersion::default());
        }
        Ok(Some(Self { request, built }))
    }

    /// Gives the run its id, and returns it.
    ///
    /// # Errors
    /// Fails if the specification of an existing run cannot be read.
    pub(super) fn identify(
        &mut self,
        server: &CoordinatorServer,
        blobs: &BlobStore,
        answered: &BTreeMap<RunId, u64>,
    ) -> anyhow::Result<RunId> {
        let damaged = server
            .registry
            .set_aside()
            .iter()
            .map(|damaged| damaged.run)
            .collect();
        let mut planner = FleetPlanner::new("", damaged);

        let entries = server.registry.entries().into_iter();
        for entry in entries.filter_map(|entry| server.registry.find(entry.run)) {
            let is_own = entry.name.is_empty() && Owner::for_start_command().continues(entry.owner.as_ref());
            if is_own && entry.run.is_from_digest() && !server.registry.is_set_aside(entry.run) {
                let spec = RunSpec::from_stored(&blobs.read(&entry.spec)?)?;
                // The server continues its runs by itself, so it does not matter which are complete.
                let progress = RunProgress {
                    answers: answered.get(&entry.run).copied().unwrap_or(0),
                    ..RunProgress::default()
                };
                planner.add_stored(&spec, progress);
            }
        }

        let again = "use `coordinator submit --new`";
        let step = printing(|messages| planner.add(&mut self.built, RunPurpose::Measured, again, messages))?;
        RunFacts::new(&self.request, &self.built.spec, Way::Submitted)
            .with_step(&step, planner.stored())
            .warn();

        Ok(step.run.id)
    }

    /// Submits the run in a separate task, because the server may not answer until the caller has read more progress
    /// updates. If the run was already submitted, the task returns a message for the user.
    pub(super) fn submit(
        self,
        submissions: RunSubmitter,
        server: &CoordinatorServer,
        blobs: BlobStore,
        url: &CoordinatorUrl,
    ) -> SideTask {
        let BuiltRun { spec, parts, .. } = self.built;
        let run = spec.run;
        let is_known = server.registry.find(run).is_some();
        let events = server.events.clone();
        let url = url.clone();

        tokio::spawn(async move {
            if is_known {
                let view = events.query(move |core, now| core.run_view(now, run));
                let state = view.await.flatten().map(|view| view.state);
                return Ok(Some(already_submitted_message(run, state.as_ref(), &url)));
            }

            let stored = tokio::task::spawn_blocking(move || store_with_parts(&spec, parts, &blobs));
            let digest = stored.await??;
            let request = v1::SubmitRequest {
                run: run.into(),
                name: String::new(),
                spec: digest.into(),
                user: String::new(),
                listed: None,
            };
            let reply = submissions
                .submit(request, Some(Owner::for_start_command()))
                .await
                .map_err(|status| anyhow!("failed to submit the run: {}", status.message()))?;

            let lost = reply.missing.len();
            ensure!(
                lost == 0,
                "failed to submit the run: {lost} of its blobs were lost"
            );
            Ok(None)
        })
    }
}

/// Counts the samples that each stored run has generated.
pub(super) fn count_answered(stored: &StoredRecords) -> BTreeMap<RunId, u64> {
    let mut counts = BTreeMap::new();
    for record in &stored.runs {
        if let Some(totals) = &record.totals {
            let answered = totals.generated_n.saturating_sub(totals.errors_n);
            counts.insert(record.run, u64::from(answered));
        }
    }

    for record in &stored.jobs {
        let count = counts.entry(record.job.run).or_default();
        if matches!(record.state.outcome(), Some(JobOutcome::Generated(_))) {
            *count += 1;
        }
    }
    counts
}

/// Returns the message for a run that was already submitted.
fn already_submitted_message(run: RunId, state: Option<&RunState>, url: &CoordinatorUrl) -> String {
    let run = brief(run);
    let there = url.flags(CredentialRole::Client);
    let another = format!("start another run with `coordinator submit --new … {there}`");
    let how = match state {
        None | Some(RunState::Active | RunState::Paused { .. }) => "and continues",
        Some(RunState::Complete) => "and is complete",
        Some(RunState::Incomplete { .. }) => "and has errors",
        Some(RunState::Cancelled { .. }) => "and was cancelled",
    };

    let next = state.and_then(|state| retry_hint(state, &format!("coordinator retry {run} {there}")));
    let next = next.map(|next| next + "; ").unwrap_or_default();
    Diagnostic::new(format!("note: run {run} was submitted before {how}"))
        .hint(format!("{next}{another}"))
        .to_string()
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::time::Duration;

    use clap::{FromArgMatches, Parser};
    use tokio::net::TcpListener;

    use super::*;
    use roundhouse_server::{PersistentState, ServerSettings};

    #[derive(Debug, Parser)]
    struct TestCli {
        #[command(flatten)]
        start: StartArgs,
    }

    fn args(flags: &str) -> StartArgs {
        let words = ["start"].into_iter().chain(flags.split_whitespace());
        let matches = <TestCli as clap::CommandFactory>::command()
            .try_get_matches_from(words)
            .unwrap();
        let mut args = TestCli::from_arg_matches(&matches).unwrap().start;
        args.describes_run = is_described(&matches);
        args
    }

    #[test]
    fn only_run_specific_flags_create_a_run() {
        assert!(!args("--listen 127.0.0.1:0 --exit-when-done").describes_run);
        for flags in [
            "--model reference",
            "--problems p.jsonl",
            "--limit 1",
            "--endpoint e",
        ] {
            assert!(args(flags).describes_run, "{flags}");
        }
        assert!(
            OwnRun::from_args(&args("--insecure"), &FlagValues::new())
                .unwrap()
                .is_none()
        );
        let error = OwnRun::from_args(&args("--limit 1"), &FlagValues::new())
            .err()
            .unwrap()
            .to_string();
        assert!(error.starts_with("no model given\nhint: "), "{error}");
    }

    #[test]
    fn cancelled_run_shows_resume_command() {
        let url = CoordinatorUrl::from_tcp_address("127.0.0.1:7717".parse().unwrap(), "host");
        let reason = "why".to_owned();
        let cancelled = already_submitted_message(
            RunId(uuid::Uuid::nil()),
            Some(&RunState::Cancelled {
                cause: roundhouse_proto::CancelCause::Other,
                reason,
            }),
            &url,
        );
        assert_eq!(
            cancelled,
            "note: run 00000000 was submitted before and was cancelled\n\
             hint: resume the unfinished problems with `coordinator retry 00000000 --coordinator \
             http://127.0.0.1:7717`; start another run with `coordinator submit --new … --coordinator \
             http://127.0.0.1:7717`"
        );
    }

    #[tokio::test]
    async fn run_is_submitted_once_across_restarts() {
        let dir = tempfile::tempdir().unwrap();
        let args = args("--model reference --limit 2");
        let mut messages = Vec::new();
        for _ in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let bound = listener.local_addr().unwrap();
            let url = CoordinatorUrl::from_tcp_address(bound, "host");
            let output_dir = dir.path().join("outputs");
            let setting = ServerSettings {
                listener,
                url,
                security: roundhouse_server::auth::ServerSecurity::default(),
                output_dir,
                timing: roundhouse_core::CoordinatorTimeouts::default(),
                limits: Default::default(),
            };
            let mut own = OwnRun::from_args(&args, &FlagValues::new()).unwrap().unwrap();
            let state = PersistentState::open(&dir.path().join("data")).unwrap();
            let blobs = state.blobs.clone();
            let server = CoordinatorServer::start_for_many(state, setting).await.unwrap();
            let run = own.identify(&server, &blobs, &BTreeMap::new()).unwrap();
            let submissions = server.submissions.clone().unwrap();
            let url = CoordinatorUrl::from_tcp_address(bound, "host");
            let submitting = own.submit(submissions, &server, blobs, &url);
            let submitted = tokio::time::timeout(Duration::from_secs(30), submitting).await;
            messages.push(
                submitted
                    .unwrap()
                    .unwrap()
                    .unwrap()
                    .map(|text| text.contains(&brief(run))),
            );
            let view = server
                .events
                .query(move |core, now| core.run_view(now, run))
                .await;
            assert_eq!(view.unwrap().unwrap().spec.problems.len(), 2);
            assert!(server.stop().await);
        }
        assert_eq!(messages, [None, Some(true)]);
        assert_eq!(std::fs::read_dir(dir.path().join("outputs")).unwrap().count(), 1);
    }
}
