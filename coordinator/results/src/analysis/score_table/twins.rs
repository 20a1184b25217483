//! Finds the rows of a table to which one model has answered under different names.

use std::collections::BTreeMap;

use roundhouse_proto::ReportedModel;

use super::ScoreRow;
use super::cell::ScoreCell;

/// A model that has answered a cell's run, and also the run of another row.
#[derive(Clone, Debug)]
pub(crate) struct Twin {
    pub(crate) reported: ReportedModel,
    /// The name by which the other run asked for it.
    pub(crate) other_name: String,
}

/// Returns the twins of each cell.
pub(super) fn find_all(rows: &[ScoreRow], cells: &[ScoreCell]) -> Vec<Vec<Twin>> {
    let mut by_weights = BTreeMap::<_, Vec<_>>::new();
    for cell in cells {
        for model in &cell.answered_by {
            let with_same_weights = by_weights.entry(model.weights()).or_default();
            with_same_weights.push((&rows[cell.row].model, model));
        }
    }

    let twins_of = |cell: &ScoreCell| {
        let mut twins = Vec::new();
        for model in &cell.answered_by {
            let twin = by_weights[&model.weights()]
                .iter()
                .find(|(row_model, other)| **row_model != rows[cell.row].model && model.is_twin_of(other));

            if let Some((_, other)) = twin {
                twins.push(Twin {
                    reported: model.reported.clone(),
                    other_name: other.asked.clone(),
                });
            }
        }
        twins
    };
    cells.iter().map(twins_of).collect()
}
