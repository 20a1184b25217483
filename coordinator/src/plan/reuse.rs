//! Finds what a wanted run can use of the existing ones: the same run, or some of their samples.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use roundhouse_core::WallTimestamp;
use roundhouse_core::run::fingerprint::RunRelation;
use roundhouse_proto::RunId;
use roundhouse_results::model::measurement::{Aspect, Difference};
use roundhouse_text::run_id::brief;

use super::known::Candidate;
use super::samples::{self, Offer};
use super::{Action, KnownRun, Reason, ReuseScope, ReusedSamples, Step, StoredRun, WantedRun};

/// The differences that keep a run from taking another's samples.
const NEW_ANSWERS: [Aspect; 4] = [
    Aspect::Asked,
    Aspect::MethodFiles,
    Aspect::Server,
    Aspect::Checkpoint,
];

/// Returns the step that gets the results of `wanted` with the fewest calls.
pub(super) fn choose(
    wanted: &WantedRun,
    candidates: &[Candidate<'_>],
    stored: &[StoredRun],
    scope: ReuseScope,
) -> Step {
    // A run that has drawn nothing would show today's method under the number of another version.
    let is_misnumbered = |candidate: &Candidate<'_>| {
        let is_empty = candidate.progress.is_some_and(|progress| progress.answers == 0);
        is_empty && candidate.run.method_number() != wanted.run.method_number()
    };
    let mut candidates = candidates.to_vec();
    candidates.retain(|candidate| !is_misnumbered(candidate));
    let candidates = candidates.as_slice();

    let same = find_same(&wanted.run, candidates);
    if let Some(same) = same
        && !is_replaced(same, wanted, candidates, scope)
    {
        let reason = Reason::Repeated(same.run.differences(&wanted.run));
        return continue_as(same, &wanted.run, reason);
    }

    for earlier in &wanted.earlier {
        if same.is_none()
            && let Some(found) = find_same(&earlier.run, candidates)
            && !found.run.is_amended
            && earlier.suits_release_of(found.run)
        {
            let reason = Reason::EarlierProtocol {
                changes: earlier.changes.clone(),
                differences: found.run.differences(&earlier.run),
            };
            return continue_as(found, &earlier.run, reason);
        }
    }

    if !wanted.is_paid {
        let reason = match wanted.run.method {
            Some(_) => reason_to_ask(&wanted.run, stored),
            None => Reason::New,
        };
        return ask(&wanted.run, reason);
    }

    let offers = samples::find_sources(wanted, candidates, scope);
    if offers.is_empty() {
        return ask(&wanted.run, reason_to_ask(&wanted.run, stored));
    }

    let mut step = reuse(&wanted.run, &offers, candidates, stored);
    // On a fleet, the id follows from the settings, so the replaced run or one before it has that id already.
    if let Some(replaced) = same
        && stored.iter().any(|stored| stored.run.id == wanted.run.id)
    {
        let origin = format!("after {}", replaced.run.id);
        step.run.id = wanted.run.fingerprints.run_id(&origin);
        step.run.name = brief(step.run.id);
    }
    step
}

/// Finds the run that asks and judges the same as `wanted`, and that is the most similar in everything else.
fn find_same<'a>(wanted: &KnownRun, candidates: &[Candidate<'a>]) -> Option<Candidate<'a>> {
    let is_same = |candidate: &Candidate<'a>| {
        candidate.run.fingerprints.relation_to(&wanted.fingerprints) == RunRelation::Same
    };

    let distance = |candidate: &Candidate<'a>| {
        let run = candidate.run;
        let differs_in = |aspect| run.differs_in(wanted, &[aspect]);
        // Of the runs that have replaced another, the newest counts.
        let replaced_unix_us = (!run.sources.is_empty()).then_some(run.started.unix_us);

        (
            has_outdated_verdicts(*candidate, wanted),
            !candidate.is_planned,
            differs_in(Aspect::Libraries),
            // An older release may have made several such runs. Each of them is still found by its own flags.
            differs_in(Aspect::Incidental),
            Reverse(candidate.answers()),
            Reverse(replaced_unix_us),
            Reverse(run.method_number()),
        )
    };

    candidates.iter().copied().filter(is_same).min_by_key(distance)
}

