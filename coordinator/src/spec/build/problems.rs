//! Reads the selected problems of a [`RunDraft`] one at a time, and writes their large parts to blobs.

use std::collections::BTreeMap;
use std::io;
use std::str::FromStr as _;

use anyhow::Context;
use roundhouse_answers::patch::PatchedProgram;
use roundhouse_dataset::contest::PackageDetails;
use roundhouse_dataset::judging::{self, ProblemRule};
use roundhouse_dataset::outline::ProblemOutline;
use roundhouse_dataset::{BasePrompt, BlobSpool, InfillFormat, UnpackedProblem};
use roundhouse_proto::run::{EarlierWording, PackageWording, SessionChanges};
use roundhouse_proto::{
    Case, Completion, CompletionPrompt, Digest, GivenProgram, Language, ProblemSpec, ReferenceMaterial,
};
use roundhouse_results::files::run_dir::name::safe_names;
use roundhouse_results::model::provenance::REFERENCE_MODEL;

use super::{RunDraft, STORE, source_ids};
use crate::console::exit_code::{self, WithHint as _};
use crate::data::problem_cache::{ProblemReader, ReadProblem, WantedCases};
use crate::messages::list::MessageList;
use crate::request::options::ProblemNames;
use crate::spec::given::GivenSamples;
use crate::spec::package_questions;
use crate::spec::package_wording;
use crate::spec::protocol;

