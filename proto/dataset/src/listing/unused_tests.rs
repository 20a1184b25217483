//! Finds the fields that `dataset new` would take for tests, and that a data set's layout does not read.

use std::collections::BTreeSet;
use std::path::Path;

use roundhouse_proto::Tier;
use roundhouse_proto::run::benchmark::{TestsRemedy, UnusedTests};

use super::LoadedDataset;
use crate::Benchmark;
use crate::error::draft_command;
use crate::test_fields::{TestGuess, has_content, is_copy, output_field, sounds_like_tests};
use crate::value::FieldProjection;

/// Returns the unused fields, each with its remedy. `named` is the benchmark that the user chose.
pub(super) fn find(loaded: &LoadedDataset, named: Option<&Benchmark>) -> Vec<UnusedTests> {
    let describe = |(path, guess): (&Path, TestGuess)| UnusedTests {
        field: guess.field.clone(),
        public: guess.is_public,
        remedy: remedy(loaded, named, path, guess),
    };
    guesses(loaded).into_iter().map(describe).collect()
}

/// Guesses the tests in each unused field, and returns the guess with the first file that has such tests.
///
/// Reads rows only until each unknown field with a likely name has shown a value, and has differed from the known ones.
pub(crate) fn guesses(loaded: &LoadedDataset) -> Vec<(&Path, TestGuess)> {
    let known = loaded.info.layout.known_fields();
    let output_of = |name: &str| output_field(name, loaded.fields.names());
    let mut undecided: BTreeSet<&str> = loaded
        .fields
        .names()
        .filter(|name| (sounds_like_tests(name) || output_of(name).is_some()) && !known.contains(name))
        .collect();
    let is_joined = loaded.info.language.is_some_and(|language| !language.is_python());

    let mut unused = Vec::new();
    for file in &loaded.files {
        if undecided.is_empty() {
            break;
        }

        // A run does not need these fields, so one that cannot be decoded must not stop it.
        let outputs = undecided.iter().filter_map(|name| output_of(name));
        let projection = FieldProjection::from_names(undecided.iter().copied().chain(outputs));
        let Ok(mut rows) = file.rows(&projection) else {
            continue;
        };
        while !undecided.is_empty()
            && let Ok(Some(row)) = rows.next()
        {
            for (name, value) in row.0.iter().filter(|(_, value)| has_content(value)) {
                let is_first_value = undecided.remove(name.as_str());
                if is_first_value
                    && let Some(guess) = TestGuess::from_pair(name, &row, loaded.info.container)
                        .or_else(|| TestGuess::new(name, value, is_joined))
                    && !repeats_known_field(loaded, name, &known)
                {
                    unused.push((file.path.as_path(), guess));
                }
            }
        }
    }

    let outputs: Vec<String> = unused
        .iter()
        .filter_map(|(_, guess)| guess.output.clone())
        .collect();
    unused.retain(|(_, guess)| !outputs.contains(&guess.field));
    unused.truncate(UnusedTests::FIELDS_MAX);
    unused
}

/// Whether the field `name` is a copy of one of the `known` fields in every row.
fn repeats_known_field(loaded: &LoadedDataset, name: &str, known: &BTreeSet<&str>) -> bool {
    let projection = FieldProjection::from_names(known.iter().copied().chain([name]));
    let mut originals = known.clone();

    for file in &loaded.files {
        let Ok(mut rows) = file.rows(&projection) else {
            return false;
        };
        while let Some(row) = rows.next().transpose() {
            let Ok(row) = row else {
                return false;
            };
            originals.retain(|original| is_copy(&row, name, original));
            if originals.is_empty() {
                return false;
            }
        }
    }
    true
}

fn remedy(
    loaded: &LoadedDataset,
    named: Option<&Benchmark>,
    path: &Path,
    mut guess: TestGuess,
) -> TestsRemedy {
    let layout = &loaded.info.layout;
    if layout.is_custom() {
        // All public entries must agree on whether they count, unless the benchmark extends a built-in one.
        if layout.mapping.is_custom
            && let Some(public) = layout.mapping.tests.iter().find(|test| test.tier == Tier::Public)
        {
            guess.is_unscored = guess.is_public && !public.is_scored;
        }
        return TestsRemedy::Entry(guess.to_toml());
    }

    match loaded.suggested {
        Some(benchmark)
            if benchmark.layouts()[0]
                .known_fields()
                .contains(guess.field.as_str()) =>
        {
            TestsRemedy::Benchmark(benchmark.name.clone())
        }
        Some(_) | None => {
            // By itself, a draft knows nothing of the user's choice, and does not extend the layout of training sets.
            let training = Benchmark::with_layout(layout).filter(|_| layout.mapping.is_nested());
            let command = draft_command(path);
            TestsRemedy::Draft(match named.or(training) {
                Some(benchmark) => format!("{command} --benchmark {}", benchmark.full_name()),
                None => command,
            })
        }
    }
}
