//! A researcher's journey with a method of their own, in every setting.
//!
//! [`steps`] has the journey, which knows no setting. A test here is a setting: it names a server, and what that server
//! adds to every step.

mod bill;
mod built_in_steps;
mod cluster;
mod console;
mod interruptions;
mod model;
mod overlapping_steps;
mod real_server;
mod researcher;
mod screens;
mod setting;
mod step;
mod steps;

use roundhouse_tests::model_server::vendors;

use built_in_steps::BUILT_IN_JOURNEY;
use setting::{Setting, Way};
use step::Change::{Remove, Set};
use steps::{JOURNEY, short_form};

const NO_TEMPERATURE: &str = "note: `temperature` is left out";
/// The lists of OpenAI and SGLang do not say which API a model needs, so the method and both stages each check that.
const ONE_FOR_EACH_RUN: usize = 3;

#[test]
fn whole_journey_on_plain_server() {
    Setting::PLAIN.check(JOURNEY);
}

#[test]
fn built_in_method_on_a_fleet() {
    Setting::FLEET.check(BUILT_IN_JOURNEY);
}

#[test]
fn short_form_on_deepseek() {
    let setting = Setting {
        vendor: &vendors::DEEPSEEK,
        ..Setting::PLAIN
    };
    setting.check(short_form());
}

mod sweeps {
    use super::*;

    #[test]
    fn short_form_on_anthropic() {
        let setting = Setting {
            vendor: &vendors::ANTHROPIC,
            api: "messages",
            refusals: &["131072 > 32000"],
            says: &[NO_TEMPERATURE],
            ..Setting::PLAIN
        };
        setting.check(short_form());
    }

    #[test]
    fn journey_with_overlapping_runs() {
        let setting = Setting {
            first_changes: &[Remove("--sequential"), Set("--workers=8")],
            ..Setting::PLAIN
        };
        setting.check(overlapping_steps::journey());
    }

    #[test]
    fn whole_journey_on_a_fleet() {
        Setting::FLEET.check(JOURNEY);
    }

    #[test]
    fn whole_journey_with_a_preloaded_method() {
        for way in [Way::Run, Way::SubmitAndWait] {
            let setting = Setting {
                way,
                is_preloaded: true,
                ..Setting::PLAIN
            };
            setting.check(JOURNEY);
        }
    }

    #[test]
    fn whole_journey_without_waiting() {
        let setting = Setting {
            way: Way::SubmitAndFetch,
            ..Setting::PLAIN
        };
        setting.check(JOURNEY);
    }

    #[test]
    fn built_in_method_on_this_machine() {
        Setting::PLAIN.check(BUILT_IN_JOURNEY);
    }

    #[test]
    fn short_form_on_openai_chat() {
        let mut setting = Setting {
            vendor: &vendors::OPENAI_CHAT,
            refusals: &[
                "'max_tokens' is not supported",
                "'temperature' does not support",
                "'top_p' is not supported",
                "at most 128000 completion tokens",
                // A check first asks for a few tokens, and only then for the run's limit.
                "Could not finish the message",
            ],
            says: &[NO_TEMPERATURE],
            extra_checks: ONE_FOR_EACH_RUN,
            ..Setting::PLAIN
        };
        setting.check(short_form());

        // The checks by workers must adapt to this server too. Only a local run prints what its calls leave out.
        setting.way = Way::SubmitAndWait;
        setting.says = &[];
        setting.check(short_form());
    }

    #[test]
    fn short_form_on_openai_responses() {
        let setting = Setting {
            vendor: &vendors::OPENAI_RESPONSES,
            api: "responses",
            refusals: &["'temperature' is not supported", "'top_p' is not supported"],
            says: &[NO_TEMPERATURE],
            extra_checks: ONE_FOR_EACH_RUN,
            ..Setting::PLAIN
        };
        setting.check(short_form());
    }

    #[test]
    fn short_form_on_openrouter() {
        let setting = Setting {
            vendor: &vendors::OPENROUTER,
            refusals: &["maximum context length is 32768"],
            ..Setting::PLAIN
        };
        setting.check(short_form());
    }

    #[test]
    fn short_form_on_sglang() {
        let setting = Setting {
            vendor: &vendors::SGLANG,
            refusals: &["at most 4096 completion tokens", "maximum context length of 4096"],
            extra_checks: ONE_FOR_EACH_RUN,
            ..Setting::PLAIN
        };
        setting.check(short_form());
    }

    #[test]
    fn short_form_on_long_reasoning() {
        for way in [Way::Run, Way::SubmitAndWait] {
            let setting = Setting {
                way,
                reasoning_tokens: Some(40_000),
                // With a key and without a budget, a run stops once its answers are this long.
                first_changes: &[Set("--budget-tokens=100000000")],
                ..Setting::PLAIN
            };
            setting.check(short_form());
        }
    }
}
