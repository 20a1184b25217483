//! Finds out whether the losing side's handicaps, such as cut-off answers or missing libraries, could explain an outcome.
//!
//! Each such sample gets the best score that the winner has on its problem, and the test is repeated. So a problem that
//! both sides fail explains nothing.

use super::Outcome;
use super::sides::{Fate, MissingAs, Side, Sides, Try};
use crate::analysis::judges::RunJudges;
use crate::model::caveat::{Caveat, CaveatKind, ComparedSide, Wording};
use crate::model::failures::Handicap;
use crate::sentences::{Texts, fill};
use crate::statistics::retry::{EqualCostTest, SignFlips};

/// Returns a caveat for each handicap that could explain the outcome alone, or else for all if they could together.
pub(super) fn find(sides: &Sides<'_>, outcome: Outcome, flips: SignFlips) -> Vec<Caveat> {
    let (side, loser, winner) = match outcome {
        Outcome::Better => (ComparedSide::Baseline, &sides.baseline, &sides.method),
        Outcome::Worse => (ComparedSide::Method, &sides.method, &sides.baseline),
        Outcome::NoDifferenceFound | Outcome::CannotTell => return Vec::new(),
    };
    let [judges, winners_judges] =
        [loser, winner].map(|side| RunJudges::from_rows(side.tries().map(|one| one.row)));
    let count = |handicap| {
        loser
            .tries()
            .filter(|one| one.handicap() == Some(handicap))
            .count()
    };

    let mut handicaps = vec![Handicap::CutOff, Handicap::MissingLibrary, Handicap::NoProgram];
    if judges.differ_from(&winners_judges) {
        handicaps.push(Handicap::Timeout);
    }
    handicaps.retain(|&handicap| count(handicap) > 0);

    let could_explain = |handicaps: &[Handicap]| {
        let mut imagined = sides.clone();
        match side {
            ComparedSide::Baseline => imagined.baseline.overcome(handicaps, winner),
            ComparedSide::Method => imagined.method.overcome(handicaps, winner),
        }
        let [baseline, method] = imagined.tries(MissingAs::LeftOut);
        EqualCostTest::compute(&baseline, &method, flips).outcome() != outcome
    };
    let mut deciding = handicaps.clone();
    deciding.retain(|&handicap| could_explain(&[handicap]));
    if deciding.is_empty() && handicaps.len() > 1 && could_explain(&handicaps) {
        deciding = handicaps;
    }

    let describe = |handicap| {
        let cause = |texts: &Texts| match handicap {
            Handicap::CutOff => texts.retry.cut_off_answers.to_owned(),
            Handicap::MissingLibrary => texts.retry.missing_libraries.to_owned(),
            Handicap::NoProgram => texts.retry.missing_programs.to_owned(),
            Handicap::Timeout => fill(
                texts.retry.timeouts,
                &[&judges.names(texts), &winners_judges.names(texts)],
            ),
        };
        let (kind, hint) = match handicap {
            Handicap::CutOff => (CaveatKind::CutOff, Wording::new(|texts| texts.retry.more_room)),
            Handicap::MissingLibrary => (
                CaveatKind::MissingLibraries,
                Wording::new(|texts| texts.retry.install_libraries),
            ),
            Handicap::NoProgram => (
                CaveatKind::NoProgram,
                Wording::new(|texts| texts.retry.restore_programs),
            ),
            Handicap::Timeout => (
                CaveatKind::DifferentJudges,
                Wording::new(|texts| texts.retry.same_judges),
            ),
        };
        let text = Wording::new(|texts| {
            fill(
                texts.retry.handicap,
                &[
                    &side.name(texts),
                    &count(handicap),
                    &loser.facts.samples,
                    &cause(texts),
                ],
            )
        });
        let reservation = Wording::new(|texts| fill(texts.retry.because_of_handicap, &[&cause(texts)]));

        Caveat {
            side: Some(side),
            hints: vec![hint],
            reservation: Some(reservation),
            ..Caveat::new(kind, text)
        }
    };
    deciding.into_iter().map(describe).collect()
}

impl Try<'_> {
    fn handicap(&self) -> Option<Handicap> {
        if self.fate == Fate::Refused {
            Some(Handicap::NoProgram)
        } else {
            self.row.handicap
        }
    }
}

impl Side<'_> {
    fn overcome(&mut self, handicaps: &[Handicap], winner: &Side<'_>) {
        for (problem, tries) in &mut self.problems {
            let scores = winner.problems[problem].iter().map(|one| one.sample.score);
            let best = scores.fold(0.0, f64::max);

            for one in tries {
                let is_handicapped = one
                    .handicap()
                    .is_some_and(|handicap| handicaps.contains(&handicap));
                if is_handicapped && one.sample.score < best {
                    one.sample.score = best;
                    one.sample.public_score = Some(1.0);
                }
            }
        }
    }
}
