//! Uploads a run and submits it, unless the coordinator has it already.

use std::collections::BTreeSet;

use anyhow::{Context, bail};
use roundhouse_core::run::RunSpec;
use roundhouse_dataset::BlobSpool;
use roundhouse_proto::RunId;
use roundhouse_proto::wire::{FieldReader, v1};
use roundhouse_server::memory;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, NAME_CHARS_MAX, one_line};
use roundhouse_text::run_id::brief;
use tonic::Code;

use super::upload_progress;
use crate::client::owner::user_name;
use crate::client::run_status::state;
use crate::client::seen::SeenRun;
use crate::client::stored_runs::SubmitOutput;
use crate::client::{ClientError, ControlPlaneClient, CoordinatorConnection};
use crate::console::messages::{self, hint, notice};
use crate::plan::reasons;
use crate::request::{Fleet, RunRequest};

/// The maximum number of times to upload blobs if some stay missing, or if other runs take the id.
const ROUNDS_MAX: u32 = 3;

/// Uploads the blobs and submits the run, unless the coordinator already has it. `spec` gets the id that the run has
/// for this owner. If the run was planned among the `listed` ones, it also takes samples from those that have arrived since.
///
/// # Errors
/// Fails if the coordinator rejects the run, does not respond, or requests a blob that is not in `blobs`.
pub(crate) async fn upload_and_submit(
    client: &CoordinatorConnection,
    spec: &mut RunSpec,
    name: &str,
    mut blobs: BlobSpool,
    listed: Option<&BTreeSet<RunId>>,
) -> anyhow::Result<SubmitOutput> {
    let requested_id = spec.run;
    let mut conflict = None;

    for _ in 0..ROUNDS_MAX {
        let resolved = client.resolve(requested_id).await?;
        spec.run = resolved.run;
        if let Some(known) = resolved.known {
            return Ok(SubmitOutput {
                run: known.run,
                dir: known.dir,
                repeated: true,
            });
        }

        memory::check_shared_memory(spec.problems.len(), resolved.memory_bytes, messages::print)?;

        let text = serde_json::to_vec(spec).context("encode the run")?;
        let digest = blobs.put(&text).context("store the settings of the run")?;
        let request = v1::SubmitRequest {
            run: spec.run.into(),
            name: name.to_owned(),
            spec: digest.into(),
            user: user_name().unwrap_or_default(),
            listed: listed.map(|runs| v1::ListedRuns {
                runs: runs.iter().copied().map(Into::into).collect(),
            }),
        };

        upload_progress::upload_visibly(client, &blobs)
            .await
            .context("send the problems")?;
        let reply = match client.call(ControlPlaneClient::submit, request).await {
            // Another client has just submitted the same run. The next round shows whose run it is.
            Err(ClientError::Refused {
                code: Code::AlreadyExists,
                message,
            }) => {
                conflict = Some(message);
                continue;
            }
            reply => reply?,
        };
        if let Some(change) = &reply.model_change {
            notice!(
                "{}",
                reasons::unused_replies(&one_line(change, MESSAGE_CHARS_MAX))
            );
        }
        if reply.missing.is_empty() {
            return Ok(SubmitOutput {
                run: spec.run,
                dir: one_line(&reply.dir, NAME_CHARS_MAX),
                repeated: reply.repeated,
            });
        }

        for bytes in &reply.missing {
            let missing = FieldReader::new("SubmitReply").digest("missing", bytes)?;
            if blobs.length_of(&missing).is_none() {
                bail!("the coordinator requests blob {missing}, which is not part of this run");
            }
        }
    }

    match conflict {
        Some(message) => bail!(message),
        None => {
            bail!("the coordinator keeps losing blobs: after {ROUNDS_MAX} uploads some are still missing")
        }
    }
}

/// Tells the user that the run already exists, and which flags therefore had no effect.
pub(crate) async fn explain_repeated(
    client: &CoordinatorConnection,
    request: &RunRequest<Fleet>,
    known: &SeenRun,
) {
    let (text, next) = resubmission_messages(client, known).await;
    // With `--quiet` too, the user must learn that the limits and the priority were not applied.
    notice!("{text}");
    hint!("{next}");

    let run = brief(known.run);
    let calls = &request.options.calls;
    let flags = [
        calls.budget.map(|_| " --budget MORE".to_owned()),
        calls.budget_tokens.map(|_| " --budget-tokens MORE".to_owned()),
        calls.rpm.map(|limit| format!(" --rpm {limit}")),
        calls.tpm.map(|limit| format!(" --tpm {limit}")),
        calls
            .max_connections
            .map(|limit| format!(" --max-connections {limit}")),
    ];
    let flags: String = flags.into_iter().flatten().collect();
    if !flags.is_empty() {
        let change = client.command(&format!("resume {run}{flags}"));
        hint!("the limits of the existing run are unchanged; to change them, run `{change}`");
    }

    if let Some(asked) = request.place.priority
        && asked != known.priority
    {
        let change = client.command(&format!("priority {run} {asked}"));
        hint!(
            "the priority of the existing run is still {}; change it with `{change}`",
            known.priority
        );
    }
}

