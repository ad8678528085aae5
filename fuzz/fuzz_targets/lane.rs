//! The lane between proxy and authority: a message that is read is written and read again unchanged.
#![no_main]

#[allow(dead_code)]
#[path = "../../src/service/lane.rs"]
mod lane;

use bytes::Bytes;
use futures_util::FutureExt;
use http_body_util::Full;
use lane::{Outgoing, Reader};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let mut reader = Reader::new(Full::new(Bytes::copy_from_slice(data)));
    while let Some(message) = reader.next().now_or_never().flatten() {
        let (sender, body) = Outgoing::new();
        sender.try_send(message.clone()).unwrap();
        assert!(Reader::new(body).next().now_or_never().flatten() == Some(message));
    }
});
