//! Lines between the test device and the test M-Pin server either fail to parse or round-trip.
#![no_main]

use dta::commands::device::test_server_protocol::{
    ChallengeResponse, DeviceHello, TestServerReply,
};
use libfuzzer_sys::fuzz_target;
use mpin::{Identity, LoginPoint};
use serde::Serialize;
use serde::de::DeserializeOwned;

fn read<T: DeserializeOwned + Serialize>(bytes: &[u8]) -> Option<T> {
    let message = serde_json::from_slice::<T>(bytes).ok()?;
    let json = serde_json::to_vec(&message).expect("a message is plain JSON");
    assert!(!json.contains(&b'\n'));
    let again = serde_json::from_slice::<T>(&json).expect("what was written can be read");
    assert_eq!(serde_json::to_vec(&again).ok(), Some(json));
    Some(again)
}

fn point(text: &str) {
    if let Ok(point) =
        hex::decode(text).map(|bytes| LoginPoint::<mpin::Blst>::from_compressed(&bytes))
        && let Ok(point) = point
    {
        assert_eq!(
            hex::encode(point.to_compressed()),
            text.to_ascii_lowercase()
        );
    }
}

fuzz_target!(|bytes: &[u8]| {
    if let Some(hello) = read::<DeviceHello>(bytes) {
        point(&hello.u);
        let _ = hex::decode(&hello.mpin_id).map(|id| Identity::of_mpin_id(&id));
    }
    if let Some(answer) = read::<ChallengeResponse>(bytes) {
        point(&answer.v);
    }
    read::<TestServerReply>(bytes);
});
