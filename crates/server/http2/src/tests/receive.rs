//! The reactions to invalid input that RFC 9113 requires, by section.

use super::*;
use std::time::Duration;

/// The required reaction.
#[derive(Debug, PartialEq, Eq)]
enum Reaction {
    /// GOAWAY with this code.
    Connection(ErrorCode),
    /// RST_STREAM with this code; the connection stays open.
    Stream(u32, ErrorCode),
    /// None: the input is valid or ignored.
    Valid,
}
use ErrorCode::{
    CompressionError, EnhanceYourCalm, FlowControlError, FrameSizeError, ProtocolError,
    RefusedStream, StreamClosed,
};
use Reaction::{Connection as Fatal, Stream, Valid};

/// Sends something on a new connection and checks the reaction, and that the next call is served unless
/// the connection has failed.
#[track_caller]
fn check(section: &str, reaction: &Reaction, send: impl FnOnce(&mut Client)) {
    let mut client = Client::new();
    send(&mut client);
    let frames = client.frames();
    let code = |found: &Frame| match found {
        Frame::GoAway { code, .. } => Some((0, *code)),
        Frame::Reset { stream, code } => Some((*stream, *code)),
        _ => None,
    };
    let found: Vec<(u32, u32)> = frames.iter().filter_map(code).collect();
    let expected = match reaction {
        Fatal(code) => vec![(0, *code as u32)],
        Stream(stream, code) => vec![(*stream, *code as u32)],
        Valid => vec![],
    };
    assert_eq!(found, expected, "{section}");
    if !matches!(reaction, Fatal(_)) {
        client.events();
        client.call(1_001);
        let events = client.events();
        assert!(events.ends_with(":6."), "{section}: {events}");
    }
}

const POST: [(&str, &str); 3] =
    [(":method", "POST"), (":scheme", "http"), (":path", "/etcdserverpb.KV/Range")];

#[test]
fn section_3_4_the_preface() {
    for wrong in ["GET / HTTP/1.1\r\n\r\n", "PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n", "PRI * HTTP/2.1"] {
        let mut client = Client::without_preface(LIMITS);
        client.sent.extend_from_slice(wrong.as_bytes());
        let frames = client.frames();
        let code = ProtocolError as u32;
        assert_eq!(frames.last(), Some(&Frame::GoAway { last_stream: 0, code }), "{wrong}");
    }
    let mut client = Client::without_preface(LIMITS);
    client.sent.extend_from_slice(frame::PREFACE);
    client.send(kind::PING, 0, 0, &[0; 8]);
    let code = ProtocolError as u32;
    assert_eq!(client.frames().last(), Some(&Frame::GoAway { last_stream: 0, code }));
}

#[test]
fn section_4_frames_and_header_blocks() {
    check("4.1 unknown kinds are ignored", &Valid, |client| {
        client.send(0x16, 0xff, 0, b"whatever").send(0xff, 0, 77, b"");
    });
    check("4.1 unknown flags and the reserved bit are ignored", &Valid, |client| {
        client.send(kind::PING, 0xf2, 1 << 31, &[0; 8]);
    });
    check("4.2 a frame beyond SETTINGS_MAX_FRAME_SIZE", &Fatal(FrameSizeError), |client| {
        client.call(1).send(kind::DATA, 0, 1, &vec![0; 16_385]);
    });
    check(
        "4.2 a frame of an unknown kind beyond SETTINGS_MAX_FRAME_SIZE",
        &Fatal(FrameSizeError),
        |client| {
            client.send(0x16, 0, 0, &vec![0; 16_385]);
        },
    );
    check("4.3 a header block that cannot be decoded", &Fatal(CompressionError), |client| {
        client.send(kind::HEADERS, flag::END_HEADERS, 1, &[0x80]);
    });
    check("4.3 trailers that cannot be decoded", &Fatal(CompressionError), |client| {
        client.head(1, 0, CALL).send(kind::HEADERS, flag::END_HEADERS | 1, 1, &[0xff, 0xff]);
    });
    for (kind, stream) in [(kind::DATA, 1), (kind::PING, 0), (0x16, 1), (kind::HEADERS, 3)] {
        check("4.3 no other frame within a header block", &Fatal(ProtocolError), |client| {
            client.send(kind::HEADERS, 0, 1, &[0x83]).send(kind, 0, stream, &[0; 8]);
        });
    }
}

