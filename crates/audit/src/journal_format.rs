//! The journal's framing: the file header and the record around each entry.
//!
//! ```text
//! file    = header *record
//! header  = "DTA-LOG\n"  be32(1)  be16(length of origin)  origin  be32(CRC32C of all before it)
//!         | "DTA-LOG\n"  be32(2)  be16(length of origin)  origin  be64(first)  *peak  be32(CRC32C of all before it)
//! record  = "DTAE"  be32(length of entry)  be64(synced)  be32(CRC32C)  entry
//! ```
//!
//! The log's first shard uses version 1, and all later ones use version 2. `first`, at least 1, is the index of the
//! shard's first entry. The peaks, 32 bytes each, are the roots of the perfect subtrees over the earlier entries,
//! largest first. There is one for each set bit of `first`. So all shards continue the same tree.
//!
//! A record's CRC32C covers its first 16 bytes and the entry. `synced` is the journal's durable length when the record
//! was written, which is where its batch starts. So a record whose `synced` lies past a damaged record proves that the
//! damaged one had reached the disk. That is corruption, and the log refuses it. Damage in the last batch alone is a
//! torn tail.

use crate::MAX_ENTRY_BYTES;
use crate::tree::MerkleTree;

/// The bytes of a record before its entry.
pub(crate) const RECORD_HEADER_LEN: usize = 20;

const FILE_MAGIC: &[u8; 8] = b"DTA-LOG\n";
const FIRST_SHARD: u32 = 1;
const LATER_SHARD: u32 = 2;
const RECORD_MAGIC: &[u8; 4] = b"DTAE";

/// The longest origin.
const MAX_ORIGIN_BYTES: usize = 255;

/// The header of a journal that begins after the entries of `before`.
pub(crate) fn file_header(origin: &str, before: &MerkleTree) -> Vec<u8> {
    let length = u16::try_from(origin.len()).expect("an origin is at most 255 bytes");
    let mut header = Vec::with_capacity(MAX_FILE_HEADER_LEN);
    let version = match before.size() {
        0 => FIRST_SHARD,
        _ => LATER_SHARD,
    };

    header.extend_from_slice(FILE_MAGIC);
    header.extend_from_slice(&version.to_be_bytes());
    header.extend_from_slice(&length.to_be_bytes());
    header.extend_from_slice(origin.as_bytes());
    if version == LATER_SHARD {
        header.extend_from_slice(&before.size().to_be_bytes());
        header.extend_from_slice(before.peaks().as_flattened());
    }

    header.extend_from_slice(&crc32c::crc32c(&header).to_be_bytes());
    header
}

/// A journal's parsed header.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct JournalHeader<'a> {
    pub(crate) origin: &'a str,
    /// The tree over the entries of the shards before this one.
    pub(crate) before: MerkleTree,
    /// The header's own length, in bytes.
    pub(crate) length: usize,
}

/// Reads the header from the start of the file.
pub(crate) fn parse_file_header(bytes: &[u8]) -> Result<JournalHeader<'_>, JournalHeaderError> {
    let rest = bytes
        .strip_prefix(FILE_MAGIC)
        .ok_or(JournalHeaderError::Magic)?;
    let (version, rest) = rest
        .split_first_chunk()
        .ok_or(JournalHeaderError::Damaged)?;
    let version = u32::from_be_bytes(*version);
    if ![FIRST_SHARD, LATER_SHARD].contains(&version) {
        return Err(JournalHeaderError::Version(version));
    }
    parse_after_version(bytes, rest, version == FIRST_SHARD).ok_or(JournalHeaderError::Damaged)
}

fn parse_after_version<'a>(
    bytes: &[u8],
    rest: &'a [u8],
    is_first: bool,
) -> Option<JournalHeader<'a>> {
    let (length, rest) = rest.split_first_chunk()?;
    let length = usize::from(u16::from_be_bytes(*length));
    if length > MAX_ORIGIN_BYTES {
        return None;
    }
    let (origin, mut rest) = rest.split_at_checked(length)?;

    let mut before = MerkleTree::default();
    if !is_first {
        let (first, after) = rest.split_first_chunk()?;
        let first = u64::from_be_bytes(*first);
        let peaks = 32 * first.count_ones() as usize;
        let (peaks, after) = after.split_at_checked(peaks)?;
        let (peaks, _) = peaks.as_chunks();
        before = MerkleTree::resume(first, peaks.to_vec()).filter(|tree| tree.size() > 0)?;
        rest = after;
    }

    let end = bytes.len() - rest.len();
    let checksum = rest.first_chunk()?;
    if crc32c::crc32c(&bytes[..end]).to_be_bytes() != *checksum {
        return None;
    }

    Some(JournalHeader {
        origin: std::str::from_utf8(origin).ok()?,
        before,
        length: end + 4,
    })
}

