//! Responses, flow control and shutdown.

use super::*;
use crate::grpc::{Code, Status};
use crate::streams::ResponseEnd;

const HEAD: &str = ":status=200 content-type=application/grpc";

fn message(bytes: usize) -> Bytes {
    let mut frame = vec![0];
    frame.extend((bytes as u32).to_be_bytes());
    frame.extend((0..bytes).map(|at| at as u8));
    frame.into()
}

/// The stream, body and end of each response.
fn bodies(frames: &[Frame]) -> Vec<(u32, Vec<u8>, bool)> {
    let mut bodies: Vec<(u32, Vec<u8>, bool)> = Vec::new();
    for frame in frames {
        match frame {
            Frame::Headers { stream, is_end: false, .. } => {
                bodies.push((*stream, Vec::new(), false));
            }
            Frame::Data { stream, bytes, is_end } => {
                let body = bodies.iter_mut().find(|body| body.0 == *stream).unwrap();
                assert!(!body.2);
                body.1.extend(bytes);
                body.2 = *is_end;
            }
            Frame::Headers { stream, .. } => {
                bodies.iter_mut().find(|body| body.0 == *stream).unwrap().2 = true;
            }
            _ => {}
        }
    }
    bodies
}

#[test]
fn a_unary_call_gets_its_response() {
    let mut client = Client::new();
    client.call(1);
    assert_eq!(client.events(), "+0 0:6.");
    client.connection.respond(0, message(3));
    let expected = [
        headers(1, HEAD, false),
        Frame::Data { stream: 1, bytes: message(3).to_vec(), is_end: false },
        headers(1, "grpc-status=0", true),
    ];
    assert_eq!(client.frames(), expected);
    // The header fields of later responses take three bytes.
    client.call(3).deliver();
    client.connection.respond(0, message(0));
    client.connection.fill_output();
    assert_eq!(client.connection.output.len(), 3 * frame::HEADER_BYTES + 5 + 3);
}

#[test]
fn a_failed_call_gets_its_status_in_one_frame() {
    let mut client = Client::new();
    client.call(1).head(3, 0, CALL).events();
    let status = Status::new(Code::NotFound, "50% of it");
    client.connection.respond_with_status(0, &status);
    client.connection.respond_with_status(1, &status);
    let fields = format!("{HEAD} grpc-status=5 grpc-message=50%25 of it");
    assert_eq!(
        client.frames(),
        [
            headers(1, &fields, true),
            headers(3, &fields, true),
            // The rest of its request is not needed.
            reset(3, ErrorCode::NoError),
        ]
    );
    client.call(5);
    assert_eq!(client.events(), "+1 1:6.");
    client
        .connection
        .respond_with_status(1, &Status::with(Code::Unknown, "\u{1f9ea}".repeat(50_000)));
    let frames = client.frames();
    assert!(
        matches!(&frames[..], [Frame::Headers { fields, is_end: true, .. }] if fields.len() > 4096)
    );
}

#[test]
fn a_streaming_call_ends_with_its_status() {
    let mut client = Client::new();
    client.head(1, 0, CALL).send(kind::DATA, 0, 1, b"first").send(kind::DATA, 0, 1, b"second");
    assert_eq!(client.events(), "+0 0:5 0:6");
    client.connection.start_grpc_response(0);
    client.connection.send_data(0, message(1));
    assert!(client.connection.is_writable(0));
    client.send(kind::DATA, flag::END_STREAM, 1, b"");
    assert_eq!(client.events(), "0:0.", "half closed, and still open");
    client.connection.send_data(0, message(2));
    client.connection.end_response(0, ResponseEnd::Status(Status::new(Code::Unavailable, "later")));
    let frames = client.frames();
    assert_eq!(frames.last(), Some(&headers(1, "grpc-status=14 grpc-message=later", true)));
    let expected = [message(1), message(2)].concat();
    assert_eq!(bodies(&frames), [(1, expected, true)]);
    assert_eq!(client.connection.streams.len(), 0);
}

