//! The messages about the models that answered. Each line gives one message in Chinese and English.

use roundhouse_text::line::NAME_CHARS_MAX;
use roundhouse_text::number::percent;

use super::{fill, report_line};
use crate::model::answered_by::AnsweringModel;

words! {
    /// The messages about the models that answered, for one language. `{}` is a placeholder for a value.
    AnsweredByTexts {
        same "作答模型: {}" "Answered by: {}",
        other "请求的模型是 `{}`，但服务器报告的是 `{}`" "The run asked for `{}`, but the server reports `{}`",
        several "多个模型以 `{}` 的名义作答：`{}`（{}）回答了 {} 个样本" "Several models answered as `{}`: `{}` at {} in {} sample{s}",
        score ", 通过 {} 个 ({}%)" ", of which {} passed ({}%)",
        greedy "温度较高，但几乎每道题的各个样本都完全相同。服务器似乎忽略了温度，因此 pass@k 只是贪心解码的得分" "Nearly all problems got identical samples at a high temperature. The server seems to ignore it, so pass@k is only the greedy score",
        twin "作答的模型 `{}` 也以 `{}` 的名义作答" "its model, `{}`, also answered as `{}`",
        mark "服务器报告了另一个模型、多个模型，或与另一行相同的模型" "the server reports another model, several models, or the model of another row",
    }
}

impl AnsweredByTexts {
    /// Returns a warning for each model that is not the requested one, or is one of several.
    pub(crate) fn warnings(&self, all: &[AnsweringModel]) -> Vec<String> {
        all.iter()
            .filter(|model| model.is_suspect(all))
            .map(|model| report_line(&self.warning(model, all), NAME_CHARS_MAX))
            .collect()
    }

    fn warning(&self, model: &AnsweringModel, all: &[AnsweringModel]) -> String {
        let AnsweringModel {
            asked,
            reported,
            samples,
            ..
        } = model;
        if !model.is_one_of_several(all) {
            return fill(self.other, &[asked, reported]);
        }

        let replicas: Vec<&str> = model.replicas.iter().map(String::as_str).collect();
        let mut warning = fill(self.several, &[asked, reported, &replicas.join(", "), samples]);
        if let Some(passed) = model.passed {
            let rate = format!("{:.2}", percent(passed as f64, *samples as f64));
            warning += &fill(self.score, &[&passed, &rate]);
        }
        warning
    }

    /// Names the other models, unless their servers only repeat the requested name.
    pub fn notes(&self, all: &[AnsweringModel]) -> Vec<String> {
        let notable = all
            .iter()
            .filter(|model| !model.is_suspect(all) && model.reported.adds_to(&model.asked));
        notable
            .map(|model| report_line(&fill(self.same, &[&model.reported]), NAME_CHARS_MAX))
            .collect()
    }
}
