//! Polls a future again at once when it wakes itself.
//!
//! Hyper wakes its own task for each request with a body. Tokio takes that for more work and wakes two idle threads,
//! which find none. On a quiet server, that is a seventh of the proxy's CPU time.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::SeqCst;
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// After this many polls in a row, other tasks get their turn.
const MAX_POLLS: usize = 3;

const IDLE: u8 = 0;
const POLLING: u8 = 1;
const WOKEN_WHILE_POLLING: u8 = 2;

pub(super) async fn poll_eagerly<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    let relay = Arc::<WakeRelay>::default();
    let waker = Waker::from(Arc::clone(&relay));

    poll_fn(|context| {
        relay.task.register(context.waker());
        for _ in 0..MAX_POLLS {
            relay.state.store(POLLING, SeqCst);
            let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
            if relay.state.swap(IDLE, SeqCst) == POLLING || polled.is_ready() {
                return polled;
            }
        }

        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

/// Passes a wake-up on to the task, unless the task is polling the future right now.
#[derive(Default)]
struct WakeRelay {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for WakeRelay {
    fn wake(self: Arc<Self>) {
        let before = self
            .state
            .compare_exchange(POLLING, WOKEN_WHILE_POLLING, SeqCst, SeqCst);
        if before == Err(IDLE) {
            self.task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    /// Polls once. Returns whether the future is done, and counts the task's wake-ups.
    fn poll(future: std::pin::Pin<&mut impl Future>, count: &Arc<Count>) -> bool {
        let waker = Waker::from(Arc::clone(count));
        future.poll(&mut Context::from_waker(&waker)).is_ready()
    }

    fn waking_itself(mut times: usize) -> impl Future<Output = ()> {
        poll_fn(move |context| {
            if times == 0 {
                return Poll::Ready(());
            }
            times -= 1;
            context.waker().wake_by_ref();
            Poll::Pending
        })
    }

    #[test]
    fn a_future_that_wakes_itself_once_does_not_wake_its_task() {
        let count = Arc::default();
        assert!(poll(pin!(poll_eagerly(waking_itself(1))), &count));
        assert_eq!(count.0.load(SeqCst), 0);
    }

    #[test]
    fn a_future_that_keeps_waking_itself_lets_others_run() {
        let mut future = pin!(poll_eagerly(waking_itself(MAX_POLLS)));
        let count = Arc::default();
        assert!(!poll(future.as_mut(), &count));
        assert_eq!(count.0.load(SeqCst), 1);
        assert!(poll(future, &count));
    }

    #[test]
    fn a_later_wake_up_reaches_the_task() {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let mut future = pin!(poll_eagerly(receiver));
        let count = Arc::default();
        assert!(!poll(future.as_mut(), &count));
        assert_eq!(sender.send(()), Ok(()));
        assert_eq!(count.0.load(SeqCst), 1);
        assert!(poll(future, &count));
    }
}
