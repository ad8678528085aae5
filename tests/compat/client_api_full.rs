//! Names the whole public API of the crate `client`, and what a customer reaches through it, by the paths that a
//! customer writes. If it stops compiling, mend the crate. Add each new public item, and remove none.
//!
//! These functions are only compiled, never run. They use no macros, so that tools can resolve every name.

#![allow(dead_code)]

/// The program of the first release.
mod client_api;

mod client_api_full {
    mod audit_items;
    mod auditor_items;
    mod client_items;
    mod mpin_items;
    mod wire_items;

    /// Compiles if the value has that type.
    fn is<T>(_: T) {}

    /// Stands for a value of that type.
    fn any<T>() -> T {
        unreachable!()
    }
}