#[test]
fn section_5_1_the_states_of_streams() {
    for kind in [kind::DATA, kind::RST_STREAM, kind::WINDOW_UPDATE] {
        check("idle: only HEADERS and PRIORITY are allowed", &Fatal(ProtocolError), |client| {
            client.send(kind, 0, 1, &[0, 0, 0, 1]);
        });
    }
    check("idle: PRIORITY", &Valid, |client| {
        client.send(kind::PRIORITY, 0, 5, &[0; 5]);
    });
    check("half closed (remote): DATA", &Stream(1, StreamClosed), |client| {
        client.call(1).send(kind::DATA, 0, 1, b"more");
    });
    check("half closed (remote): HEADERS", &Stream(1, StreamClosed), |client| {
        client.call(1).head(1, flag::END_STREAM, &[]);
    });
    check("half closed (remote): WINDOW_UPDATE, PRIORITY, RST_STREAM", &Valid, |client| {
        client
            .call(1)
            .send(kind::WINDOW_UPDATE, 0, 1, &[0, 0, 0, 1])
            .send(kind::PRIORITY, 0, 1, &[0; 5])
            .send(kind::RST_STREAM, 0, 1, &[0, 0, 0, 8]);
    });
    check("closed by the peer: DATA", &Stream(1, StreamClosed), |client| {
        client.call(1).send(kind::RST_STREAM, 0, 1, &[0; 4]).send(kind::DATA, 0, 1, b"more");
    });
    check("closed by the peer: HEADERS", &Fatal(StreamClosed), |client| {
        client.call(1).send(kind::RST_STREAM, 0, 1, &[0; 4]).head(1, 1, &[]);
    });
    check("closed by the server: late frames are ignored", &Stream(1, ProtocolError), |client| {
        client
            .head(1, 0, &[(":method", "POST")])
            .send(kind::DATA, 0, 1, b"late")
            .send(kind::WINDOW_UPDATE, 0, 1, &[0, 0, 0, 1])
            .send(kind::RST_STREAM, 0, 1, &[0; 4])
            .head(1, flag::END_STREAM, &[("late", "too")]);
    });
    check(
        "5.1.1 a client opens a stream with an even identifier",
        &Fatal(ProtocolError),
        |client| {
            client.head(2, 0, CALL);
        },
    );
    check("5.1.1 HEADERS on the connection", &Fatal(ProtocolError), |client| {
        client.head(0, 0, CALL);
    });
    check("5.1.1 a stream with a lower identifier", &Fatal(StreamClosed), |client| {
        client.call(5).call(3);
    });
    check("5.1.1 identifiers may be skipped", &Valid, |client| {
        client.call(5).call(77);
    });
    check(
        "5.1.2 streams beyond SETTINGS_MAX_CONCURRENT_STREAMS",
        &Stream(17, RefusedStream),
        |client| {
            for stream in 0..9 {
                client.call(1 + 2 * stream);
            }
            client.send(kind::RST_STREAM, 0, 1, &[0; 4]);
        },
    );
}

