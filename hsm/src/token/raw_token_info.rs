//! Calls `C_GetTokenInfo` directly, because the binding refuses a token that claims a clock but leaves its time blank.
//!
//! The `unsafe` code calls the vendor's library through the library's own function table.
#![allow(unsafe_code, reason = "it calls the PKCS#11 library directly")]

use std::path::Path;
use std::ptr::null_mut;

use cryptoki::slot::{Slot, TokenInfo};
use cryptoki_sys::{CK_TOKEN_INFO, CKF_CLOCK_ON_TOKEN, CKR_CRYPTOKI_NOT_INITIALIZED, CKR_OK};

/// The token in `slot` of the library at `path`, which the binding has loaded.
pub(super) fn token_info(path: &Path, slot: Slot) -> Option<TokenInfo> {
    // SAFETY: the library is already loaded, so no initialiser runs. The operator vouches for the library itself.
    let library = unsafe { cryptoki_sys::Pkcs11::new(path) }.ok()?;
    let get_table = library.C_GetFunctionList.as_ref().ok()?;
    let mut table = null_mut();
    // SAFETY: the symbol has this signature in every version of PKCS#11, and `table` is a valid place for the pointer.
    if unsafe { get_table(&raw mut table) } != CKR_OK {
        return None;
    }

    // SAFETY: the table is null, or valid and unchanged while `library` is loaded.
    let table = unsafe { table.as_ref() }?;
    let start = table.C_Initialize?;
    let ask = table.C_GetTokenInfo?;
    let stop = table.C_Finalize?;

    let mut info = CK_TOKEN_INFO::default();
    // SAFETY: `info` is valid to write and no reference to it is kept. The other two functions take a null pointer.
    let code = unsafe {
        match ask(slot.into(), &raw mut info) {
            // p11-kit creates a separate instance for each function table.
            CKR_CRYPTOKI_NOT_INITIALIZED if start(null_mut()) == CKR_OK => {
                let code = ask(slot.into(), &raw mut info);
                stop(null_mut());
                code
            }
            code => code,
        }
    };
    without_clock(info).filter(|_| code == CKR_OK)
}

pub(super) fn without_clock(mut info: CK_TOKEN_INFO) -> Option<TokenInfo> {
    info.flags &= !CKF_CLOCK_ON_TOKEN;
    info.try_into().ok()
}
