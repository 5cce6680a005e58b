//! A client without a socket tests the connection.

mod receive;
mod send;

use crate::connection::{Connection, Event, Limits};
use crate::frame::{self, ErrorCode, FrameHeader, flag, kind, setting};
use crate::hpack::{Decoder, Encoder, ResponseField};
use crate::request::RequestFields;
use bytes::Bytes;
use std::time::Instant;

const LIMITS: Limits = Limits { streams_max: 8, header_bytes_max: 4096 };

/// The path of a request.
#[derive(Debug, Default)]
struct Path(String);

impl RequestFields for Path {
    fn set_path(&mut self, path: &str) {
        self.0 = path.to_owned();
    }

    fn add(&mut self, _: &[u8], _: &[u8]) {}
}

/// A frame that the client received.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Frame {
    Headers { stream: u32, fields: String, is_end: bool },
    Data { stream: u32, bytes: Vec<u8>, is_end: bool },
    Reset { stream: u32, code: u32 },
    GoAway { last_stream: u32, code: u32 },
    Ping { is_ack: bool, payload: Vec<u8> },
    Window { stream: u32, increment: u32 },
    Settings { is_ack: bool },
}

/// A client and the connection under test.
struct Client {
    connection: Connection<Path>,
    now: Instant,
    encoder: Encoder,
    decoder: Decoder,
    /// Bytes that the client has sent and the connection has not received.
    sent: Vec<u8>,
    /// The events of the connection: `+key` for a request, `key:bytes` for data, both followed by `.`
    /// if the request has ended, and `-key` for a reset.
    events: Vec<String>,
}

impl Client {
    fn new() -> Self {
        Self::with(LIMITS, &[])
    }

    /// A client with these settings.
    fn with(limits: Limits, settings: &[(u16, u32)]) -> Self {
        let mut client = Self::without_preface(limits);
        client.sent.extend_from_slice(frame::PREFACE);
        frame::put_settings(&mut client.sent, settings);
        let frames = client.frames();
        assert_eq!(frames.last(), Some(&Frame::Settings { is_ack: true }), "{frames:?}");
        client
    }

    /// A client that has not sent any data.
    fn without_preface(limits: Limits) -> Self {
        Self {
            connection: Connection::new(limits),
            now: Instant::now(),
            encoder: Encoder::default(),
            decoder: Decoder::default(),
            sent: Vec::new(),
            events: Vec::new(),
        }
    }

    fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) -> &mut Self {
        self.sent.extend(frame_of(kind, flags, stream, payload));
        self
    }

    /// Sends the headers of a request.
    fn head(&mut self, stream: u32, flags: u8, fields: &[(&'static str, &str)]) -> &mut Self {
        let block = self.block(fields);
        self.send(kind::HEADERS, flag::END_HEADERS | flags, stream, &block)
    }

    fn block(&mut self, fields: &[(&'static str, &str)]) -> Vec<u8> {
        let fields: Vec<ResponseField<'_>> = fields
            .iter()
            .map(|(name, value)| ResponseField::Other(name, value.as_bytes()))
            .collect();
        let mut block = Vec::new();
        self.encoder.encode(&fields, &mut block);
        block
    }

    /// Sends a complete unary call.
    fn call(&mut self, stream: u32) -> &mut Self {
        self.head(stream, 0, CALL);
        self.send(kind::DATA, flag::END_STREAM, stream, b"\0\0\0\0\x01m")
    }

    /// Passes everything that was sent to the connection.
    fn deliver(&mut self) {
        let sent = std::mem::take(&mut self.sent);
        let mut input = &sent[..];
        while let Ok(Some(event)) = self.connection.next_event(&mut input, self.now) {
            self.events.push(match event {
                Event::Request { key, head, is_ended } => {
                    assert_eq!(head.is_grpc, head.fields.0 == "/etcdserverpb.KV/Range");
                    format!("+{key}{}", if is_ended { "." } else { "" })
                }
                Event::Data { key, bytes, is_ended } => {
                    format!("{key}:{}{}", bytes.len(), if is_ended { "." } else { "" })
                }
                Event::Reset { key } => format!("-{key}"),
            });
        }
    }

    /// The events since the last call.
    fn events(&mut self) -> String {
        self.deliver();
        std::mem::take(&mut self.events).join(" ")
    }

    /// The frames that the client receives in response.
    fn frames(&mut self) -> Vec<Frame> {
        self.deliver();
        let mut frames = Vec::new();
        loop {
            self.connection.fill_output();
            let output = self.connection.output.unsent().to_vec();
            if output.is_empty() {
                return frames;
            }
            self.connection.output.advance(output.len());
            frames.extend(parse_frames(&output, &mut self.decoder));
        }
    }
}

const CALL: &[(&str, &str)] = &[
    (":method", "POST"),
    (":scheme", "http"),
    (":path", "/etcdserverpb.KV/Range"),
    (":authority", "localhost"),
    ("content-type", "application/grpc"),
    ("te", "trailers"),
];

fn frame_of(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    frame::put_header(&mut out, payload.len(), kind, flags, stream);
    out.extend_from_slice(payload);
    out
}

/// Parses the output of the connection, which must consist of valid, complete frames.
fn parse_frames(mut output: &[u8], decoder: &mut Decoder) -> Vec<Frame> {
    let mut frames = Vec::new();
    while let Some((header, rest)) = output.split_first_chunk() {
        let header = FrameHeader::parse(header);
        let (payload, rest) = rest.split_at(header.length);
        output = rest;
        let stream = header.stream;
        let is_end = header.has(flag::END_STREAM);
        let number = |at: usize| u32::from_be_bytes(payload[at..at + 4].try_into().unwrap());
        frames.push(match header.kind {
            kind::HEADERS => {
                assert!(header.has(flag::END_HEADERS));
                let mut fields = Vec::new();
                let text = |text: &[u8]| String::from_utf8(text.to_vec()).unwrap();
                let decoded = decoder.decode(payload, |field| {
                    assert!(field.is_well_formed);
                    fields.push(format!("{}={}", text(field.name), text(field.value)));
                });
                decoded.unwrap();
                Frame::Headers { stream, fields: fields.join(" "), is_end }
            }
            kind::DATA => Frame::Data { stream, bytes: payload.to_vec(), is_end },
            kind::RST_STREAM => Frame::Reset { stream, code: number(0) },
            kind::GOAWAY => Frame::GoAway { last_stream: number(0), code: number(4) },
            kind::PING => Frame::Ping { is_ack: is_end, payload: payload.to_vec() },
            kind::WINDOW_UPDATE => Frame::Window { stream, increment: number(0) },
            kind::SETTINGS => Frame::Settings { is_ack: is_end },
            other => panic!("a frame of kind {other} was sent"),
        });
    }
    assert!(output.is_empty(), "an incomplete frame was sent");
    frames
}

fn headers(stream: u32, fields: &str, is_end: bool) -> Frame {
    Frame::Headers { stream, fields: fields.into(), is_end }
}

fn reset(stream: u32, code: ErrorCode) -> Frame {
    Frame::Reset { stream, code: code as u32 }
}
