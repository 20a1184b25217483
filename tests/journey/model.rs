//! The journey's mock model, which answers under a vendor's rules and keeps an account.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roundhouse_tests::model_server::{Imitation, ModelServer, Reply, Request, ScriptedResponse};

use super::bill::Bill;

/// Answers are so long that all calls cost about the same.
const PADDING_TOKENS: usize = 1_500;
/// The reasoning before the reply to a check, if the model reasons at length about a problem.
const CHECK_REASONING_TOKENS: usize = 60;
/// The pause between two pieces of long reasoning.
const REASONING_PAUSE: Duration = Duration::from_millis(2);

pub(super) struct MockModel {
    server: ModelServer,
    account: Arc<Mutex<Account>>,
}

/// What the server has done since it started.
#[derive(Clone, Default)]
pub(super) struct Account {
    pub(super) bill: Bill,
    /// The calls that it has cut off in their reasoning. They are not in `bill`.
    pub(super) cut_off: Bill,
    /// The checks that it has answered.
    pub(super) checks: usize,
    /// The puzzles that have followed the greetings of those checks.
    pub(super) puzzles: usize,
    /// The bodies of the vendor's refusals.
    pub(super) refusals: Vec<String>,
    /// The calls that it has left without an answer.
    pub(super) held: usize,
    /// The total of the bill at which it holds the next call.
    hold_at: Option<usize>,
    /// Whether it holds the method's next call.
    holds_method: bool,
    /// What happens during the method's next call.
    interruption: Option<Arc<dyn Fn() + Send + Sync>>,
}

impl MockModel {
    pub(super) fn start(vendor: &'static Imitation, reasoning_tokens: Option<usize>) -> Self {
        let account = Arc::new(Mutex::new(Account::default()));
        let server = ModelServer::start({
            let account = Arc::clone(&account);
            move |request| account.lock().respond(vendor, reasoning_tokens, request)
        });
        server.set_model_entries(&vendor.model_entries());

        Self { server, account }
    }

    pub(super) fn url(&self) -> String {
        self.server.url()
    }

    pub(super) fn account(&self) -> Account {
        self.account.lock().clone()
    }

    /// Leaves the method's next call without an answer.
    pub(super) fn hold_method(&self) {
        self.account.lock().holds_method = true;
    }

    pub(super) fn during_next_call(&self, action: impl Fn() + Send + Sync + 'static) {
        self.account.lock().interruption = Some(Arc::new(action));
    }

    /// Answers this many further calls, and then leaves one without an answer.
    pub(super) fn hold_after(&self, calls: usize) {
        let mut account = self.account.lock();
        account.hold_at = Some(account.bill.total() + calls);
    }
}

impl Account {
    fn respond(
        &mut self,
        vendor: &Imitation,
        reasoning_tokens: Option<usize>,
        request: &Request,
    ) -> ScriptedResponse {
        if let Some(refusal) = vendor.refusal(request) {
            if let ScriptedResponse::Status { body, .. } = &refusal {
                self.refusals.push(body.clone());
            }
            return refusal;
        }

        if request.is_check() && request.messages().len() == 1 {
            if request.is_puzzle() {
                self.puzzles += 1;
            } else {
                self.checks += 1;
            }
            let tokens = reasoning_tokens.and(Some(CHECK_REASONING_TOKENS));
            return vendor.answer(request, after_reasoning(Reply::text("Hello!"), tokens));
        }

        let is_of_method = request.body.to_string().contains("Please");
        if is_of_method && let Some(action) = self.interruption.take() {
            action();
        }
        if self.hold_at == Some(self.bill.total()) || (self.holds_method && is_of_method) {
            self.holds_method = false;
            self.hold_at = None;
            self.held += 1;
            return ScriptedResponse::Hang;
        }

        let limit = request.token_limit().unwrap_or(u64::MAX);
        let is_cut_off = reasoning_tokens.is_some_and(|tokens| tokens as u64 >= limit);
        let bill = if is_cut_off {
            &mut self.cut_off
        } else {
            &mut self.bill
        };
        if is_of_method {
            bill.method += 1;
        } else {
            bill.baseline += 1;
        }
        vendor.answer(request, after_reasoning(solution(request), reasoning_tokens))
    }
}

fn after_reasoning(reply: Reply, tokens: Option<usize>) -> Reply {
    match tokens {
        Some(tokens) => reply.with_reasoning_tokens(tokens).with_pause(REASONING_PAUSE),
        None => reply,
    }
}

/// Every program is another one, of the same length. It comes last, so a limit that is too low cuts it off.
fn solution(request: &Request) -> Reply {
    let factor = if request.prompt().starts_with("Please work carefully") {
        2
    } else {
        0
    };
    let padding = "So. ".repeat(PADDING_TOKENS);
    let number = request.number;
    let text = format!("{padding}\n```python\ncall = '{number:04}'\nprint({factor} * int(input()))\n```");

    Reply {
        piece_chars: 2_000,
        ..Reply::text(text)
    }
}
