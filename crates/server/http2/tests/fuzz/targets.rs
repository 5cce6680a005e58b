//! Properties that hold for any input.
//!
//! The tests of this package check them with a few thousand inputs; `cargo xtask fuzz` searches for
//! inputs that violate them.

#![allow(unreachable_pub, reason = "the fuzz package includes this file")]

use bytes::Bytes;
use driftless_http2::grpc::{
    Code, Encoding, MessageBuffer, MessageFormat, Status, UnaryBody, parse_timeout, percent_encode,
};
use driftless_http2::hpack::{Decoder, Encoder, ResponseField};
use driftless_http2::{
    Connection, ConnectionError, ErrorCode, Event, Limits, RequestFields, ResponseEnd, StreamKey,
};
use std::time::Instant;

const PREFACE_AND_SETTINGS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const LIMITS: Limits = Limits { streams_max: 8, header_bytes_max: 4096 };

/// A server that responds to every complete request, each time in another way.
struct Server {
    connection: Connection<Path>,
    responses: u32,
    error: Option<ConnectionError>,
    now: Instant,
}

#[derive(Default)]
struct Path(usize);

impl RequestFields for Path {
    fn set_path(&mut self, path: &str) {
        self.0 = path.len();
    }

    fn add(&mut self, _: &[u8], _: &[u8]) {}
}

impl Server {
    fn new(now: Instant) -> Self {
        Self { connection: Connection::new(LIMITS), responses: 0, error: None, now }
    }

    /// Processes complete frames. Returns the rest.
    fn receive<'a>(&mut self, mut input: &'a [u8]) -> &'a [u8] {
        while self.error.is_none() {
            let before = input.len();
            match self.connection.next_event(&mut input, self.now) {
                Ok(None) => return input,
                Ok(Some(event)) => {
                    assert!(input.len() < before, "an event without input");
                    match event {
                        Event::Request { key, is_ended: true, .. }
                        | Event::Data { key, is_ended: true, .. } => self.respond(key),
                        Event::Data { key, bytes, .. } => self.connection.release(key, bytes.len()),
                        Event::Request { .. } | Event::Reset { .. } => {}
                    }
                }
                Err(error) => self.error = Some(error),
            }
            assert!(self.connection.open_streams() <= LIMITS.streams_max as usize);
        }
        &[]
    }

    fn respond(&mut self, key: StreamKey) {
        self.responses += 1;
        let status = Status::new(Code::Unknown, "no");
        match self.responses % 5 {
            0 => self.connection.respond_with_status(key, &status),
            1 => {
                self.connection.start_grpc_response(key);
                self.connection.send_data(key, vec![7; 20_000].into());
                self.connection.end_response(key, ResponseEnd::Status(status));
            }
            2 => self.connection.reset(key, ErrorCode::Cancel),
            3 => {
                self.connection.start_response(key, &[ResponseField::Status(404)]);
                self.connection.send_data(key, Bytes::from_static(b"not found"));
                self.connection.end_response(key, ResponseEnd::Body);
            }
            _ => self.connection.respond(key, Bytes::from_static(b"\0\0\0\0\x01x")),
        }
    }

    fn take_output(&mut self) -> Vec<u8> {
        self.connection.fill_output();
        let output = self.connection.output().to_vec();
        self.connection.advance_output(output.len());
        output
    }
}

/// HTTP/2. The first byte of the input chooses the size of the pieces in which the others arrive: the
/// frames of a client after its settings.
pub fn connection(input: &[u8]) {
    let Some((piece, frames)) = input.split_first() else { return };
    let input = [PREFACE_AND_SETTINGS, frames].concat();
    let now = Instant::now();
    let mut whole = Server::new(now);
    whole.receive(&input);
    let mut pieces = Server::new(now);
    let mut reading = Server::new(now);
    let (mut rest, mut read) = (Vec::new(), Vec::new());
    for piece in input.chunks(usize::from(*piece) + 1) {
        rest.extend_from_slice(piece);
        rest = pieces.receive(&rest).to_vec();
        read.extend(reading.take_output());
    }
    // The size of the pieces has no effect.
    assert_eq!(whole.error, pieces.error);
    let output = whole.take_output();
    assert_eq!(output, pieces.take_output());
    check_output(&output, &input, whole.error);

    // The time at which the client reads affects only the order of the output.
    reading.receive(&input);
    loop {
        let output = reading.take_output();
        if output.is_empty() {
            break;
        }
        read.extend(output);
    }
    assert_eq!(whole.error, reading.error);
    check_output(&read, &input, reading.error);
}

/// How many responses a valid input of [`connection`] gets.
pub fn responses(input: &[u8]) -> Result<u32, ConnectionError> {
    let mut server = Server::new(Instant::now());
    server.receive(&[PREFACE_AND_SETTINGS, &input[1..]].concat());
    server.error.map_or(Ok(server.responses), Err)
}

