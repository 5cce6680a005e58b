//! Names of earlier releases, for programs that still use them.

use crate::CachedEntries;

/// The former name of [`CachedEntries`].
#[deprecated(note = "renamed to `CachedEntries`")]
pub type Stretch<'a> = CachedEntries<'a>;
