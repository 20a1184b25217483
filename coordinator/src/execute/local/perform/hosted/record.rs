//! Keeps the results of a hosted run, so that its score gets the same warnings as that of any other run.

use std::io;
use std::sync::Arc;

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::RunState;
use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary, RunSummary, RunTimes};
use roundhouse_dataset::BlobSpool;
use roundhouse_proto::{Audit, Digest, Payload, ProblemSpec, QuarantinedProblem, SessionEvent};
use roundhouse_results::analysis::figures::RunStatistics;
use roundhouse_results::sentences::EN;

use crate::console::RunConsole;
use crate::console::messages::{self, note, warning};
use crate::console::warnings::{EarlyWarning, print_closing};

/// The number of results that are kept. Each takes about a kilobyte of memory.
const RESULTS_MAX: usize = 100_000;

/// The results so far. Their programs and reports are in a temporary file.
#[derive(Default)]
pub(super) struct ResultRecord {
    /// Each result, after the number of its problem.
    results: Vec<(usize, ProblemSummary)>,
    audit: Audit,
    blobs: BlobSpool,
}

impl ResultRecord {
    pub(super) fn add(
        &mut self,
        problem: usize,
        mut summary: ProblemSummary,
        audit: Audit,
    ) -> io::Result<()> {
        if self.results.len() == RESULTS_MAX {
            return Ok(());
        }

        // The warnings depend on how the reply ended, but not on the texts of the call.
        summary.events.retain(SessionEvent::is_answer);
        summary.events.shrink_to_fit();
        if let [
            SessionEvent::Said {
                prompt,
                reply,
                reasoning,
                system,
                ..
            },
        ] = &mut summary.events[..]
        {
            for text in [prompt, reply].into_iter().chain(reasoning).chain(system) {
                *text = Payload::Blob(text.digest());
            }
        }

        if let ProblemOutcome::Judged { report, .. } = &mut summary.outcome {
            self.move_to_file(report)?;
        }
        if let Some(generation) = &mut summary.generation {
            self.move_to_file(&mut generation.program)?;
        }

        self.results.push((problem, summary));
        self.audit = self.audit.plus(audit);
        Ok(())
    }

    /// Returns what a run with these results would print about its score.
    pub(super) fn report(&self, spec: &RunSpec) -> String {
        if self.results.is_empty() {
            return String::new();
        }

        let run = self.summary(spec);
        let figures = RunStatistics::with_reports(&run, &|digest: &Digest| self.blobs.read(digest));
        let mut scores = Vec::new();
        let mut console = RunConsole::new(&mut scores, &EN);
        console.scores(&figures);
        console.caveats(&figures);

        let warnings = messages::captured(|| {
            if figures.problems < spec.problems.len() {
                note!(
                    "only {} of the {} problems have a verdict",
                    figures.problems,
                    spec.problems.len()
                );
            }
            if self.results.len() == RESULTS_MAX {
                note!("this report covers only the first {RESULTS_MAX} replies");
            }
            if let Some(caveat) = &spec.data_set.benchmark.warning {
                warning!("{}: {caveat}", spec.data_set.name);
            }

            let causes = EN.failures.causes(&figures.failures);
            if !causes.is_empty() {
                note!("{} {}", EN.failures.heading, causes.join("; "));
            }
            print_closing(spec, &figures, EarlyWarning::Due, &EN);
        });
        format!("{}{warnings}", String::from_utf8_lossy(&scores))
    }

    fn move_to_file(&mut self, payload: &mut Option<Payload>) -> io::Result<()> {
        if let Some(Payload::Inline(bytes)) = payload {
            *payload = Some(Payload::Blob(self.blobs.put(bytes)?));
        }
        Ok(())
    }

    fn summary(&self, spec: &RunSpec) -> RunSummary {
        RunSummary {
            spec: Arc::new(self.spec_of_results(spec)),
            problems: self.results.iter().map(|(_, summary)| summary.clone()).collect(),
            audit: self.audit,
            status: RunState::Complete,
            endpoint: None,
            is_unjudged: false,
            pause: None,
            rooms: Vec::new(),
            library_lists: Vec::new(),
            source: None,
            cost_may_be_incomplete: false,
            times: RunTimes::default(),
            generation_slots: 0,
            evaluation_slots: 0,
            cores: 0,
            finished: None,
        }
    }

    /// Returns the specification of a run that has one sample for each result.
    fn spec_of_results(&self, hosted: &RunSpec) -> RunSpec {
        let not_judgeable = hosted.not_judgeable();
        let mut sample_counts = vec![0; hosted.problems.len()];
        let mut samples = Vec::new();
        let mut quarantined = Vec::new();

        for &(index, _) in &self.results {
            let problem = &hosted.problems[index];
            let sample = sample_counts[index];
            sample_counts[index] += 1;

            let position = hosted.data_set.position_of(problem.position, sample);
            samples.push(ProblemSpec {
                position,
                sample,
                name: problem.source_id.clone(),
                ..problem.clone()
            });
            if let Some(&reason) = not_judgeable.get(&problem.position) {
                quarantined.push(QuarantinedProblem { position, reason });
            }
        }

        let mut spec = hosted.clone();
        spec.problems = samples;
        if let Some(quarantine) = &mut spec.quarantine {
            quarantine.problems = quarantined;
        }
        spec
    }
}
