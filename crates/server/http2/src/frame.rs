//! Frames (RFC 9113 sections 4 and 6) and error codes (section 7).

/// Bytes of a frame's header.
pub(crate) const HEADER_BYTES: usize = 9;

/// The largest payload that we receive: the initial `SETTINGS_MAX_FRAME_SIZE`, which we do not
/// change.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 16_384;

/// The client connection preface, section 3.4.
pub(crate) const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The highest stream identifier, which has 31 bits.
pub(crate) const STREAM_ID_MAX: u32 = (1 << 31) - 1;

/// Frame types.
pub(crate) mod kind {
    pub(crate) const DATA: u8 = 0;
    pub(crate) const HEADERS: u8 = 1;
    pub(crate) const PRIORITY: u8 = 2;
    pub(crate) const RST_STREAM: u8 = 3;
    pub(crate) const SETTINGS: u8 = 4;
    pub(crate) const PUSH_PROMISE: u8 = 5;
    pub(crate) const PING: u8 = 6;
    pub(crate) const GOAWAY: u8 = 7;
    pub(crate) const WINDOW_UPDATE: u8 = 8;
    pub(crate) const CONTINUATION: u8 = 9;
}

/// Frame flags. The meaning of a bit depends on the frame type.
pub(crate) mod flag {
    pub(crate) const ACK: u8 = 1;
    pub(crate) const END_STREAM: u8 = 1;
    pub(crate) const END_HEADERS: u8 = 4;
    pub(crate) const PADDED: u8 = 8;
    pub(crate) const PRIORITY: u8 = 32;
}

/// Identifiers of settings, section 6.5.2.
pub(crate) mod setting {
    pub(crate) const HEADER_TABLE_SIZE: u16 = 1;
    pub(crate) const ENABLE_PUSH: u16 = 2;
    pub(crate) const MAX_CONCURRENT_STREAMS: u16 = 3;
    pub(crate) const INITIAL_WINDOW_SIZE: u16 = 4;
    pub(crate) const MAX_FRAME_SIZE: u16 = 5;
    pub(crate) const MAX_HEADER_LIST_SIZE: u16 = 6;
}

/// Why a stream or a connection is ended, section 7: the codes that we send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum ErrorCode {
    /// The stream or connection ends without an error.
    NoError = 0,
    /// The peer broke a rule of the protocol.
    ProtocolError = 1,
    /// The peer exceeded a flow-control window.
    FlowControlError = 3,
    /// A frame arrived for a closed stream.
    StreamClosed = 5,
    /// A frame has an invalid size.
    FrameSizeError = 6,
    /// The request was not processed and may be repeated.
    RefusedStream = 7,
    /// The response is no longer sent.
    Cancel = 8,
    /// A header block cannot be decoded.
    CompressionError = 9,
    /// The peer causes too much load.
    EnhanceYourCalm = 11,
}

/// The header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameHeader {
    /// Bytes of the payload.
    pub(crate) length: usize,
    /// One of [`kind`], or unknown.
    pub(crate) kind: u8,
    pub(crate) flags: u8,
    /// The stream identifier; 0 for the connection.
    pub(crate) stream: u32,
}

impl FrameHeader {
    pub(crate) fn parse(bytes: &[u8; HEADER_BYTES]) -> Self {
        let [l0, l1, l2, kind, flags, s0, s1, s2, s3] = *bytes;
        Self {
            length: u32::from_be_bytes([0, l0, l1, l2]) as usize,
            kind,
            flags,
            // The highest bit is reserved and ignored, section 4.1.
            stream: u32::from_be_bytes([s0, s1, s2, s3]) & STREAM_ID_MAX,
        }
    }

    pub(crate) fn has(self, flag: u8) -> bool {
        self.flags & flag != 0
    }
}

/// Appends the header of a frame.
pub(crate) fn put_header(out: &mut Vec<u8>, length: usize, kind: u8, flags: u8, stream: u32) {
    let [_, l0, l1, l2] = (length as u32).to_be_bytes();
    let [s0, s1, s2, s3] = stream.to_be_bytes();
    out.extend_from_slice(&[l0, l1, l2, kind, flags, s0, s1, s2, s3]);
}

