//! Lists the warnings about a score, for the consoles, REPORT.txt and the pages.

use roundhouse_proto::amounts::plural;

use super::{Texts, fill};
use crate::analysis::figures::RunStatistics;
use crate::model::failures::FailureRemedy;
use crate::model::warnings::SessionWarning;

words! {
    /// The warnings about audits and sessions, and their hints, for one language. `{}` is a placeholder for a value.
    WarningTexts {
        mismatched "{} 个被抽查的测试 (共 {} 个) 在全新的解释器中得到了不同的判定结果; 以全新解释器的结果为准" "{} of {} audited tests had a different verdict in a fresh interpreter; the fresh verdict counts",
        mismatched_hint "如果程序在 fork 之后行为不同, 请使用 `--zygote natural` 或 `--zygote fresh`" "use `--zygote natural` or `--zygote fresh` for programs that behave differently when they are forked",
        empty_accepted "得分可能偏高: 一个连空输出也接受的检查器让 {} 个程序通过了测试" "the score may be too high: a checker that accepts an empty output passed tests of {} of the programs",
        empty_accepted_hint "输出错误时检查器必须以状态 1 退出, 它打印的内容会被忽略; `evaluation.json` 中的 `checker_message` 标出了这些题目" "a checker must exit with status 1 for a wrong output, since what it prints is ignored; `checker_message` in `evaluation.json` marks the problems",
        unchecked "得分可能偏高: 交互器让 {} 个程序通过了测试并写出了 `output.txt`, 但没有检查器读取它" "the score may be too high: an interactor passed tests of {} of the programs and wrote `output.txt`, which no checker read",
        unchecked_hint "如果交互器把判定留给检查器, 请把两者都放入 `--checkers DIR`, 或使用 `--comparator interactor:FILE,checker:FILE`" "if it leaves the decision to a checker, put both into `--checkers DIR`, or use `--comparator interactor:FILE,checker:FILE`",
        one_without_program "{} 个样本 (共 {} 个) 没有程序, 计为失败, 因为{}" "{} of {} samples has no program and counts as failed, because {}",
        without_program "{} 个样本 (共 {} 个) 没有程序, 计为失败, 因为{}" "{} of {} samples have no program and count as failed, because {}",
        cut_off "回答被截断" "their answers were cut off",
        context_limit "对话超出了模型的上下文" "the conversation outgrew the model's context",
        refused "模型拒绝回答, 或服务商过滤了该调用" "the model refused, or the provider filtered the call",
        empty_answer "模型立即结束了回答" "the model ended its answer at once",
        reasoning "模型的推理也计入 {} 个 token 的上限, 该上限截断了 {} 个回答" "the limit of {} tokens includes the model's reasoning, and has cut off {} answer{s}",
        reasoning_hint "用 `--reasoning-effort none` 关闭推理, 或提高 `--max-tokens`" "turn the reasoning off with `--reasoning-effort none`, or raise `--max-tokens`",
        draft "有 {} 个样本 (共 {} 个) 被评测的可能是草稿: 回答被截断, 且缺少此模型结束推理的标记" "for {} of {} samples a draft may have been judged: their answers were cut off, and lack the mark that ends this model's reasoning",
        draft_hint "提高 `--max-tokens`, 或让服务器分离推理内容" "raise `--max-tokens`, or let the server separate the reasoning",
        loss "提高 token 上限最多可使通过率增加 {} 个百分点: {} 个样本 (共 {} 个) 有回答被截断且未通过" "a higher token limit could add at most {} points to the pass rate: {} of {} samples had a cut-off answer and did not pass",
        inline_hint "服务器似乎把推理留在了回答中, 因此无法识别被截断的推理; 请用 `--reasoning-parser` 启动 vLLM" "the server seems to leave the reasoning in the answer, where it cannot be recognised once it is cut off; start vLLM with `--reasoning-parser`",
        greedy_hint "推理模型在温度为 0 时可能不断重复; `--temperature none` 会改用服务器的默认温度" "a reasoning model may repeat itself endlessly at temperature 0; `--temperature none` uses the server's default instead",
        no_public_tests "有 {} 个样本 (共 {} 个) 的题目没有公开测试, 因此评测的是第一个程序" "for {} of {} samples the problem has no public tests, so the first program was judged",
        no_usable_tests "有 {} 个样本 (共 {} 个) 的测试员没有写出可用的测试, 因此评测的是第一个程序" "for {} of {} samples the tester wrote no usable tests, so the first program was judged",
        no_usable_tests_hint "查看该题的 `round_0/tests_raw.txt`; `--tester public` 改用题目的示例, `--method direct` 则不需要测试" "see `round_0/tests_raw.txt` of the problem; `--tester public` uses the problem's examples instead, and `--method direct` needs no tests",
        unknown "较新的版本对此得分给出了警告, 详见 summary.json 中的 `warnings`" "a newer release has a warning about this score; see `warnings` in summary.json",
    }
}

/// A warning in one language.
#[derive(Debug)]
pub struct WordedWarning<'a> {
    /// What is wrong, in words that fit after `warning:`.
    pub text: String,
    /// What is likely to help.
    pub hints: Vec<&'a str>,
}

