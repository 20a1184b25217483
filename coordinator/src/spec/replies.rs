//! Extracts programs again from the replies in a run's transcripts.

use std::cmp::Reverse;
use std::path::Path;

use anyhow::Context as _;
use roundhouse_answers::assembly::CodeAssembler;
use roundhouse_answers::patch::PatchedProgram;
use roundhouse_dataset::samples::SampleSet;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::{FinishReason, Speaker};
use roundhouse_results::files::run_dir::ProblemReader;
use roundhouse_results::files::session::TRANSCRIPT_FILE;
use roundhouse_text::quote::quoted;
use serde::Deserialize;

use crate::messages::list::MessageList;

/// The transcripts of a run. They are read one at a time.
pub(super) struct StoredReplies {
    files: ProblemReader,
}

/// The coder's replies for one sample.
pub(super) struct SampleReplies {
    /// The calls of the last round come first.
    calls: Vec<StoredCall>,
}

/// A line of a transcript.
#[derive(Deserialize)]
struct StoredCall {
    speaker: Speaker,
    round: u32,
    reply: String,
    finish: FinishReason,
}

impl StoredReplies {
    /// Opens the transcripts, and warns if some of `samples` have none.
    pub(super) fn open(
        run_dir: &Path,
        samples: &SampleSet,
        messages: &mut MessageList,
    ) -> anyhow::Result<Self> {
        let replies = Self {
            files: ProblemReader::open(run_dir)?,
        };

        let mut missing = 0_usize;
        for name in samples.names_in_run() {
            if replies.coder_calls(name)?.is_empty() {
                missing += 1;
            }
        }
        if missing > 0 {
            messages.warning(format!(
                "`--extraction` has no effect on {}, for which the directory has no replies",
                counted(missing, "sample")
            ));
        }
        Ok(replies)
    }

    /// Returns the replies of the sample `name`, or `None` if they are missing.
    pub(super) fn for_sample(&self, name: &str) -> anyhow::Result<Option<SampleReplies>> {
        let mut calls = self.coder_calls(name)?;
        if calls.is_empty() {
            return Ok(None);
        }

        calls.sort_by_key(|call| Reverse(call.round));
        Ok(Some(SampleReplies { calls }))
    }

    fn coder_calls(&self, name: &str) -> anyhow::Result<Vec<StoredCall>> {
        if !self.files.has(name) {
            return Ok(Vec::new());
        }
        let transcript = self.files.text(name, TRANSCRIPT_FILE)?.unwrap_or_default();

        let mut calls = Vec::new();
        for line in transcript.lines() {
            let call: StoredCall = serde_json::from_str(line)
                .with_context(|| format!("read `{TRANSCRIPT_FILE}` of {}", quoted(name)))?;
            if call.speaker == Speaker::Coder {
                calls.push(call);
            }
        }
        Ok(calls)
    }
}

impl SampleReplies {
    /// Returns the sample's program, or `None` if no reply has one.
    pub(super) fn program(&self, assembler: &CodeAssembler<'_>) -> Option<PatchedProgram> {
        // A session ends with the program of its last round, and repeats a call only until a reply has a program.
        let mut calls = self.calls.iter();
        let code = calls.find_map(|call| assembler.extract(&call.reply, call.finish))?;
        Some(assembler.assemble(&code))
    }
}
