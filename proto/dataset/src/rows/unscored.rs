//! Reads the public tests that count for no score.
//!
//! Papers take such tests from the statements, and some are wrong or do not compile. They are kept as they are, so that a
//! method gets what it got in the paper.

use roundhouse_proto::{Problem, TaskType};

use super::cases::test_variables;
use super::{InflationBudget, mistyped, optional, texts_of};
use crate::benchmark::template::TextSource;
use crate::benchmark::{RowMapping, TestForm, TestSource};
use crate::error::RowError;
use crate::test_fields::has_content;
use crate::value::{JsonObject, RowValue};

/// Returns the code of each test. A row need not have any.
pub(super) fn read(
    mapping: &RowMapping,
    row: &JsonObject,
    problem: &Problem,
    inflated: &mut InflationBudget,
) -> Result<Vec<String>, RowError> {
    let mut tests = Vec::new();
    for source in mapping.tests.iter().filter(|source| !source.is_scored) {
        let function = match &problem.task {
            TaskType::Function { entry_point, .. } => entry_point.rsplit('.').next().unwrap_or(entry_point),
            // No method can run same-file tests.
            TaskType::Joined { .. } => continue,
            TaskType::Stdio => {
                let reason = "only the tests of a function can have `scored = false`";
                return Err(RowError::Refused(reason.to_owned()));
            }
        };
        let (TestForm::Code(code) | TestForm::CodeForEach(code)) = &source.form else {
            continue;
        };

        let field = source.field.as_deref().unwrap_or_default();
        for item in items(source, code, row)? {
            let variables = test_variables(&RowValue::Text(item), field, function);
            let test = code.render(row, &variables)?;
            inflated.spend(test.len())?;
            tests.push(test);
        }
    }
    Ok(tests)
}

/// Returns the value of `item` for each test. An entry without a list gives one test, unless its fields are empty.
fn items(source: &TestSource, code: &TextSource, row: &JsonObject) -> Result<Vec<String>, RowError> {
    let filled = |name| {
        optional(row, Some(name))
            .ok()?
            .filter(|(_, value)| has_content(value))
    };

    let Some(field) = &source.field else {
        let has_test = code.variables().into_iter().any(|name| filled(name).is_some());
        return Ok(if has_test { vec![String::new()] } else { Vec::new() });
    };
    let Some((_, list)) = filled(field) else {
        return Ok(Vec::new());
    };

    let mut items = texts_of(&list).ok_or_else(|| mistyped(field, "a list of texts", &list))?;
    items.retain(|item| !item.trim().is_empty());
    Ok(items)
}