pub(crate) fn put_settings(out: &mut Vec<u8>, settings: &[(u16, u32)]) {
    put_header(out, settings.len() * 6, kind::SETTINGS, 0, 0);
    for (name, value) in settings {
        out.extend_from_slice(&name.to_be_bytes());
        out.extend_from_slice(&value.to_be_bytes());
    }
}

pub(crate) fn put_settings_ack(out: &mut Vec<u8>) {
    put_header(out, 0, kind::SETTINGS, flag::ACK, 0);
}

pub(crate) fn put_ping(out: &mut Vec<u8>, flags: u8, payload: [u8; 8]) {
    put_header(out, payload.len(), kind::PING, flags, 0);
    out.extend_from_slice(&payload);
}

pub(crate) fn put_reset(out: &mut Vec<u8>, stream: u32, code: ErrorCode) {
    put_header(out, 4, kind::RST_STREAM, 0, stream);
    out.extend_from_slice(&(code as u32).to_be_bytes());
}

pub(crate) fn put_window_update(out: &mut Vec<u8>, stream: u32, increment: u32) {
    put_header(out, 4, kind::WINDOW_UPDATE, 0, stream);
    out.extend_from_slice(&increment.to_be_bytes());
}

pub(crate) fn put_go_away(out: &mut Vec<u8>, last_stream: u32, code: ErrorCode, reason: &str) {
    put_header(out, 8 + reason.len(), kind::GOAWAY, 0, 0);
    out.extend_from_slice(&last_stream.to_be_bytes());
    out.extend_from_slice(&(code as u32).to_be_bytes());
    out.extend_from_slice(reason.as_bytes());
}

/// The settings in a payload, in order. Its length is a multiple of six.
pub(crate) fn settings(payload: &[u8]) -> impl Iterator<Item = (u16, u32)> {
    let (settings, _) = payload.as_chunks::<6>();
    settings.iter().map(|[n0, n1, v0, v1, v2, v3]| {
        (u16::from_be_bytes([*n0, *n1]), u32::from_be_bytes([*v0, *v1, *v2, *v3]))
    })
}

/// The payload of a frame that holds one number; `None` if it does not have four bytes.
pub(crate) fn parse_number(payload: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(payload.try_into().ok()?))
}

/// A payload without its padding, section 6.1; `None` if the padding is longer than the rest.
pub(crate) fn without_padding(header: FrameHeader, payload: &[u8]) -> Option<&[u8]> {
    if !header.has(flag::PADDED) {
        return Some(payload);
    }
    let (padding, rest) = payload.split_first()?;
    rest.get(..rest.len().checked_sub(usize::from(*padding))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_headers_are_parsed_as_written() {
        for (length, stream) in [(0, 0), (1, 1), (PAYLOAD_BYTES_MAX, STREAM_ID_MAX), (0xff_ffff, 7)]
        {
            let mut out = Vec::new();
            put_header(&mut out, length, kind::DATA, flag::END_STREAM, stream);
            let header = FrameHeader::parse(out[..].try_into().unwrap());
            assert_eq!(header, FrameHeader { length, kind: kind::DATA, flags: 1, stream });
        }
        let reserved = FrameHeader::parse(&[0, 0, 0, 0, 0, 0x80, 0, 0, 3]);
        assert_eq!(reserved.stream, 3);
    }

    #[test]
    fn padding_is_removed_if_it_fits() {
        let padded = FrameHeader { length: 0, kind: kind::DATA, flags: flag::PADDED, stream: 1 };
        assert_eq!(without_padding(padded, &[2, b'a', 0, 0]), Some(&b"a"[..]));
        assert_eq!(without_padding(padded, &[2, 0, 0]), Some(&b""[..]));
        assert_eq!(without_padding(padded, &[3, 0, 0]), None);
        assert_eq!(without_padding(padded, &[]), None);
        let plain = FrameHeader { flags: 0, ..padded };
        assert_eq!(without_padding(plain, &[3, 0, 0]), Some(&[3, 0, 0][..]));
    }
}
