//! The sessions of users that have logged in to the console. They are in the memory of one member.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_kv_api::Credentials;
use sha2::{Digest as _, Sha256};

/// The open sessions, by the hash of their secret.
#[derive(Default)]
pub(super) struct LoginSessions(Mutex<HashMap<[u8; 32], LoginSession>>);

struct LoginSession {
    credentials: Credentials,
    opened: Instant,
    used: Instant,
}

impl LoginSessions {
    /// Opens a session. At a limit, it ends the one that was unused for the longest time.
    pub(super) fn open(&self, secret: &str, credentials: Credentials, now: Instant) {
        let mut sessions = self.0.lock();
        sessions.retain(|_, session| session.is_open(now));
        let is_own = |session: &LoginSession| session.credentials.user == credentials.user;
        let has_many = sessions.values().filter(|it| is_own(it)).count() >= SESSIONS_OF_USER_MAX;
        if has_many || sessions.len() >= SESSIONS_MAX {
            let candidates = sessions.iter().filter(|(_, it)| !has_many || is_own(it));
            if let Some(oldest) = candidates.min_by_key(|(_, it)| it.used).map(|(key, _)| *key) {
                sessions.remove(&oldest);
            }
        }
        sessions.insert(hash(secret), LoginSession { credentials, opened: now, used: now });
    }

    /// Returns the credentials of an open session, and restarts its idle time.
    pub(super) fn resume(&self, secret: &str, now: Instant) -> Option<Credentials> {
        let mut sessions = self.0.lock();
        let session = sessions.get_mut(&hash(secret)).filter(|session| session.is_open(now))?;
        session.used = now;
        Some(session.credentials.clone())
    }

    pub(super) fn close(&self, secret: &str) {
        self.0.lock().remove(&hash(secret));
    }
}

impl LoginSession {
    fn is_open(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.used) < IDLE_MAX
            && now.saturating_duration_since(self.opened) < AGE_MAX
    }
}

fn hash(secret: &str) -> [u8; 32] {
    Sha256::digest(secret).into()
}

/// A page makes calls only while it is visible, so a forgotten one is logged out.
const IDLE_MAX: Duration = Duration::from_secs(30 * 60);
const AGE_MAX: Duration = Duration::from_secs(12 * 3600);

/// Bounds the memory of sessions.
const SESSIONS_MAX: usize = 1024;

/// Keeps one user from ending the sessions of all others.
const SESSIONS_OF_USER_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use quorate_kv_api::Api;

    use super::*;

    fn user(name: &str) -> Credentials {
        Credentials::password(Api::V3, name, 1)
    }

    #[test]
    fn sessions_end_when_they_are_idle_or_old() {
        let sessions = LoginSessions::default();
        let start = Instant::now();
        sessions.open("idle", user("a"), start);
        sessions.open("busy", user("a"), start);
        assert!(sessions.resume("idle", start + IDLE_MAX).is_none());
        let mut now = start;
        while sessions.resume("busy", now).is_some() {
            now += IDLE_MAX / 2;
        }
        assert_eq!(now - start, AGE_MAX);
    }

    #[test]
    fn many_logins_end_only_the_sessions_of_their_user() {
        let sessions = LoginSessions::default();
        let now = Instant::now();
        sessions.open("first", user("root"), now);
        for number in 0..2 * SESSIONS_MAX {
            sessions.open(&number.to_string(), user("busy"), now + Duration::from_secs(1));
        }
        assert_eq!(sessions.0.lock().len(), SESSIONS_OF_USER_MAX + 1);
        assert!(sessions.resume("first", now).is_some());
        for number in 0..2 * SESSIONS_MAX {
            sessions.open(&format!("other {number}"), user(&number.to_string()), now);
        }
        assert_eq!(sessions.0.lock().len(), SESSIONS_MAX);
    }
}
