//! A lock with a time limit: callers wait for their turn at the token, but not for ever.

use std::ops::{Deref, DerefMut};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

/// A value that one caller holds at a time. `std::sync::Mutex` has no timeout.
#[derive(Default)]
pub(super) struct TimedMutex<T> {
    /// `None` while somebody holds the value.
    slot: Mutex<TimedMutexSlot<T>>,
    returned: Condvar,
}

struct TimedMutexSlot<T>(Option<T>);

impl<T: Default> Default for TimedMutexSlot<T> {
    fn default() -> Self {
        Self(Some(T::default()))
    }
}

impl<T> TimedMutex<T> {
    /// Takes the value, or returns `None` if its holder does not release it in time.
    pub(super) fn try_lock_for(&self, timeout: Duration) -> Option<TimedMutexGuard<'_, T>> {
        let slot = self.slot.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self
            .returned
            .wait_timeout_while(slot, timeout, |slot| slot.0.is_none());
        let value = waited.unwrap_or_else(PoisonError::into_inner).0.0.take()?;

        Some(TimedMutexGuard {
            mutex: self,
            value: Some(value),
        })
    }
}

/// Holds the value and returns it on drop, even after a panic.
pub(super) struct TimedMutexGuard<'a, T> {
    mutex: &'a TimedMutex<T>,
    /// `None` only while it is being dropped.
    value: Option<T>,
}

impl<T> Deref for TimedMutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value.as_ref().expect("the value is there until drop")
    }
}

impl<T> DerefMut for TimedMutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        self.value.as_mut().expect("the value is there until drop")
    }
}

impl<T> Drop for TimedMutexGuard<'_, T> {
    fn drop(&mut self) {
        let mut slot = self
            .mutex
            .slot
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        slot.0 = self.value.take();
        self.mutex.returned.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_gives_up_when_the_holder_does_not_return() {
        let queue = TimedMutex::<u8>::default();
        let held = queue.try_lock_for(Duration::ZERO).unwrap();
        assert!(queue.try_lock_for(Duration::from_millis(5)).is_none());
        drop(held);
        assert!(queue.try_lock_for(Duration::ZERO).is_some());
    }

    #[test]
    fn a_panicking_holder_returns_the_value() {
        let queue = TimedMutex::<u8>::default();
        let holder = std::thread::scope(|scope| {
            scope
                .spawn(|| {
                    *queue.try_lock_for(Duration::ZERO).unwrap() = 7;
                    let _held = queue.try_lock_for(Duration::ZERO).unwrap();
                    panic!("on purpose");
                })
                .join()
        });
        assert!(holder.is_err());
        assert_eq!(*queue.try_lock_for(Duration::ZERO).unwrap(), 7);
    }
}
