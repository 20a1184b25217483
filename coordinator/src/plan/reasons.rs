//! Says why the planner has chosen a step, and in what its stored samples differ from new ones.

use std::collections::BTreeSet;

use roundhouse_proto::amounts::counted;
use roundhouse_results::model::measurement::{Aspect, Difference, describe};
use roundhouse_results::model::moment::to_the_second;
use roundhouse_results::sentences::file_list;
use roundhouse_runtime::log::MessageKind;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

use super::{Action, FileState, KnownRun, Reason, Step, WantedRun};
use crate::messages::list::MessageList;

/// The settings of the calls that the two sides need not share.
const OWN_SETTINGS: [&str; 4] = ["temperature", "max-tokens", "neutral-sampling", "model-for"];
/// The differences in where programs run.
const MACHINE: [Aspect; 2] = [Aspect::Toolchain, Aspect::Libraries];
/// The differences for which a run with stored samples is made.
const MEASURED: [Aspect; 5] = [
    Aspect::Selection,
    Aspect::Asked,
    Aspect::Judged,
    Aspect::Toolchain,
    Aspect::Libraries,
];

/// Says how the step's run differs from the stored runs that it uses, or from the most similar one. `replaced` names the
/// run that would have its answers, if that had not been set aside.
pub fn explain(wanted: &WantedRun, step: &Step, replaced: Option<&str>, messages: &mut MessageList) {
    if matches!(step.action, Action::Ask) {
        // The user has asked for new answers, or has just been told the reason.
        if wanted.is_renewed || wanted.has_new_weights {
            return;
        }
        if wanted.is_paid
            && let Some(name) = replaced
        {
            messages.notice(format!(
                "the model is asked again, because `--new` or new weights have replaced `{name}`"
            ));
            messages.set_kind(MessageKind::Topic("replaced run".to_owned()));
            return;
        }
    }

    match &step.reason {
        // Each back end warns of an earlier protocol itself, since it knows how to start again.
        Reason::Repeated(differences) | Reason::EarlierProtocol { differences, .. } => {
            explain_repeat(step, differences, messages);
        }
        Reason::Changed { closest, differences } => {
            let closest = one_line(closest, NAME_CHARS_MAX);
            if matches!(step.action, Action::Reuse(_)) {
                explain_reuse(step, &closest, differences, messages);
            } else if let Some(method) = &step.run.method
                && !differences.is_empty()
            {
                messages.notice(format!(
                    "`{}` is measured anew, because since `{closest}`, {}",
                    one_line(&method.id.name, NAME_CHARS_MAX),
                    describe(differences)
                ));
                messages.set_kind(kind_of_change(differences));
                if differences
                    .iter()
                    .all(|difference| difference.aspect == Aspect::Selection)
                {
                    messages.note(
                        "an external method's samples are reused only if all of its files are known to be unchanged"
                    );
                }
            } else if !differences.is_empty() {
                messages.notice(format!(
                    "the model is asked again, because since `{closest}`, {}",
                    describe(differences)
                ));
                messages.set_kind(kind_of_change(differences));
            }
        }
        Reason::New => {}
    }
}

/// Says why a step takes stored samples for those of today's external method. `file_count` files were compared besides its
/// main file, and `files` says whether that is all of them.
pub fn explain_method(step: &Step, file_count: usize, files: &FileState, messages: &mut MessageList) {
    let Some(method) = &step.run.method else { return };
    if matches!(step.action, Action::Ask | Action::Shared) {
        return;
    }

    let unchanged = match file_count {
        0 => String::new(),
        count => format!(" and {} that it read", counted(count, "file")),
    };
    let unknown = if *files == FileState::Unchanged {
        "its libraries, other programs or environment variables"
    } else {
        "other files, its libraries or environment variables"
    };

    let name = one_line(&method.id.name, NAME_CHARS_MAX);
    messages.notice(format!(
        "the method `{name}` counts as unchanged, after comparing its main file{unchanged}, but not {unknown}"
    ));
    messages.hint("if one of those has changed, add `--new`");
}

/// Names the files that the stored samples of a step have read, but whose changes make no new version.
pub fn note_uncompared_files(step: &Step, own_files: &BTreeSet<String>, messages: &mut MessageList) {
    if own_files.is_empty() || matches!(step.action, Action::Ask | Action::Shared) {
        return;
    }

    messages.notice(format!(
        "the method also reads {}, but a change there is not measured, because a run has written there too",
        file_list(own_files)
    ));
    messages.hint("to measure the method with what is there now, add `--new`; if such a file is a prompt that you edit, give it a name that no run has written");
}

/// Names the files from which a method may get replies, before its first call.
pub fn note_possible_caches(own_files: &BTreeSet<String>, messages: &mut MessageList) {
    if own_files.is_empty() {
        return;
    }

    messages.notice(format!(
        "in earlier runs, the method both read and wrote {}; any model replies that it finds there are not counted",
        file_list(own_files)
    ));
    messages.hint("if that is a cache, turn it off or move it aside before you measure the method");
}

