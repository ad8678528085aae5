//! A terminal in bracketed-paste mode puts unseen marks around pasted text.

use crate::text::ZeroizingText;

const MARKS: [&str; 2] = ["\x1b[200~", "\x1b[201~"];

#[must_use]
pub fn without_paste_marks(typed: &str) -> ZeroizingText {
    let mut text = ZeroizingText::new(String::with_capacity(typed.len()));
    text.extend(typed.split(MARKS[0]).flat_map(|part| part.split(MARKS[1])));
    text
}
