//! Tests of calls that the coordinator tells to probe their server, or to give up.

use roundhouse_proto::link::{CallEnd, ProbeResult};

use super::*;
use crate::llm::{CallOrder, CallPermit, CallWithheld};

/// A gate that gives each order once the server has received a number of requests.
struct ScriptedGate {
    server: ModelServer,
    orders: Vec<(usize, CallOrder)>,
    probes: Mutex<Vec<ProbeResult>>,
}

impl CallGate for &ScriptedGate {
    type CallPermit = Self;

    async fn enter(&self, _call: &ModelCall) -> Result<Self, CallWithheld> {
        Ok(self)
    }
}

impl CallPermit for &ScriptedGate {
    fn ended(self, _end: CallEnd) {}

    async fn next_order(&mut self) -> CallOrder {
        let next = self.orders.get(self.probes.lock().len());
        loop {
            match next {
                Some((requests_n, order)) if self.server.calls_n() >= *requests_n => return *order,
                Some(_) | None => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        }
    }

    fn probed(&self, result: ProbeResult) {
        self.probes.lock().push(result);
    }
}

/// Returns the number of tries that may have been charged, as an error if the session must move. Also returns the results
/// of the probes, and the token limit of each request.
async fn follow(
    responses: Vec<ScriptedResponse>,
    orders: Vec<(usize, CallOrder)>,
) -> (Result<u32, u32>, Vec<ProbeResult>, Vec<u64>) {
    let gate = &ScriptedGate {
        server: ModelServer::in_sequence(responses),
        orders,
        probes: Mutex::default(),
    };
    let model = &model(&gate.server.url(), call_options());
    let result = match (GatedModel { model, gate }).call(&ask()).await {
        Ok(reply) => Ok(reply.unaccounted),
        Err(CallError::Interrupted(SessionInterruption::Withheld { unaccounted })) => Err(unaccounted),
        Err(other) => panic!("{other}"),
    };
    let limits = gate.server.requests().into_iter().map(|request| {
        let limit = request.body.get("max_tokens");
        limit
            .unwrap_or(&request.body["max_completion_tokens"])
            .as_u64()
            .unwrap()
    });
    let probes = gate.probes.lock().clone();
    (result, probes, limits.collect())
}

const PROBE: CallOrder = CallOrder::Probe(Duration::from_secs(30));

fn failure() -> ScriptedResponse {
    ScriptedResponse::refusal(500, "", "the engine has stopped")
}

#[tokio::test]
async fn abandoned_call_and_its_probe_are_counted() {
    let followed = follow(
        vec![ScriptedResponse::Hang, failure()],
        vec![(1, PROBE), (2, CallOrder::Abandon)],
    )
    .await;
    assert_eq!(followed, (Err(2), vec![ProbeResult::Unanswered], vec![4096, 16]));
}

#[tokio::test]
async fn call_on_trial_is_sent_only_after_an_answered_probe() {
    let followed = follow(vec![failure()], vec![(0, PROBE)]).await;
    assert_eq!(followed, (Err(1), vec![ProbeResult::Unanswered], vec![16]));
    for response in [
        ScriptedResponse::text("H"),
        ScriptedResponse::refusal(400, "", "too few tokens"),
        ScriptedResponse::refusal(500, "", "the model output limit was reached"),
    ] {
        let followed = follow(vec![response, ScriptedResponse::text("yes")], vec![(0, PROBE)]).await;
        assert_eq!(followed, (Ok(1), vec![ProbeResult::Answered], vec![16, 4096]));
    }
}

#[tokio::test]
async fn probe_adapts_until_it_reaches_the_engine() {
    let refusal = ScriptedResponse::refusal(400, "", "'max_tokens' is not supported");
    let followed = follow(vec![refusal, failure()], vec![(0, PROBE)]).await;
    assert_eq!(followed, (Err(1), vec![ProbeResult::Unanswered], vec![16, 16]));
}
