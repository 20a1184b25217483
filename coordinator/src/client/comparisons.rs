//! Hands a comparison over to the coordinator, and reads its progress.

use roundhouse_core::comparison::{ComparedRun, ComparisonEvent, ComparisonProgress, OmissionRemedy};
use roundhouse_proto::RunId;
use roundhouse_proto::wire::{FieldReader, v1};
use roundhouse_text::line::hinted_lines;

use super::owner::user_name;
use super::{ClientError, ControlPlaneClient, CoordinatorConnection, MESSAGE_CHARS_MAX};

impl CoordinatorConnection {
    /// Has the coordinator finish a comparison. Returns whether it was already working on the same one.
    ///
    /// # Errors
    /// Same as [`Self::request`].
    pub async fn submit_comparison(&self, runs: &[ComparedRun]) -> Result<bool, ClientError> {
        let request = v1::SubmitComparisonRequest {
            runs: serde_json::to_vec(runs)
                .expect("a comparison is stored as JSON")
                .into(),
            user: user_name().unwrap_or_default(),
        };
        Ok(self
            .call(ControlPlaneClient::submit_comparison, request)
            .await?
            .repeated)
    }

    /// Returns the progress of the newest comparison that has these runs. Its texts are safe to print.
    ///
    /// # Errors
    /// Same as [`Self::request`].
    pub async fn comparison(&self, runs: &[RunId]) -> Result<ComparisonProgress, ClientError> {
        let request = v1::GetComparisonRequest {
            runs: runs.iter().copied().map(Into::into).collect(),
            user: user_name().unwrap_or_default(),
        };
        let reply = self.call(ControlPlaneClient::get_comparison, request).await?;

        let fields = FieldReader::new("GetComparisonReply");
        let mut progress = serde_json::from_slice(&reply.progress)
            .map_err(|_| fields.refuse("progress", "the JSON of this release", "something else"))?;
        sanitize(&mut progress);
        Ok(progress)
    }
}

fn sanitize(progress: &mut ComparisonProgress) {
    let mut texts: Vec<&mut String> = progress.wait.iter_mut().collect();
    for event in &mut progress.events {
        if let ComparisonEvent::StageDrawn {
            description: text, ..
        }
        | ComparisonEvent::Reported { text } = event
        {
            texts.push(text);
        }
    }
    for omission in progress.omissions.iter_mut().flatten() {
        texts.push(&mut omission.reason);
        if let OmissionRemedy::Hint(hint) = &mut omission.remedy {
            texts.push(hint);
        }
    }

    for text in texts {
        *text = hinted_lines(text, MESSAGE_CHARS_MAX);
    }
}
