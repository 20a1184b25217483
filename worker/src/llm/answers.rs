//! An on-disk cache of model responses, so that identical calls are paid for only once.
//!
//! Several workers can share the cache directory. Two calls are identical if they have the same request (endpoint,
//! model, messages, stop sequences, sampling parameters and options), the same position in the session and the same
//! sample number. Different samples for the same problem therefore stay independent.

use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use roundhouse_proto::{Digest, FinishReason, REASONING_MAX_TOKENS, Remark, ReportedModel};
use serde::{Deserialize, Serialize};

use crate::llm::checkpoint::CheckpointStamp;
use crate::llm::reasoning::has_lacked_quota;
use crate::llm::relayed::raw;
use crate::llm::repetition::repeats_word_or_lines;
use crate::llm::{CallError, CallKind, LanguageModel, ModelCall, ModelReply};

/// Part of every cache key. With another value, all cached answers would be paid for again.
const VERSION: u32 = 1;
/// The note on an answer that an older release has cached.
const FORMER_LIMIT: &str = "some cached answers were cut off at the 32,768 tokens of an earlier release; to ask for all \
    answers again with more room, use a new directory for `--answers`, and a new `--name`";
/// The note on a cached answer that a context or a quota has cut off. Drawing only those again would favour short ones.
const LOWERED_LIMIT: &str = "some cached answers were cut off at a lowered limit; if the server now allows more, use a new \
    directory for `--answers`, and a new `--name`";
/// The number of keys that are tried for a call: its own, one each for another path, version and content of the weights,
/// and one for another context.
const KEYS_MAX: u32 = 5;

/// The cache directory.
#[derive(Clone, Debug)]
pub struct AnswerCache {
    dir: Arc<Path>,
}

/// The content of a file in the cache.
#[derive(Serialize, Deserialize)]
struct CachedAnswer {
    #[serde(flatten)]
    reply: ModelReply,
    /// The digest of the model's files, if they were on the worker's machine. Older releases left this out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    checkpoint: Option<Digest>,
    /// The server's version of the weights, if it has one. Older releases left this out.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    weight_version: String,
    /// The size of the server's context, if it has reported one. Older releases left this out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    context_tokens: Option<u64>,
    /// False if a release up to 0.7 has cached the answer, which gave every comparison [`REASONING_MAX_TOKENS`].
    #[serde(default)]
    knows_long_reasoning: bool,
    /// The time of the file from which the answer was read.
    #[serde(skip)]
    written_unix_s: i64,
}

impl AnswerCache {
    /// Opens the directory, creating it if necessary.
    ///
    /// # Errors
    /// Fails if the directory cannot be created or written to.
    pub fn open(dir: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(dir)?;
        tempfile::tempfile_in(dir)?;
        Ok(Self { dir: dir.into() })
    }

    fn path(&self, cache_key: &Digest) -> PathBuf {
        let name = cache_key.to_string();
        self.dir.join(&name[..2]).join(format!("{name}.json"))
    }

    /// Returns the cached response, or `None` if its file is missing or corrupted.
    fn find(&self, cache_key: &Digest) -> Option<CachedAnswer> {
        let path = self.path(cache_key);
        let bytes = std::fs::read(&path).ok()?;

        let mut cached: CachedAnswer = serde_json::from_slice(&bytes).ok()?;
        cached.reply.reused = true;
        cached.written_unix_s = path.metadata().ok()?.mtime();
        Some(cached)
    }

    fn keep(&self, cache_key: &Digest, answer: &CachedAnswer) -> io::Result<()> {
        let path = self.path(cache_key);
        let dir = path.parent().unwrap_or(&self.dir);
        std::fs::create_dir_all(dir)?;

        // Let workers that run as other users read the file too, subject to the umask.
        let mode = std::fs::Permissions::from_mode(0o666);
        let mut file = tempfile::Builder::new().permissions(mode).tempfile_in(dir)?;
        file.write_all(&serde_json::to_vec(answer)?)?;
        file.persist(path)?;
        Ok(())
    }

    /// Runs [`Self::find`] on a blocking thread.
    async fn load(&self, cache_key: Digest) -> Option<CachedAnswer> {
        let cache = self.clone();
        tokio::task::spawn_blocking(move || cache.find(&cache_key))
            .await
            .ok()?
    }

