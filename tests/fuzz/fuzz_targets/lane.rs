//! Messages on the lane between proxy and authority either fail to parse or round-trip.
#![no_main]

use futures_util::FutureExt;
use server_support::fast_path::FastPathReader;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let mut reader = FastPathReader::new(data);
    while let Some(message) = reader.next().now_or_never().flatten() {
        let mut bytes = Vec::new();
        message.write(&mut bytes);
        assert!(
            FastPathReader::new(&bytes[..])
                .next()
                .now_or_never()
                .flatten()
                == Some(message)
        );
    }
});
