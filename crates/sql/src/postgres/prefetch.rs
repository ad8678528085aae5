//! Prefetch: a session sends queries before their turn, and keeps the answers until the caller asks.
//!
//! Gain: with pipelining, a transaction of a login takes two round trips instead of one for each query.
//!
//! Invariant: the caller gets no answer that is older than this session's last lock, the beginning of its transaction,
//! or its last write to the query's table. What another session commits without a lock may be missed, as if the query
//! had come one round trip earlier.
//!
//! | what happens | the answers that it drops |
//! |---|---|
//! | a lock, a round trip, the beginning or the end of a transaction | all |
//! | a write that declares its table | the answers from that table |
//! | any other queued statement | all |
//! | the caller takes an answer | that answer |

use crate::text::Effect;
use crate::{Sql, Value};

pub(super) type Rows = Vec<Vec<Value>>;

pub(super) struct Query {
    pub(super) text: String,
    pub(super) values: Vec<Value>,
    /// The only table that the query reads.
    table: &'static str,
}

#[derive(Default)]
pub(super) struct Prefetch {
    /// While this is set, the session records queries instead of sending them.
    pub(super) is_recording: bool,
    /// The recorded queries that the session has not sent yet.
    wanted: Vec<Query>,
    /// The answers that came with the last round trip.
    answers: Vec<(Query, Rows)>,
}

impl Prefetch {
    /// The prefetched rows of this query, or `None` if the session must ask the server. While the session records, every
    /// query finds no rows.
    pub(super) fn answer(&mut self, sql: &Sql<'_>, values: &[Value]) -> Option<Rows> {
        let known = self
            .answers
            .iter()
            .position(|(query, _)| query.is(sql, values));
        if !self.is_recording {
            return known.map(|at| self.answers.swap_remove(at).1);
        }
        if known.is_none() && !self.wanted.iter().any(|query| query.is(sql, values)) {
            self.wanted.extend(Query::declared(sql, values));
        }
        Some(Vec::new())
    }

    /// The recorded queries, for the session to send just before `sql`. None go with a statement that may write, because
    /// their answers would be stale on arrival.
    pub(super) fn take_along_with(&mut self, sql: &Sql<'_>, values: &[Value]) -> Vec<Query> {
        let mut wanted = std::mem::take(&mut self.wanted);
        let only_reads = matches!(sql.effect, Effect::Reads(_));
        wanted.retain(|query| only_reads && !query.is(sql, values));
        wanted
    }

    pub(super) fn keep_answers(&mut self, queries: Vec<Query>, answers: Vec<Rows>) {
        self.answers = queries.into_iter().zip(answers).collect();
    }

    /// Drops every answer that the statement `sql` could change.
    pub(super) fn invalidate(&mut self, sql: &Sql<'_>) {
        debug_assert!(!self.is_recording, "{sql:?}");
        match sql.effect {
            Effect::Writes(table) => self.answers.retain(|(query, _)| query.table != table),
            // A queued query may wait for a lock.
            Effect::Reads(_) | Effect::Unknown => self.drop_answers(),
        }
    }

    pub(super) fn drop_answers(&mut self) {
        self.answers.clear();
    }
}

impl Query {
    /// `None` unless `sql` comes from [`Sql::select`]. The session then sends it in its turn.
    fn declared(sql: &Sql<'_>, values: &[Value]) -> Option<Self> {
        debug_assert!(
            matches!(sql.effect, Effect::Reads(_)),
            "build a prefetched query with `Sql::select`: {sql:?}"
        );
        let Effect::Reads(table) = sql.effect else {
            return None;
        };
        // A subquery could read a table that is not declared. This check can only refuse: it never keeps an answer.
        let words = sql
            .text()
            .split(|c: char| !c.is_ascii_alphabetic() && c != '_');
        let queries = words.filter(|word| {
            word.eq_ignore_ascii_case("SELECT") || word.eq_ignore_ascii_case("TABLE")
        });
        assert!(
            queries.count() == 1,
            "a prefetched query cannot have a subquery: {sql:?}"
        );
        Some(Self {
            text: sql.text().to_owned(),
            values: values.to_vec(),
            table,
        })
    }

    fn is(&self, sql: &Sql<'_>, values: &[Value]) -> bool {
        self.text == sql.text() && self.values == values
    }
}