    /// Runs [`Self::keep`] on a blocking thread. A failure is only logged, since the session can do without the cache.
    async fn store(&self, cache_key: Digest, answer: CachedAnswer) {
        let cache = self.clone();
        let kept = tokio::task::spawn_blocking(move || cache.keep(&cache_key, &answer)).await;
        if let Ok(Err(error)) = kept {
            tracing::warn!(%error, "an answer is not kept");
        }
    }
}

/// A model wrapper that caches responses.
pub struct CachingModel<'a, M> {
    /// The model.
    pub model: M,
    /// The cache.
    pub answers: &'a AnswerCache,
    /// Distinguishes this endpoint's responses from those of other endpoints. See
    /// [`ModelClients::origin`](crate::llm::models::ModelClients::origin).
    pub origin: &'a str,
    /// What the server reports about its weights. Responses of other weights are not reused.
    pub weights: ReportedModel,
    /// The model's files, if they are on this machine. Responses of other files are not reused.
    pub checkpoint: Option<CheckpointStamp>,
    /// The size of the server's context. Responses that had more or less room are not reused.
    pub context_tokens: Option<u64>,
    /// A context that Ollama's is known to exceed. Responses that did not fit into so small a one are not reused.
    pub outgrown_context: Option<u64>,
    /// The zero-based sample number.
    pub sample: u32,
    /// Whether cached responses are ignored and overwritten.
    pub skip_cached_answers: bool,
}

