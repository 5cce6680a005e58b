//! The sending half of a connection: responses become frames.

use crate::connection::Connection;
use crate::frame::{self, ErrorCode, flag, kind};
use crate::grpc::{Code, Status, percent_encode};
use crate::hpack::ResponseField;
use crate::request::RequestFields;
use crate::streams::{ResponseEnd, StreamKey};
use bytes::{Buf, Bytes};

/// While this much output waits, data stay with their streams.
const OUTPUT_FULL: usize = 64 << 10;

/// The longest `grpc-message`. Encoded, it fits into a frame.
const STATUS_MESSAGE_MAX: usize = 4096;

/// Bytes of the length in a frame header.
const LENGTH_BYTES: usize = 3;

impl<F: RequestFields> Connection<F> {
    /// Sends the whole response of a successful gRPC call: one message, in its frame.
    pub fn respond(&mut self, key: StreamKey, message: Bytes) {
        self.start_grpc_response(key);
        let responds_at_once = self.responds_at_once(key, message.len());
        let Some(stream) = self.streams.get_mut(key) else { return };
        if responds_at_once {
            // The usual case. The window of the stream no longer matters.
            let out = self.output.buffer();
            frame::put_header(out, message.len(), kind::DATA, 0, stream.id);
            out.extend_from_slice(&message);
            self.send_window.consume(message.len());
        } else {
            stream.pending.push_back(message);
            self.queue_if_sendable(key);
        }
        self.end_response(key, ResponseEnd::Status(Status::new(Code::Ok, "")));
    }

    /// Whether [`Self::respond`] would copy a message of this size to the output, and not keep it.
    fn responds_at_once(&self, key: StreamKey, bytes: usize) -> bool {
        let window = self.streams.get(key).map_or(0, |stream| stream.send_window.available());
        let available = self.payload_max.min(self.send_window.available()).min(window);
        bytes <= available && self.queue.is_empty() && self.output.len() < OUTPUT_FULL
    }

    /// Sends a response that consists of a gRPC status.
    pub fn respond_with_status(&mut self, key: StreamKey, status: &Status) {
        let Some(stream) = self.streams.get(key) else { return };
        let id = stream.id;
        self.put_status(id, true, status);
        self.close(key);
    }

    /// Begins the response of a gRPC call.
    pub fn start_grpc_response(&mut self, key: StreamKey) {
        self.start_response(key, &[ResponseField::Status(200), ResponseField::GrpcContentType]);
    }

