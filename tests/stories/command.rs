//! A `submit` command of the experiment `paper`, and the scores that it must report.

use roundhouse_tests::ProcessOutput;

use super::model::{Sample, Wording};

/// The experiment's file, `paper.toml`. It sets the temperature, whose default would change with `--samples`.
pub(super) const EXPERIMENT_FILE: &str = "\
problems = 'p.jsonl'
model = 'm'
seed = 0
temperature = 0.8
";

/// The first answer uses this budget up.
pub(super) const TIGHT_BUDGET: u64 = 1;
/// No story uses this budget up.
pub(super) const AMPLE_BUDGET: u64 = 100_000;
pub(super) const HIGHER_BUDGET: u64 = 2 * AMPLE_BUDGET;

const BASELINE_SAMPLES: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Experiment {
    /// Only the runs of the experiment's file.
    Plain,
    /// A method against sampling.
    Comparison,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Submit {
    pub(super) experiment: Experiment,
    pub(super) wording: Wording,
    pub(super) problems: u64,
    pub(super) samples: u64,
    pub(super) budget_tokens: Option<u64>,
}

impl Submit {
    /// Returns the arguments of `coordinator`, without `--wait`.
    pub(super) fn line(self) -> String {
        let mut line = format!(
            "submit --config paper.toml --lang en --method {} --limit {} --samples {}",
            self.method(),
            self.problems,
            self.samples
        );

        if self.experiment == Experiment::Comparison {
            line += &format!(" --against-sampling --baseline-samples {BASELINE_SAMPLES}");
        }
        if let Some(tokens) = self.budget_tokens {
            line += &format!(" --budget-tokens {tokens}");
        }
        line
    }

    pub(super) fn waiting_line(self) -> String {
        format!("{} --wait", self.line())
    }

    /// Returns a right score, with the words around it, that the command's table or conclusion lacks.
    pub(super) fn find_missing_score(self, output: &ProcessOutput) -> Option<String> {
        let score = self.score(self.wording, self.samples);
        let mut expected = vec![format!("m {} {score} [", self.method())];

        if self.experiment == Experiment::Comparison {
            let baseline_score = self.score(Wording::Direct, BASELINE_SAMPLES);
            expected.push(format!("m direct {baseline_score} ["));
            expected.push(format!("mine scores {score} % with"));
        }

        let words: Vec<&str> = output.stdout.split_whitespace().collect();
        // An edited method has the number of its version after its name.
        let printed = words.join(" ").replace("mine (2)", "mine");
        expected.into_iter().find(|text| !printed.contains(text))
    }

    fn method(self) -> &'static str {
        match self.wording {
            Wording::Direct => "direct",
            Wording::Original | Wording::Edited => "mine",
        }
    }

    /// Returns Pass@1 in percent, as a table prints it.
    fn score(self, wording: Wording, samples: u64) -> String {
        let samples_of = |problem| {
            (0..samples).map(move |number| Sample {
                wording,
                problem,
                number,
            })
        };
        let all = (0..self.problems).flat_map(samples_of);
        let solved = all.filter(|sample| sample.is_solved()).count();

        format!("{:.1}", 100.0 * solved as f64 / (self.problems * samples) as f64)
    }
}