/// The output consists of complete, valid frames and respects the window of the connection. After an
/// error the last one is GOAWAY.
fn check_output(mut output: &[u8], input: &[u8], error: Option<ConnectionError>) {
    let (mut decoder, mut data_bytes, mut last_kind) = (Decoder::default(), 0, None);
    while let Some((kind, stream, payload)) = next_frame(&mut output) {
        match kind {
            0 => data_bytes += payload.len(),
            1 => {
                let decoded = decoder.decode(payload, |field| assert!(field.is_well_formed));
                assert_eq!(decoded, Ok(()));
            }
            7 => assert!(payload.len() >= 8 && stream == 0),
            3 | 8 => assert_eq!(payload.len(), 4),
            4 => assert!(payload.len().is_multiple_of(6) && stream == 0),
            6 => assert!(payload.len() == 8 && stream == 0),
            _ => panic!("a frame of type {kind} was sent"),
        }
        last_kind = Some((kind, payload.get(4..8).map(<[u8]>::to_vec)));
    }
    assert!(output.is_empty(), "an incomplete frame was sent");
    if let Some(error) = error {
        let code = (error.code as u32).to_be_bytes().to_vec();
        assert_eq!(last_kind, Some((7, Some(code))));
    }
    let mut window = 65_535;
    let mut input = &input[24..];
    while let Some((kind, stream, payload)) = next_frame(&mut input) {
        if let (8, 0, Ok(increment)) = (kind, stream, payload.try_into()) {
            window += (u32::from_be_bytes(increment) & 0x7fff_ffff) as usize;
        }
    }
    assert!(data_bytes <= window, "{data_bytes} bytes exceed a window of {window}");
}

/// Type, stream identifier and payload of the first frame.
fn next_frame<'a>(bytes: &mut &'a [u8]) -> Option<(u8, u32, &'a [u8])> {
    let ([l0, l1, l2, kind, _, stream @ ..], rest) = bytes.split_first_chunk::<9>()?;
    let length = u32::from_be_bytes([0, *l0, *l1, *l2]) as usize;
    let (payload, rest) = rest.split_at_checked(length)?;
    *bytes = rest;
    Some((*kind, u32::from_be_bytes(*stream) & 0x7fff_ffff, payload))
}

/// HPACK. The input is a sequence of header blocks, each after a byte with its length. It is decoded,
/// and used as the value of a field that is encoded.
pub fn hpack(input: &[u8]) {
    let mut decoder = Decoder::default();
    let mut rest = input;
    while let Some((length, blocks)) = rest.split_first() {
        let (block, next) = blocks.split_at(usize::from(*length).min(blocks.len()));
        rest = next;
        let mut bytes = 0;
        if decoder.decode(block, |field| bytes += field.list_bytes()).is_err() {
            break;
        }
        // A byte refers to at most one field, which is not larger than the table or the block.
        assert!(bytes <= block.len() * (4096 + 2 * block.len() + 32));
    }

    let (mut encoder, mut decoder) = (Encoder::default(), Decoder::default());
    for value in input.chunks(200) {
        encoder.set_table_bytes_max(u32::from(value[0]) * 20);
        let fields = [
            ResponseField::Status(100 + u16::from(value[0])),
            ResponseField::GrpcContentType,
            ResponseField::Other("x", value),
            ResponseField::GrpcStatusOk,
        ];
        let mut block = Vec::new();
        encoder.encode(&fields, &mut block);
        let mut decoded = Vec::new();
        let mut take = |name: &[u8], value: &[u8]| decoded.push((name.to_vec(), value.to_vec()));
        assert_eq!(decoder.decode(&block, |field| take(field.name, field.value)), Ok(()));
        let status = (100 + u16::from(value[0])).to_string();
        let expected: [(&[u8], &[u8]); 4] = [
            (b":status", status.as_bytes()),
            (b"content-type", b"application/grpc"),
            (b"x", value),
            (b"grpc-status", b"0"),
        ];
        assert_eq!(decoded, expected.map(|(name, value)| (name.to_vec(), value.to_vec())));
    }
}

/// gRPC. The first byte of the input chooses the encoding and the size of the pieces in which the others
/// arrive: the body of a request.
pub fn grpc(input: &[u8]) {
    let Some((first, body)) = input.split_first() else { return };
    let encoding = [Encoding::Identity, Encoding::Gzip, Encoding::Unknown][usize::from(first % 3)];
    let piece_bytes = usize::from(first / 3) + 1;
    let format = MessageFormat::new(encoding, 10_000);

    let mut unary = UnaryBody::new(format);
    let mut message = Ok(None);
    for piece in body.chunks(piece_bytes) {
        message = unary.push(piece, false);
        if message.is_err() {
            break;
        }
    }
    let message = message.and_then(|_| unary.push(&[], true)).ok().flatten();
    assert_eq!(message, format.unframe_unary(body).ok());

    let messages = messages(format, body, piece_bytes);
    assert_eq!(messages, self::messages(format, body, body.len().max(1)));
    assert!(messages.iter().all(|message| message.len() <= 10_000));

    parse_timeout(body);
    let text = percent_encode(&String::from_utf8_lossy(body));
    assert!(text.iter().all(|byte| (b' '..=b'~').contains(byte)));
}

