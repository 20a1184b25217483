//! A row's starter code, which a function's statement ends with, and which a prompt can also show by itself.

use serde::{Deserialize, Serialize};

use crate::UnpackedProblem;

/// The starter code as the row has it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct StarterCode {
    code: String,
    /// The statement before the code was appended to it, if it was.
    question: Option<String>,
}

impl StarterCode {
    /// Appends the code, if there is any, to the statement of a function.
    pub(super) fn new(code: String, statement: &mut String, is_of_function: bool) -> Self {
        if !is_of_function || code.trim().is_empty() {
            return Self { code, question: None };
        }

        let merged = format!(
            "{}\n\nThe program starts with this code:\n\n```python\n{}\n```\n",
            statement.trim_end(),
            code.trim_end()
        );
        let question = Some(std::mem::replace(statement, merged));
        Self { code, question }
    }
}

impl UnpackedProblem {
    /// Returns the statement without the starter code.
    pub fn question(&self) -> &str {
        self.starter
            .question
            .as_deref()
            .unwrap_or(&self.problem.statement)
    }

    /// Returns the starter code, which is empty if there is none.
    pub fn starter_code(&self) -> &str {
        &self.starter.code
    }

    /// Whether the statement ends with a sentence of ours and the starter code.
    pub fn has_merged_starter(&self) -> bool {
        self.starter.question.is_some()
    }
}