impl Texts {
    /// Returns the warnings about the tests, the model server, an external method and the workers, which stand beside the
    /// score.
    pub fn answer_warnings(&self, figures: &RunStatistics) -> Vec<String> {
        let mut lines = self.test_caveats.warnings(&figures.test_caveats);
        lines.extend(self.failures.unknown_finishes(&figures.unknown_finish_reasons));
        lines.extend(self.failures.method_faults(&figures.method_faults));
        lines.extend(self.unequal_workers.warnings(&figures.unequal_workers));
        if figures.temperature_ignored {
            lines.push(self.answered_by.greedy.to_owned());
        }
        lines.extend(self.answered_by.warnings(&figures.answered_by));
        lines
    }

    /// Returns the warnings about the packages and the sandbox, which stand beside the score.
    pub fn judging_warnings(&self, figures: &RunStatistics) -> Vec<String> {
        let mut lines = self.packages.warnings(&figures.packages, figures.unused_scores);
        lines.extend(self.unsupported(&figures.unsupported));
        lines
    }

    /// Returns the warnings about audits and sessions, which a console prints after a run's output. `examples_hint` says
    /// how to get public tests, which the records do not show.
    pub fn closing_warnings<'a>(
        &self,
        figures: &RunStatistics,
        examples_hint: Option<&'a str>,
    ) -> Vec<WordedWarning<'a>> {
        let words = &self.warnings;
        let audit = figures.audit;

        let mut warnings = Vec::new();
        for (count, template, hint) in [
            (audit.mismatched, words.mismatched, words.mismatched_hint),
            (
                audit.empty_accepted,
                words.empty_accepted,
                words.empty_accepted_hint,
            ),
            (audit.output_unchecked, words.unchecked, words.unchecked_hint),
        ] {
            if count > 0 {
                let text = fill(template, &[&count, &audit.audited]);
                warnings.push(WordedWarning {
                    text,
                    hints: vec![hint],
                });
            }
        }

        for &warning in &figures.warnings {
            warnings.push(self.session_warning(warning, figures.total, examples_hint));
        }
        warnings.extend(self.cut_off_warning(figures));
        warnings
    }

    /// Returns the lines of all three lists, for a report.
    pub(crate) fn report_warnings(&self, figures: &RunStatistics) -> Vec<String> {
        let mut lines = self.judging_warnings(figures);
        lines.extend(self.answer_warnings(figures));

        for WordedWarning { mut text, hints } in self.closing_warnings(figures, None) {
            if let Some(initial) = text.get_mut(..1) {
                initial.make_ascii_uppercase();
            }
            lines.push(text);
            lines.extend(hints.iter().map(|hint| fill(self.failures.hint, &[&hint])));
        }
        lines
    }

    /// Says what cut-off answers may have cost. It does not repeat another warning's advice to raise the limit.
    fn cut_off_warning(&self, figures: &RunStatistics) -> Option<WordedWarning<'static>> {
        let words = &self.warnings;
        let loss = figures.cut_off_loss?;
        let early_remedy = figures.failures.warning.as_ref().map(|warning| warning.remedy);
        let is_advised = early_remedy == Some(FailureRemedy::MoreTokens)
            || figures.warnings.iter().any(SessionWarning::is_about_token_limit);

        let mut hints = Vec::new();
        if !is_advised {
            hints.push(self.failures.more_tokens);
        }
        if loss.inline_reasoning {
            hints.push(words.inline_hint);
        }
        if loss.greedy_reasoning {
            hints.push(words.greedy_hint);
        }

        let points = format!("{:.1}", loss.points_max(figures.total));
        let text = fill(words.loss, &[&points, &loss.samples, &figures.total]);
        Some(WordedWarning { text, hints })
    }

    fn session_warning<'a>(
        &self,
        warning: SessionWarning,
        total: usize,
        examples_hint: Option<&'a str>,
    ) -> WordedWarning<'a> {
        let words = &self.warnings;
        let advice = &self.failures;
        let share = |samples: usize, template, hint: Option<&'a str>| WordedWarning {
            text: fill(template, &[&samples, &total]),
            hints: Vec::from_iter(hint),
        };
        let no_program = |samples: usize, cause: &str, hint| {
            let template = plural(samples, words.one_without_program, words.without_program);
            WordedWarning {
                text: fill(template, &[&samples, &total, &cause]),
                hints: vec![hint],
            }
        };

        match warning {
            SessionWarning::CutOff { samples } => no_program(samples, words.cut_off, advice.more_tokens),
            SessionWarning::ContextLimit { samples } => {
                no_program(samples, words.context_limit, advice.larger_context)
            }
            SessionWarning::Refused { samples } => no_program(samples, words.refused, advice.read_refusals),
            SessionWarning::EmptyAnswer { samples, remedy } => {
                no_program(samples, words.empty_answer, advice.remedy(remedy))
            }
            SessionWarning::CutOffReasoning { answers, max_tokens } => WordedWarning {
                text: fill(words.reasoning, &[&max_tokens, &answers]),
                hints: vec![words.reasoning_hint],
            },
            SessionWarning::UnmarkedReasoning { samples } => {
                share(samples, words.draft, Some(words.draft_hint))
            }
            SessionWarning::NoPublicTests { samples } => share(samples, words.no_public_tests, examples_hint),
            SessionWarning::NoUsableTests { samples } => {
                share(samples, words.no_usable_tests, Some(words.no_usable_tests_hint))
            }
            SessionWarning::Unknown => WordedWarning {
                text: words.unknown.to_owned(),
                hints: Vec::new(),
            },
        }
    }
}