impl<M> CachingModel<'_, M> {
    /// Labels a reply with the current weights.
    fn entry_for(&self, reply: &ModelReply) -> CachedAnswer {
        let reported = reply.answered_by.as_deref();
        let with_version = reported.filter(|model| !model.weight_version.is_empty());

        CachedAnswer {
            reply: reply.clone(),
            checkpoint: self.checkpoint.map(|stamp| stamp.digest),
            weight_version: with_version.unwrap_or(&self.weights).weight_version.clone(),
            context_tokens: self.context_tokens,
            knows_long_reasoning: true,
            written_unix_s: 0,
        }
    }

    /// If `cached` comes from other weights or had other room, returns a text that tells the current ones from those.
    fn distinction_from(&self, call: &ModelCall, cached: &CachedAnswer) -> Option<String> {
        let [model, root, parent, version] = self.weights.identity();
        let are_versions_known = !version.is_empty() && !cached.weight_version.is_empty();

        if self.is_of_other_weights(call, &cached.reply) {
            Some([model, root, parent].join("\n"))
        } else if are_versions_known && cached.weight_version != version {
            Some(version.to_owned())
        } else if self.is_of_other_checkpoint(cached) {
            self.checkpoint.map(|stamp| stamp.digest.to_string())
        } else {
            self.other_context(call, cached)
        }
    }

    /// Names the current context, if it leaves the call more or less room than `cached` had. How that answer ended must
    /// not matter, since drawing only the cut-off answers again would favour short ones.
    fn other_context(&self, call: &ModelCall, cached: &CachedAnswer) -> Option<String> {
        let wanted = call.prompt_tokens() + u64::from(call.sampling.max_tokens);
        let room = self.context_tokens?.min(wanted);
        let earlier_room = cached.context_tokens?.min(wanted);
        (room != earlier_room).then(|| format!("context {room}"))
    }

    /// Whether `reply` was spoiled by a smaller context than the current one. In the same context it must stay, since drawing
    /// it again would favour short answers.
    fn has_more_room_than(&self, reply: &ModelReply) -> bool {
        let contexts = reply.spoiling_context().zip(self.outgrown_context);
        contexts.is_some_and(|(spoiling, exceeded)| spoiling <= exceeded)
    }

    /// Returns the key of the call for the current weights, and its answer if there is one.
    ///
    /// The first weights to answer a call keep its plain key, which is also the key in older caches.
    async fn look_up(&self, call: &ModelCall) -> (Digest, Option<CachedAnswer>) {
        let mut cache_key = self.cache_key(call);
        for _ in 0..KEYS_MAX {
            let cached = self.answers.load(cache_key).await;
            match cached
                .as_ref()
                .and_then(|cached| self.distinction_from(call, cached))
            {
                Some(weights) => cache_key = Digest::compute(format!("{cache_key}{weights}").as_bytes()),
                None => return (cache_key, cached),
            }
        }
        (cache_key, None)
    }

    /// Returns the cached answer to exactly this call, if it `is_usable`.
    async fn reuse(&self, call: &ModelCall, is_usable: impl Fn(&CachedAnswer) -> bool) -> Option<ModelReply> {
        let (cache_key, cached) = self.look_up(call).await;
        let cached = cached.filter(|cached| is_usable(cached) && !self.has_more_room_than(&cached.reply))?;

        let mut reply = cached.reply.clone();
        if reply.finish == FinishReason::Length && reply.remarks.iter().any(Remark::is_lowered_to_fit) {
            reply.remarks.push(Remark::other(LOWERED_LIMIT));
        }

        self.claim(cache_key, cached).await;
        Some(reply)
    }

    /// Returns the cached answer to a call. Which of its limits a call gets depends on the order of the samples, so the
    /// answer may have had any of them.
    async fn cached_reply(&self, call: &ModelCall) -> Option<ModelReply> {
        let Some(range) = call.limit_range else {
            return self.reuse(call, |_| true).await;
        };
        if let Some(reply) = self.reuse(&call.with_limit(range.high), |_| true).await {
            return Some(reply);
        }

        let is_high = call.sampling.max_tokens == range.high && range.has_limit_for_reasoning();
        if let Some(limit) = range.long_answer {
            let is_usable = |cached: &CachedAnswer| !is_high || cached.reply.finish != FinishReason::Length;
            if let Some(reply) = self.reuse(&call.with_limit(limit), is_usable).await {
                return Some(reply);
            }
        }

        let low_call = call.with_limit(range.low);
        if let Some(mut reply) = self.reply_under_former_rule(&low_call).await {
            // Asking only for the cut-off answers again would favour short ones.
            if reply.finish == FinishReason::Length {
                reply.remarks.push(Remark::other(FORMER_LIMIT));
            }
            return Some(reply);
        }

        if range.low == REASONING_MAX_TOKENS {
            return None;
        }
        let is_low = call.raised_range().is_none();
        let is_usable = |cached: &CachedAnswer| {
            let is_whole = cached.reply.finish != FinishReason::Length;
            is_low || is_whole || (!is_high && repeats_word_or_lines(&cached.reply.text))
        };
        self.reuse(&low_call, is_usable).await
    }

    /// Returns the answer for which release 0.7 has chosen its highest limit, at once or in a repeated call.
    async fn reply_under_former_rule(&self, low_call: &ModelCall) -> Option<ModelReply> {
        if low_call.sampling.max_tokens == REASONING_MAX_TOKENS {
            return self.reuse(low_call, |cached| !cached.knows_long_reasoning).await;
        }
        if low_call.ask > 0 || matches!(low_call.kind, CallKind::Relayed(_)) {
            return None;
        }

        let repeat = ModelCall {
            ask: 1,
            ..low_call.with_limit(REASONING_MAX_TOKENS)
        };
        self.reuse(&repeat, |_| true).await
    }

    /// Ties an answer to the current weights, where its file does not say which ones gave it.
    async fn claim(&self, cache_key: Digest, mut cached: CachedAnswer) {
        let lacks_checkpoint = cached.checkpoint.is_none() && self.checkpoint.is_some();
        let lacks_version = cached.weight_version.is_empty() && !self.weights.weight_version.is_empty();

        if lacks_checkpoint {
            cached.checkpoint = self.checkpoint.map(|stamp| stamp.digest);
        }
        if lacks_version {
            cached.weight_version.clone_from(&self.weights.weight_version);
        }
        if lacks_checkpoint || lacks_version {
            self.answers.store(cache_key, cached).await;
        }
    }

    fn is_of_other_checkpoint(&self, cached: &CachedAnswer) -> bool {
        self.checkpoint.is_some_and(|current| match cached.checkpoint {
            Some(digest) => digest != current.digest,
            None => cached.written_unix_s < current.written_unix_s,
        })
    }

    fn is_of_other_weights(&self, call: &ModelCall, reply: &ModelReply) -> bool {
        let current = &self.weights;
        let Some(cached) = &reply.answered_by else {
            // Older releases asked SGLang for an adapter by its plain name, and got the base model.
            return !current.parent.is_empty() && current.model != call.model;
        };

        if current.root.is_empty() || cached.root.is_empty() {
            cached.contradicts(current)
        } else {
            cached.root != current.root || cached.parent != current.parent
        }
    }

    fn cache_key(&self, call: &ModelCall) -> Digest {
        // Encode the system message and stop sequences as entries in this list, not as separate fields, so that the
        // cache key is unaffected for calls that have neither.
        let relayed_messages;
        let mut messages: Vec<(&str, &str)> = match &call.kind {
            CallKind::Conversation { system: Some(text) } => vec![("system", text)],
            CallKind::Conversation { system: None } => Vec::new(),
            CallKind::Completion { stop, suffix } => {
                let stop = stop.iter().map(|stop| ("stop", stop.as_str()));
                let suffix = suffix.as_deref().map(|suffix| ("suffix", suffix));
                stop.chain(suffix).chain([("completion", "")]).collect()
            }
            CallKind::Relayed(chat) => {
                relayed_messages = raw(&chat.messages);
                vec![("relayed", relayed_messages.get()), ("fields", &chat.fields)]
            }
        };
        for message in &call.messages {
            messages.push((message.role.as_ref(), &message.content));
        }
        // A plain run must not prefer the answers of a run in which the user has chosen the same limit to its own.
        if call
            .raised_range()
            .is_some_and(|range| range.low < REASONING_MAX_TOKENS)
        {
            messages.push(("raised", ""));
        }

        let cache_key = (
            (VERSION, self.origin, self.sample),
            (call.speaker, call.round, call.ask),
            (&call.model, call.sampling, &call.options),
            messages,
        );
        Digest::compute(&serde_json::to_vec(&cache_key).expect("text and numbers are JSON"))
    }
}

