//! How `web/worker.js` and the module call each other.
//!
//! 1. `reserve(length)` returns the address where the worker writes a message in JSON: `"show"`, `"back"`, or
//!    `{"submit":FORM}`.
//! 2. `run()` replaces it with the reply, `{"screen":SCREEN}` or `{"problem":PROBLEM}`, and returns that length.
//! 3. The worker reads the reply at `address()`.
//!
//! The module imports one function, `host.random`.
#![allow(
    unsafe_code,
    reason = "exported names are unmangled, and the import takes a pointer"
)]

use std::cell::RefCell;

use serde::Deserialize;
use serde_json::json;
use zeroize::Zeroizing;

use crate::{HolderPageSession, ScreenForm};

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum WorkerMessage {
    Show,
    Back,
    Submit(ScreenForm),
}

thread_local! {
    static BUFFER: RefCell<Zeroizing<Vec<u8>>> = RefCell::default();
    static SESSION: RefCell<HolderPageSession> = RefCell::default();
}

#[unsafe(no_mangle)]
extern "C" fn reserve(length: usize) -> *mut u8 {
    BUFFER.set(Zeroizing::new(vec![0; length]));
    address()
}

#[unsafe(no_mangle)]
extern "C" fn address() -> *mut u8 {
    BUFFER.with_borrow_mut(|buffer| buffer.as_mut_ptr())
}

#[unsafe(no_mangle)]
extern "C" fn run() -> usize {
    let message =
        serde_json::from_slice(&BUFFER.take()).expect("the page's own script wrote the message");
    let reply = SESSION.with_borrow_mut(|page_session| {
        let outcome = match message {
            WorkerMessage::Show => Ok(()),
            WorkerMessage::Back => {
                page_session.go_back();
                Ok(())
            }
            WorkerMessage::Submit(form) => page_session.submit(&form),
        };

        match outcome {
            Ok(()) => json!({ "screen": page_session.screen() }),
            Err(problem) => json!({ "problem": problem }),
        }
    });

    let reply = reply.to_string().into_bytes();
    let length = reply.len();
    BUFFER.set(reply.into());
    length
}

#[link(wasm_import_module = "host")]
unsafe extern "C" {
    /// `crypto.getRandomValues`. It throws if it cannot fill the bytes, which ends the call into the module.
    fn random(start: *mut u8, length: usize);
}

/// The randomness of `getrandom`, which age uses too.
#[unsafe(no_mangle)]
unsafe extern "Rust" fn __getrandom_v03_custom(
    start: *mut u8,
    length: usize,
) -> Result<(), getrandom::Error> {
    // SAFETY: the caller owns these bytes, and the host writes no others.
    unsafe { random(start, length) };
    Ok(())
}