/// The messages of a body up to the first invalid one.
fn messages(format: MessageFormat, body: &[u8], piece_bytes: usize) -> Vec<Bytes> {
    let mut buffer = MessageBuffer::new(format);
    let mut messages = Vec::new();
    for piece in body.chunks(piece_bytes) {
        buffer.push(Bytes::copy_from_slice(piece));
        loop {
            match buffer.next_message() {
                Ok(Some(message)) => messages.push(message),
                Ok(None) => break,
                Err(_) => return messages,
            }
        }
    }
    messages
}

/// Valid inputs for [`connection`], to begin with.
pub fn connection_seeds() -> Vec<Vec<u8>> {
    let request: &[(&str, &str)] = &[
        (":method", "POST"),
        (":scheme", "http"),
        (":path", "/service/method"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ];
    let fields: Vec<ResponseField<'_>> =
        request.iter().map(|(name, value)| ResponseField::Other(name, value.as_bytes())).collect();
    let mut block = Vec::new();
    Encoder::default().encode(&fields, &mut block);
    // `GET /` with Huffman coding and a new entry of the dynamic table.
    let short_block = b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
    let message = b"\0\0\0\0\x01m";

    let mut all = Vec::new();
    // Calls, in one and in several frames, and with trailers.
    put_frame(&mut all, 1, 4, 1, &block);
    put_frame(&mut all, 0, 1, 1, message);
    put_frame(&mut all, 1, 5, 3, short_block);
    put_frame(&mut all, 1, 0x20, 5, &[&[0, 0, 0, 0, 1][..], &block[..9]].concat());
    put_frame(&mut all, 9, 4, 5, &block[9..]);
    put_frame(&mut all, 0, 8, 5, b"\x03\0\0\0\0\x01\0\0\0");
    put_frame(&mut all, 0, 0, 5, b"m");
    put_frame(&mut all, 1, 5, 5, b"\0\x07trailer\x01x");
    // Flow control and settings.
    put_frame(&mut all, 4, 0, 0, b"\0\x04\0\0\0\x64\0\x01\0\0\0\x5a\0\x02\0\0\0\0");
    put_frame(&mut all, 4, 1, 0, b"");
    put_frame(&mut all, 8, 0, 0, &[0, 1, 0, 0]);
    put_frame(&mut all, 8, 0, 1, &[0, 0, 1, 0]);
    // A cancelled call, and frames that are ignored.
    put_frame(&mut all, 1, 4, 7, &block);
    put_frame(&mut all, 3, 0, 7, &[0, 0, 0, 8]);
    put_frame(&mut all, 6, 0, 0, b"12345678");
    put_frame(&mut all, 2, 0, 9, &[0; 5]);
    put_frame(&mut all, 0x99, 0x99, 9, b"unknown");
    put_frame(&mut all, 7, 0, 0, b"\0\0\0\0\0\0\0\0bye");

    let mut calls = vec![3];
    for stream in 0..10 {
        put_frame(&mut calls, 1, 4, 1 + 2 * stream, &block);
        put_frame(&mut calls, 0, 1, 1 + 2 * stream, message);
    }
    vec![[&[255], &all[..]].concat(), [&[0], &all[..]].concat(), calls]
}

fn put_frame(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    out.extend(&(payload.len() as u32).to_be_bytes()[1..]);
    out.extend([kind, flags]);
    out.extend(stream.to_be_bytes());
    out.extend_from_slice(payload);
}

/// Valid inputs for [`hpack`], to begin with.
pub fn hpack_seeds() -> Vec<Vec<u8>> {
    vec![
        // The first two requests of RFC 7541, appendix C.4.
        b"\x11\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff\
          \x0c\x82\x86\x84\xbe\x58\x86\xa8\xeb\x10\x64\x9c\xbf"
            .to_vec(),
        b"\x0e\x3f\x45\x40\x01a\x01b\x00\x01c\x01d\xbe\x10\x00".to_vec(),
    ]
}

/// Valid inputs for [`grpc`], to begin with.
pub fn grpc_seeds() -> Vec<Vec<u8>> {
    // `hello` in a gzip member with a stored block.
    let gzip = b"\x1f\x8b\x08\0\0\0\0\0\0\xff\x01\x05\0\xfa\xffhello\x86\xa6\x10\x36\x05\0\0\0";
    vec![
        b"\0\0\0\0\0\x05hello".to_vec(),
        b"\x03\0\0\0\0\x01a\0\0\0\0\0\0\0\0\0\x02bc".to_vec(),
        [&[4, 1, 0, 0, 0, gzip.len() as u8], &gzip[..]].concat(),
        b"\x0210S".to_vec(),
    ]
}
