//! Words the caveat about a handicap that could explain an outcome.

use super::Contest;
use crate::model::caveat::{Caveat, CaveatKind, Wording};
use crate::model::failures::Handicap;
use crate::sentences::{Texts, fill};

impl Contest<'_, '_> {
    pub(super) fn describe(&self, handicap: Handicap) -> Caveat {
        let (name, side) = self.affected(handicap);
        let count = side.count(handicap);

        let text = Wording::new(|texts| {
            let template = if handicap == Handicap::Redrawn {
                texts.retry.advantage
            } else {
                texts.retry.handicap
            };
            let cause = self.cause(handicap, texts);
            fill(
                template,
                &[&name.name(texts), &count, &side.facts.samples, &cause],
            )
        });
        let reservation =
            Wording::new(|texts| fill(texts.retry.because_of_handicap, &[&self.cause(handicap, texts)]));

        Caveat {
            side: Some(name),
            hints: vec![Wording::new(|texts| remedy(handicap, texts))],
            reservation: Some(reservation),
            ..Caveat::new(kind_of(handicap), text)
        }
    }

    fn cause(&self, handicap: Handicap, texts: &Texts) -> String {
        let words = &texts.retry;
        match handicap {
            Handicap::CutOff => words.cut_off_answers.to_owned(),
            Handicap::MissingLibrary => words.missing_libraries.to_owned(),
            Handicap::NoProgram => words.missing_programs.to_owned(),
            Handicap::UnknownFinish => words.unknown_finishes.to_owned(),
            Handicap::Redrawn => words.redrawn_answers.to_owned(),
            Handicap::Timeout => {
                let [ours, theirs] = [self.loser, self.winner].map(|side| side.judges().names(texts));
                fill(words.timeouts, &[&ours, &theirs])
            }
        }
    }
}

fn kind_of(handicap: Handicap) -> CaveatKind {
    match handicap {
        Handicap::CutOff => CaveatKind::CutOff,
        Handicap::MissingLibrary => CaveatKind::MissingLibraries,
        Handicap::NoProgram => CaveatKind::NoProgram,
        Handicap::UnknownFinish => CaveatKind::UnknownFinish,
        Handicap::Redrawn => CaveatKind::RedrawnAnswers,
        Handicap::Timeout => CaveatKind::DifferentJudges,
    }
}

fn remedy(handicap: Handicap, texts: &Texts) -> &'static str {
    let words = &texts.retry;
    match handicap {
        Handicap::CutOff => words.more_room,
        Handicap::MissingLibrary => words.install_libraries,
        Handicap::NoProgram => words.restore_programs,
        Handicap::UnknownFinish | Handicap::Redrawn => words.finish_answers,
        Handicap::Timeout => words.same_judges,
    }
}
