//! Blocking work on a Tokio worker thread.

/// Does what [`tokio::task::block_in_place`] does, but compiles Tokio's code once, and not once for each closure.
pub fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    let mut work = Some(work);
    let mut result = None;
    run_blocking(&mut || result = work.take().map(|work| work()));
    result.expect("Tokio has run the closure once")
}

fn run_blocking(work: &mut dyn FnMut()) {
    tokio::task::block_in_place(work);
}
