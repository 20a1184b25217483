//! The messages about copied and shared samples. Each line gives one message in Chinese and English.

use roundhouse_proto::amounts::usd;
use roundhouse_text::line::MESSAGE_CHARS_MAX;

use super::{fill, report_line};
use crate::model::summary::SummaryDocument;

words! {
    /// The messages about copied and shared samples, for one language. `{}` is a placeholder for a value.
    CopyTexts {
        all "回答、Token 和费用来自运行: {}" "Answers, tokens and cost come from run {}",
        some "{} 个样本及其 Token 和费用来自运行: {}" "{} of the samples, with their tokens and cost, come from run {}",
        all_replies "回答、Token 和费用来自该方法先前的运行 (见 ledger.jsonl 的 `paid_by`)" "Answers, tokens and cost come from earlier runs of the method (see `paid_by` in ledger.jsonl)",
        some_replies "{} 个样本的回答及其 Token 和费用来自该方法先前的运行 (见 ledger.jsonl 的 `paid_by`)" "{} of the samples took answers, with their tokens and cost, from earlier runs of the method (see `paid_by` in ledger.jsonl)",
        continued "本次运行用自己的调用续写了其中 {} 个" "This run continued {} of them with calls of its own",
        paid "本次运行自己的调用花费: {}" "Cost of this run's own calls: {}",
        pair "两次运行共用 {} 个样本的回答，因此不是相互独立的重复实验。" "The runs share answers in {} sample{s}, so they are not independent repetitions.",
        mark "与本列的另一次运行共用样本，不是独立的重复实验" "shares samples with another run of its column, so it is no independent repetition",
        cell "与这些运行共用样本：{}" "shares samples with {}",
        series "共用样本" "shared samples",
    }
}

impl CopyTexts {
    /// Says how many of a run's samples are copies, where they come from, and what the run paid itself.
    pub(crate) fn lines(&self, summary: &SummaryDocument) -> Vec<String> {
        let (Some(provenance), Some(copies)) = (&summary.provenance, &summary.copies) else {
            return Vec::new();
        };
        let samples = copies.samples;
        let continued = copies.continued;
        if samples == 0 {
            return Vec::new();
        }

        let names: Vec<&str> = provenance.sources().map(|source| source.name.as_str()).collect();
        let names = report_line(&names.join(", "), MESSAGE_CHARS_MAX);

        // A run that reuses only single replies has no source.
        let (all, some) = if names.is_empty() {
            (self.all_replies.to_owned(), fill(self.some_replies, &[&samples]))
        } else {
            (fill(self.all, &[&names]), fill(self.some, &[&samples, &names]))
        };
        if samples >= summary.total && continued == 0 {
            return vec![all];
        }

        let mut lines = vec![some];
        if continued > 0 {
            lines.push(fill(self.continued, &[&continued]));
        }
        if let Some(paid) = copies.paid_usd {
            lines.push(fill(self.paid, &[&usd(paid)]));
        }
        lines
    }

    /// Says that two runs are not independent, if they share samples.
    pub(crate) fn pair_line(&self, shared_samples: usize) -> Option<String> {
        (shared_samples > 0).then(|| fill(self.pair, &[&shared_samples]))
    }
}
