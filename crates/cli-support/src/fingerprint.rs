//! Hashes on the screen, with the [fingerprint](operator_protocol::fingerprint) that people read out.

pub use operator_protocol::fingerprint::*;

use crate::terminal_io;

/// What 80 columns leave beside 64 hex digits.
const MAX_LABEL_LEN: usize = 15;
/// A script's placeholder for a value known only during the ceremony.
pub const BLANK: &str = "................";

/// Prints a hash to be read out, in the lines of [`hash_lines`].
pub fn print_hash(label: &str, hash: &[u8; 32]) {
    for line in hash_lines(label, hash) {
        terminal_io::print_line(&line);
    }
}

/// A hash to be read out: `label`, 64 hex digits, then its 24 words on four lines.
#[must_use]
pub fn hash_lines(label: &str, hash: &[u8; 32]) -> Vec<String> {
    let mut lines = Vec::new();
    if terminal_io::is_rehearsal() {
        lines.push(
            "REHEARSAL: the real ceremony has a fingerprint to read out; this is a dummy."
                .to_owned(),
        );
    }

    // A label that does not fit beside the digits gets a line of its own.
    let mut label = label;
    if label.len() > MAX_LABEL_LEN {
        lines.push(label.to_owned());
        label = " ";
    }
    lines.push(format!("{label} {}", hex::encode(hash)));
    let indent = " ".repeat(label.len());
    lines.extend(
        lines_from_hash(hash)
            .iter()
            .map(|line| format!("{indent} {line}")),
    );
    lines
}
