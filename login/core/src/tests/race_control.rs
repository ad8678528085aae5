//! Races that end the same way in every run: one request stops at a chosen step, and its rival runs meanwhile.

use std::cell::RefCell;
use std::sync::mpsc::{Receiver, Sender, channel};

thread_local! {
    static STOP: RefCell<Option<ScheduledPause>> = const { RefCell::new(None) };
}

/// A step of the store before which a request can stop.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RacePoint {
    /// The request begins a transaction, so it holds no lock yet.
    Transaction,
    /// The request changes a row that may have gone. Inside a transaction, only PostgreSQL lets a rival write here.
    ConditionalWrite,
}

struct ScheduledPause {
    step: RacePoint,
    steps_left: u32,
    arrival: Sender<()>,
    release: Receiver<()>,
}

impl RacePoint {
    /// Waits for the rival, if this is the step at which the thread has to stop.
    pub(crate) fn pause_if_due(self) {
        let is_due = |stop: &mut ScheduledPause| {
            stop.steps_left -= u32::from(stop.step == self);
            stop.steps_left == 0
        };
        if let Some(stop) = STOP.with_borrow_mut(|stop| stop.take_if(is_due)) {
            stop.arrival.send(()).unwrap();
            stop.release.recv().expect("the rival has failed");
        }
    }
}

/// Runs `slow` up to its first transaction, then all of `rival`, then the rest of `slow`.
pub(super) fn overtaken<T: Send, R>(
    slow: impl FnOnce() -> T + Send,
    rival: impl FnOnce() -> R,
) -> T {
    overtaken_at(RacePoint::Transaction, 1, slow, rival)
}

/// Runs `slow` up to its `nth` step of this kind, counted from 1, then all of `rival`, then the rest of `slow`.
pub(super) fn overtaken_at<T: Send, R>(
    step: RacePoint,
    nth: u32,
    slow: impl FnOnce() -> T + Send,
    rival: impl FnOnce() -> R,
) -> T {
    std::thread::scope(|threads| {
        let (arrival, has_arrived) = channel();
        let (go_on, release) = channel();
        let thread = threads.spawn(move || {
            STOP.set(Some(ScheduledPause {
                step,
                steps_left: nth,
                arrival,
                release,
            }));
            slow()
        });

        has_arrived
            .recv()
            .expect("the request has ended before that step");
        rival();
        go_on.send(()).unwrap();
        thread.join().unwrap()
    })
}