#[test]
fn section_6_1_to_6_4() {
    check("6.1 DATA on the connection", &Fatal(ProtocolError), |client| {
        client.send(kind::DATA, 0, 0, b"");
    });
    check("6.1 padding longer than its frame", &Fatal(ProtocolError), |client| {
        client.head(1, 0, CALL).send(kind::DATA, flag::PADDED, 1, &[3, 0, 0]);
    });
    check("6.1 padding", &Valid, |client| {
        client.head(1, 0, CALL).send(kind::DATA, flag::PADDED | 1, 1, &[2, b'm', 0, 0]);
    });
    check("6.2 padding longer than its frame", &Fatal(ProtocolError), |client| {
        client.send(kind::HEADERS, flag::PADDED | flag::END_HEADERS, 1, &[9, 0x82]);
    });
    check("6.2 HEADERS that are too short for the priority", &Fatal(FrameSizeError), |client| {
        client.send(kind::HEADERS, flag::PRIORITY | flag::END_HEADERS, 1, &[0; 4]);
    });
    check("6.2 padding and priority", &Valid, |client| {
        let block = [&[2, 0, 0, 0, 0, 16][..], &client.block(CALL), &[0, 0]].concat();
        client.send(kind::HEADERS, flag::PADDED | flag::PRIORITY | flag::END_HEADERS, 1, &block);
    });
    check("6.3 PRIORITY of the connection", &Fatal(ProtocolError), |client| {
        client.send(kind::PRIORITY, 0, 0, &[0; 5]);
    });
    check("6.3 PRIORITY has five bytes", &Fatal(FrameSizeError), |client| {
        client.send(kind::PRIORITY, 0, 1, &[0; 4]);
    });
    check("6.4 RST_STREAM of the connection", &Fatal(ProtocolError), |client| {
        client.send(kind::RST_STREAM, 0, 0, &[0; 4]);
    });
    check("6.4 RST_STREAM has four bytes", &Fatal(FrameSizeError), |client| {
        client.call(1).send(kind::RST_STREAM, 0, 1, &[0; 3]);
    });
}

fn settings(settings: &[(u16, u32)]) -> Vec<u8> {
    let mut out = Vec::new();
    frame::put_settings(&mut out, settings);
    out.split_off(frame::HEADER_BYTES)
}

#[test]
fn section_6_5_settings() {
    check("SETTINGS on a stream", &Fatal(ProtocolError), |client| {
        client.send(kind::SETTINGS, 0, 1, &[]);
    });
    check("an acknowledgement with a payload", &Fatal(FrameSizeError), |client| {
        client.send(kind::SETTINGS, flag::ACK, 0, &[0; 6]);
    });
    check("a length that is not a multiple of six", &Fatal(FrameSizeError), |client| {
        client.send(kind::SETTINGS, 0, 0, &[0; 5]);
    });
    for (name, value, reaction) in [
        (setting::ENABLE_PUSH, 2, Fatal(ProtocolError)),
        (setting::ENABLE_PUSH, 1, Valid),
        (setting::INITIAL_WINDOW_SIZE, 1 << 31, Fatal(FlowControlError)),
        (setting::INITIAL_WINDOW_SIZE, (1 << 31) - 1, Valid),
        (setting::MAX_FRAME_SIZE, 16_383, Fatal(ProtocolError)),
        (setting::MAX_FRAME_SIZE, 1 << 24, Fatal(ProtocolError)),
        (setting::MAX_FRAME_SIZE, (1 << 24) - 1, Valid),
        (setting::HEADER_TABLE_SIZE, u32::MAX, Valid),
        (0x4444, u32::MAX, Valid),
    ] {
        check(&format!("setting {name} to {value}"), &reaction, |client| {
            client.send(kind::SETTINGS, 0, 0, &settings(&[(name, value)]));
        });
    }
    check(
        "6.9.2 windows of open streams exceed their maximum",
        &Fatal(FlowControlError),
        |client| {
            client.call(1).send(kind::WINDOW_UPDATE, 0, 1, &[0, 0, 0, 1]).send(
                kind::SETTINGS,
                0,
                0,
                &settings(&[(setting::INITIAL_WINDOW_SIZE, (1 << 31) - 1)]),
            );
        },
    );
}