/// Whether a new run takes the place of the `same` one.
fn is_replaced(
    same: Candidate<'_>,
    wanted: &WantedRun,
    candidates: &[Candidate<'_>],
    scope: ReuseScope,
) -> bool {
    // The answers of an older release's extraction cannot be taken over, and replacing a run must cost no call.
    if wanted.is_paid && same.run.questions != wanted.run.questions {
        return false;
    }

    // Only a local experiment knows the progress of each sample. A fleet has decided by counts.
    let may_be_overtaken = scope == ReuseScope::Samples
        && same
            .progress
            .is_some_and(|progress| progress.sessions.is_some() || progress.is_overtaken);

    has_outdated_verdicts(same, &wanted.run)
        || (wanted.is_paid && may_be_overtaken && is_overtaken(same, &wanted.run, candidates))
}

/// Whether another interpreter or compiler has judged the run, or other libraries have made an import fail.
fn has_outdated_verdicts(same: Candidate<'_>, wanted: &KnownRun) -> bool {
    let may_lack_library = same
        .progress
        .is_some_and(|progress| progress.has_failed_import != Some(false));

    same.run.differs_in(wanted, &[Aspect::Toolchain])
        || (may_lack_library && same.run.differs_in(wanted, &[Aspect::Libraries]))
}

/// Whether another run has paid for samples that the `same` one still lacks.
fn is_overtaken(same: Candidate<'_>, wanted: &KnownRun, candidates: &[Candidate<'_>]) -> bool {
    let Some(progress) = same.progress else {
        return false;
    };
    let own = Offer::new(same, wanted);
    if same.has_all_answers() || !own.may_be_combined(wanted) {
        return false;
    }

    candidates.iter().any(|candidate| {
        let has_same_model = candidate
            .progress
            .is_some_and(|other| progress.answerers.change_since(&other.answerers).is_none());
        // Only what is stored counts. Otherwise a lasting error would make a new run with every command.
        let stored = Candidate {
            is_planned: false,
            ..*candidate
        };
        let offer = Offer::new(stored, wanted);

        has_same_model && offer.adds_to(&own) && offer.may_be_combined(wanted)
    })
}

fn continue_as(same: Candidate<'_>, wanted: &KnownRun, reason: Reason) -> Step {
    let run = KnownRun {
        name: same.run.name.clone(),
        id: same.run.id,
        sources: same.run.sources.clone(),
        ..wanted.clone()
    };
    let action = if same.progress.is_some_and(|progress| progress.is_complete) {
        Action::Finished
    } else {
        Action::Continue
    };
    let reused = ReusedSamples::count(same.run, &[Offer::new(same, same.run)]);

    Step {
        run,
        action,
        reason,
        reused,
    }
}

fn reuse(
    wanted: &KnownRun,
    offers: &[Offer<'_>],
    candidates: &[Candidate<'_>],
    stored: &[StoredRun],
) -> Step {
    let sources: Vec<KnownRun> = offers.iter().map(|offer| offer.candidate.run.clone()).collect();
    let run = KnownRun {
        sources: sources
            .iter()
            .map(|source| source.as_source(&wanted.questions))
            .collect(),
        ..wanted.clone()
    };
    let reason = Reason::Changed {
        closest: sources[0].name.clone(),
        differences: sources[0].differences(wanted),
    };

    let reused = ReusedSamples {
        since: oldest_start(&run, candidates, stored),
        ..ReusedSamples::count(wanted, offers)
    };

    Step {
        run,
        action: Action::Reuse(sources),
        reason,
        reused,
    }
}

/// Returns when the oldest of a run's sources began, counting the sources of those too.
fn oldest_start(run: &KnownRun, candidates: &[Candidate<'_>], stored: &[StoredRun]) -> WallTimestamp {
    let mut newest_first: Vec<&KnownRun> = candidates.iter().map(|candidate| candidate.run).collect();
    newest_first.extend(stored.iter().map(|stored| &stored.run));
    newest_first.sort_by_key(|other| Reverse(other.started.unix_us));

    let mut sources: BTreeSet<RunId> = run.sources.iter().map(|source| source.run).collect();
    let mut oldest = run.started;
    for other in newest_first {
        if sources.contains(&other.id) {
            sources.extend(other.sources.iter().map(|source| source.run));
            oldest = other.started;
        }
    }
    oldest
}

fn ask(wanted: &KnownRun, reason: Reason) -> Step {
    Step {
        run: wanted.clone(),
        action: Action::Ask,
        reason,
        reused: ReusedSamples::count(wanted, &[]),
    }
}

/// Names what keeps `wanted` from using the samples of the most similar stored run.
fn reason_to_ask(wanted: &KnownRun, stored: &[StoredRun]) -> Reason {
    let needs_new_answers = |difference: &Difference| NEW_ANSWERS.contains(&difference.aspect);
    let closest = stored
        .iter()
        .map(|stored| &stored.run)
        .filter(|run| !run.is_later_stage && run.has_subject_of(wanted))
        .map(|run| (run, run.differences(wanted)))
        .min_by_key(|(run, differences)| {
            let count = differences
                .iter()
                .filter(|difference| needs_new_answers(difference))
                .count();
            (!run.has_method_of(wanted), count, Reverse(run.started.unix_us))
        });
    let Some((run, mut differences)) = closest else {
        return Reason::New;
    };

    if differences.iter().any(needs_new_answers) {
        differences.retain(needs_new_answers);
    } else {
        differences.retain(|difference| difference.aspect == Aspect::Selection);
    }
    Reason::Changed {
        closest: run.name.clone(),
        differences,
    }
}
