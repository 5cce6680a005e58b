//! For development: an example of many Raft groups. Each group has the balances of some accounts.

use driftless::{App, Context, GroupId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The default number of groups. A cluster never changes it, so it is well above the number of hosts.
pub const SHARDS: u64 = 32;

/// The group that has an account.
pub fn shard_of(account: u64, shards: u64) -> GroupId {
    GroupId(account % shards.max(1))
}

/// The balances of one shard.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Accounts(BTreeMap<u64, u64>);

/// Adds an amount to an account. The reply is the new balance, or `None` if it would overflow.
#[derive(Debug, Serialize, Deserialize)]
pub struct Deposit {
    /// The number of the account.
    pub account: u64,
    /// The amount, in cents.
    pub amount: u64,
}

impl App for Accounts {
    type Command = Deposit;
    type Reply = Option<u64>;

    fn apply(&mut self, deposit: Deposit, _: &mut Context<Self>) -> Option<u64> {
        let balance = self.0.entry(deposit.account).or_default();
        *balance = balance.checked_add(deposit.amount)?;
        Some(*balance)
    }
}
