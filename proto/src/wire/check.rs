//! Wire conversions of the checks by generation workers.

use super::bounds::{LEASES_MAX, REASON_MAX_BYTES};
use super::{FieldReader, WireError, v1};
use crate::check::{
    AnsweringModel, CHECKED_FILES_MAX, CheckAnswer, CheckProgress, CheckQuestion, ModelQuestion, WorkerAnswer,
};
use crate::method_files::FileContent;

message!(CheckQuestion { kind: oneof } as CheckQuestion => { kind });

oneof! {
    CheckQuestion as check_question::Kind, wrapping Model;
    Methods(MethodsQuestion {}),
    Files(FilesQuestion { method: required, is_named, names: texts(CHECKED_FILES_MAX, REASON_MAX_BYTES) }),
}

message! {
    ModelQuestion {
        endpoint: name, model: name, options: reason, max_tokens: number_from_1, is_completion, is_about_reasoning,
    }
}

message! {
    CheckAnswer {
        files: map(CHECKED_FILES_MAX),
        model: if_present,
        error: optional(reason),
        model_reasons,
        sources: map(CHECKED_FILES_MAX),
    }
}

message! {
    WorkerAnswer { worker: name, answer: if_present }
}

message! {
    CheckWorkersReply { answers: each(LEASES_MAX), is_pending, refusal: optional(reason), own_files: texts(CHECKED_FILES_MAX, REASON_MAX_BYTES),
        source_ticket: optional(digest) }
    as CheckProgress => { CheckProgress { answers, is_pending, refusal, own_files, source_ticket } }
}

message! {
    AnsweringModel { asked: name, reported: required }
}

impl From<(String, FileContent)> for v1::FileHash {
    fn from((name, content): (String, FileContent)) -> Self {
        Self {
            name,
            sha256: match content {
                FileContent::Sha256(digest) => Some(digest.into()),
                FileContent::Absent | FileContent::Overwritten => None,
            },
            is_overwritten: content == FileContent::Overwritten,
        }
    }
}

impl TryFrom<v1::FileHash> for (String, FileContent) {
    type Error = WireError;
    fn try_from(file: v1::FileHash) -> Result<Self, WireError> {
        let fields = FieldReader::new("FileHash");
        let content = match fields.optional_digest("sha256", file.sha256.as_ref())? {
            Some(digest) => FileContent::Sha256(digest),
            None if file.is_overwritten => FileContent::Overwritten,
            None => FileContent::Absent,
        };
        Ok((fields.text("name", file.name)?, content))
    }
}