impl<'a> RunDraft<'a> {
    /// Returns a reader for the problems of the data set.
    pub fn reader(&self, wanted: WantedCases) -> ProblemReader<'a> {
        ProblemReader::new(self.cache, self.loaded, &self.options.judging.tests.0, wanted)
    }

    /// Reads, surveys and stores each selected problem, along with its programs in `given`.
    pub(super) fn store_problems(
        &mut self,
        given: Option<&GivenSamples>,
        messages: &mut MessageList,
    ) -> anyhow::Result<()> {
        let mut names = self.source_names();
        let completion = if given.is_some() {
            None
        } else {
            self.choices.completion.clone()
        };
        let uses_templates = given.is_none() && completion.is_none() && self.choices.external.is_none();
        let needs_parts = self.needs_parts()?;
        let wanted = if self.model == REFERENCE_MODEL {
            WantedCases::Examples
        } else {
            WantedCases::Nothing
        };

        messages.flush();
        let problems = self.reader(wanted).read(self.problems.clone());
        for (index, read) in problems.enumerate() {
            let ReadProblem {
                outline,
                blobs,
                cases,
            } = read?;
            for (digest, place) in blobs {
                self.blobs.refer_to(digest, place);
                self.unpacked_blobs.insert(digest, self.problems[index]);
            }

            let unpacked = &outline.unpacked;
            let problem = &unpacked.problem;
            self.check_language(unpacked)?;

            let rule = self.rules.rule_for(unpacked)?;
            self.survey.add_examined(unpacked, &outline.findings, &rule);
            if outline.repeats_public_tests {
                self.survey
                    .repeating_public_tests
                    .insert(problem.source_id.clone());
            }
            if uses_templates {
                let rules = self.assembly(self.language());
                protocol::fit_prompts(&mut self.templates, problem, rules);
            }

            let name = names.remove(&problem.position).unwrap_or_else(|| problem.name());
            let base = match &completion {
                Some(completion) => Some(self.base_prompt(unpacked, completion)?),
                None => None,
            };
            let mut spec = self
                .store_problem(&outline, cases, name, &rule, base)
                .context(STORE)?;

            if needs_parts {
                let parts = self.store_parts(self.problems[index], unpacked).context(STORE)?;
                spec.parts = Some(Box::new(parts));
            }
            self.survey.has_merged_starter |= unpacked.has_merged_starter();

            let session = if uses_templates {
                let kind = package_wording::kind_of(unpacked, rule.comparator);
                package_wording::session_changes(kind, &self.choices, &self.templates, &mut self.blobs)
                    .context(STORE)?
            } else {
                SessionChanges::default()
            };
            spec.package = package_questions::question_of(unpacked, &rule, self.language());
            if let Some(question) = &mut spec.package
                && let Some(package) = &unpacked.package
            {
                let earlier = self.store_earlier_wording(unpacked, package, completion.as_ref())?;
                question.wording = Some(PackageWording { session, earlier });
            } else {
                spec.interaction = session;
            }

            let programs = match given {
                Some(given) => self.store_programs(unpacked, given)?,
                None => Vec::new(),
            };
            self.stored.push((spec, programs));
        }

        self.announce_reviews(messages);
        Ok(())
    }

    fn announce_reviews(&self, messages: &mut MessageList) {
        let mut problems = self.stored.iter().map(|(problem, _)| problem);
        if problems.any(|problem| problem.session_changes().tester.is_some()) {
            messages.notice(
                "a tester's cases cannot run if a problem is interactive or has `include/`, so the \
                 current prompts have the tester review those programs",
            );
        }
    }

    /// Stores what release 0.5 sent for a package, since the planner may find that the run has to keep that.
    fn store_earlier_wording(
        &mut self,
        unpacked: &UnpackedProblem,
        package: &PackageDetails,
        completion: Option<&Completion>,
    ) -> anyhow::Result<Option<EarlierWording>> {
        if package.is_linked {
            return Ok(None);
        }

        let statement = self
            .blobs
            .put(package.earlier_statement.as_bytes())
            .context(STORE)?;
        let completion = match completion {
            Some(completion) => {
                let mut earlier = unpacked.clone();
                earlier.problem.statement.clone_from(&package.earlier_statement);
                let base = self.base_prompt(&earlier, completion)?;
                Some(completion_prompt(base, &mut self.blobs).context(STORE)?)
            }
            None => None,
        };
        Ok(Some(EarlierWording {
            statement,
            completion,
            lacks_time_limit: package.has_contest_limit,
        }))
    }

    /// Returns directory names derived from the data set's ids, keyed by position. They are computed over the whole
    /// data set, so that they do not depend on the selection.
    fn source_names(&self) -> BTreeMap<u32, String> {
        match self.options.problem_names {
            ProblemNames::Position => BTreeMap::new(),
            ProblemNames::Source => {
                let rows = source_ids(self.loaded);
                let names = safe_names(&rows);
                rows.iter().map(|(position, _)| *position).zip(names).collect()
            }
        }
    }

    fn check_language(&self, unpacked: &UnpackedProblem) -> anyhow::Result<()> {
        let language = self.language();
        if let Some(why) = judging::language_refusal(unpacked, language) {
            return Err(
                exit_code::usage(format!("problem `{}` {why}", unpacked.problem.source_id)).hint(
                    "choose another `--language`, or add `--skip-unsupported` to leave out such problems",
                ),
            );
        }

        if unpacked.problem.task.is_joined()
            && let Err(error) = language.joined()
        {
            return Err(exit_code::usage(error));
        }
        Ok(())
    }

    /// Returns a base model's prompt for a problem. If the protocol trims it, also records the prompt that the earlier
    /// protocol used.
    fn base_prompt(
        &mut self,
        unpacked: &UnpackedProblem,
        completion: &Completion,
    ) -> anyhow::Result<BasePrompt> {
        let base = self.loaded.info.layout.base_prompt(unpacked, self.language())?;
        let base = base.worded(self.source.protocol, unpacked)?;
        if base.suffix.is_some() {
            return infill_prompt(base, completion);
        }
        if !completion.trim_prompt {
            return Ok(base);
        }

        let mut earlier = base.clone();
        if self.options.trim_prompt {
            earlier = earlier.trimmed(None);
        }
        self.earlier_prompts
            .insert(unpacked.problem.position, digests_of(earlier));

        Ok(base.trimmed(self.source.protocol))
    }

    /// Writes a problem's existing programs to blobs.
    fn store_programs(
        &mut self,
        unpacked: &UnpackedProblem,
        given: &GivenSamples,
    ) -> anyhow::Result<Vec<GivenProgram>> {
        let mut rules = self.assembly(self.language());
        rules.adds_missing &= !unpacked.is_linked();
        rules.has_driver = unpacked.has_driver(rules.language);
        let programs = given.programs(unpacked, &self.loaded.info.layout, rules)?;

        let mut stored = Vec::with_capacity(programs.len());
        for assembled in programs {
            let Some(PatchedProgram { program, added }) = assembled else {
                stored.push(GivenProgram::default());
                continue;
            };

            let digest = self.blobs.put(program.as_bytes()).context(STORE)?;
            stored.push(GivenProgram {
                program: Some(digest),
                patched: added,
            });
        }
        Ok(stored)
    }

    /// Writes the remaining parts of a problem to blobs. `examples` are the tests that the `reference` model returns.
    fn store_problem(
        &mut self,
        outline: &ProblemOutline,
        examples: Vec<Case>,
        name: String,
        rule: &ProblemRule,
        base: Option<BasePrompt>,
    ) -> io::Result<ProblemSpec> {
        let problem = &outline.unpacked.problem;
        let spec = outline.spec(rule);

        let is_reference = self.model == REFERENCE_MODEL;
        if is_reference {
            let libraries = &outline.findings.solution_libraries;
            self.survey.libraries.extend(libraries.iter().cloned());
        }
        let reference = is_reference.then(|| ReferenceMaterial {
            program: reference_program(outline, self.language(), base.as_ref()),
            cases: examples,
        });
        if let Some(ReferenceMaterial { program: None, .. }) = reference {
            self.survey.without_reference_count += 1;
        }

        let blobs = &mut self.blobs;
        if (rule.is_own || rule.statement_rule.is_some())
            && let Some(text) = &rule.text
        {
            blobs.put(text)?;
        }

        let statement = blobs.put(problem.statement.as_bytes())?;
        let completion = base.map(|base| completion_prompt(base, blobs)).transpose()?;
        let reference = reference
            .map(|material| blobs.put(&material.to_bytes()))
            .transpose()?;

        Ok(ProblemSpec {
            name,
            statement,
            completion,
            reference,
            ..spec
        })
    }
}

