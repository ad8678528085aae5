//! Distinguishes trusted entries from those that were unsigned when the authority next started.
//!
//! A record has only a checksum, so anyone who can write to the disk can add entries after the last checkpoint. The
//! authority must continue from there, and its next checkpoint covers those entries too. So its `start` entry names the
//! first unsigned entry it found. Every later reader still treats those entries as unsigned.
//!
//! The latest `start` is genuine, because a running authority wrote everything after it. An earlier one may be forged,
//! and counts only if no later start found it unsigned. So the starts are examined from last to first, before anything
//! else in the journal is trusted.

use std::ops::Range;

use crate::journal_format::{RECORD_HEADER_LEN, RecordHeader};
use crate::journal_reader::RecordBlock;
use crate::{AuditEvent, TreeHead, entry};

/// How far an entry can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryTrust {
    /// A checkpoint covered the entry while the authority that wrote it was running, or before the next one started.
    Signed,
    /// No checkpoint covered the entry in time, so it may be forged. It is trusted only where it makes a check
    /// stricter.
    Unsigned,
}

impl EntryTrust {
    /// Whether the entry may grant something or relax a check.
    pub fn is_signed(self) -> bool {
        self == Self::Signed
    }
}

/// The result of a quick first pass over a journal.
#[derive(Debug, Default)]
pub struct JournalPrescan {
    /// The position of each entry that reports unsigned entries, with the first one it reports.
    starts: Vec<(u64, u64)>,
    /// The last checkpoint of a lost log that this one replaced, according to the first entry.
    pub lost: Option<TreeHead>,
}

impl JournalPrescan {
    /// Reads records until `fill` has no more. Checks only their framing.
    pub fn read<E>(mut fill: impl FnMut(&mut RecordBlock) -> Result<(), E>) -> Result<Self, E> {
        let mut outline = Self::default();
        let mut block = RecordBlock::default();
        loop {
            fill(&mut block)?;
            if block.end == 0 {
                return Ok(outline);
            }
            outline.apply_block(&block);
        }
    }

    fn apply_block(&mut self, block: &RecordBlock) {
        let mut records = &block.bytes[..block.end];
        let mut index = block.first;
        while let Some((head, rest)) = records.split_first_chunk::<RECORD_HEADER_LEN>() {
            // The lengths were checked when the block was filled.
            let Ok(head) = RecordHeader::parse(head, u64::MAX) else {
                break;
            };

            let (entry, rest) = rest.split_at(head.length);
            self.apply(index, entry);
            (records, index) = (rest, index + 1);
        }
    }

    /// Processes one entry. Canonical JSON sorts its members, so the first member is enough to rule out most entries.
    pub fn apply(&mut self, index: u64, bytes: &[u8]) {
        const RELEVANT_PREFIXES: [&[u8]; 2] = [br#"{"binary":"#, br#"{"event":"unsigned-found","#];
        if index > 0
            && !RELEVANT_PREFIXES
                .iter()
                .any(|begin| bytes.starts_with(begin))
        {
            return;
        }

        match entry::parse_event(bytes) {
            Ok(
                AuditEvent::Start {
                    unsigned: Some(first),
                    ..
                }
                | AuditEvent::UnsignedFound { first },
            ) => self.starts.push((index, first)),

            Ok(AuditEvent::Restored {
                before: Some(note), ..
            }) if index == 0 => self.lost = crate::checkpoint::unchecked_head(&note),
            _ => {}
        }
    }

    /// Whether a second pass has found the same. Only the second pass is checked against the tree, so somebody who
    /// rewrites the file in between could otherwise hide a `start` from the first.
    pub(crate) fn is_confirmed_by(&self, second: &Self, signed: u64) -> bool {
        self.lost == second.lost && self.trust_map(signed) == second.trust_map(signed)
    }

    /// How far each entry can be trusted, given that checkpoints cover the first `signed`.
    pub fn trust_map(&self, signed: u64) -> EntryTrustMap {
        let mut end = signed;
        let mut unsigned = Vec::new();
        for (start, first) in self.starts.iter().rev().copied() {
            if start < end && first < start {
                unsigned.push(first..start);
                end = first;
            }
        }

        unsigned.reverse();
        EntryTrustMap { signed, unsigned }
    }
}

/// How far each entry of a log can be trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryTrustMap {
    /// How many entries checkpoints cover.
    signed: u64,
    /// The covered entries that a start found unsigned, in order.
    pub unsigned: Vec<Range<u64>>,
}

impl EntryTrustMap {
    pub fn get(&self, index: u64) -> EntryTrust {
        let next = self.unsigned.partition_point(|range| range.end <= index);
        let found = self.unsigned.get(next);
        match index < self.signed && found.is_none_or(|range| index < range.start) {
            true => EntryTrust::Signed,
            false => EntryTrust::Unsigned,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unsigned(starts: &[(u64, u64)], signed: u64) -> Vec<u64> {
        let outline = JournalPrescan {
            starts: starts.to_vec(),
            ..JournalPrescan::default()
        };
        let trust_map = outline.trust_map(signed);
        (0..20)
            .filter(|index| !trust_map.get(*index).is_signed())
            .collect()
    }

    #[test]
    fn entries_that_a_start_found_unsigned_never_count_for_more() {
        assert_eq!(unsigned(&[], 18), [18, 19]);
        assert_eq!(unsigned(&[(5, 3)], 20), [3, 4]);
        assert_eq!(unsigned(&[(5, 3), (12, 9)], 19), [3, 4, 9, 10, 11, 19]);
    }

    #[test]
    fn a_first_pass_that_missed_a_signed_start_is_not_confirmed() {
        let second = JournalPrescan {
            starts: vec![(5, 3)],
            ..JournalPrescan::default()
        };
        assert!(!JournalPrescan::default().is_confirmed_by(&second, 6));
        assert!(JournalPrescan::default().is_confirmed_by(&second, 5));
    }

    #[test]
    fn a_start_that_was_itself_unsigned_says_nothing() {
        // Entry 10 is forged. If trusted, it would mark entries 2 to 9 as unsigned.
        assert_eq!(unsigned(&[(5, 3), (10, 2), (12, 9)], 20), [3, 4, 9, 10, 11]);
        assert_eq!(
            unsigned(&[(18, 0)], 18),
            [18, 19],
            "no checkpoint covers it"
        );
        assert_eq!(
            unsigned(&[(6, 6), (7, 9)], 20),
            Vec::<u64>::new(),
            "nonsense"
        );
    }
}
