//! Keeps master secrets in service on pages that are never written to swap.
//!
//! A secret takes 32 bytes, so 100,000 need 3.1 MiB. Pages stay locked until the process ends, and slots are reused.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};

use base::sync::lock;
use mpin::{Commitment, MasterSecret};
use zeroize::Zeroizing;

use crate::locked_memory::{LockMemoryError, MemoryLockedKey};

/// Atomics, so that slots of one page can be written without unsafe code, and no wipe is optimised away.
type LockedSecretSlot = [AtomicU64; 4];

static FREE_SLOTS: Mutex<Vec<&'static LockedSecretSlot>> = Mutex::new(Vec::new());

static LOCK_FAILURE: OnceLock<String> = OnceLock::new();

/// Why a page for secrets could not be locked. Such a page stays in use until the process ends.
pub fn memory_lock_failure() -> Option<LockMemoryError> {
    LOCK_FAILURE.get().cloned().map(LockMemoryError)
}

/// Makes room for `count` further secrets.
///
/// # Errors
/// If some of the new pages cannot be locked. They are used all the same.
pub fn reserve_for_secrets(count: usize) -> Result<(), LockMemoryError> {
    grow(&mut lock(&FREE_SLOTS), count)
}

fn grow(free: &mut Vec<&'static LockedSecretSlot>, count: usize) -> Result<(), LockMemoryError> {
    if free.len() >= count {
        return Ok(());
    }

    // Leave enough of the limit for the sealing keys of an unlock, a reshare and a drill, which cannot do without.
    let _room = [(); 3].map(|()| MemoryLockedKey::new(|_| ()));

    let mut outcome = Ok(());
    for page in new_pages(count - free.len(), region::page::size()) {
        match region::lock(page.as_ptr(), size_of_val(page)) {
            // Dropping the guard would unlock the page.
            Ok(guard) => std::mem::forget(guard),
            Err(error) => {
                LOCK_FAILURE.get_or_init(|| error.to_string());
                outcome = Err(LockMemoryError(error.to_string()));
            }
        }
        free.extend(page);
    }
    outcome
}

/// Allocates whole pages for `count` slots. The kernel locks whole pages, so other data on them would use up the limit.
fn new_pages(count: usize, page_bytes: usize) -> impl Iterator<Item = &'static [LockedSecretSlot]> {
    let per_page = page_bytes / size_of::<LockedSecretSlot>();
    let pages = count.div_ceil(per_page);

    // One page more leaves room to start at a page's boundary.
    let length = (pages + 1) * page_bytes / size_of::<AtomicU64>();
    let words: &'static [AtomicU64] = Vec::from_iter((0..length).map(|_| AtomicU64::new(0))).leak();
    let start = words.as_ptr().align_offset(page_bytes);
    let slots: &'static [LockedSecretSlot] = words[start..].as_chunks().0;
    slots.chunks_exact(per_page).take(pages)
}

/// A master secret in a slot, which is wiped on drop.
pub struct MemoryLockedSecret {
    slot: &'static LockedSecretSlot,
    commitment: OnceLock<Commitment>,
}

impl MemoryLockedSecret {
    /// Moves a secret into a slot. Also says whether a new page that it needed is locked.
    pub fn new(secret: MasterSecret) -> (Self, Result<(), LockMemoryError>) {
        let mut free = lock(&FREE_SLOTS);
        let outcome = grow(&mut free, 1);
        let slot = free.pop().expect("there is room for one");

        for (word, bytes) in slot.iter().zip(secret.to_be_bytes().as_chunks().0) {
            word.store(u64::from_ne_bytes(*bytes), Ordering::Relaxed);
        }

        let commitment = OnceLock::new();
        (Self { slot, commitment }, outcome)
    }

    /// A copy on an ordinary page, for one computation.
    pub fn to_secret(&self) -> MasterSecret {
        let mut bytes = Zeroizing::new([0; 32]);
        for (word, bytes) in self.slot.iter().zip(bytes.as_chunks_mut().0) {
            *bytes = word.load(Ordering::Relaxed).to_ne_bytes();
        }

        let secret =
            <MasterSecret>::from_be_bytes(&bytes).expect("these are the bytes of a master secret");
        let commitment = *self.commitment.get_or_init(|| secret.commitment());
        secret.with_commitment(commitment)
    }
}

impl Drop for MemoryLockedSecret {
    fn drop(&mut self) {
        for word in self.slot {
            word.store(0, Ordering::SeqCst);
        }
        lock(&FREE_SLOTS).push(self.slot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the kernel has locked the mapping that holds this slot.
    fn is_locked(slot: &LockedSecretSlot, mappings: &str) -> bool {
        let address = |text: &str| usize::from_str_radix(text, 16).ok();
        let holds = |line: &str| {
            let (start, end) = line.split(' ').next()?.split_once('-')?;
            Some((address(start)?..address(end)?).contains(&slot.as_ptr().addr()))
        };
        let mut lines = mappings
            .lines()
            .skip_while(|line| holds(line) != Some(true));
        lines
            .find(|line| line.starts_with("VmFlags:"))
            .unwrap()
            .contains(" lo")
    }

    #[test]
    fn slots_fill_whole_pages_of_every_size() {
        for page_bytes in [4 << 10, 16 << 10, 64 << 10] {
            let per_page = page_bytes / 32;
            for (count, expected) in [(1, 1), (per_page, 1), (per_page + 1, 2)] {
                let pages = Vec::from_iter(new_pages(count, page_bytes));
                assert_eq!(pages.len(), expected);
                for page in pages {
                    assert_eq!(page.as_ptr().addr() % page_bytes, 0);
                    assert_eq!(size_of_val(page), page_bytes);
                }
            }
        }
    }

    #[test]
    fn the_secrets_of_100_000_customers_lie_on_locked_pages_until_they_are_wiped() {
        let keep = |number: u32| {
            let mut bytes = [0; 32];
            bytes[28..].copy_from_slice(&number.to_be_bytes());
            let (secret, locked) =
                MemoryLockedSecret::new(MasterSecret::from_be_bytes(&bytes).unwrap());
            locked.unwrap();
            (secret, bytes)
        };
        let all = Vec::from_iter((1..=100_000).map(keep));
        let mappings = std::fs::read_to_string("/proc/self/smaps").unwrap();
        for (secret, bytes) in all.iter().step_by(997) {
            assert!(is_locked(secret.slot, &mappings));
            let plain = <MasterSecret>::from_be_bytes(bytes).unwrap();
            assert_eq!(*secret.to_secret().to_be_bytes(), *bytes);
            assert_eq!(secret.to_secret().commitment(), plain.commitment());
        }
        let slot = all[0].0.slot;
        drop(all);
        assert!(slot.iter().all(|word| word.load(Ordering::Relaxed) == 0));
    }
}
