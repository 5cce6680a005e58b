//! Procedural macros share the build dependencies, and Cargo warns of one that no script uses.

use syn as _;

fn main() {}