#[test]
fn section_6_6_to_6_10() {
    check("6.6 clients do not push", &Fatal(ProtocolError), |client| {
        client.call(1).send(kind::PUSH_PROMISE, flag::END_HEADERS, 1, &[0, 0, 0, 2]);
    });
    check("6.7 PING on a stream", &Fatal(ProtocolError), |client| {
        client.send(kind::PING, 0, 1, &[0; 8]);
    });
    check("6.7 PING has eight bytes", &Fatal(FrameSizeError), |client| {
        client.send(kind::PING, 0, 0, &[0; 7]);
    });
    check("6.8 GOAWAY on a stream", &Fatal(ProtocolError), |client| {
        client.send(kind::GOAWAY, 0, 1, &[0; 8]);
    });
    check("6.8 GOAWAY has eight bytes or more", &Fatal(FrameSizeError), |client| {
        client.send(kind::GOAWAY, 0, 0, &[0; 7]);
    });
    check("6.9 WINDOW_UPDATE has four bytes", &Fatal(FrameSizeError), |client| {
        client.send(kind::WINDOW_UPDATE, 0, 0, &[0; 3]);
    });
    check("6.9 an increment of 0 on the connection", &Fatal(ProtocolError), |client| {
        client.send(kind::WINDOW_UPDATE, 0, 0, &[0x80, 0, 0, 0]);
    });
    check("6.9 an increment of 0 on a stream", &Stream(1, ProtocolError), |client| {
        client.call(1).send(kind::WINDOW_UPDATE, 0, 1, &[0; 4]);
    });
    check(
        "6.9.1 the window of the connection exceeds its maximum",
        &Fatal(FlowControlError),
        |client| {
            client.send(kind::WINDOW_UPDATE, 0, 0, &[0x7f, 0xff, 0xff, 0xff]);
        },
    );
    check(
        "6.9.1 the window of a stream exceeds its maximum",
        &Stream(1, FlowControlError),
        |client| {
            client.call(1).send(kind::WINDOW_UPDATE, 0, 1, &[0x7f, 0xff, 0xff, 0xff]);
        },
    );
    check("6.10 CONTINUATION without HEADERS", &Fatal(ProtocolError), |client| {
        client.call(1).send(kind::CONTINUATION, flag::END_HEADERS, 1, &[]);
    });
    check("6.10 CONTINUATION on another stream", &Fatal(ProtocolError), |client| {
        client.send(kind::HEADERS, 0, 1, &[0x83]).send(kind::CONTINUATION, 4, 3, &[]);
    });
    check("6.10 a header block in several frames", &Valid, |client| {
        let block = client.block(CALL);
        client.send(kind::HEADERS, 0, 1, &block[..1]).send(kind::CONTINUATION, 0, 1, &[]);
        client.send(kind::CONTINUATION, flag::END_HEADERS, 1, &block[1..]);
    });
}

#[test]
fn section_6_9_exceeded_windows() {
    check("6.9 DATA beyond the window of the stream", &Stream(1, FlowControlError), |client| {
        client.head(1, 0, CALL);
        for _ in 0..65 {
            client.send(kind::DATA, 0, 1, &[0; 16_384]);
        }
    });
}

