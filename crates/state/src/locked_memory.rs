//! Memory for one key that is never written to swap.
//!
//! The key gets its own pages, so that unlocking them cannot unlock other data. There is no safe interface to exclude
//! them from core dumps (`MADV_DONTDUMP`), so the service makes the whole process undumpable instead.

use zeroize::Zeroize;

/// 32 bytes on a locked page of their own. Wiped, then unlocked, when dropped.
pub(crate) struct MemoryLockedKey {
    // Dropped before the memory it locks.
    _lock: region::LockGuard,
    memory: Vec<u8>,
    offset: usize,
}

impl MemoryLockedKey {
    /// Locks a page and lets `fill` write the key.
    pub(crate) fn new(fill: impl FnOnce(&mut [u8; 32])) -> Result<Self, LockMemoryError> {
        let page = region::page::size();

        // Two pages always contain one whole, aligned page.
        let memory = vec![0; 2 * page];
        let offset = memory.as_ptr().align_offset(page);
        let lock = region::lock(memory[offset..].as_ptr(), page)
            .map_err(|e| LockMemoryError(e.to_string()))?;

        let mut key = Self {
            _lock: lock,
            memory,
            offset,
        };
        fill(
            key.memory[offset..]
                .first_chunk_mut()
                .expect("a page has more than 32 bytes"),
        );
        Ok(key)
    }

    pub(crate) fn bytes(&self) -> &[u8; 32] {
        self.memory[self.offset..]
            .first_chunk()
            .expect("a page has more than 32 bytes")
    }
}

impl Drop for MemoryLockedKey {
    fn drop(&mut self) {
        self.memory.zeroize();
    }
}

/// Checks that this process can lock enough memory for `keys` sealing keys at once. Each locks K and H.
pub fn check_memory_locking(keys: usize) -> Result<(), LockMemoryError> {
    (0..2 * keys)
        .map(|_| MemoryLockedKey::new(|_| ()))
        .collect::<Result<Vec<_>, _>>()
        .map(drop)
}

/// The system does not let this process lock memory.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("cannot lock memory for the sealing key: {0}")]
pub struct LockMemoryError(pub(crate) String);

impl From<LockMemoryError> for base::Error {
    fn from(error: LockMemoryError) -> Self {
        let remedy = error.remedy();
        base::error::failed(error).remedy_is(remedy)
    }
}

impl LockMemoryError {
    pub fn remedy(&self) -> &'static str {
        "raise the locked-memory limit (LimitMEMLOCK=64M in the systemd unit, ulimit -l in a shell)"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_locked_key_holds_what_was_filled_in_on_a_locked_page() {
        let key = MemoryLockedKey::new(|key| key.fill(0x5a)).unwrap();
        assert_eq!(key.bytes(), &[0x5a; 32]);
        let locked = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = locked.lines().find(|l| l.starts_with("VmLck:")).unwrap();
        assert!(!line.contains(" 0 kB"), "{line}");
    }
}
