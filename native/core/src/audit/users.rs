//! Maps auth tokens to user names for the audit log. JavaScript resolves tokens, and registers each one when it first
//! sees it, before it responds to the call.

use crate::sync::lock;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};

/// Minimum number of tokens that are remembered. Beyond it, the least recently used ones are evicted.
const TOKENS_MIN: usize = 32 << 10;

type Names = HashMap<Box<[u8]>, Arc<str>>;

#[derive(Default)]
struct Users {
    recent: Names,
    /// The previous generation: tokens that have not been used since `recent` was last reset.
    previous: Names,
}

static USERS: LazyLock<Mutex<Users>> = LazyLock::new(Mutex::default);

fn users() -> MutexGuard<'static, Users> {
    lock(&USERS)
}

impl Users {
    fn note(&mut self, token: &[u8], name: Arc<str>) {
        if self.recent.len() >= TOKENS_MIN {
            self.previous = std::mem::take(&mut self.recent);
        }
        self.recent.insert(token.into(), name);
    }

    fn find(&mut self, token: &[u8]) -> Option<Arc<str>> {
        if let Some(name) = self.recent.get(token) {
            return Some(name.clone());
        }
        let name = self.previous.remove(token)?;
        self.note(token, name.clone());
        Some(name)
    }
}

/// Records that `token` belongs to the user `name`.
pub fn note_user(token: &[u8], name: &str) {
    users().note(token, name.into());
}

pub fn user_of(token: &[u8]) -> Option<Arc<str>> {
    users().find(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_recently_used_tokens_and_evicts_the_rest() {
        let mut users = Users::default();
        users.note(b"used", "alice".into());
        users.note(b"unused", "bob".into());
        for i in 0..3 * TOKENS_MIN as u32 {
            users.note(&i.to_le_bytes(), "x".into());
            if i % 1000 == 0 {
                assert_eq!(users.find(b"used").as_deref(), Some("alice"));
            }
        }
        assert_eq!(users.find(b"unused"), None);
        assert!(users.recent.len() + users.previous.len() <= 2 * TOKENS_MIN);
    }
}