#[test]
fn section_8_malformed_requests() {
    let malformed: &[(&str, &[(&str, &str)])] = &[
        ("8.2 a name in upper case", &[("Te", "trailers")]),
        ("8.2.1 a value with a line end", &[("a", "b\r\nc: d")]),
        ("8.2.2 connection", &[("connection", "close")]),
        ("8.2.2 transfer-encoding", &[("transfer-encoding", "chunked")]),
        ("8.2.2 upgrade", &[("upgrade", "h2c")]),
        ("8.2.2 keep-alive", &[("keep-alive", "1")]),
        ("8.2.2 te", &[("te", "gzip")]),
        ("8.3 an unknown pseudo-header", &[(":protocol", "websocket")]),
        ("8.3 a pseudo-header of responses", &[(":status", "200")]),
        ("8.3 a pseudo-header after a regular field", &[("a", "b"), (":authority", "c")]),
        ("8.3 a repeated pseudo-header", &[(":path", "/")]),
        ("8.6 an invalid content-length", &[("content-length", "+1")]),
        ("8.6 two different lengths", &[("content-length", "1"), ("content-length", "2")]),
    ];
    for (section, fields) in malformed {
        check(section, &Stream(1, ProtocolError), |client| {
            client.head(1, 0, &[&POST[..], *fields].concat());
        });
    }
    for missing in 0..3 {
        check("8.3.1 a missing pseudo-header", &Stream(1, ProtocolError), |client| {
            let mut fields = POST.to_vec();
            fields.remove(missing);
            client.head(1, flag::END_STREAM, &fields);
        });
    }
    for path in ["", "no/slash", "\u{7f}"] {
        check("8.3.1 an invalid path", &Stream(1, ProtocolError), |client| {
            client.head(1, 0, &[(":method", "GET"), (":scheme", "http"), (":path", path)]);
        });
    }
    check(
        "8.1.1 a body that is shorter than content-length",
        &Stream(1, ProtocolError),
        |client| {
            client.head(1, 0, &[CALL, &[("content-length", "3")]].concat());
            client.send(kind::DATA, flag::END_STREAM, 1, b"12");
        },
    );
    check("8.1.1 a body that is longer than content-length", &Stream(1, ProtocolError), |client| {
        client.head(1, 0, &[CALL, &[("content-length", "3")]].concat());
        client.send(kind::DATA, 0, 1, b"12").send(kind::DATA, 0, 1, b"34");
    });
    check("8.1.1 content-length without a body", &Stream(1, ProtocolError), |client| {
        client.head(1, flag::END_STREAM, &[CALL, &[("content-length", "3")]].concat());
    });
    check("8.1.1 a body as long as content-length", &Valid, |client| {
        client.head(1, 0, &[CALL, &[("content-length", "3"), ("content-length", "3")]].concat());
        client.send(kind::DATA, 0, 1, b"12").send(kind::DATA, flag::END_STREAM, 1, b"3");
    });
    check("8.1 trailers", &Valid, |client| {
        client.head(1, 0, CALL).head(1, flag::END_STREAM, &[("checksum", "0")]);
    });
    check("8.1 trailers without END_STREAM", &Stream(1, ProtocolError), |client| {
        client.head(1, 0, CALL).head(1, 0, &[("checksum", "0")]);
    });
    check("8.1 trailers with a pseudo-header", &Stream(1, ProtocolError), |client| {
        client.head(1, 0, CALL).head(1, flag::END_STREAM, &[(":path", "/")]);
    });
}

#[test]
fn headers_that_are_too_large_are_refused() {
    let mut client = Client::new();
    let long = "x".repeat(LIMITS.header_bytes_max);
    client.head(1, 0, &[&CALL[..4], &[("long", &long)], &CALL[4..]].concat());
    let status = ":status=200 content-type=application/grpc grpc-status=8 \
                  grpc-message=the headers of the request have more than 4096 bytes";
    assert_eq!(client.frames(), [headers(1, status, true), reset(1, ErrorCode::NoError)]);
    client.call(3);
    assert_eq!(client.events(), "+0 0:6.", "the connection stays open");
    // Each reference to an entry of the dynamic table counts.
    let long = "y".repeat(3000);
    let mut block = client.block(&CALL[..4]);
    block.extend(b"\x40\x01y\x7f\xb9\x16");
    block.extend(long.as_bytes());
    block.extend([0xbe; 1000]);
    client.send(kind::HEADERS, flag::END_HEADERS | flag::END_STREAM, 5, &block);
    assert_eq!(client.frames(), [headers(5, ":status=431", true)]);

    check("many bytes", &Fatal(EnhanceYourCalm), |client| {
        client.send(kind::HEADERS, 0, 1, &[0x83]);
        for _ in 0..3 {
            client.send(kind::CONTINUATION, 0, 1, &[0; 8_000]);
        }
    });
    check("many frames", &Fatal(EnhanceYourCalm), |client| {
        client.send(kind::HEADERS, 0, 1, &[0x83]);
        for _ in 0..100 {
            client.send(kind::CONTINUATION, 0, 1, &[]);
        }
    });
}

/// Repeats an action until the connection fails, up to `max` times. Returns how often it succeeded.
fn count_until_refused(max: u32, mut once: impl FnMut(&mut Client, u32)) -> u32 {
    let mut client = Client::new();
    for count in 0..max {
        once(&mut client, count);
        let frames = client.frames();
        if let Some(Frame::GoAway { code, .. }) = frames.last() {
            assert_eq!(*code, EnhanceYourCalm as u32);
            return count;
        }
    }
    max
}

