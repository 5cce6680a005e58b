//! Names of the first release, for programs that were written against it.

use crate::hello::DiskOrigin;
use crate::peer_address::PeerAddress;
use crate::repair_reply::RepairReply;

/// The former name of [`PeerAddress`].
#[doc(hidden)]
#[deprecated(note = "renamed to `PeerAddress`")]
pub type Contact = PeerAddress;

/// The former name of [`RepairReply`].
#[doc(hidden)]
#[deprecated(note = "renamed to `RepairReply`")]
pub type Given = RepairReply;

/// The former name of [`DiskOrigin`].
#[doc(hidden)]
#[deprecated(note = "renamed to `DiskOrigin`")]
pub type Standing = DiskOrigin;

// Re-exports, because a type alias cannot be used as a constructor.
#[doc(hidden)]
pub use crate::bootstrap_id::BootstrapId as Founding;
#[doc(hidden)]
pub use crate::hello::BootHistory as Lives;
