//! The tokens that a member accepts. They are in memory only, and known by their hashes.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_kv_api::{Api, Credentials, Login, Secret};

/// Tokens by their hash, so the time of a lookup says nothing about a token.
#[derive(Default)]
pub(crate) struct TokenStore(Mutex<TokenTable>);

#[derive(Default)]
struct TokenTable {
    tokens: HashMap<Secret, TokenEntry>,
    /// The number of tokens at which expired ones are removed next.
    clean_at: usize,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct LiveToken {
    #[prost(message, required, tag = "1")]
    pub(crate) credentials: Credentials,
    #[prost(uint64, tag = "2")]
    ttl_ms: u64,
}

struct TokenEntry {
    token: LiveToken,
    used: Instant,
}

impl TokenStore {
    /// Adds the token of a login, unless that is an old entry of the log. `unix_time` is the time
    /// since 1970.
    pub(crate) fn add(&self, login: Login, now: Instant, unix_time: Duration) {
        let ttl = Duration::from_millis(login.ttl_ms);
        if unix_time.saturating_sub(Duration::from_millis(login.issued_ms)) >= ttl {
            return;
        }
        let credentials = Credentials::password(Api::V3, login.user, login.verified_at);
        self.insert(login.digest, LiveToken { credentials, ttl_ms: login.ttl_ms }, now);
    }

    pub(crate) fn insert(&self, digest: Secret, token: LiveToken, now: Instant) {
        let mut table = self.0.lock();
        if table.tokens.len() >= table.clean_at {
            table.clean(now);
        }
        table.tokens.insert(digest, TokenEntry { token, used: now });
    }

    /// Returns the credentials of a token, and restarts its time to live.
    pub(crate) fn renew(&self, digest: &Secret, now: Instant) -> Option<LiveToken> {
        let mut table = self.0.lock();
        let entry = table.tokens.get_mut(digest).filter(|entry| entry.is_alive(now))?;
        entry.used = now;
        Some(entry.token.clone())
    }
}

impl TokenTable {
    /// Removes expired tokens, and the least recently used ones beyond the limit.
    fn clean(&mut self, now: Instant) {
        self.tokens.retain(|_, token| token.is_alive(now));
        if let Some(excess) = self.tokens.len().checked_sub(TOKENS_MAX + 1) {
            let mut times: Vec<Instant> = self.tokens.values().map(|token| token.used).collect();
            let last = *times.select_nth_unstable(excess).1;
            self.tokens.retain(|_, token| token.used > last);
        }
        self.clean_at = 2 * self.tokens.len();
    }
}

impl TokenEntry {
    fn is_alive(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.used) < Duration::from_millis(self.token.ttl_ms)
    }
}

/// The number of tokens that are certainly kept. A client whose token was dropped logs in again.
const TOKENS_MAX: usize = 100_000;

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn login(number: usize) -> Login {
        Login { digest: Secret::new(number.to_be_bytes()), ttl_ms: 10_000, ..Login::default() }
    }

    #[test]
    fn token_expires_only_without_use() {
        let tokens = TokenStore::default();
        let start = Instant::now();
        tokens.add(login(1), start, SECOND);
        let alive = [9, 18, 28].map(|at| tokens.renew(&login(1).digest, start + at * SECOND));
        assert_eq!(alive.map(|it| it.is_some()), [true, true, false]);
    }

    #[test]
    fn replay_of_the_log_revives_no_expired_token() {
        let tokens = TokenStore::default();
        tokens.add(login(1), Instant::now(), 10 * SECOND);
        assert_eq!(tokens.renew(&login(1).digest, Instant::now()), None);
    }

    #[test]
    fn flood_of_logins_is_bounded_and_keeps_the_token_in_use() {
        let tokens = TokenStore::default();
        let mut now = Instant::now();
        for number in 0..3 * TOKENS_MAX {
            now += Duration::from_micros(1);
            tokens.add(login(number), now, SECOND);
            assert!(tokens.renew(&login(0).digest, now).is_some());
        }
        assert!(tokens.0.lock().tokens.len() <= 2 * TOKENS_MAX);
    }
}
