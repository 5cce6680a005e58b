//! The limit for the memory of connections that have not shown a user.
//!
//! Each connection has an [`Account`] from its first byte, with an estimate of what it holds. When all
//! accounts together exceed the limit, the connection with the largest one is closed, and of equal ones the
//! oldest. Refusing new connections instead would let a few callers keep all users out.
//!
//! A connection becomes exempt for good when it shows a user, or needs none. Its calls then pay for one
//! atomic load.

use super::Auth;
use super::Credentials;
use super::{Requirement, requirement};
use crate::backend::Backend;
use crate::grpc::{Method, OVERHEAD_BYTES_MAX};
use bytes::Bytes;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tokio::sync::oneshot;

/// The limit for all accounts of a member.
const BYTES_MAX: usize = 128 << 20;

/// The limit for a message of a call that needs no user. A token with a longer user name would not fit
/// into the headers of a request.
const PUBLIC_MESSAGE_BYTES_MAX: usize = 16 << 10;

/// The accounts of a member.
#[derive(Default)]
pub(super) struct Accounts(Mutex<Ledger>);

#[derive(Default)]
struct Ledger {
    /// The sum of the bytes in the keys.
    bytes: usize,
    opened: u64,
    /// By bytes and number. A message closes the connection.
    closers: BTreeMap<(usize, Reverse<u64>), oneshot::Sender<()>>,
}

/// The memory of one connection.
pub(crate) struct Account {
    accounts: Arc<Accounts>,
    number: Reverse<u64>,
    /// Changed only while the ledger is locked.
    bytes: AtomicUsize,
    is_exempt: AtomicBool,
}

impl Accounts {
    fn open(self: &Arc<Self>) -> (Arc<Account>, oneshot::Receiver<()>) {
        let (close, closed) = oneshot::channel();
        let mut ledger = self.0.lock();
        ledger.opened += 1;
        let number = Reverse(ledger.opened);
        ledger.closers.insert((0, number), close);
        let (bytes, is_exempt) = (AtomicUsize::new(0), AtomicBool::new(false));
        (Arc::new(Account { accounts: Arc::clone(self), number, bytes, is_exempt }), closed)
    }
}

impl Account {
    pub(crate) fn is_exempt(&self) -> bool {
        self.is_exempt.load(Ordering::Relaxed)
    }

    /// The connection holds more. Returns whether it may stay open.
    pub(crate) fn add(&self, bytes: usize) -> bool {
        self.change(|held| held.saturating_add(bytes))
    }

    /// The connection holds this much. Returns whether it may stay open.
    pub(crate) fn set(&self, bytes: usize) -> bool {
        self.change(|_| bytes)
    }

    fn change(&self, change: impl FnOnce(usize) -> usize) -> bool {
        if self.is_exempt() {
            return true;
        }
        let mut ledger = self.accounts.0.lock();
        let Some(closer) = ledger.remove(self) else { return false };
        let bytes = change(self.bytes.load(Ordering::Relaxed)).min(BYTES_MAX + 1);
        self.bytes.store(bytes, Ordering::Relaxed);
        ledger.bytes += bytes;
        ledger.closers.insert((bytes, self.number), closer);
        while ledger.bytes > BYTES_MAX
            && let Some(((largest, _), closer)) = ledger.closers.pop_last()
        {
            ledger.bytes -= largest;
            // The connection may have ended.
            let _ = closer.send(());
        }
        ledger.closers.contains_key(&(bytes, self.number))
    }

    fn exempt(&self) {
        if self.accounts.0.lock().remove(self).is_some() {
            self.is_exempt.store(true, Ordering::Relaxed);
        }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.accounts.0.lock().remove(self);
    }
}

impl Ledger {
    /// `None` if the account is exempt, or its connection must be closed.
    fn remove(&mut self, account: &Account) -> Option<oneshot::Sender<()>> {
        let bytes = account.bytes.load(Ordering::Relaxed);
        let closer = self.closers.remove(&(bytes, account.number))?;
        self.bytes -= bytes;
        Some(closer)
    }
}

impl<B: Backend> Auth<B> {
    /// An account for a new connection. The receiver gets a message if the connection must be closed.
    pub(crate) fn open_account(&self) -> (Arc<Account>, oneshot::Receiver<()>) {
        self.accounts.open()
    }

    /// Exempts this connection if the credentials are those of a user, or if authentication is
    /// disabled. Returns `false` if this member does not know the users yet. A witness never does.
    pub(crate) fn exempt_user(&self, account: &Account, credentials: Credentials<'_>) -> bool {
        if account.is_exempt() {
            return true;
        }
        if !self.member.is_ready() || self.member.is_witness() {
            return false;
        }
        let table = self.member.backend().reader().auth();
        if self
            .identify(credentials, &table)
            .is_ok_and(|it| table.check_user(it.as_deref()).is_ok())
        {
            account.exempt();
        }
        true
    }

    /// The limit for a message of this method, before and after decompression.
    pub(crate) fn message_bytes_max(&self, method: Method) -> usize {
        match requirement(method, &Bytes::new()) {
            Requirement::Nothing => PUBLIC_MESSAGE_BYTES_MAX,
            _ => self.member.limits().request_bytes_max.saturating_add(OVERHEAD_BYTES_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUARTER: usize = BYTES_MAX / 4;

    #[test]
    fn the_largest_account_is_closed_and_of_equal_ones_the_oldest() {
        let accounts = Arc::new(Accounts::default());
        let mut all: Vec<_> = (0..4).map(|_| accounts.open()).collect();
        assert!(all[0].0.set(QUARTER) && all[1].0.set(2 * QUARTER) && all[2].0.set(QUARTER));
        assert!(all[3].0.add(QUARTER));
        assert!(all[1].1.try_recv().is_ok() && !all[1].0.set(0));
        let (newest, _closed) = accounts.open();
        assert!(newest.set(QUARTER) && accounts.open().0.add(1));
        let closed: Vec<bool> = all.iter_mut().map(|(_, it)| it.try_recv().is_ok()).collect();
        assert_eq!(closed, [true, false, false, false]);
        assert!(!newest.add(usize::MAX));
        drop(all);
        assert_eq!(accounts.0.lock().bytes, 0);
    }

    #[test]
    fn an_exempt_account_does_not_count() {
        let accounts = Arc::new(Accounts::default());
        let [(user, mut closed), (other, _closed)] = [accounts.open(), accounts.open()];
        assert!(user.set(BYTES_MAX));
        user.exempt();
        assert!(user.add(usize::MAX) && other.set(BYTES_MAX));
        assert!(closed.try_recv().is_err());
    }
}