/// Says that the step's new run gets replies from the runs `reply_sources`, if it has anything to ask.
pub fn note_earlier_replies(step: &Step, reply_sources: &[String], messages: &mut MessageList) {
    if step.is_new() && step.unpaid_count() > 0 && !reply_sources.is_empty() {
        messages.notice(format!(
            "where a sample repeats a request from {} of the method, it gets the stored reply at no cost",
            counted(reply_sources.len(), "earlier run")
        ));
        messages.set_kind(MessageKind::Topic("earlier replies".to_owned()));
    }
}

/// Says that a run gets fewer earlier replies than were planned, because of this `change`.
pub fn unused_replies(change: &str) -> String {
    format!("the earlier model's replies to the method are not reused, because {change}")
}

/// Names the settings in which the calls of a method will differ from those of its baseline.
pub fn name_differences(method: &KnownRun, baseline: &KnownRun, messages: &mut MessageList) {
    let shown = |value: &str| match value {
        "" => "none".to_owned(),
        value => one_line(value, NAME_CHARS_MAX),
    };

    for difference in baseline.differences(method) {
        if OWN_SETTINGS.contains(&difference.name.as_str()) {
            messages.notice(format!(
                "`{}` is {} for the method and {} for its baseline, which may explain a difference in their scores",
                difference.name,
                shown(&difference.now),
                shown(&difference.earlier)
            ));
        }
    }
}

/// A new row of a table differs from the others in its model, its method or its arguments, which is no news.
fn kind_of_change(differences: &[Difference]) -> MessageKind {
    let names_row = |difference: &Difference| ["model", "method"].contains(&difference.name.as_str());
    if differences.iter().any(names_row)
        || differences
            .iter()
            .all(|difference| difference.name == "method-arg")
    {
        return MessageKind::Routine;
    }
    MessageKind::Topic(format!("asked again: {}", describe(differences)))
}

fn explain_repeat(step: &Step, differences: &[Difference], messages: &mut MessageList) {
    let run = &one_line(&step.run.name, NAME_CHARS_MAX);
    if let Some(changes) = described(differences, &[Aspect::Incidental]) {
        messages.note(format!(
            "`{run}` keeps its earlier settings, since these changes cannot affect a score: {changes}"
        ));
        messages.set_kind(MessageKind::Routine);
    }
    if let Some(changes) = described(differences, &MACHINE) {
        messages.notice(format!("`{run}` keeps its verdicts, although {changes}"));
        messages.set_kind(MessageKind::Topic(format!("kept verdicts: {changes}")));
        messages.hint(
            "to judge its answers again without a call, give its directory to `evaluate` with `--samples`",
        );
        if step.run.runs_tests {
            messages.hint(
                "the tests between its rounds also ran before that change; to ask the model again, add `--new`"
            );
        }
    }
}

fn explain_reuse(step: &Step, source: &str, differences: &[Difference], messages: &mut MessageList) {
    if let Some(changes) = described(differences, &MEASURED) {
        if step.sources()[0].questions == step.run.questions {
            messages.note(format!(
                "only the judging has changed, so a new run judges the answers of `{source}`: {changes}"
            ));
        } else {
            messages.note(format!("since `{source}`, {changes}"));
        }
        messages.set_kind(MessageKind::Topic(changes));
    }
    messages.notice(reused_samples(step));
    messages.set_kind(MessageKind::Topic("reused samples".to_owned()));

    let has_other_machine = step
        .sources()
        .iter()
        .any(|source| source.differs_in(&step.run, &MACHINE));
    if step.run.runs_tests && has_other_machine {
        messages.warning(
            "in the reused samples, the tests between rounds ran with the earlier interpreter or libraries",
        );
        messages.hint("to ask the model again, add `--new`");
    }
    if step.run.runs_tests && has_other_limits(step) {
        messages.warning("in the reused samples, the tests between rounds ran under the earlier time limits");
        messages.hint("to ask the model again, add `--new`");
    }
}

/// Says how many samples a new run reuses, from when, and how many it asks for.
fn reused_samples(step: &Step) -> String {
    let total = step.run.questions.count();
    let reused = step.reused.count;
    let (at_least, at_most) = if step.reused.is_lower_bound {
        ("at least ", "at most ")
    } else {
        ("", "")
    };

    let condition = if step.combines_samples() {
        ", if the same model still answers"
    } else {
        ""
    };

    format!(
        "the new run of {} reuses {at_least}{reused} of {}, drawn since {}, and asks for {at_most}{}{condition}",
        step.run.label,
        counted(total, "sample"),
        to_the_second(step.reused.since),
        total - reused
    )
}

/// Describes the differences in these aspects, if there are any.
fn described(differences: &[Difference], aspects: &[Aspect]) -> Option<String> {
    let mut differences = differences.to_vec();
    differences.retain(|difference| aspects.contains(&difference.aspect));
    (!differences.is_empty()).then(|| describe(&differences))
}

/// Whether the step takes samples from a run that had other derived time limits.
fn has_other_limits(step: &Step) -> bool {
    let Some(packages) = &step.run.packages else {
        return false;
    };

    let mut sources = step
        .sources()
        .iter()
        .filter_map(|source| source.packages.as_ref());
    sources.any(|source| packages.has_other_limits_than(source))
}
