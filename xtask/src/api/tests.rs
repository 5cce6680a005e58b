//! Mistakes in a schema, and the conversion of names.

use super::schema::{Schema, camel_case, snake_case};

#[test]
fn mistakes_in_the_schema_are_refused() {
    for (text, expected) in [
        ("message A\n 2 a bool\n 2 b bool", "line 3"),
        ("message A\n 1 a case bool", "line 2"),
        ("message A\n oneof a\n oneof b", "line 3"),
        ("message A secrets", "line 1"),
        ("enum A\n 1 B", "line 2"),
        ("message A\n 1 a B", "unknown type B"),
        ("message A\nservice s S\n C A => A", "line 3"),
        ("message A\nservice s S\n C A -> B", "unknown type B"),
        ("message A\nservice s S\n C A -> A c\n D A -> A c", "the route c"),
    ] {
        let error = Schema::parse(text).err().unwrap();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn rust_names_follow_from_the_names_on_the_wire() {
    assert_eq!(["ID", "peerURLs", "range_end"].map(snake_case), ["id", "peer_urls", "range_end"]);
    assert_eq!(["NOT_EQUAL", "HashKV"].map(camel_case), ["NotEqual", "HashKv"]);
}
