//! Queries that are asked before their turn, and their answers. See [`crate::Session::prefetch`].

use crate::Value;

pub(super) type Query = (String, Vec<Value>);
pub(super) type Rows = Vec<Vec<Value>>;

#[derive(Default)]
pub(super) struct Prefetch {
    /// Queries are only noted.
    pub(super) is_recording: bool,
    wanted: Vec<Query>,
    /// They came with the last round trip.
    answers: Vec<(Query, Rows)>,
}

impl Prefetch {
    /// `None` if the server must be asked. An answer serves once.
    pub(super) fn answer(&mut self, sql: &str, values: &[Value]) -> Option<Rows> {
        let is_it = |query: &Query| query.0 == sql && query.1 == values;
        let known = self.answers.iter().position(|(query, _)| is_it(query));
        if !self.is_recording {
            return known.map(|at| self.answers.swap_remove(at).1);
        }
        debug_assert!(sql.starts_with("SELECT"), "{sql}");
        if known.is_none() && !self.wanted.iter().any(is_it) {
            self.wanted.push((sql.to_owned(), values.to_vec()));
        }
        Some(Vec::new())
    }

    /// The queries that go just before this one. It may write, and then their answers would be stale.
    pub(super) fn take_along_with(&mut self, sql: &str, values: &[Value]) -> Vec<Query> {
        let mut wanted = std::mem::take(&mut self.wanted);
        wanted.retain(|query| sql.starts_with("SELECT") && (query.0 != sql || query.1 != values));
        wanted
    }

    pub(super) fn keep_answers(&mut self, queries: Vec<Query>, answers: Vec<Rows>) {
        self.answers = queries.into_iter().zip(answers).collect();
    }

    /// Drops the answers that this statement could change: those whose text has the name of its table anywhere.
    pub(super) fn invalidate(&mut self, statement: &str) {
        debug_assert!(!self.is_recording, "{statement}");
        let rest = ["INSERT INTO ", "UPDATE ", "DELETE FROM "]
            .iter()
            .find_map(|verb| statement.strip_prefix(verb));
        let table = rest.and_then(|rest| rest.split_whitespace().next());
        self.answers
            .retain(|((sql, _), _)| table.is_some_and(|table| !sql.contains(table)));
    }

    pub(super) fn drop_answers(&mut self) {
        self.answers.clear();
    }
}