    /// Begins a response with these header fields.
    pub fn start_response(&mut self, key: StreamKey, fields: &[ResponseField<'_>]) {
        if let Some(stream) = self.streams.get(key) {
            let id = stream.id;
            self.put_headers(id, fields, false);
        }
    }

    /// Sends part of the body of a response, or keeps it until flow control and the output buffer
    /// allow it.
    pub fn send_data(&mut self, key: StreamKey, bytes: Bytes) {
        if bytes.is_empty() {
            return;
        }
        let Some(stream) = self.streams.get_mut(key) else { return };
        stream.pending.push_back(bytes);
        // Streams that already wait for the connection come first.
        if self.queue.is_empty() {
            self.send_pending(key, usize::MAX);
        }
        self.queue_if_sendable(key);
    }

    /// Ends a response, after the data that were passed before.
    pub fn end_response(&mut self, key: StreamKey, end: ResponseEnd) {
        let Some(stream) = self.streams.get_mut(key) else { return };
        stream.end = Some(end);
        if stream.pending.is_empty() {
            self.put_end(key);
        }
    }

    /// Whether the stream has no pending data, so that more should be produced for it. If not, it will
    /// be in [`Self::take_writable`].
    pub fn is_writable(&self, key: StreamKey) -> bool {
        self.streams.get(key).is_some_and(|stream| stream.pending.is_empty())
    }

    /// Streams that had pending data and have none any more.
    pub fn take_writable(&mut self) -> Vec<StreamKey> {
        std::mem::take(&mut self.writable)
    }

    /// Moves pending data to the output buffer, one frame of each stream in turn, as far as flow
    /// control and the buffer allow it.
    pub fn fill_output(&mut self) {
        while self.output.len() < OUTPUT_FULL && self.send_window.available() > 0 {
            let Some(key) = self.queue.pop_front() else { return };
            if let Some(stream) = self.streams.get_mut(key) {
                stream.is_queued = false;
                self.send_pending(key, 1);
                if self.is_writable(key) {
                    self.writable.push(key);
                }
                self.queue_if_sendable(key);
            }
        }
    }

    /// Returns each stream with pending data, and at how many of these checks in a row the peer had accepted
    /// none of it. Waiting for other streams that move is progress.
    pub fn check_unread(&mut self) -> Vec<(StreamKey, u8)> {
        let is_moving = std::mem::take(&mut self.has_sent_data);
        let mut unread = Vec::new();
        for (key, stream) in self.streams.iter_mut().filter(|it| !it.1.pending.is_empty()) {
            if is_moving && stream.is_queued {
                stream.checks_without_progress = 0;
            }
            unread.push((key, stream.checks_without_progress));
            stream.checks_without_progress = stream.checks_without_progress.saturating_add(1);
        }
        unread
    }

    /// Queues a stream that has pending data and an open window.
    pub(crate) fn queue_if_sendable(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get_mut(key) else { return };
        if !stream.pending.is_empty() && stream.send_window.available() > 0 && !stream.is_queued {
            stream.is_queued = true;
            self.queue.push_back(key);
        }
    }

    /// Sends up to `frames_max` frames of pending data, as far as the windows and the output buffer
    /// allow it, and then the end of the response if nothing is pending any more.
    fn send_pending(&mut self, key: StreamKey, frames_max: usize) {
        let Some(stream) = self.streams.get_mut(key) else { return };
        let mut frames = 0;
        while let Some(front) = stream.pending.front() {
            let available = self.payload_max.min(self.send_window.available());
            let bytes = front.len().min(available).min(stream.send_window.available());
            if bytes == 0 || frames == frames_max || self.output.len() >= OUTPUT_FULL {
                return;
            }
            frames += 1;
            let is_last = bytes == front.len() && stream.pending.len() == 1;
            let ends_stream = is_last && matches!(stream.end, Some(ResponseEnd::Body));
            let flags = if ends_stream { flag::END_STREAM } else { 0 };
            let out = self.output.buffer();
            frame::put_header(out, bytes, kind::DATA, flags, stream.id);
            out.extend_from_slice(&front[..bytes]);
            if bytes == front.len() {
                stream.pending.pop_front();
            } else {
                stream.pending[0].advance(bytes);
            }
            stream.send_window.consume(bytes);
            stream.checks_without_progress = 0;
            self.has_sent_data = true;
            self.send_window.consume(bytes);
            self.has_responded = true;
            if ends_stream {
                return self.close(key);
            }
        }
        if stream.end.is_some() {
            self.put_end(key);
        }
    }

    fn put_end(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get_mut(key) else { return };
        let id = stream.id;
        match stream.end.take() {
            Some(ResponseEnd::Status(status)) => self.put_status(id, false, &status),
            Some(ResponseEnd::Body) => {
                frame::put_header(self.output.buffer(), 0, kind::DATA, flag::END_STREAM, id);
            }
            None => return,
        }
        self.close(key);
    }

    /// A gRPC status: in the trailers, or with the headers if it is the whole response.
    fn put_status(&mut self, id: u32, is_whole_response: bool, status: &Status) {
        use ResponseField::{GrpcContentType, GrpcStatusOk, Other, Status as HttpStatus};
        let first = if is_whole_response { 0 } else { 2 };
        if status.code == Code::Ok {
            let fields = [HttpStatus(200), GrpcContentType, GrpcStatusOk];
            return self.put_headers(id, &fields[first..], true);
        }
        let code = (status.code as u8).to_string();
        let mut length = status.message.len().min(STATUS_MESSAGE_MAX);
        while !status.message.is_char_boundary(length) {
            length -= 1;
        }
        let message = percent_encode(&status.message[..length]);
        let (code, message) =
            (Other("grpc-status", code.as_bytes()), Other("grpc-message", &message));
        self.put_headers(id, &[HttpStatus(200), GrpcContentType, code, message][first..], true);
    }

    /// Writes a header block. Ours are short and fit into one frame.
    pub(crate) fn put_headers(&mut self, id: u32, fields: &[ResponseField<'_>], ends_stream: bool) {
        self.has_responded = true;
        let out = self.output.buffer();
        let start = out.len();
        let end_stream = if ends_stream { flag::END_STREAM } else { 0 };
        frame::put_header(out, 0, kind::HEADERS, flag::END_HEADERS | end_stream, id);
        self.encoder.encode(fields, out);
        let length = out.len() - start - frame::HEADER_BYTES;
        let [_, length @ ..] = (length as u32).to_be_bytes();
        out[start..start + LENGTH_BYTES].copy_from_slice(&length);
    }

    /// Removes a stream whose response was sent.
    fn close(&mut self, key: StreamKey) {
        self.resets.credit();
        if let Some(stream) = self.remove(key)
            && stream.is_receiving
        {
            // Section 8.1: the rest of the request is not needed.
            self.put_reset(stream.id, ErrorCode::NoError, true);
        }
    }
}
