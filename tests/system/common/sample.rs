//! Chooses the repetitions that one run makes. `test.sh` sets `DTA_TEST_SAMPLE` to the commit's hash, so each commit
//! gets its own choice, and a failure can be repeated.

use std::fmt::Debug;

/// All candidates, in an order that depends only on `DTA_TEST_SAMPLE`. The caller takes the first few.
pub fn shuffled<T: Debug>(candidates: impl IntoIterator<Item = T>) -> Vec<T> {
    let sample = std::env::var("DTA_TEST_SAMPLE").unwrap_or_default();
    shuffled_by(&sample, candidates)
}

pub fn shuffled_by<T: Debug>(sample: &str, candidates: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut candidates = Vec::from_iter(candidates);
    candidates
        .sort_by_cached_key(|one| base::sha256(format!("{sample} {one:?}").as_bytes()).to_string());
    candidates
}
