//! Programs as users of a release wrote them. They must compile and run with every later
//! version, so they are not changed: what they use keeps its name, its fields and its meaning.
//! See `tests/`.
