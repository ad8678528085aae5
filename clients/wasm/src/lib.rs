//! `mpin.wasm`: the curve, HPKE and the text reader for hosts that are not Rust. The Python and JavaScript packages
//! load it. This crate may use only `base`, `mpin` and `page`.
//!
//! The module imports nothing, so every host loads the same file without glue code. A call takes three steps:
//!
//! 1. `reserve(length)` returns the address where the host writes its request: ASCII words, separated by spaces.
//! 2. `run()` replaces the request with the answer and returns the answer's length. The answer is `ok` and hex digits,
//!    or `no` and a reason.
//! 3. The host reads the answer at `address()`, and wipes it with `reserve(0)`.
//!
//! `requests.rs` lists the requests. With the feature `page`, this crate builds `page.wasm`, which answers only the
//! requests of the `page` crate.
#![allow(
    unsafe_code,
    reason = "exported names are unmangled; there is no unsafe block"
)]

#[cfg(not(feature = "page"))]
mod login;
#[cfg(not(feature = "page"))]
mod permits;
#[cfg(not(feature = "page"))]
mod requests;

use std::cell::RefCell;

#[cfg(feature = "page")]
use page as requests;
use zeroize::{Zeroize, Zeroizing};

/// More bytes of stack than any request uses. A login uses 22 KiB, and blst takes up to 45 KiB more for a long sum.
const STACK_WIPE_LEN: usize = 128 * 1024;

thread_local! {
    static BUFFER: RefCell<Zeroizing<Vec<u8>>> = RefCell::default();
}

#[unsafe(no_mangle)]
pub extern "C" fn reserve(length: usize) -> *mut u8 {
    BUFFER.set(Zeroizing::new(vec![0; length]));
    address()
}

#[unsafe(no_mangle)]
pub extern "C" fn address() -> *mut u8 {
    BUFFER.with_borrow_mut(|buffer| buffer.as_mut_ptr())
}

#[unsafe(no_mangle)]
pub extern "C" fn run() -> usize {
    let length = answer_in_place();
    wipe_stack();
    length
}

/// Never inlined, so that its frame lies in the part of the stack that [`wipe_stack`] covers.
#[inline(never)]
fn answer_in_place() -> usize {
    BUFFER.with_borrow_mut(|buffer| {
        let answer = match requests::handle_request(buffer) {
            Ok(bytes) => ["ok ", &Zeroizing::new(hex::encode(bytes))].concat(),
            Err(reason) => format!("no {reason}"),
        };
        *buffer = Zeroizing::new(answer.into_bytes());
        buffer.len()
    })
}

/// blst leaves copies of shares in its frames, and a server keeps its instance of the module.
#[inline(never)]
fn wipe_stack() {
    let mut frames = [0_u64; STACK_WIPE_LEN / 8];
    frames.zeroize();
}
