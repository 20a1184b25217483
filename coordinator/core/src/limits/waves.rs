//! Learns how many tokens to expect of an answer.
//!
//! The first answers to finish are the shortest. So an answer enters the mean only when all calls that began before it
//! have ended, and there is no mean until the whole first *wave* has entered it. That wave consists of the calls that
//! began before the first answer came. A higher token limit begins a new first wave, because the earlier answers may
//! have been cut off. So does a restart, since nothing here is stored.

use std::collections::BTreeMap;

/// The first wave has at least this many calls, unless the run has fewer sessions at a time. Otherwise, a few short
/// answers could stand for all others.
const FIRST_WAVE_CALLS_MIN: usize = 16;

/// The lengths of the answers in one step of a method, at the highest token limit that it has asked for.
#[derive(Debug, Default)]
pub(super) struct Waves {
    limit: u64,
    last_place: WavePlace,
    /// The calls from the oldest one in progress onwards. Those that have ended have the tokens of their answers.
    pending: BTreeMap<WavePlace, Option<u64>>,
    /// The number of answers that complete the first wave. It is known once one of them has come.
    first_wave_size: Option<u64>,
    answer_count: u64,
    answer_tokens: u64,
}

/// A call's place in the order in which the calls began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WavePlace(u64);

impl Waves {
    pub(super) fn limit(&self) -> u64 {
        self.limit
    }

    /// Notes the limit that a call wants.
    pub(super) fn want(&mut self, limit: u64) {
        if limit > self.limit {
            *self = Self {
                limit,
                last_place: self.last_place,
                ..Self::default()
            };
        }
    }

    /// Notes that a call has begun. One with a lower limit belongs to no wave.
    pub(super) fn begin(&mut self, limit: u64) -> WavePlace {
        self.last_place.0 += 1;
        if limit == self.limit {
            self.pending.insert(self.last_place, None);
        }
        self.last_place
    }

    /// Notes a call's answer. `session_count` is the number of the run's sessions that have a slot.
    pub(super) fn answer(&mut self, place: WavePlace, tokens: u64, session_count: usize) {
        let Some(answer) = self.pending.get_mut(&place) else {
            return;
        };
        *answer = Some(tokens);

        let size = self.pending.len().max(session_count.min(FIRST_WAVE_CALLS_MIN));
        self.first_wave_size.get_or_insert(size as u64);
        self.count_oldest();
    }

    /// Forgets a call unless it was answered. The next call takes its place in the wave.
    pub(super) fn withdraw(&mut self, place: WavePlace) {
        if self.pending.get(&place) == Some(&None) {
            self.pending.remove(&place);
            self.count_oldest();
        }
    }

    /// Returns the tokens to reserve for the answer of a call with this limit, which may have `longest` tokens.
    pub(super) fn expected_tokens(&self, limit: u64, longest: u64) -> u64 {
        match mean_tokens([self]) {
            Some(mean) if limit < self.limit => mean.min(longest),
            // The answers that were seen count, even if they exceed the limit.
            Some(mean) if limit == self.limit => mean,
            Some(_) | None => longest,
        }
    }

    fn count_oldest(&mut self) {
        while let Some((_, &Some(tokens))) = self.pending.first_key_value() {
            self.pending.pop_first();
            self.answer_count += 1;
            self.answer_tokens = self.answer_tokens.saturating_add(tokens);
        }
    }
}

/// Returns the mean tokens of an answer, over the steps whose first wave has ended.
pub(super) fn mean_tokens<'a>(steps: impl IntoIterator<Item = &'a Waves>) -> Option<u64> {
    let mut tokens: u64 = 0;
    let mut count = 0;
    for waves in steps {
        if waves
            .first_wave_size
            .is_some_and(|size| waves.answer_count >= size)
        {
            tokens = tokens.saturating_add(waves.answer_tokens);
            count += waves.answer_count;
        }
    }

    tokens.checked_div(count)
}
