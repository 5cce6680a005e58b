//! For development: lets `cargo run` and `cargo test --workspace` share one build.
//!
//! Cargo compiles a dependency, and all packages that use it, once for each set of features. This
//! package is a default member of the workspace, so the command gets the features that the tests
//! need. `cargo xtask readme` checks that none is missing. `cargo install` and the release do not
//! include this package.

use {driftless_checker as _, driftless_server as _, hdrhistogram as _};
