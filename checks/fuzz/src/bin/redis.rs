//! The requests of `examples/redis`.

#![no_main]

use bytes::{Bytes, BytesMut};
use driftless_fuzz::redis::{Limits, Parser, ProtocolError, encode};

const LIMITS: Limits = Limits { bytes: 300, arguments: 20 };

/// The requests in input that arrives in pieces of this size, and the error after them.
fn parse(
    input: &[u8],
    piece_bytes: usize,
    limits: Limits,
) -> (Vec<Vec<Bytes>>, Option<ProtocolError>) {
    let (mut parser, mut buffer, mut requests) = (Parser::default(), BytesMut::new(), Vec::new());
    for piece in input.chunks(piece_bytes) {
        buffer.extend_from_slice(piece);
        loop {
            match parser.next(&mut buffer, limits) {
                Ok(Some(request)) => requests.push(request),
                Ok(None) => break,
                Err(error) => return (requests, Some(error)),
            }
        }
        assert!(buffer.len() < limits.bytes + 30, "an incomplete request is within the limit");
    }
    (requests, None)
}

libfuzzer_sys::fuzz_target!(
    init: driftless_fuzz::write_seeds(&[
        b"*2\r\n$3\r\nGET\r\n$1\r\na\r\n*0\r\n*-1\r\n".to_vec(),
        b"SET \"a\\x41\\n\" 'b\\'c'\r\n\nPING\n".to_vec(),
    ]),
    |input: &[u8]| {
        let whole = parse(input, usize::MAX, LIMITS);
        assert_eq!(parse(input, 1, LIMITS), whole);
        let mut encoded = Vec::new();
        for request in &whole.0 {
            assert!((1..=LIMITS.arguments).contains(&request.len()));
            encode(request, &mut encoded);
        }
        assert_eq!(parse(&encoded, 7, Limits::AUTHENTICATED), (whole.0, None));
    }
);
