//! Groups runs by their experiments, with the outcome of each comparison or with what it waits for.

use roundhouse_text::run_id::short;

use crate::client::experiments::{ExperimentPart, SeenComparison};
use crate::client::find::short_chars;
use crate::client::seen::SeenRun;

/// A run with its place in its experiment.
type Member<'a> = (&'a SeenRun, &'a ExperimentPart);

/// Formats a paragraph for each experiment. `runs` has the newest first, and each paragraph has the oldest first.
/// `all` also has the coordinator's runs that are not shown, whose comparisons may qualify a win.
pub(super) fn grouped(runs: &[SeenRun], all: &[SeenRun]) -> String {
    let chars = short_chars(runs);
    let mut rest: Vec<Member<'_>> = runs
        .iter()
        .filter_map(|run| Some((run, run.experiment.as_ref()?)))
        .collect();
    rest.retain(|(_, part)| !part.name.is_empty());

    let mut text = String::new();
    while let Some(&(newest, ExperimentPart { name, .. })) = rest.first() {
        let members: Vec<Member<'_>> = rest
            .extract_if(.., |(run, _)| shares_experiment(newest, run))
            .collect();

        let related = all.iter().filter(|run| shares_experiment(newest, run));
        let latest = related.filter_map(|run| Some(run.comparison()?.number)).max();
        let owner = newest.owner.as_ref().map(|owner| format!(" of {}", owner.name));
        text += &format!("\nexperiment `{name}`{}\n", owner.unwrap_or_default());
        for &(run, part) in members.iter().rev() {
            text += &format!(
                "  {}  {}\n",
                short(run.run, chars),
                role((run, part), &members, chars)
            );
            for line in part
                .comparison
                .iter()
                .flat_map(|comparison| comparison_lines(comparison, latest))
            {
                text += &format!("  {:chars$}    {line}\n", "");
            }
        }
    }
    text
}

/// Whether `other` belongs to the experiment of `run`. Each owner has their own experiments.
fn shares_experiment(run: &SeenRun, other: &SeenRun) -> bool {
    let is_continued = run
        .owner
        .as_ref()
        .is_none_or(|owner| owner.continues(other.owner.as_ref()));
    is_continued && other.subdirectory == run.subdirectory
}

fn role((run, part): Member<'_>, members: &[Member<'_>], chars: usize) -> String {
    let baseline = part.baseline.map(|baseline| short(baseline, chars));
    let is_baseline = members.iter().any(|(_, other)| other.baseline == Some(run.run));

    match (part.stage, baseline) {
        (Some(number), Some(baseline)) => format!("stage {number} of the baseline {baseline}"),
        (None, Some(baseline)) => format!("{} against the baseline {baseline}", part.method),
        (_, None) if is_baseline => "baseline".to_owned(),
        (_, None) => part.method.clone(),
    }
}

/// `latest` is the number of the experiment's newest comparison.
fn comparison_lines(comparison: &SeenComparison, latest: Option<i64>) -> Vec<String> {
    let SeenComparison {
        state,
        reasons,
        sentence,
        ..
    } = comparison;

    let mut entries: Vec<String> = reasons
        .iter()
        .map(|reason| format!("{state}: {reason}"))
        .collect();
    match sentence {
        Some(sentence) if comparison.is_concluded() => entries.push(format!("{state}: {sentence}")),
        Some(sentence) => entries.push(format!("so far: {sentence}")),
        None if entries.is_empty() => entries.push(state.clone()),
        None => {}
    }
    let texts = comparison
        .caveats
        .iter()
        .filter_map(|caveat| caveat.text.lines().next());
    entries.extend(texts.map(str::to_owned));
    if comparison.outcome.as_deref() == Some("better") && Some(comparison.number) < latest {
        entries.push(
            "if later commands have tried other methods or versions, this win is exploratory".to_owned(),
        );
    }

    entries
        .iter()
        .flat_map(|entry| entry.lines())
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::wire::v1;

    use super::*;
    use crate::client::fake::status;

    fn winner(experiment: &str, number: u8) -> SeenRun {
        let comparison = v1::ComparisonStatus {
            number: number.into(),
            outcome: Some("better".to_owned()),
            ..Default::default()
        };
        let mut run = status(number.into());
        run.subdirectory = Some(experiment.to_owned());
        run.experiment.get_or_insert_default().comparison = Some(comparison);
        run.try_into().expect("a valid status")
    }

    #[test]
    fn earlier_win_has_its_caution_when_shown_alone() {
        let all = [winner("other", 3), winner("paper", 2), winner("paper", 1)];
        let has_caution = |run| grouped(std::slice::from_ref(run), &all).contains("exploratory");

        assert_eq!(all.each_ref().map(has_caution), [false, false, true]);
    }
}
