//! Elections before the election timeout has passed. Beyond Figure 2.
//!
//! The election timeout prevents a member from deposing a leader only because it missed some
//! messages. If members run a pre-vote first (thesis §9.6), and refuse votes while they hear
//! from their leader (§4.2.3), an early attempt is harmless. So a restarted member starts a
//! pre-vote at once, and so does a leader that has lost its quorum. A member whose pre-vote failed
//! retries soon, at growing intervals.

use crate::server_state::ServerState;
use crate::types::{Config, Moment, Time};

/// After this many failed attempts in a row, a member waits for the whole election timeout.
const EARLY_TRIES: u8 = 4;

impl Config {
    /// Whether an early attempt to be elected is harmless.
    pub(crate) fn may_campaign_early(&self) -> bool {
        self.pre_vote && self.check_quorum
    }

    /// When a member that has just started begins its first election, unless it hears from a
    /// leader. With `promised`, it may have promised a leader to wait for a whole election
    /// timeout.
    pub(crate) fn draw_first_deadline(&self, moment: Moment, promised: bool) -> Time {
        // Rule EE.1: a restarted member starts a pre-vote at once.
        if self.may_campaign_early() && !promised {
            self.draw_short_deadline(moment)
        } else {
            self.draw_election_deadline(moment)
        }
    }

    /// When a leader that has lost its quorum begins an election. After packet loss, its delayed
    /// heartbeats still arrive. The followers then refuse all other candidates for a whole election
    /// timeout, but grant its own request. A leader of a higher rank must not use that advantage.
    pub(crate) fn draw_deadline_after_quorum_loss(&self, moment: Moment) -> Time {
        let whole = self.draw_election_deadline(moment);
        if !self.may_campaign_early() || self.election_rank > 0 {
            return whole;
        }
        // Rule EE.4: a leader that steps down for lack of a quorum starts a pre-vote at once.
        self.draw_short_deadline(moment).min(whole)
    }

    /// When a member begins its next election after `tries` failed attempts. The intervals
    /// double, because responses take time on a slow network.
    pub(crate) fn draw_next_deadline(&self, moment: Moment, tries: u8) -> Time {
        let whole = self.draw_election_deadline(moment);
        if !self.may_campaign_early() || tries >= EARLY_TRIES {
            return whole;
        }
        // Rule EE.2: a failed pre-vote is repeated at growing intervals. It may have failed because
        // of a leader that was not known to be down yet.
        let pause = (self.election_timeout_us / 20) << tries;
        self.draw_short_deadline(moment).after(pause).min(whole)
    }
}

impl ServerState {
    /// When a candidate that cannot win begins its next election. If the previous term had no leader either, a
    /// message probably takes longer than the short random time, so the candidates draw from a whole timeout.
    pub(crate) fn draw_deadline_after_split_vote(&self, moment: Moment) -> Time {
        let is_first = self.hard_state.current_term == self.log_terms.last().term.next();
        let spread_us = if is_first { 0 } else { self.config.election_timeout_us };
        self.config.draw_next_deadline(moment, 0).after(moment.random % spread_us.saturating_add(1))
    }
}
