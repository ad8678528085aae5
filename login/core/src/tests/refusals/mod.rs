//! Each security check refuses an input that is valid but for one point, beside a control that passes.
//!
//! Where a check stands behind another, the test gets past the first: it changes the settings without a reload,
//! rewrites a row under its MAC, or calls the inner function.

mod console;
mod enrolments;
mod gate;
mod invalidation;
mod keys;
mod miracl;
mod pins;
mod races;
mod requests;
mod store;
mod tokens;

use super::fixture::{LoginFixture, TestPhone};
use super::flow_helpers::{full_instance, new_browser};
use crate::BrowserCookies;
use crate::records::DeviceRecord;

/// A site, the phone of its user kim, and a browser in which kim is signed in.
fn kim() -> (LoginFixture, TestPhone, BrowserCookies) {
    let fixture = full_instance();
    let phone = fixture.claim(&fixture.invite("kim")).unwrap();
    let mut browser = new_browser();
    fixture.sign_in_at(&mut browser, &phone).unwrap();
    (fixture, phone, browser)
}

/// Changes a device's row under its MAC, and ends nothing that the device has.
fn rewrite_device(
    fixture: &LoginFixture,
    phone: &TestPhone,
    change: impl FnOnce(&mut DeviceRecord),
) {
    let login = fixture.login();
    let mut device = login.store.device(phone.name.id()).unwrap().unwrap();
    change(&mut device);
    login
        .with_user_lock(device.user, |_| login.store.save_device(&device))
        .unwrap();
}
