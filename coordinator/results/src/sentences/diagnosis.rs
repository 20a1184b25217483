//! The block that says why a method fails. Each line gives one message in Chinese and English.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use roundhouse_proto::amounts::plural;
use roundhouse_text::line::NAME_CHARS_MAX;
use roundhouse_text::number::thousands;

use super::Template;
use super::failures::FailureTexts;
use super::{fill, report_line};
use crate::model::diagnosis::{Belief, Correctness, FinalPrograms, Repairs, SampleGroup, UntestedReason};
use crate::model::summary::{SpeakerTotals, SummaryDocument};

/// The maximum number of roles that get a line. A method may give each call a role of its own.
const ROLES_MAX: usize = 10;

words! {
    /// The messages about a method's beliefs, repairs and roles, for one language. `{}` is a placeholder for a value.
    DiagnosisTexts {
        wrong_programs "错误的最终程序 ({} 个, 共 {} 个):" "Wrong final programs ({} of {}):",
        right_programs "正确的最终程序 ({} 个, 共 {} 个):" "Right final programs ({} of {}):",
        accepted "{} 个通过了方法自己的检查" "{} had passed the method's own check",
        rejected "{} 个未通过该检查" "{} had failed it",
        untested "{} 个未经检查" "{} had not been checked",
        last_round "{} 个未经检查: 允许的最后一轮不运行测试" "{} had not been checked; the last allowed round has no test",
        no_cases "{} 个未经检查: 没有可用的测试" "{} had not been checked; there was no usable test",
        own_tests "{} 个只运行过方法自己提供的测试, 且方法没有用 `report_round` 报告结果" "{} had run only on tests that the method supplied, and it gave no result to `report_round`",
        no_program "{} 个样本没有程序" "{} sample{s} had no program",
        without_verdict "未计入 {} 个没有判定结果的样本。" "These counts leave out {} sample{s} without a verdict.",
        repairs "第 0 轮之后的修复 (按第一个程序的失败原因):" "Repairs after round 0, by the cause of the first program's failure:",
        mended "{} 个已修复 (共 {} 个)" "{} of {} mended",
        right_rejected "方法在 {} 个样本中否定了正确的程序, 随后改坏了其中 {} 个" "The method rejected a right program in {} sample{s}, and then broke {} of them",
        none_rejected "方法没有否定过正确的程序" "The method rejected no right program",
        otherwise_broken "有 {} 个样本, 方法并未否定正确的程序, 却最终给出了错误的程序" "In {} sample{s}, it had a right program and did not reject it, but ended with a wrong one",
        rounds_unreported "该方法多次调用了模型, 但只有一轮, 因此第 0 轮显示的是其最终程序的得分" "the method made several calls but has only one round, so round 0 shows the score of its final programs",
        rounds_unrevised "该方法报告了各轮, 但从未修改过已报告的程序" "the method has reported its rounds, but never revised a program that it had reported",
        report_rounds "如果它会修改程序, 请用 `problem.report_round(draft)` 或 `POST /rounds` 结束每一轮" "if it revises its programs, end each round with `problem.report_round(draft)` or `POST /rounds`",
        roles "各角色的用量:" "Use by role:",
        calls "{}: {} 次调用" "{}: {} call{s}",
        tokens ", {} 个 Token" ", {} tokens",
        other_roles "{} 个其他角色" "{} more role{s}",
        wrong "错误" "Wrong",
        right "正确" "Right",
        is_accepted "被方法接受" "accepted by the method",
        is_rejected "被方法否定" "rejected by the method",
        is_untested "未经方法检查" "not checked by the method",
        is_last_round "最后一轮未测试" "untested in the last round",
        is_no_cases "没有可用的测试" "without a usable test",
        is_own_tests "只运行过方法自己提供的测试" "run only on tests that the method supplied",
        is_no_program "没有程序" "without a program",
        is_unknown "未经检查, 原因不明" "not checked, for an unknown reason",
        has_no_verdict "没有判定结果" "No verdict",
        first_failed "第一个程序: {}" "First program: {}",
        is_mended "已修复: {}" "Mended: {}",
        has_right_rejected "否定过正确的程序" "A right program was rejected",
        is_rejected_then_broken "正确的程序被否定后改坏" "A right program was rejected and broken",
        is_otherwise_broken "正确的程序未被否定却被改坏" "A right program was broken without a rejection",
    }
}

/// A heading, and the lines below it.
pub(crate) struct CountSection {
    pub(crate) heading: CountLine,
    pub(crate) lines: Vec<CountLine>,
}