/// The longest header, in bytes.
pub(crate) const MAX_FILE_HEADER_LEN: usize = 18 + MAX_ORIGIN_BYTES + 8 + 64 * 32;

/// The start of the file is not a journal's header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum JournalHeaderError {
    #[error("it does not start with a journal header")]
    Magic,
    #[error("it has format version {0}, but this program reads only versions 1 and 2")]
    Version(u32),
    #[error("its header is damaged")]
    Damaged,
}

/// Appends one record to `out`.
pub(crate) fn push_record(out: &mut Vec<u8>, synced: u64, entry: &[u8]) {
    let length = u32::try_from(entry.len()).expect("an entry is at most 65,535 bytes");
    let start = out.len();
    out.extend_from_slice(RECORD_MAGIC);
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(&synced.to_be_bytes());
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&out[start..]), entry);
    out.extend_from_slice(&checksum.to_be_bytes());
    out.extend_from_slice(entry);
}

/// The fixed part of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordHeader {
    /// The entry's length in bytes, 1 to 65,535.
    pub(crate) length: usize,
    /// The journal's durable length when the record was written.
    pub(crate) synced: u64,
    header_crc: u32,
    checksum: u32,
}

impl RecordHeader {
    /// Reads the fixed part of a record that starts at byte `offset` of the journal.
    pub(crate) fn parse(
        bytes: &[u8; RECORD_HEADER_LEN],
        offset: u64,
    ) -> Result<Self, RecordFramingError> {
        if !bytes.starts_with(RECORD_MAGIC) {
            return Err(RecordFramingError::Magic);
        }

        let word = |at: usize| [bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]];
        let length = u32::from_be_bytes(word(4)) as usize;
        if length == 0 || length > MAX_ENTRY_BYTES {
            return Err(RecordFramingError::Length(length));
        }

        let synced =
            u64::from(u32::from_be_bytes(word(8))) << 32 | u64::from(u32::from_be_bytes(word(12)));
        if synced > offset {
            return Err(RecordFramingError::Synced);
        }

        let covered = crc32c::crc32c(&bytes[..16]);
        Ok(Self {
            length,
            synced,
            header_crc: covered,
            checksum: u32::from_be_bytes(word(16)),
        })
    }

    /// Verifies the checksum.
    pub(crate) fn check(&self, entry: &[u8]) -> Result<(), RecordFramingError> {
        match crc32c::crc32c_append(self.header_crc, entry) == self.checksum {
            true => Ok(()),
            false => Err(RecordFramingError::Checksum),
        }
    }
}

/// How a record's framing is damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RecordFramingError {
    #[error("the file ends in the middle of the record")]
    Incomplete,
    #[error("no record starts here")]
    Magic,
    #[error("its length is {0}, expected 1 to 65535")]
    Length(usize),
    /// The record claims that its batch starts after the record itself.
    #[error("the record's batch offset points past the record itself")]
    Synced,
    #[error("its checksum does not match")]
    Checksum,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_needs_a_known_version_a_short_origin_and_its_checksum() {
        let header = |length| file_header(&"a".repeat(length), &MerkleTree::default());
        parse_file_header(&header(255)).unwrap();
        assert_eq!(
            parse_file_header(&header(256)),
            Err(JournalHeaderError::Damaged)
        );

        for (at, fault) in [
            (11, JournalHeaderError::Version(3)),
            (14, JournalHeaderError::Damaged),
        ] {
            let mut changed = header(255);
            changed[at] ^= 2;
            assert_eq!(parse_file_header(&changed), Err(fault));
        }
    }

    #[test]
    fn a_record_needs_its_magic_a_possible_length_and_a_batch_that_has_begun() {
        for (length, synced, fault) in [
            (65_535, 100, None),
            (65_536, 100, Some(RecordFramingError::Length(65_536))),
            (0, 100, Some(RecordFramingError::Length(0))),
            (1, 101, Some(RecordFramingError::Synced)),
        ] {
            let mut record = Vec::new();
            push_record(&mut record, synced, &vec![0; length]);
            let mut head: [u8; RECORD_HEADER_LEN] = *record.first_chunk().unwrap();
            assert_eq!(RecordHeader::parse(&head, 100).err(), fault);

            head[0] ^= 1;
            assert_eq!(
                RecordHeader::parse(&head, 100),
                Err(RecordFramingError::Magic)
            );
        }
    }
}
