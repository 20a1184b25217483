//! Gives a sample's nth identical request the nth reply that an earlier version of the method got.
//!
//! Requests are compared as they go to the server, with the run's defaults and seeds filled in. The coordinator
//! collects the replies when it creates the run, and decides there which runs may give any.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;
use roundhouse_proto::{
    Digest, Failure, FailureClass, Payload, Remark, RunId, SessionEvent, SessionSettings,
};
use serde::{Deserialize, Serialize};

use super::chat::ChatRequest;
use super::stored::MethodExchange;
use crate::link::blob_client::BlobClient;
use crate::llm::{
    CallError, CallKind, EarlierCall, LanguageModel, ModelCall, ModelReply, options_for_sample,
};

/// The replies that one sample can use, in their order for each request. They are stored as a JSON blob.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct EarlierReplies {
    by_request: BTreeMap<Digest, VecDeque<EarlierReply>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct EarlierReply {
    reply: ModelReply,
    call: EarlierCall,
}

/// One sample of a stored run.
pub struct EarlierSession<'a> {
    /// The settings of that run.
    pub settings: &'a SessionSettings,
    /// The zero-based sample number.
    pub sample: u32,
    /// Its answers in their order, each with the run that has paid for it.
    pub answers: Vec<(&'a SessionEvent, RunId)>,
}

/// A model that is called only when the earlier replies to a request are used up.
pub(crate) struct ReusingModel<'a, M> {
    model: &'a M,
    settings: &'a SessionSettings,
    unused: Mutex<EarlierReplies>,
}

impl EarlierReplies {
    /// Adds a session's replies to each request that it has made more often than the sessions before. `load` reads from
    /// its run. An answer that cannot be read is left out, and so is asked for again.
    pub fn add(&mut self, session: &EarlierSession<'_>, load: impl Fn(&Payload) -> Option<Bytes>) {
        let settings = SessionSettings {
            options: options_for_sample(&session.settings.options, session.sample),
            ..session.settings.clone()
        };

        let mut arrivals = Vec::new();
        let mut calls = BTreeMap::new();
        for (event, paid_by) in &session.answers {
            if !event.is_set_aside()
                && let Some((exchange, mut reply)) = read_answer(event, *paid_by, &load)
                // Releases up to 0.9 did not set such an answer aside.
                && reply.reply.spoiling_context().is_none()
                && let Some((request, sent)) = identify(&exchange, &settings, session.sample)
            {
                // The new request brings its own remarks, and the new run has its own list of the breaks that matter.
                let is_kept =
                    |remark: &Remark| !request.remarks.contains(remark) && *remark != Remark::Redrawn;
                reply.reply.remarks.retain(is_kept);
                arrivals.push(request.key);
                calls.insert((request.key, exchange.occurrence), (sent, reply));
            }
        }

        // Parallel calls arrive in any order, so each arrival stands for the next occurrence of its request.
        let mut by_request: BTreeMap<Digest, VecDeque<EarlierReply>> = BTreeMap::new();
        for key in arrivals {
            let next = calls.range((key, 0)..=(key, u32::MAX)).next().map(|(id, _)| *id);
            if let Some((sent, reply)) = next.and_then(|id| calls.remove(&id)) {
                by_request.entry(sent).or_default().push_back(reply);
            }
        }

        // Two lists are never joined, since one may hold copies of the other's replies.
        for (sent, replies) in by_request {
            let known = self.by_request.entry(sent).or_default();
            if replies.len() > known.len() {
                *known = replies;
            }
        }
    }

    /// Returns the blob, or `None` if there is no reply.
    pub fn to_blob(&self) -> Option<Vec<u8>> {
        if self.by_request.is_empty() {
            return None;
        }
        serde_json::to_vec(self).ok()
    }

    /// Loads the replies in `blob`, without those that the session's earlier attempts have used in `events`.
    pub(crate) async fn load(
        blob: Option<Digest>,
        events: &[SessionEvent],
        settings: &SessionSettings,
        sample: u32,
        blobs: &BlobClient,
    ) -> Result<Self, Failure> {
        let Some(blob) = blob else {
            return Ok(Self::default());
        };
        let failed = |error| Failure::new(FailureClass::Job, format!("decode an earlier reply: {error}"));
        let mut replies: Self = serde_json::from_slice(&blobs.fetch_uncached(blob).await?).map_err(failed)?;

        for event in events {
            if let SessionEvent::Said {
                exchange: Some(exchange),
                reply,
                ..
            } = event
                && !event.is_set_aside()
            {
                let exchange =
                    serde_json::from_slice(&blobs.fetch_uncached(*exchange).await?).map_err(failed)?;
                if let Some((_, sent)) = identify(&exchange, settings, sample) {
                    replies.discard(sent, reply.digest());
                }
            }
        }
        Ok(replies)
    }

