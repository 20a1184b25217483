//! Checks the driver's decisions against a back end that exists only in memory.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::collections::BTreeMap;

use anyhow::ensure;
use roundhouse_results::model::run_data::RunData;
use serde_json::json;

use super::facts::{GrowthTerms, RunStatus};
use super::*;

const IN_TURN: StartOrder = StartOrder::InTurn;
const TOGETHER: StartOrder = StartOrder::Together;

/// What the runs store. Each has one problem, which no sample solves. A method has one sample, and a baseline has three.
#[derive(Default)]
struct World {
    outlines: Vec<RunOutline>,
    /// The cost of a method's sample, in plain samples.
    method_cost: usize,
    /// The runs that have ended, with their numbers of samples.
    ended: BTreeMap<usize, usize>,
    /// The methods that have run for long enough to finish a sample.
    tried: Vec<usize>,
    broken: Vec<usize>,
    /// The runs that reach their budget.
    stopping: Vec<usize>,
    unreadable: Vec<usize>,
    /// The runs that have room beside others.
    fitting: Vec<usize>,
    other_model: Option<ModelCheck>,
}

impl StoredFacts for World {
    fn status(&self, run: usize) -> anyhow::Result<RunStatus> {
        ensure!(!self.unreadable.contains(&run), "damaged");
        let method = match (self.tried.contains(&run), self.broken.contains(&run)) {
            (false, _) => MethodHealth::Untried,
            (true, false) => MethodHealth::Working,
            (true, true) => MethodHealth::Broken,
        };

        Ok(RunStatus {
            method,
            has_open_sessions: !self.ended.contains_key(&run),
            is_stopped_by_user: false,
            lacks_budget: false,
        })
    }

    fn has_room_for(&self, run: usize) -> bool {
        self.fitting.contains(&run)
    }

    fn results(&self, run: usize) -> anyhow::Result<Option<RunData>> {
        ensure!(!self.unreadable.contains(&run), "damaged");
        let Some(&count) = self.ended.get(&run) else {
            return Ok(None);
        };
        let tokens = if count == 1 { self.method_cost } else { 1 };
        let usage = json!({"input": 100 * tokens, "cached_input": 0, "output": 0, "reasoning": 0});

        let (mut results, mut ledger) = (Vec::new(), Vec::new());
        for sample in 0..count {
            let id = format!("p/sample_{sample}");
            results.push(json!({"instance_id": id, "passed": false, "passed_public": false}));
            ledger.push(json!({"problem": id, "model": "m", "calls": 1, "usage": usage}).to_string());
        }

        let summary = json!({"run_id": uuid::Uuid::nil().to_string(), "passed": 0, "total": 0, "model": "m"});
        let file = json!({"summary": summary, "results": results}).to_string();
        Ok(Some(RunData::parse(
            file.as_bytes(),
            ledger.join("\n").as_bytes(),
        )?))
    }
}

impl World {
    fn new(outlines: impl Into<Vec<RunOutline>>) -> Self {
        Self {
            outlines: outlines.into(),
            ..Self::default()
        }
    }

    /// A built-in method of this cost, and a baseline that grows.
    fn growing(method_cost: usize) -> Self {
        let mut world = Self::new([built_in(), baseline_of(&[0])]);
        world.outlines[1].growth = Some(GrowthTerms::default());
        world.method_cost = method_cost;
        world
    }

    fn drive(&mut self, order: StartOrder) -> String {
        self.drive_for(100, order).join(", ")
    }

    /// Obeys a new driver for at most `decision_count` decisions, and returns them.
    fn drive_for(&mut self, decision_count: usize, order: StartOrder) -> Vec<String> {
        let mut driver = Driver::new(self.outlines.clone(), order);
        let mut log = Vec::new();
        for _ in 0..decision_count {
            log.push(match driver.decide(self) {
                Decision::Perform(run, command) => {
                    format!("{} {run}", self.perform(&mut driver, run, command))
                }
                Decision::GiveUp(run, _) => format!("give up {run}"),
                Decision::Conclude => break,
            });
        }
        log
    }

