//! HTTP/2 frame by frame, for what no well-behaved library would do.

use std::io::{Read, Result, Write};

/// Frame types (RFC 9113, section 6).
pub const DATA: u8 = 0;
pub const RST_STREAM: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const PING: u8 = 6;
pub const GOAWAY: u8 = 7;
pub const CONTINUATION: u8 = 9;
pub const HEADERS: u8 = 1;

const ACK: u8 = 1;
pub const END_STREAM: u8 = 1;
pub const END_HEADERS: u8 = 4;

/// One frame as received.
#[derive(Debug)]
pub struct H2Frame {
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
    pub payload: Vec<u8>,
}

impl H2Frame {
    /// The error code of a GOAWAY or RST_STREAM.
    pub fn error_code(&self) -> u32 {
        let at = if self.kind == GOAWAY { 4 } else { 0 };
        u32::from_be_bytes(self.payload[at..at + 4].try_into().expect("four bytes"))
    }
}

/// How a stream ended.
#[derive(Debug, PartialEq, Eq)]
pub enum H2StreamOutcome {
    /// An answer, with its body.
    Answered(Vec<u8>),
    /// RST_STREAM, with its error code.
    Reset(u32),
    /// GOAWAY, with its error code.
    Goodbye(u32),
    /// The connection closed without a frame.
    Closed,
}

/// A connection after its preface.
pub struct H2Connection<S>(S);

impl<S: Read + Write> H2Connection<S> {
    /// Sends the preface and empty settings.
    pub fn open(mut stream: S) -> Result<Self> {
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")?;
        let mut connection = Self(stream);
        connection.send(SETTINGS, 0, 0, &[])?;
        Ok(connection)
    }

    /// Sends one frame.
    pub fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Result<()> {
        let length = u32::try_from(payload.len()).expect("a small frame");
        let mut frame = length.to_be_bytes()[1..].to_vec();
        frame.extend([kind, flags]);
        frame.extend(stream.to_be_bytes());
        frame.extend_from_slice(payload);
        self.0.write_all(&frame)?;
        self.0.flush()
    }

    /// Opens a stream with a complete `GET` for this path, plus these fields.
    pub fn get(&mut self, stream: u32, path: &str, fields: &[(&str, &str)]) -> Result<()> {
        // GET and https from the static table (RFC 7541, appendix A), the rest as literals.
        let mut block = vec![0x82, 0x87];
        block.push(0x04);
        literal(&mut block, path);
        block.push(0x01);
        literal(&mut block, "localhost");
        for (name, value) in fields {
            block.push(0x00);
            literal(&mut block, name);
            literal(&mut block, value);
        }
        self.send(HEADERS, END_STREAM | END_HEADERS, stream, &block)
    }

    /// Reads until this stream's outcome is known.
    pub fn outcome(&mut self, stream: u32) -> H2StreamOutcome {
        let mut body = Vec::new();
        loop {
            let Ok(frame) = self.read() else {
                return H2StreamOutcome::Closed;
            };
            match frame.kind {
                GOAWAY if frame.error_code() != 0 => {
                    return H2StreamOutcome::Goodbye(frame.error_code());
                }
                RST_STREAM if frame.stream == stream => {
                    return H2StreamOutcome::Reset(frame.error_code());
                }
                DATA | HEADERS if frame.stream == stream => {
                    if frame.kind == DATA {
                        body.extend_from_slice(&frame.payload);
                    }
                    if frame.flags & END_STREAM != 0 {
                        return H2StreamOutcome::Answered(body);
                    }
                }
                _ => {}
            }
        }
    }

    /// The next frame. Settings and pings are answered on the way.
    pub fn read(&mut self) -> Result<H2Frame> {
        let mut head = [0; 9];
        self.0.read_exact(&mut head)?;
        let length = usize::from(head[0]) << 16 | usize::from(head[1]) << 8 | usize::from(head[2]);
        let mut payload = vec![0; length];
        self.0.read_exact(&mut payload)?;
        let frame = H2Frame {
            kind: head[3],
            flags: head[4],
            stream: u32::from_be_bytes([head[5], head[6], head[7], head[8]]),
            payload,
        };
        match frame.kind {
            SETTINGS if frame.flags & ACK == 0 => self.send(SETTINGS, ACK, 0, &[])?,
            PING if frame.flags & ACK == 0 => self.send(PING, ACK, 0, &frame.payload)?,
            _ => {}
        }
        Ok(frame)
    }

    /// Reads until GOAWAY and returns its error code, or `None` if the other side just closed.
    pub fn read_to_the_end(&mut self) -> Option<u32> {
        loop {
            match self.read() {
                Ok(frame) if frame.kind == GOAWAY => return Some(frame.error_code()),
                Ok(_) => {}
                Err(_) => return None,
            }
        }
    }
}

/// Encodes these fields as a header block of literals without indexing (RFC 7541, section 6.2.2).
pub fn block(fields: &[(&str, &str)]) -> Vec<u8> {
    let mut block = Vec::new();
    for (name, value) in fields {
        block.push(0x00);
        literal(&mut block, name);
        literal(&mut block, value);
    }
    block
}

/// A string literal without Huffman coding; of any length.
pub fn literal(block: &mut Vec<u8>, text: &str) {
    match text.len() {
        short @ 0..127 => block.push(short as u8),
        long => {
            block.push(127);
            let mut rest = long - 127;
            while rest >= 128 {
                block.push((rest % 128) as u8 | 128);
                rest /= 128;
            }
            block.push(rest as u8);
        }
    }
    block.extend_from_slice(text.as_bytes());
}