/// A line in pieces. A piece that counts samples has their group, so that a page can link to them.
#[derive(Default)]
pub(crate) struct CountLine {
    pub(crate) pieces: Vec<(String, Option<SampleGroup>)>,
}

impl CountLine {
    fn plain(text: &str) -> Self {
        Self {
            pieces: vec![(text.to_owned(), None)],
        }
    }

    /// Appends `template`, with one count for each of its placeholders.
    fn with_counts<const N: usize>(
        mut self,
        template: Template<N>,
        counts: &[(usize, Option<SampleGroup>); N],
    ) -> Self {
        let mut parts = template.parts();
        self.pieces
            .push((parts.next().unwrap_or_default().to_owned(), None));

        for (part, &(count, group)) in parts.zip(counts) {
            let number = count.to_string();
            let rest = part.replace("{s}", plural(&number, "", "s"));
            self.pieces.push((number, if count > 0 { group } else { None }));
            self.pieces.push((rest, None));
        }
        self
    }

    fn counting(template: Template<1>, count: usize, group: SampleGroup) -> Self {
        Self::default().with_counts(template, &[(count, Some(group))])
    }

    pub(crate) fn text(&self) -> String {
        self.pieces.iter().map(|(text, _)| text.as_str()).collect()
    }
}

impl DiagnosisTexts {
    /// Returns the block, which is empty for a method that has nothing to explain.
    pub(crate) fn sections(&self, summary: &SummaryDocument, causes: &FailureTexts) -> Vec<CountSection> {
        if !summary.has_diagnosis() {
            return Vec::new();
        }
        let diagnosis = &summary.diagnosis;
        let roles = &summary.token_usage.by_speaker;

        let mut sections = Vec::new();
        if let Some(programs) = &diagnosis.final_programs {
            sections.extend(self.final_programs(programs, &diagnosis.untested_reasons));
        }
        if let Some(repairs) = &diagnosis.repairs {
            sections.push(self.repairs(repairs, causes));
        }
        if !roles.is_empty() {
            sections.push(self.roles(roles));
        }
        sections
    }

    fn final_programs(
        &self,
        programs: &FinalPrograms,
        reasons: &BTreeMap<UntestedReason, usize>,
    ) -> Vec<CountSection> {
        let mut wrong = self.checked_programs(programs, Correctness::Wrong, self.wrong_programs);
        for (&reason, &count) in reasons {
            let template = match reason {
                UntestedReason::LastRound => self.last_round,
                UntestedReason::NoCases => self.no_cases,
                UntestedReason::OwnTests => self.own_tests,
                UntestedReason::NoProgram => self.no_program,
                UntestedReason::Unknown => self.untested,
            };
            wrong.lines.push(CountLine::counting(
                template,
                count,
                SampleGroup::UntestedWrong(reason),
            ));
        }

        let mut right = self.checked_programs(programs, Correctness::Right, self.right_programs);
        if programs.untested_right > 0 {
            let group = SampleGroup::Believed(Correctness::Right, Belief::Untested);
            right
                .lines
                .push(CountLine::counting(self.untested, programs.untested_right, group));
        }

        let mut sections = vec![wrong, right];
        sections.retain(|section| !section.lines.is_empty());
        if programs.without_verdict > 0 {
            sections.push(CountSection {
                heading: CountLine::counting(
                    self.without_verdict,
                    programs.without_verdict,
                    SampleGroup::WithoutVerdict,
                ),
                lines: Vec::new(),
            });
        }
        sections
    }

    /// Begins the section about the programs with one verdict. It has no line if there is no such program.
    fn checked_programs(
        &self,
        programs: &FinalPrograms,
        correctness: Correctness,
        heading: Template<2>,
    ) -> CountSection {
        let count = programs.total(correctness);
        let total = programs
            .total(Correctness::Right)
            .saturating_add(programs.total(Correctness::Wrong));
        let counts = [(count, Some(SampleGroup::Judged(correctness))), (total, None)];

        let mut lines = Vec::new();
        if count > 0 {
            for (belief, template) in [
                (Belief::Accepted, self.accepted),
                (Belief::Rejected, self.rejected),
            ] {
                let group = SampleGroup::Believed(correctness, belief);
                lines.push(CountLine::counting(
                    template,
                    programs.count(correctness, belief),
                    group,
                ));
            }
        }
        CountSection {
            heading: CountLine::default().with_counts(heading, &counts),
            lines,
        }
    }

