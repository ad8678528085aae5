//! No text says "1 devices".

use super::audit_scope::{is_product, sources};

/// Things of which an instance may well have exactly one.
const NOUNS: [&str; 8] = [
    "devices",
    "users",
    "mails",
    "logins",
    "requests",
    "sessions",
    "invitations",
    "things",
];

#[test]
fn no_number_is_put_before_a_fixed_plural() {
    let mut faults = Vec::new();
    for (path, text) in sources().iter().filter(|(path, _)| is_product(path)) {
        for noun in NOUNS {
            let plural = format!("}} {noun}");
            if text.contains(&plural) {
                faults.push(format!("{path}: {plural}"));
            }
        }
    }
    assert!(faults.is_empty(), "use base::words::counted: {faults:#?}");
}
