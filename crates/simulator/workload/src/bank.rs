//! The typed state machine of each group on simulated hosts. It has replies, events and timers.

use driftless_sim::random::Random;
use driftless_typed::{App, Context, Events};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const ACCOUNTS: usize = 4;

/// Accounts that may be overdrawn, so their sum is always 0.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Bank {
    balances: [i64; ACCOUNTS],
    /// The transfers since the agreement on version 1.
    #[serde(default)]
    counted: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Transfer {
    from: usize,
    to: usize,
    amount: i64,
    /// A timer makes the transfer after this time.
    delay: Option<Duration>,
    /// It only fills the log.
    memo: String,
}

impl Bank {
    pub(crate) fn is_balanced(&self) -> bool {
        self.balances.iter().sum::<i64>() == 0
    }
}

impl App for Bank {
    type Command = Transfer;
    /// The new balance of the payer, unless the transfer is delayed.
    type Reply = Option<i64>;

    const VERSION: u32 = 1;

    fn apply(&mut self, mut transfer: Transfer, context: &mut Context<Self>) -> Option<i64> {
        if let Some(delay) = transfer.delay.take() {
            context.after(delay, transfer);
            return None;
        }
        self.counted += u64::from(context.version() >= 1);
        self.balances[transfer.from] -= transfer.amount;
        self.balances[transfer.to] += transfer.amount;
        context.emit(transfer.to.to_string(), &self.balances[transfer.to]);
        Some(self.balances[transfer.from])
    }
}

impl Events for Bank {
    /// The new balance of the payee, whose account is the topic.
    type Event = i64;
}

pub(crate) fn draw_command(random: &mut Random) -> Transfer {
    Transfer {
        from: random.below(ACCOUNTS as u64) as usize,
        to: random.below(ACCOUNTS as u64) as usize,
        amount: random.below(1_000_000) as i64,
        delay: random.chance(1, 8).then(|| Duration::from_millis(random.below(3_000))),
        memo: "-".repeat(random.below(400) as usize),
    }
}