#[test]
fn a_reset_closes_the_stream() {
    let mut client = Client::new();
    client.head(1, 0, CALL).send(kind::RST_STREAM, 0, 1, &[0, 0, 0, 8]);
    assert_eq!(client.events(), "+0 -0");
    client.connection.respond(0, message(9));
    assert_eq!(client.frames(), [], "the stream is closed");
    client.call(3).deliver();
    client.connection.reset(0, ErrorCode::EnhanceYourCalm);
    assert_eq!(client.frames(), [reset(3, ErrorCode::EnhanceYourCalm)]);
}

#[test]
fn a_window_of_one_byte_is_respected() {
    let mut client = Client::with(LIMITS, &[(setting::INITIAL_WINDOW_SIZE, 1)]);
    client.call(1).call(3).deliver();
    client.connection.respond(0, message(20));
    client.connection.start_grpc_response(1);
    client.connection.send_data(1, message(5));
    assert!(!client.connection.is_writable(1));
    let mut all = client.frames();
    let lengths = |frames: &[Frame]| -> Vec<usize> {
        bodies(frames).iter().map(|(_, bytes, _)| bytes.len()).collect()
    };
    assert_eq!(lengths(&all), [1, 1]);
    for more in 1..10 {
        for stream in [1, 3] {
            client.send(kind::WINDOW_UPDATE, 0, stream, &[0, 0, 0, 1]);
        }
        all.extend(client.frames());
        assert_eq!(lengths(&all), [1 + more, 1 + more]);
    }
    assert_eq!(client.connection.take_writable(), [1]);
    client.connection.end_response(1, ResponseEnd::Status(Status::new(Code::Ok, "")));
    // A larger initial size also enlarges the windows of open streams.
    client.send(kind::SETTINGS, 0, 0, &[0, 4, 0, 0, 1, 0]);
    all.extend(client.frames());
    let expected = [(1, message(20).to_vec(), true), (3, message(5).to_vec(), true)];
    assert_eq!(bodies(&all), expected);
}

#[test]
fn a_negative_window_blocks_until_it_is_positive() {
    let mut client = Client::with(LIMITS, &[(setting::INITIAL_WINDOW_SIZE, 10)]);
    client.call(1).deliver();
    client.connection.respond(0, message(20));
    let mut all = client.frames();
    client.send(kind::SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]);
    client.send(kind::WINDOW_UPDATE, 0, 1, &[0, 0, 0, 10]);
    all.extend(client.frames());
    assert_eq!(bodies(&all)[0].1.len(), 10);
    client.send(kind::WINDOW_UPDATE, 0, 1, &[0, 0, 0, 15]);
    all.extend(client.frames());
    assert_eq!(bodies(&all), [(1, message(20).to_vec(), true)]);
}

#[test]
fn streams_share_the_window_of_the_connection() {
    let large = (setting::INITIAL_WINDOW_SIZE, 1 << 30);
    let mut client = Client::with(LIMITS, &[large]);
    client.call(1).call(3).call(5).deliver();
    for key in 0..3 {
        client.connection.respond(key, message(100_000));
    }
    let mut all = client.frames();
    let total = |all: &[Frame]| bodies(all).iter().map(|body| body.1.len()).sum::<usize>();
    assert_eq!(total(&all), 65_535);
    while total(&all) < 3 * 100_005 {
        client.send(kind::WINDOW_UPDATE, 0, 0, &[0, 0, 0xc0, 0]);
        let frames = client.frames();
        assert!(!frames.is_empty());
        all.extend(frames);
        let lengths: Vec<usize> = bodies(&all)[1..].iter().map(|body| body.1.len()).collect();
        assert!(lengths[0].abs_diff(lengths[1]) <= 16_384, "{lengths:?}");
    }
    let expected = message(100_000).to_vec();
    assert_eq!(
        bodies(&all),
        [(1, expected.clone(), true), (3, expected.clone(), true), (5, expected, true)]
    );
}