impl<M: LanguageModel> LanguageModel for CachingModel<'_, M> {
    async fn call(&self, call: &ModelCall) -> Result<ModelReply, CallError> {
        if !self.skip_cached_answers
            && let Some(reply) = self.cached_reply(call).await
        {
            return Ok(reply);
        }

        let reply = self.model.call(call).await?;
        // A content filter or a gateway may decide differently next time, and the user may increase the context size.
        let may_differ = reply.finish == FinishReason::ContentFilter
            || reply
                .answered_by
                .as_deref()
                .is_some_and(ReportedModel::is_fallback)
            || reply.was_cut_by_context(call.sampling.max_tokens);
        // An answer that lacked quota has the same key as its own repeat.
        if !may_differ && !has_lacked_quota(call, &reply) {
            let (cache_key, _) = self.look_up(call).await;
            self.answers.store(cache_key, self.entry_for(&reply)).await;
        }
        Ok(reply)
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::sync::atomic::{AtomicU32, Ordering};

    use roundhouse_proto::Sampling;

    use roundhouse_proto::Usage;

    use super::*;
    use crate::llm::ConversationMessage;

    /// A model that responds with the number of calls it has received.
    #[derive(Default)]
    struct CountingModel(AtomicU32);

    impl LanguageModel for &CountingModel {
        async fn call(&self, _: &ModelCall) -> Result<ModelReply, CallError> {
            let n = self.0.fetch_add(1, Ordering::Relaxed) + 1;
            Ok(ModelReply {
                text: n.to_string(),
                reasoning: None,
                usage: Some(Usage {
                    input: 9,
                    ..Usage::NONE
                }),
                finish: FinishReason::Stop,
                remarks: Vec::new(),
                parameters: String::new(),
                unaccounted: 2,
                reused: false,
                earlier: None,
                answered_by: None,
                tool_calls: Vec::new(),
            })
        }
    }

    fn ask() -> ModelCall {
        ModelCall::from_messages(vec![ConversationMessage::user("go".to_owned())])
    }

    #[tokio::test]
    async fn context_matters_only_if_it_limits_the_call() {
        let temp = tempfile::tempdir().unwrap();
        let answers = AnswerCache::open(temp.path()).unwrap();
        let model = CountingModel::default();

        let mut replies = Vec::new();
        for context_tokens in [8_000, 16_000, 40_000, 80_000, 8_000] {
            let caching_model = CachingModel {
                model: &model,
                answers: &answers,
                origin: "lab",
                weights: ReportedModel::default(),
                checkpoint: None,
                context_tokens: Some(context_tokens),
                sample: 0,
                outgrown_context: None,
                skip_cached_answers: false,
            };
            replies.push(caching_model.call(&ask().with_limit(32_768)).await.unwrap().text);
        }

        assert_eq!(replies, ["1", "2", "3", "3", "1"]);
    }

    #[tokio::test]
    async fn only_identical_calls_hit_the_cache() {
        let temp = tempfile::tempdir().unwrap();
        let answers = AnswerCache::open(&temp.path().join("answers")).unwrap();
        let model = CountingModel::default();
        let send_call = async |origin: &str, sample: u32, ask: ModelCall| {
            let caching_model = CachingModel {
                outgrown_context: None,
                skip_cached_answers: false,
                weights: ReportedModel::default(),
                checkpoint: None,
                context_tokens: None,
                model: &model,
                answers: &answers,
                origin,
                sample,
            };
            let reply = caching_model.call(&ask).await.unwrap();
            (reply.text, reply.reused, reply.unaccounted)
        };
        let new = |n: &str| (n.to_owned(), false, 2);
        assert_eq!(send_call("a", 0, ask()).await, new("1"));
        assert_eq!(send_call("a", 0, ask()).await, ("1".to_owned(), true, 0));
        assert_eq!(send_call("b", 0, ask()).await, new("2"));
        assert_eq!(send_call("a", 1, ask()).await, new("3"));
        let warmer = Sampling {
            temperature: Some(0.5),
            ..Sampling::default()
        };
        let of_kind = |kind| ModelCall { kind, ..ask() };
        let changed = [
            ModelCall { round: 1, ..ask() },
            ModelCall { ask: 1, ..ask() },
            ModelCall {
                model: "n".to_owned(),
                ..ask()
            },
            ModelCall {
                options: "{}".to_owned(),
                ..ask()
            },
            ModelCall {
                sampling: warmer,
                ..ask()
            },
            ModelCall {
                messages: vec![ConversationMessage::user("stop".to_owned())],
                ..ask()
            },
            of_kind(CallKind::Conversation {
                system: Some("Be brief.".to_owned()),
            }),
            of_kind(CallKind::Completion {
                stop: Vec::new(),
                suffix: None,
            }),
            of_kind(CallKind::Completion {
                stop: Vec::new(),
                suffix: Some("x".to_owned()),
            }),
            of_kind(CallKind::Completion {
                suffix: None,
                stop: vec!["\ndef".to_owned()],
            }),
        ];
        for (n, changed) in (4..).zip(changed) {
            assert_eq!(send_call("a", 0, changed).await, new(&n.to_string()));
        }
    }

    #[tokio::test]
    async fn each_checkpoint_keeps_its_answers() {
        let temp = tempfile::tempdir().unwrap();
        let answers = AnswerCache::open(temp.path()).unwrap();
        let model = CountingModel::default();
        let stamp = |content: &str, written_unix_s| {
            let digest = Digest::compute(content.as_bytes());
            Some(CheckpointStamp {
                digest,
                written_unix_s,
            })
        };

        for (checkpoint, expected) in [
            (None, "1"),
            (stamp("newer than the answer", i64::MAX), "2"),
            (stamp("first", 0), "1"),
            (stamp("first", i64::MAX), "1"),
            (stamp("second", 0), "3"),
            (stamp("second", 0), "3"),
        ] {
            let caching_model = CachingModel {
                outgrown_context: None,
                skip_cached_answers: false,
                weights: ReportedModel::default(),
                checkpoint,
                context_tokens: None,
                model: &model,
                answers: &answers,
                origin: "a",
                sample: 0,
            };
            assert_eq!(caching_model.call(&ask()).await.unwrap().text, expected);
        }
    }

    #[tokio::test]
    async fn corrupted_file_is_a_cache_miss() {
        let temp = tempfile::tempdir().unwrap();
        let answers = AnswerCache::open(temp.path()).unwrap();
        let model = CountingModel::default();
        let caching_model = CachingModel {
            outgrown_context: None,
            skip_cached_answers: false,
            weights: ReportedModel::default(),
            checkpoint: None,
            context_tokens: None,
            model: &model,
            answers: &answers,
            origin: "a",
            sample: 0,
        };
        caching_model.call(&ask()).await.unwrap();
        let file = answers.path(&caching_model.cache_key(&ask()));
        std::fs::write(&file, "{\"text\": \"1").unwrap();
        assert_eq!(caching_model.call(&ask()).await.unwrap().text, "2");
        assert!(caching_model.call(&ask()).await.unwrap().reused);
    }
}