    /// Removes the reply with the hash `text`, or else the one whose place it has taken.
    fn discard(&mut self, sent: Digest, text: Digest) {
        let Some(replies) = self.by_request.get_mut(&sent) else {
            return;
        };

        let is_used = |earlier: &EarlierReply| Digest::compute(earlier.reply.text.as_bytes()) == text;
        let index = replies.iter().position(is_used).unwrap_or(0);
        replies.remove(index);
    }

    fn take(&mut self, sent: Digest) -> Option<ModelReply> {
        let EarlierReply { reply, call } = self.by_request.get_mut(&sent)?.pop_front()?;
        Some(ModelReply {
            earlier: Some(call),
            ..reply
        })
    }
}

impl<'a, M> ReusingModel<'a, M> {
    pub(crate) fn new(model: &'a M, settings: &'a SessionSettings, replies: EarlierReplies) -> Self {
        Self {
            model,
            settings,
            unused: Mutex::new(replies),
        }
    }
}

impl<M: LanguageModel> LanguageModel for ReusingModel<'_, M> {
    async fn call(&self, call: &ModelCall) -> Result<ModelReply, CallError> {
        let earlier = self.unused.lock().take(sent_digest(call, self.settings));
        match earlier {
            Some(reply) => Ok(reply),
            None => self.model.call(call).await,
        }
    }
}

fn read_answer(
    event: &SessionEvent,
    paid_by: RunId,
    load: impl Fn(&Payload) -> Option<Bytes>,
) -> Option<(MethodExchange, EarlierReply)> {
    let SessionEvent::Said {
        reply,
        reasoning,
        finish,
        usage,
        duration_ms,
        remarks,
        parameters,
        exchange: Some(exchange),
        answered_by,
        ..
    } = event
    else {
        return None;
    };
    let load_text = |payload| Some(String::from_utf8_lossy(&load(payload)?).into_owned());

    let exchange: MethodExchange = serde_json::from_slice(&load(&Payload::Blob(*exchange))?).ok()?;
    let reasoning = match reasoning {
        Some(reasoning) => Some(load_text(reasoning)?),
        None => None,
    };
    let reply = ModelReply {
        reasoning,
        tool_calls: exchange.tool_calls.clone(),
        usage: *usage,
        finish: *finish,
        remarks: remarks.clone(),
        parameters: parameters.clone(),
        answered_by: answered_by.clone(),
        ..ModelReply::from_text(load_text(reply)?)
    };

    let call = EarlierCall {
        paid_by,
        duration_ms: *duration_ms,
    };
    Some((exchange, EarlierReply { reply, call }))
}

/// Returns a stored request, and the hash of the call that was sent for it.
fn identify(
    exchange: &MethodExchange,
    settings: &SessionSettings,
    sample: u32,
) -> Option<(ChatRequest, Digest)> {
    let request = ChatRequest::parse(exchange.request.get().as_bytes(), settings, sample).ok()?;
    let call = request.call(exchange.occurrence);
    Some((request, sent_digest(&call, settings)))
}

/// Hashes everything that decides the request to the server. The name of a role is not part of that.
fn sent_digest(call: &ModelCall, settings: &SessionSettings) -> Digest {
    let chat = match &call.kind {
        CallKind::Relayed(chat) => Some((&chat.messages, &chat.fields)),
        CallKind::Conversation { .. } | CallKind::Completion { .. } => None,
    };

    let sent = (
        &call.model,
        chat,
        call.sampling,
        &call.options,
        &settings.call_rules,
    );
    let mut text = serde_json::to_vec(&sent).expect("texts and numbers are JSON");

    // A limit that may yet be raised is none of its possible values.
    if let Some(range) = call.limit_range
        && call.sampling.max_tokens < range.high
    {
        text.extend(range.high.to_string().bytes());
        if let Some(limit) = range.long_answer {
            text.extend(format!(" {limit}").bytes());
        }
    }
    Digest::compute(&text)
}