    fn perform(&mut self, driver: &mut Driver, run: usize, command: Command) -> &'static str {
        match command {
            Command::Start => "start",
            Command::DrawStage(_) => "draw",
            Command::Follow => {
                self.follow(driver, run);
                "follow"
            }
            Command::AwaitSample => {
                self.tried.push(run);
                "await"
            }
            Command::PlanStage(wanted) => {
                let is_complete = self.ended.contains_key(&driver.runs.len());
                let outline = StageOutline {
                    sources: Vec::new(),
                    is_paid: !is_complete,
                    is_complete,
                };
                driver.add_stage(wanted, outline);
                "plan"
            }
            Command::CheckModel { .. } => {
                driver.record_model(run, self.other_model.clone().unwrap_or(ModelCheck::Passed));
                "check"
            }
            Command::Skip(Obstacle::BrokenMethods) => "no method for",
            Command::Skip(Obstacle::UnfinishedSource(_)) => "no source for",
            Command::Skip(Obstacle::NoBudget(_)) => "no budget for",
            Command::Skip(Obstacle::OtherModel { .. }) => "other model for",
            Command::Skip(Obstacle::UnknownModel { .. }) => "unknown model for",
        }
    }

    fn follow(&mut self, driver: &mut Driver, run: usize) {
        let count = match &driver.runs[run].stage {
            Some(stage) => stage.wanted.plan.samples.len(),
            None if self.outlines[run].methods.is_empty() => 1,
            None => 3,
        };
        self.tried.push(run);

        let stops = self.stopping.contains(&run) || self.broken.contains(&run);
        if !stops {
            self.ended.insert(run, count);
        }
        driver.record_end(run, RunEnd::Settled);
    }
}

fn built_in() -> RunOutline {
    RunOutline::default()
}

fn external() -> RunOutline {
    RunOutline {
        is_external: true,
        ..built_in()
    }
}

fn baseline_of(methods: &[usize]) -> RunOutline {
    RunOutline {
        methods: methods.to_vec(),
        ..built_in()
    }
}

fn taking_from(source: usize) -> RunOutline {
    RunOutline {
        sources: vec![source],
        ..RunOutline::default()
    }
}

/// Returns the decisions after the method and the first stage.
fn stages_of(world: &mut World) -> String {
    world.drive_for(100, IN_TURN)[4..].join(", ")
}

#[test]
fn baseline_waits_for_one_working_external_method() {
    let world = || World {
        broken: vec![0],
        ..World::new([external(), baseline_of(&[0, 2]), external()])
    };

    assert_eq!(
        world().drive(IN_TURN),
        "start 0, follow 0, start 2, follow 2, start 1, follow 1"
    );
    assert_eq!(
        world().drive(TOGETHER),
        "start 0, start 2, await 0, await 2, start 1, follow 0, follow 2, follow 1"
    );
}

#[test]
fn variant_waits_for_the_replies_of_an_earlier_one() {
    let variant = RunOutline {
        after: vec![0],
        ..external()
    };
    let mut world = World::new([external(), variant, built_in()]);

    assert_eq!(
        world.drive(TOGETHER),
        "start 0, start 2, follow 0, start 1, follow 2, follow 1"
    );
}

#[test]
fn broken_methods_get_no_baseline() {
    let world = || World {
        broken: vec![0],
        ..World::new([external(), baseline_of(&[0]), taking_from(1)])
    };

    assert_eq!(
        world().drive(IN_TURN),
        "start 0, follow 0, no method for 1, no source for 2"
    );
    assert_eq!(
        world().drive(TOGETHER),
        "start 0, await 0, no method for 1, no source for 2, follow 0"
    );
}

#[test]
fn built_in_method_releases_its_baseline_at_once() {
    let mut world = World::new([external(), baseline_of(&[0, 2]), built_in()]);
    assert_eq!(
        world.drive(TOGETHER),
        "start 0, start 1, start 2, follow 0, follow 1, follow 2"
    );
}