/// Returns the prompt for a problem that has code after the answer.
fn infill_prompt(mut base: BasePrompt, completion: &Completion) -> anyhow::Result<BasePrompt> {
    if completion.trim_prompt {
        base = base.trimmed(None);
    }
    if completion.infill.is_empty() {
        return Ok(base);
    }

    let format = InfillFormat::from_str(&completion.infill).map_err(anyhow::Error::msg)?;
    Ok(format.applied_to(base))
}

/// Writes a base model's prompt and its code prefix to blobs.
fn completion_prompt(base: BasePrompt, blobs: &mut BlobSpool) -> io::Result<CompletionPrompt> {
    let prefix = if base.prefix.is_empty() {
        None
    } else {
        Some(blobs.put(base.prefix.as_bytes())?)
    };
    let prompt = blobs.put(base.prompt.as_bytes())?;

    Ok(CompletionPrompt {
        prefix,
        prompt,
        stop: base.stop,
    })
}

fn digests_of(base: BasePrompt) -> CompletionPrompt {
    CompletionPrompt {
        prompt: Digest::compute(base.prompt.as_bytes()),
        prefix: (!base.prefix.is_empty()).then(|| Digest::compute(base.prefix.as_bytes())),
        stop: base.stop,
    }
}

fn reference_program(
    outline: &ProblemOutline,
    language: Language,
    base: Option<&BasePrompt>,
) -> Option<String> {
    let solution = outline.solutions.get(&language);
    let source = solution.or(outline.incorrect_solutions.get(&language))?;

    match base {
        Some(base) => Some(base.completion_for(source).to_owned()),
        None => Some(source.clone()),
    }
}