#[test]
fn no_input_is_accepted_while_the_client_does_not_read() {
    let windows = (setting::INITIAL_WINDOW_SIZE, 1 << 30);
    let mut client = Client::with(LIMITS, &[windows]);
    client.send(kind::WINDOW_UPDATE, 0, 0, &[0x40, 0, 0, 0]).call(1).deliver();
    client.connection.respond(0, message(10 << 20));
    client.connection.fill_output();
    assert!(client.connection.output.len() < 100 << 10, "the remaining data is pending");
    assert!(client.connection.wants_input());
    let mut pings = 0;
    while client.connection.wants_input() {
        client.send(kind::PING, 0, 0, &[0; 8]).deliver();
        pings += 1;
    }
    assert!(pings < 20_000);
    assert!(client.connection.output.len() < 300 << 10);
    let frames = client.frames();
    assert_eq!(bodies(&frames), [(1, message(10 << 20).to_vec(), true)]);
    assert!(client.connection.wants_input());
}

#[test]
fn released_data_reopen_the_windows() {
    let mut client = Client::new();
    client.head(1, 0, CALL).deliver();
    // Ten times the size of the windows.
    for _ in 0..640 {
        client.send(kind::DATA, flag::PADDED, 1, &[&[99][..], &[0; 16_383]].concat()).deliver();
        client.connection.release(0, 16_384 - 100);
    }
    let windows: u64 = client
        .frames()
        .iter()
        .map(|frame| match frame {
            Frame::Window { stream: 1, increment } => u64::from(*increment),
            Frame::Window { .. } => 0,
            other => panic!("{other:?}"),
        })
        .sum();
    assert!(windows > 640 * 16_384 - (1 << 20), "{windows}");
    // Without a release the window stays closed.
    client.head(3, 0, CALL).events();
    for _ in 0..64 {
        client.send(kind::DATA, 0, 3, &[0; 16_384]);
    }
    assert!(!client.frames().iter().any(|frame| matches!(frame, Frame::Window { stream: 3, .. })));
}

#[test]
fn a_graceful_shutdown_serves_the_requests_that_were_sent_before_it() {
    let mut client = Client::new();
    client.call(1).deliver();
    client.connection.shut_down();
    client.connection.shut_down();
    let ping = client.frames();
    let [Frame::GoAway { last_stream, code: 0 }, Frame::Ping { is_ack: false, payload }] =
        &ping[..]
    else {
        panic!("{ping:?}")
    };
    assert_eq!(*last_stream, frame::STREAM_ID_MAX);
    // Sent before the client received the announcement.
    client.call(3).send(kind::PING, flag::ACK, 0, payload);
    assert_eq!(client.frames(), [Frame::GoAway { last_stream: 3, code: 0 }]);
    client.events();
    // Sent after it.
    client.call(5);
    assert_eq!(client.events(), "");
    assert_eq!(client.frames(), []);
    assert!(!client.connection.is_finished());
    client.connection.respond(0, message(1));
    client.connection.respond(1, message(2));
    assert_eq!(bodies(&client.frames()).len(), 2);
    assert!(client.connection.is_finished());
}

#[test]
fn a_client_that_shuts_down_still_gets_its_responses() {
    let mut client = Client::new();
    client.call(1).send(kind::GOAWAY, 0, 0, &[0; 8]).deliver();
    assert!(!client.connection.is_finished());
    client.connection.respond(0, message(1));
    assert!(client.connection.is_finished());
    assert_eq!(bodies(&client.frames()).len(), 1);
}

#[test]
fn a_stream_counts_the_checks_since_the_peer_has_accepted_data() {
    let limits = Limits { streams_max: 10, header_bytes_max: 1000 };
    for (window, bytes, reopened) in [(1000, 2000, 1), (1 << 20, 70_000, 0)] {
        let mut client = Client::with(limits, &[(setting::INITIAL_WINDOW_SIZE, window)]);
        client.call(1).deliver();
        client.connection.respond(0, message(bytes));
        client.frames();
        let checks = [(); 3].map(|()| client.connection.check_unread());
        assert_eq!(checks, [[(0, 0)], [(0, 1)], [(0, 2)]]);
        client.send(kind::WINDOW_UPDATE, 0, reopened, &1_u32.to_be_bytes()).deliver();
        client.frames();
        assert_eq!(client.connection.check_unread(), [(0, 0)], "one byte is progress");
    }
}
