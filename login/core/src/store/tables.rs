//! The tables that statements declare to [`sql::Sql`]. A table with MACs also has a declaration in `sealed`.
//!
//! A statement needs a declaration only to save a round trip to PostgreSQL: a query that is prefetched, the query that
//! carries it to the server, and a write between the prefetch and the use of its answer. Plain text is always safe.

use sql::Table;

pub(super) const ANSWERED: Table = Table::named("answered");
pub(super) const EVENT: Table = Table::named("event");
pub(super) const META: Table = Table::named("meta");
pub(super) const NEWS: Table = Table::named("news");
pub(super) const PERMIT: Table = Table::named("permit");
pub(super) const SESSION: Table = Table::named("session");
pub(super) const VISIT: Table = Table::named("visit");

// The test below holds that no foreign key refers to these tables. Add any further one to its list.
pub(super) const CODE: Table = Table::unreferenced("code");
pub(super) const SPENT: Table = Table::unreferenced("spent");

#[cfg(test)]
mod tests {
    use super::{CODE, SPENT};

    #[test]
    fn no_foreign_key_carries_a_declared_write_on_to_another_table() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/store");
        let mut references = 0;
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_none_or(|ending| ending != "sql") {
                continue;
            }
            let text = std::fs::read_to_string(&path).unwrap().to_lowercase();
            let words: Vec<&str> = text
                .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
                .filter(|word| !word.is_empty())
                .collect();
            for pair in words.windows(2) {
                assert!(pair[0] != "on" || pair[1] != "update", "{path:?}");
                if pair[0] == "references" {
                    references += 1;
                    let is_claimed = [CODE.name(), SPENT.name()].contains(&pair[1]);
                    assert!(!is_claimed, "{path:?} refers to `{}`", pair[1]);
                }
            }
        }
        assert!(references > 0);
    }
}