#[test]
fn stopped_or_unreadable_source_affects_only_its_dependants() {
    let world = || World::new([built_in(), taking_from(0), built_in()]);
    let mut stopping = World {
        stopping: vec![0],
        ..world()
    };
    let mut unreadable = World {
        unreadable: vec![0],
        ..world()
    };

    assert_eq!(
        stopping.drive(IN_TURN),
        "start 0, follow 0, no source for 1, start 2, follow 2"
    );
    assert_eq!(
        unreadable.drive(IN_TURN),
        "start 0, follow 0, give up 1, start 2, follow 2"
    );
}

#[test]
fn stages_reach_the_cost_of_the_method_once() {
    assert_eq!(stages_of(&mut World::growing(2)), "");

    let mut world = World::growing(7);
    assert_eq!(
        stages_of(&mut world),
        "plan 1, check 2, draw 2, follow 2, plan 1, check 3, draw 3, follow 3"
    );
    assert_eq!(stages_of(&mut world), "plan 1, plan 1");
}

#[test]
fn unfinished_run_ends_the_stages() {
    for (run, expected) in [(0, ""), (1, ""), (2, "plan 1, check 2, draw 2, follow 2")] {
        let mut world = World::growing(7);
        world.stopping.push(run);
        assert_eq!(stages_of(&mut world), expected);
    }
}

#[test]
fn only_new_samples_beyond_ten_need_a_budget() {
    let mut world = World::growing(11);
    let mut last_decision = |has_budget| {
        world.outlines[1].growth.as_mut().unwrap().has_budget = has_budget;
        world.drive_for(100, IN_TURN).pop().unwrap()
    };

    assert_eq!(last_decision(false), "no budget for 4");
    assert_eq!(last_decision(true), "follow 4");
    assert_eq!(last_decision(false), "plan 1");
}

#[test]
fn stage_needs_the_model_and_the_settings_of_the_first() {
    let mut world = World::growing(7);

    world.other_model = Some(ModelCheck::Changed(String::new()));
    assert_eq!(stages_of(&mut world), "plan 1, check 2, other model for 2");
    world.other_model = Some(ModelCheck::Unanswered(String::new()));
    assert_eq!(stages_of(&mut world), "plan 1, check 2, unknown model for 2");
}

#[test]
fn new_driver_takes_over_after_any_decision() {
    for order in [IN_TURN, TOGETHER] {
        for decision_count in 0..15 {
            let mut world = World::growing(7);
            world.outlines[0] = external();

            let mut log = world.drive_for(decision_count, order);
            log.extend(world.drive_for(100, order));

            log.retain(|line| line == "follow 2" || line == "follow 3");
            assert_eq!(log, ["follow 2", "follow 3"], "after {decision_count}");
            assert_eq!(world.ended, [(0, 1), (1, 3), (2, 2), (3, 3)].into());
        }
    }
}

#[test]
fn early_starts_keep_the_order_of_the_turns() {
    let mut world = World::new(vec![built_in(); 4]);
    world.fitting = vec![1, 3];

    assert_eq!(
        world.drive(IN_TURN),
        "start 0, start 1, follow 0, follow 1, start 2, start 3, follow 2, follow 3"
    );
}

#[test]
fn baseline_starts_early_only_beside_a_working_method() {
    let decisions = |tried, broken| {
        let mut world = World {
            fitting: vec![1],
            tried,
            broken,
            ..World::new([external(), baseline_of(&[0])])
        };
        world.drive(IN_TURN)
    };

    assert_eq!(decisions(vec![0], vec![]), "start 0, start 1, follow 0, follow 1");
    assert_eq!(decisions(vec![], vec![]), "start 0, follow 0, start 1, follow 1");
    assert_eq!(decisions(vec![0], vec![0]), "start 0, follow 0, no method for 1");
}
