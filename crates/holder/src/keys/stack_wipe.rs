//! Wipes the copies of a secret that the compiler leaves on the stack.
//!
//! A ceremony at one terminal opens one holder's key after another in the same process. The keys lie on the heap, and are
//! wiped when a turn ends. But each function that has worked with a key has left parts of it in its frame.

/// How many bytes of stack are wiped: well above the deepest call into age, also without optimisation.
const WIPED_STACK_BYTES: usize = 256 * 1024;

/// Runs `work`, and then wipes the stack that it has used. Its result must keep any secret on the heap.
pub fn with_stack_wipe<T>(work: impl FnOnce() -> T) -> T {
    let result = call_in_new_frame(work);
    wipe();
    result
}

#[inline(never)]
fn call_in_new_frame<T>(work: impl FnOnce() -> T) -> T {
    work()
}

/// Wipes the stack below the caller's frame.
pub(super) fn wipe() {
    zeroize::zeroize_stack::<WIPED_STACK_BYTES>();
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::hint::black_box;
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::keys::HolderSecrets;

    const SECRET: [u8; 32] = [0xa5; 32];

    /// Leaves [`SECRET`] deeper on the stack than the test's other calls reach. Returns its address.
    #[inline(never)]
    fn leave_a_copy() -> u64 {
        let frame = [SECRET; 2048];
        black_box(&frame).as_ptr().addr() as u64
    }

    fn is_left_at(address: u64) -> bool {
        let mut found = [0; 32];
        let memory = File::open("/proc/self/mem").unwrap();
        memory.read_exact_at(&mut found, address).unwrap();
        found == SECRET
    }

    #[test]
    fn the_stack_is_wiped_after_work_with_a_key_and_when_the_key_is_dropped() {
        assert!(!is_left_at(with_stack_wipe(leave_a_copy)));

        let key = HolderSecrets::generate(&"alice".parse().unwrap()).unwrap();
        let address = leave_a_copy();
        assert!(is_left_at(address));
        drop(key);
        assert!(!is_left_at(address));
    }
}