/// Returns the note and the hint for a run that was already submitted.
async fn resubmission_messages(client: &CoordinatorConnection, known: &SeenRun) -> (String, String) {
    let before = format!("run {} was submitted before", brief(known.run));
    let another = "start another run with `submit --new`";
    if !known.state.is_at_rest() {
        return (before, another.to_owned());
    }

    let hint = match client.next_step(known).await {
        Some(next) => format!("{next}; {another}"),
        None => another.to_owned(),
    };
    (format!("{before} and is {}", state(known)), hint)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use bytes::Bytes;
    use roundhouse_proto::Digest;
    use roundhouse_tests::run_fixture::Fixture;

    use super::*;
    use crate::client::fake::Fake;
    use crate::client::find::{LastRun, find};

    fn spec() -> RunSpec {
        (*Fixture::sample().run.spec).clone()
    }

    #[tokio::test]
    async fn run_and_blobs_are_submitted_once() {
        let fake = Fake::start().await;
        let client = fake.client();
        let mut asked = spec();
        let blobs = || {
            let mut blobs = BlobSpool::default();
            blobs.put(b"a statement").unwrap();
            blobs
        };
        let first = upload_and_submit(&client, &mut asked, "mine", blobs(), None)
            .await
            .unwrap();
        assert_eq!((first.run, first.repeated), (asked.run, false));
        let request = fake.known().submitted[0].clone();
        assert_eq!(
            (&request.run, request.name.as_str()),
            (&Bytes::from(asked.run), "mine")
        );
        let digest = Digest(request.spec[..].try_into().unwrap());
        let stored: RunSpec = serde_json::from_slice(&fake.blob(digest)).unwrap();
        assert_eq!(stored, asked);
        assert_eq!(fake.written().len(), 2);

        let mut later = asked.clone();
        later.started.unix_us += 1;
        let second = upload_and_submit(&client, &mut later, "mine", blobs(), None)
            .await
            .unwrap();
        assert_eq!((second.run, second.repeated), (asked.run, true));
        assert_eq!((fake.written().len(), fake.known().submitted.len()), (2, 1));
        assert_eq!(
            find(&client, &asked.run.to_string(), LastRun::Own)
                .await
                .unwrap()
                .dir,
            second.dir
        );
    }

    #[tokio::test]
    async fn concurrent_submissions_yield_same_run() {
        let fake = Fake::start().await;
        let mut asked = spec();
        // The other submission arrives between this client's lookup and its own submission.
        fake.known().submitted_by_another = true;
        let submitted = upload_and_submit(&fake.client(), &mut asked, "", BlobSpool::default(), None).await;
        let submitted = submitted.unwrap();
        assert_eq!((submitted.run, submitted.repeated), (asked.run, true));
        assert_eq!(submitted.dir, fake.known().runs[0].dir);
    }

    #[tokio::test]
    async fn resubmission_shows_state_and_next_command() {
        use roundhouse_proto::wire::v1::RunState;

        let fake = Fake::start().await;
        let client = fake.client();
        let at = fake.address();
        let run = "00000000";
        for (state, note, hint) in [
            (RunState::Active, String::new(), String::new()),
            (RunState::Complete, " and is complete".to_owned(), String::new()),
            (
                RunState::Incomplete,
                " and is incomplete: why".to_owned(),
                format!("retry only the errors with `coordinator retry {run} --coordinator {at}`; "),
            ),
            (
                RunState::Cancelled,
                " and is cancelled: why".to_owned(),
                format!("resume the unfinished problems with `coordinator retry {run} --coordinator {at}`; "),
            ),
        ] {
            let mut status = crate::client::fake::status(5);
            status.state = state.into();
            if !matches!(state, RunState::Active | RunState::Complete) {
                status.reason = "why".to_owned();
            }
            let messages = resubmission_messages(&client, &status.try_into().unwrap()).await;
            let before = format!("run {run} was submitted before");
            assert_eq!(
                messages,
                (before + &note, hint + "start another run with `submit --new`")
            );
        }
    }
}
