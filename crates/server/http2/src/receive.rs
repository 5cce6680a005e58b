//! The receiving half of a connection: what each type of frame does.
//!
//! The sections are those of RFC 9113.

use crate::connection::{
    Connection, ConnectionError, Event, HeaderBlock, PING_SHUTDOWN, Phase, Received, STREAM_WINDOW,
    Shutdown, fail,
};
use crate::flow_control::{ReceiveWindow, SendWindow, WINDOW_MAX};
use crate::frame::{self, ErrorCode, FrameHeader, flag, kind, setting};
use crate::hpack::ResponseField;
use crate::request::{HeadBuilder, RequestError, RequestFields, is_trailer};
use crate::streams::{Stream, StreamKey};
use std::collections::VecDeque;
use std::time::Instant;

/// The largest payload that we send, if the peer accepts it.
const SENT_PAYLOAD_MAX: u32 = 64 << 10;

/// The most CONTINUATION frames of a header block.
const CONTINUATIONS_MAX: u32 = 64;

const INVALID_HEADER_BLOCK: ConnectionError =
    ConnectionError { code: ErrorCode::CompressionError, reason: "invalid header block" };

impl<F: RequestFields> Connection<F> {
    /// Processes a frame.
    pub(crate) fn receive_frame<'a>(
        &mut self,
        header: FrameHeader,
        payload: &'a [u8],
        now: Instant,
    ) -> Received<'a, F> {
        if self.phase == Phase::Settings && (header.kind != kind::SETTINGS || header.has(flag::ACK))
        {
            return fail(ErrorCode::ProtocolError, "the first frame must be SETTINGS");
        }
        match &self.header_block {
            Some(block) if header.kind != kind::CONTINUATION || header.stream != block.stream => {
                return fail(ErrorCode::ProtocolError, "another frame within a header block");
            }
            None if header.kind == kind::CONTINUATION => {
                return fail(ErrorCode::ProtocolError, "CONTINUATION without HEADERS");
            }
            _ => {}
        }
        match header.kind {
            kind::DATA => self.data(header, payload, now),
            kind::HEADERS => self.headers(header, payload, now),
            kind::CONTINUATION => self.continuation(header, payload, now),
            kind::RST_STREAM => self.rst_stream(header, payload, now),
            kind::WINDOW_UPDATE => self.window_update(header, payload, now),
            kind::SETTINGS => self.settings(header, payload, now).map(|()| None),
            kind::PING => self.receive_ping(header, payload, now).map(|()| None),
            kind::GOAWAY => self.go_away(header, payload, now).map(|()| None),
            kind::PRIORITY => self.priority(header, payload, now).map(|()| None),
            kind::PUSH_PROMISE => fail(ErrorCode::ProtocolError, "PUSH_PROMISE from a client"),
            // Section 4.1: unknown types are ignored.
            _ => Ok(self.idle_frames.count(now).map(|()| None)?),
        }
    }

    /// Section 6.1.
    fn data<'a>(
        &mut self,
        header: FrameHeader,
        payload: &'a [u8],
        now: Instant,
    ) -> Received<'a, F> {
        self.check_not_idle(header.stream)?;
        if self.receive_window.consume(payload.len()).is_err() {
            return fail(ErrorCode::FlowControlError, "the connection's window is exceeded");
        }
        let Some(bytes) = frame::without_padding(header, payload) else {
            return fail(ErrorCode::ProtocolError, "the padding is longer than the frame");
        };
        // Always given back: the windows of the streams limit the memory.
        if let Some(increment) = self.receive_window.release(payload.len()) {
            frame::put_window_update(self.output.buffer(), 0, increment);
        }
        let is_ended = header.has(flag::END_STREAM);
        if bytes.is_empty() && !is_ended {
            self.idle_frames.count(now)?;
        } else {
            self.idle_frames.reset();
        }
        let Some(key) = self.streams.find(header.stream) else {
            if !self.streams.was_reset(header.stream) {
                self.idle_frames.count(now)?;
                self.put_reset(header.stream, ErrorCode::StreamClosed, true);
            }
            return Ok(None);
        };
        let Some(stream) = self.streams.get_mut(key) else { return Ok(None) };
        if !stream.is_receiving {
            return self.stream_error(key, ErrorCode::StreamClosed, now);
        }
        if stream.receive_window.consume(payload.len()).is_err() {
            return self.stream_error(key, ErrorCode::FlowControlError, now);
        }
        if let Some(left) = stream.body_left {
            // Section 8.1.1: the body has the length of `content-length`.
            match left.checked_sub(bytes.len() as u64) {
                Some(left) if left == 0 || !is_ended => stream.body_left = Some(left),
                _ => return self.stream_error(key, ErrorCode::ProtocolError, now),
            }
        }
        stream.is_receiving = !is_ended;
        self.release(key, payload.len() - bytes.len());
        Ok(Some(Event::Data { key, bytes, is_ended }))
    }

    /// Section 6.2.
    fn headers<'a>(
        &mut self,
        header: FrameHeader,
        payload: &[u8],
        now: Instant,
    ) -> Received<'a, F> {
        // Section 5.1.1: clients open streams with odd identifiers.
        if header.stream.is_multiple_of(2) {
            return fail(ErrorCode::ProtocolError, "HEADERS on a stream that no client can open");
        }
        let Some(mut fragment) = frame::without_padding(header, payload) else {
            return fail(ErrorCode::ProtocolError, "the padding is longer than the frame");
        };
        if header.has(flag::PRIORITY) {
            let Some((_, rest)) = fragment.split_first_chunk::<5>() else {
                return fail(ErrorCode::FrameSizeError, "HEADERS too short for its priority");
            };
            fragment = rest;
        }
        let ends_stream = header.has(flag::END_STREAM);
        if header.has(flag::END_HEADERS) {
            return self.complete_header_block(header.stream, ends_stream, fragment, now);
        }
        let bytes = fragment.to_vec();
        let block = HeaderBlock { stream: header.stream, ends_stream, bytes, continuations: 0 };
        self.check_header_block(&block)?;
        self.header_block = Some(block);
        Ok(None)
    }

    /// Section 6.10.
    fn continuation<'a>(
        &mut self,
        header: FrameHeader,
        payload: &[u8],
        now: Instant,
    ) -> Received<'a, F> {
        let Some(mut block) = self.header_block.take() else { return Ok(None) };
        block.continuations += 1;
        block.bytes.extend_from_slice(payload);
        self.check_header_block(&block)?;
        if header.has(flag::END_HEADERS) {
            return self.complete_header_block(block.stream, block.ends_stream, &block.bytes, now);
        }
        self.header_block = Some(block);
        Ok(None)
    }

    /// Limits the memory for a header block that is not complete. A block that is moderately too large
    /// is still decoded, because later ones refer to its fields.
    fn check_header_block(&self, block: &HeaderBlock) -> Result<(), ConnectionError> {
        if block.bytes.len() / 4 > self.limits.header_bytes_max
            || block.continuations > CONTINUATIONS_MAX
        {
            return fail(ErrorCode::EnhanceYourCalm, "a header block is too large");
        }
        Ok(())
    }

    fn complete_header_block<'a>(
        &mut self,
        id: u32,
        is_ended: bool,
        block: &[u8],
        now: Instant,
    ) -> Received<'a, F> {
        if id <= self.last_stream {
            let mut is_valid = true;
            let decoded = self.decoder.decode(block, |field| is_valid &= is_trailer(field));
            decoded.map_err(|_| INVALID_HEADER_BLOCK)?;
            return self.trailers(id, is_ended && is_valid, now);
        }
        let bytes_max = self.limits.header_bytes_max;
        let mut head = HeadBuilder::default();
        let decoded = self.decoder.decode(block, |field| head.add(field, bytes_max));
        decoded.map_err(|_| INVALID_HEADER_BLOCK)?;
        self.last_stream = id;
        self.resets_allowed += 1;
        self.idle_frames.reset();
        if self.shutdown == Shutdown::Final {
            // GOAWAY has notified the peer that this request is not served.
            self.streams.remember_reset(id);
            return Ok(None);
        }
        if self.streams.len() >= self.limits.streams_max as usize {
            self.resets.count(now)?;
            self.put_reset(id, ErrorCode::RefusedStream, !is_ended);
            return Ok(None);
        }
        let head = match head.finish(bytes_max) {
            Ok(head) if !is_ended || head.content_length.is_none_or(|length| length == 0) => head,
            Err(RequestError::TooLarge { is_grpc }) => {
                self.resets.count(now)?;
                self.refuse_large_head(id, is_grpc);
                if !is_ended {
                    self.put_reset(id, ErrorCode::NoError, true);
                }
                return Ok(None);
            }
            Ok(_) | Err(RequestError::Malformed) => {
                self.resets.count(now)?;
                self.put_reset(id, ErrorCode::ProtocolError, !is_ended);
                return Ok(None);
            }
        };
        let key = self.streams.insert(Stream {
            id,
            is_receiving: !is_ended,
            body_left: head.content_length,
            receive_window: ReceiveWindow::new(STREAM_WINDOW),
            send_window: SendWindow::new(self.initial_send_window),
            pending: VecDeque::new(),
            end: None,
            is_queued: false,
            checks_without_progress: 0,
        });
        self.update_streams_peak();
        Ok(Some(Event::Request { key, head, is_ended }))
    }

    fn refuse_large_head(&mut self, id: u32, is_grpc: bool) {
        const RESOURCE_EXHAUSTED: &[u8] = b"8";
        if !is_grpc {
            return self.put_headers(id, &[ResponseField::Status(431)], true);
        }

        let bytes_max = self.limits.header_bytes_max;
        let message = format!("the headers of the request have more than {bytes_max} bytes");
        let fields = [
            ResponseField::Status(200),
            ResponseField::GrpcContentType,
            ResponseField::Other("grpc-status", RESOURCE_EXHAUSTED),
            ResponseField::Other("grpc-message", message.as_bytes()),
        ];
        self.put_headers(id, &fields, true);
    }

    /// Section 8.1: a second header block ends the request.
    fn trailers<'a>(&mut self, id: u32, is_valid: bool, now: Instant) -> Received<'a, F> {
        let Some(key) = self.streams.find(id) else {
            if self.streams.was_reset(id) {
                self.idle_frames.count(now)?;
                return Ok(None);
            }
            return fail(ErrorCode::StreamClosed, "HEADERS on a closed stream");
        };
        let Some(stream) = self.streams.get_mut(key) else { return Ok(None) };
        if !stream.is_receiving {
            return self.stream_error(key, ErrorCode::StreamClosed, now);
        }
        if !is_valid || stream.body_left.is_some_and(|left| left > 0) {
            return self.stream_error(key, ErrorCode::ProtocolError, now);
        }
        stream.is_receiving = false;
        Ok(Some(Event::Data { key, bytes: &[], is_ended: true }))
    }

    /// Section 6.4.
    fn rst_stream<'a>(
        &mut self,
        header: FrameHeader,
        payload: &[u8],
        now: Instant,
    ) -> Received<'a, F> {
        self.check_not_idle(header.stream)?;
        if payload.len() != 4 {
            return fail(ErrorCode::FrameSizeError, "RST_STREAM must have four bytes");
        }
        match self.resets_allowed.checked_sub(1) {
            Some(allowed) => self.resets_allowed = allowed,
            None => self.idle_frames.count(now)?,
        }
        let Some(key) = self.streams.find(header.stream) else { return Ok(None) };
        if self.counts_cancellations {
            // Requests that are cancelled at once cost only the server (CVE-2023-44487).
            self.resets.count(now)?;
        }
        self.remove(key);
        Ok(Some(Event::Reset { key }))
    }

    /// Section 6.9.
    fn window_update<'a>(
        &mut self,
        header: FrameHeader,
        payload: &[u8],
        now: Instant,
    ) -> Received<'a, F> {
        let Some(increment) = frame::parse_number(payload) else {
            return fail(ErrorCode::FrameSizeError, "WINDOW_UPDATE must have four bytes");
        };
        let increment = increment & WINDOW_MAX;
        self.idle_frames.count(now)?;
        if header.stream == 0 {
            if increment == 0 {
                return fail(ErrorCode::ProtocolError, "WINDOW_UPDATE with an increment of 0");
            }
            return match self.send_window.add(i64::from(increment)) {
                Ok(()) => Ok(None),
                Err(_) => fail(ErrorCode::FlowControlError, "the connection's window is too large"),
            };
        }
        self.check_not_idle(header.stream)?;
        let Some(key) = self.streams.find(header.stream) else { return Ok(None) };
        if increment == 0 {
            return self.stream_error(key, ErrorCode::ProtocolError, now);
        }
        let Some(stream) = self.streams.get_mut(key) else { return Ok(None) };
        if stream.send_window.add(i64::from(increment)).is_err() {
            return self.stream_error(key, ErrorCode::FlowControlError, now);
        }
        self.queue_if_sendable(key);
        Ok(None)
    }

    /// Section 6.5.
    fn settings(
        &mut self,
        header: FrameHeader,
        payload: &[u8],
        now: Instant,
    ) -> Result<(), ConnectionError> {
        if header.stream != 0 {
            return fail(ErrorCode::ProtocolError, "SETTINGS on a stream");
        }
        if header.has(flag::ACK) {
            if !payload.is_empty() {
                return fail(ErrorCode::FrameSizeError, "SETTINGS with ACK must be empty");
            }
            return Ok(self.idle_frames.count(now)?);
        }
        if !payload.len().is_multiple_of(6) {
            return fail(ErrorCode::FrameSizeError, "each of the SETTINGS has six bytes");
        }
        self.idle_frames.count(now)?;
        let before = self.initial_send_window;
        for (name, value) in frame::settings(payload) {
            match name {
                setting::HEADER_TABLE_SIZE => self.encoder.set_table_bytes_max(value),
                setting::ENABLE_PUSH if value > 1 => {
                    return fail(ErrorCode::ProtocolError, "SETTINGS_ENABLE_PUSH must be 0 or 1");
                }
                setting::INITIAL_WINDOW_SIZE if value > WINDOW_MAX => {
                    let reason = "SETTINGS_INITIAL_WINDOW_SIZE is too large";
                    return fail(ErrorCode::FlowControlError, reason);
                }
                setting::INITIAL_WINDOW_SIZE => self.initial_send_window = value,
                setting::MAX_FRAME_SIZE if !(16_384..1 << 24).contains(&value) => {
                    let reason = "SETTINGS_MAX_FRAME_SIZE is out of range";
                    return fail(ErrorCode::ProtocolError, reason);
                }
                setting::MAX_FRAME_SIZE => {
                    self.payload_max = value.min(SENT_PAYLOAD_MAX) as usize;
                }
                // The others concern pushes, streams that we open, and long header lists: we send
                // none of these.
                _ => {}
            }
        }
        self.resize_send_windows(i64::from(self.initial_send_window) - i64::from(before))?;
        frame::put_settings_ack(self.output.buffer());
        self.phase = Phase::Frames;
        Ok(())
    }

    /// Section 6.9.2: a new initial size also changes the windows of open streams.
    fn resize_send_windows(&mut self, change: i64) -> Result<(), ConnectionError> {
        if change == 0 {
            return Ok(());
        }
        let mut resized = Vec::new();
        for (key, stream) in self.streams.iter_mut() {
            if stream.send_window.add(change).is_err() {
                return fail(ErrorCode::FlowControlError, "a stream's window is too large");
            }
            resized.push(key);
        }
        for key in resized {
            self.queue_if_sendable(key);
        }
        Ok(())
    }

    /// Section 6.7.
    fn receive_ping(
        &mut self,
        header: FrameHeader,
        payload: &[u8],
        now: Instant,
    ) -> Result<(), ConnectionError> {
        if header.stream != 0 {
            return fail(ErrorCode::ProtocolError, "PING on a stream");
        }
        let Ok(payload) = payload.try_into() else {
            return fail(ErrorCode::FrameSizeError, "PING must have eight bytes");
        };
        self.idle_frames.count(now)?;
        if !header.has(flag::ACK) {
            frame::put_ping(self.output.buffer(), flag::ACK, payload);
        } else if payload == PING_SHUTDOWN {
            // The peer has acknowledged the shutdown: all earlier requests have arrived.
            self.refuse_new_requests();
        }
        Ok(())
    }

    /// Section 6.8.
    fn go_away(
        &mut self,
        header: FrameHeader,
        payload: &[u8],
        now: Instant,
    ) -> Result<(), ConnectionError> {
        if header.stream != 0 {
            return fail(ErrorCode::ProtocolError, "GOAWAY on a stream");
        }
        if payload.len() < 8 {
            return fail(ErrorCode::FrameSizeError, "GOAWAY must have at least eight bytes");
        }
        self.peer_shuts_down = true;
        Ok(self.idle_frames.count(now)?)
    }

    /// Section 6.3: deprecated; checked and ignored.
    fn priority(
        &mut self,
        header: FrameHeader,
        payload: &[u8],
        now: Instant,
    ) -> Result<(), ConnectionError> {
        if header.stream == 0 {
            return fail(ErrorCode::ProtocolError, "PRIORITY without a stream");
        }
        if payload.len() != 5 {
            return fail(ErrorCode::FrameSizeError, "PRIORITY must have five bytes");
        }
        Ok(self.idle_frames.count(now)?)
    }

    /// Section 5.1: most frames are an error on a stream that was never opened.
    fn check_not_idle(&self, id: u32) -> Result<(), ConnectionError> {
        if id == 0 || id.is_multiple_of(2) || id > self.last_stream {
            return fail(ErrorCode::ProtocolError, "a frame on an idle stream");
        }
        Ok(())
    }

    /// Section 5.4.2.
    fn stream_error<'a>(
        &mut self,
        key: StreamKey,
        code: ErrorCode,
        now: Instant,
    ) -> Received<'a, F> {
        self.resets.count(now)?;
        self.reset(key, code);
        Ok(Some(Event::Reset { key }))
    }
}