    fn repairs(&self, repairs: &Repairs, causes: &FailureTexts) -> CountSection {
        let mut lines = Vec::new();
        for (&cause, samples) in &repairs.by_cause {
            let counts = [
                (samples.mended, Some(SampleGroup::Mended(cause))),
                (samples.failed, Some(SampleGroup::FirstFailed(cause))),
            ];
            let name = CountLine::plain(&format!("{}: ", causes.cause_name(cause)));
            lines.push(name.with_counts(self.mended, &counts));
        }

        let counts = [
            (repairs.right_rejected, Some(SampleGroup::RightRejected)),
            (
                repairs.rejected_then_broken,
                Some(SampleGroup::RejectedThenBroken),
            ),
        ];
        if repairs.right_rejected > 0 {
            lines.push(CountLine::default().with_counts(self.right_rejected, &counts));
        } else {
            lines.push(CountLine::plain(self.none_rejected));
        }
        if repairs.otherwise_broken > 0 {
            lines.push(CountLine::counting(
                self.otherwise_broken,
                repairs.otherwise_broken,
                SampleGroup::OtherwiseBroken,
            ));
        }

        CountSection {
            heading: CountLine::plain(self.repairs),
            lines,
        }
    }

    /// Lists the roles that used the most tokens first.
    fn roles(&self, roles: &BTreeMap<String, SpeakerTotals>) -> CountSection {
        let mut listed: Vec<(&String, &SpeakerTotals)> = roles.iter().collect();
        listed.sort_by_key(|(_, totals)| Reverse(totals.usage.total()));
        let unlisted = listed.split_off(listed.len().min(ROLES_MAX));

        let mut lines: Vec<CountLine> = listed
            .into_iter()
            .map(|(role, totals)| self.role_line(&report_line(role, NAME_CHARS_MAX), totals))
            .collect();
        if !unlisted.is_empty() {
            let mut sum = SpeakerTotals {
                usd: Some(0.0),
                ..SpeakerTotals::default()
            };
            for (_, totals) in &unlisted {
                sum.calls = sum.calls.saturating_add(totals.calls);
                sum.usage = sum.usage.plus(totals.usage);
                sum.usd = sum.usd.zip(totals.usd).map(|(sum, usd)| sum + usd);
            }
            lines.push(self.role_line(&fill(self.other_roles, &[&unlisted.len()]), &sum));
        }

        CountSection {
            heading: CountLine::plain(self.roles),
            lines,
        }
    }

    fn role_line(&self, name: &str, totals: &SpeakerTotals) -> CountLine {
        let mut line = fill(self.calls, &[&name, &thousands(totals.calls)]);
        if totals.usage.total() > 0 {
            line += &fill(self.tokens, &[&thousands(totals.usage.total())]);
        }
        if let Some(usd) = totals.usd {
            line += &format!(", ${usd:.4}");
        }
        CountLine::plain(&line)
    }

    /// Describes a program by what its method believed, such as "accepted by the method".
    pub fn belief(&self, belief: Belief) -> &'static str {
        match belief {
            Belief::Accepted => self.is_accepted,
            Belief::Rejected => self.is_rejected,
            Belief::Untested => self.is_untested,
        }
    }

    /// Names a group in a list of filters.
    pub(crate) fn group_name(&self, group: SampleGroup, causes: &FailureTexts) -> String {
        let verdict = |correctness| match correctness {
            Correctness::Wrong => self.wrong,
            Correctness::Right => self.right,
        };
        let untested = |reason| match reason {
            UntestedReason::LastRound => self.is_last_round,
            UntestedReason::NoCases => self.is_no_cases,
            UntestedReason::OwnTests => self.is_own_tests,
            UntestedReason::NoProgram => self.is_no_program,
            UntestedReason::Unknown => self.is_unknown,
        };

        match group {
            SampleGroup::Judged(correctness) => verdict(correctness).to_owned(),
            SampleGroup::Believed(correctness, belief) => {
                format!("{}, {}", verdict(correctness), self.belief(belief))
            }
            SampleGroup::UntestedWrong(reason) => format!("{}, {}", self.wrong, untested(reason)),
            SampleGroup::WithoutVerdict => self.has_no_verdict.to_owned(),
            SampleGroup::FirstFailed(cause) => fill(self.first_failed, &[&causes.cause_name(cause)]),
            SampleGroup::Mended(cause) => fill(self.is_mended, &[&causes.cause_name(cause)]),
            SampleGroup::RightRejected => self.has_right_rejected.to_owned(),
            SampleGroup::RejectedThenBroken => self.is_rejected_then_broken.to_owned(),
            SampleGroup::OtherwiseBroken => self.is_otherwise_broken.to_owned(),
        }
    }
}
