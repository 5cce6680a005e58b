//! Whether a node shares its process with the nodes of other groups, and what its host has told it.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sharing {
    /// The node has the memory that its options allow, and detects a pause by a missed deadline.
    Alone,
    /// The node is one of many on a host.
    OnHost {
        /// Its share of the host's memory for waiting entries.
        pending_bytes_max: usize,
        /// Whether the host was paused since the node's last event. A host skips the deadlines of a
        /// node that waits for a quorum, so a missed deadline proves no pause.
        was_paused: bool,
        /// Whether the connection to another host waits for the disk.
        has_waiting_handshake: bool,
    },
}

impl Sharing {
    pub(crate) fn is_alone(self) -> bool {
        self == Self::Alone
    }

    /// The host's limit for the waiting entries of this node, if there is one.
    pub(crate) fn pending_bytes_max(self) -> Option<usize> {
        match self {
            Self::Alone => None,
            Self::OnHost { pending_bytes_max, .. } => Some(pending_bytes_max),
        }
    }

    pub(crate) fn limit_pending(&mut self, bytes_max: usize) {
        if let Self::OnHost { pending_bytes_max, .. } = self {
            *pending_bytes_max = bytes_max;
        }
    }

    pub(crate) fn has_waiting_handshake(self) -> bool {
        matches!(self, Self::OnHost { has_waiting_handshake: true, .. })
    }

    pub(crate) fn set_waiting_handshake(&mut self, is_waiting: bool) {
        if let Self::OnHost { has_waiting_handshake, .. } = self {
            *has_waiting_handshake = is_waiting;
        }
    }

    pub(crate) fn note_pause(&mut self) {
        if let Self::OnHost { was_paused, .. } = self {
            *was_paused = true;
        }
    }

    /// Whether the host was paused since the previous call. `None` if the node detects pauses itself.
    pub(crate) fn take_pause(&mut self) -> Option<bool> {
        match self {
            Self::Alone => None,
            Self::OnHost { was_paused, .. } => Some(std::mem::take(was_paused)),
        }
    }
}