#[test]
fn frames_without_effect_are_limited() {
    type Send = fn(&mut Client, u32);
    let idle: [(&str, Send); 7] = [
        ("pings", |client, _| {
            client.send(kind::PING, 0, 0, &[0; 8]);
        }),
        ("settings", |client, _| {
            client.send(kind::SETTINGS, 0, 0, &settings(&[(setting::INITIAL_WINDOW_SIZE, 7)]));
        }),
        ("priorities", |client, count| {
            client.send(kind::PRIORITY, 0, 1 + 2 * count, &[0; 5]);
        }),
        ("unknown", |client, _| {
            client.send(0x77, 0, 0, &[]);
        }),
        ("windows", |client, _| {
            client.send(kind::WINDOW_UPDATE, 0, 0, &[0, 0, 0, 1]);
        }),
        ("shutdowns", |client, count| {
            if count == 0 {
                client.head(1, 0, CALL);
            }
            client.send(kind::GOAWAY, 0, 0, &[0; 8]);
        }),
        ("empty bodies", |client, count| {
            if count == 0 {
                client.head(1, 0, CALL);
            }
            client.send(kind::DATA, 0, 1, &[]);
        }),
    ];
    for (name, send) in idle {
        let count = count_until_refused(20_000, send);
        assert!((9_990..10_010).contains(&count), "{name}: {count}");
        // At a lower rate there is no limit.
        let slowly = count_until_refused(20_000, |client, count| {
            client.now += Duration::from_micros(150);
            send(client, count);
        });
        assert_eq!(slowly, 20_000, "{name}");
    }
}

#[test]
fn cancelled_calls_are_limited() {
    let rapid = |client: &mut Client, count: u32| {
        let stream = 1 + 2 * count;
        client.call(stream).send(kind::RST_STREAM, 0, stream, &[0, 0, 0, 8]);
    };
    let count = count_until_refused(5_000, rapid);
    assert_eq!(count, 2 + 1_000, "one was open at a time");
    let slowly = count_until_refused(5_000, |client, count| {
        client.now += Duration::from_millis(10);
        rapid(client, count);
    });
    assert_eq!(slowly, 5_000);
    let malformed = count_until_refused(5_000, |client, count| {
        client.head(1 + 2 * count, 0, &[(":method", "POST")]);
    });
    assert_eq!(malformed, 1_000);
    let answered = count_until_refused(5_000, |client, count| {
        rapid(client, 2 * count);
        client.call(3 + 4 * count).deliver();
        client.connection.respond(0, Bytes::from_static(b"\0\0\0\0\0"));
    });
    assert_eq!(answered, 5_000, "every other call got its response");
}

/// After a stall, the resets of a client cross the responses to its calls.
#[test]
fn each_answered_stream_may_be_reset_once() {
    use crate::grpc::{Code, Status};
    let count = count_until_refused(40_000, |client, count| {
        if count == 0 {
            for number in 0..15_000 {
                client.call(1 + 2 * number).deliver();
                client.connection.respond_with_status(0, &Status::new(Code::Ok, ""));
            }
        }
        client.send(kind::RST_STREAM, 0, 1 + 2 * (count % 15_000), &[0, 0, 0, 8]);
    });
    assert_eq!(count, 15_000 + 10_000);
}

#[test]
fn many_streams_may_be_open_and_cancelled_if_there_is_no_limit() {
    let mut client = Client::without_preface(Limits { streams_max: u32::MAX, ..LIMITS });
    // Two settings of six bytes each, without the limit.
    assert_eq!(client.connection.output.unsent()[..3], [0, 0, 12]);
    client.sent.extend_from_slice(frame::PREFACE);
    frame::put_settings(&mut client.sent, &[]);
    for count in 0..20_000 {
        client.head(1 + 2 * count, 0, CALL);
    }
    client.deliver();
    assert_eq!(client.connection.streams.len(), 20_000);
    for count in (0..20_000).rev() {
        client.send(kind::RST_STREAM, 0, 1 + 2 * count, &[0, 0, 0, 8]);
    }
    client.deliver();
    assert_eq!(client.connection.streams.len(), 0);
    assert!(!client.frames().iter().any(|frame| matches!(frame, Frame::GoAway { .. })));
}
