//! The bodies of `POST /v1/splits` round-trip, and no check of an order or of a round panics.
#![no_main]

use libfuzzer_sys::fuzz_target;
use split::{SplitAnswer, SplitRecallRequest, SplitRoundRequest};

fuzz_target!(|bytes: &[u8]| {
    if let Ok(answer) = serde_json::from_slice::<SplitAnswer>(bytes) {
        let again = serde_json::from_slice::<SplitAnswer>(&base::json::canonical(&answer));
        assert_eq!(again.expect("what was written can be read"), answer);
    }
    if let Ok(Some(recall)) = SplitRecallRequest::parse(bytes) {
        assert_eq!(
            SplitRecallRequest::parse(&base::json::canonical(&recall)),
            Ok(Some(recall))
        );
    }
    let request = match SplitRoundRequest::parse(bytes) {
        Ok(request) => request,
        Err(error) => return dta_fuzz::format_error(&error),
    };
    let again = SplitRoundRequest::parse(&base::json::canonical(&request));
    assert_eq!(again.expect("what was written can be read"), request);

    let SplitRoundRequest {
        order,
        openings,
        dealings,
        readies,
        kepts,
    } = &request;
    // A member hashes the order before it checks it.
    let split = order.hash();
    if let Err(refusal) = order.check() {
        return dta_fuzz::format_error(&refusal);
    }
    // Take the transcript and the time from the messages, so that the later checks are reached.
    let transcript = readies.first().map_or(split, |ready| ready.says.transcript);
    let (kept, now) = kepts
        .first()
        .map_or((split, 0), |kept| (kept.says.transcript, kept.says.at));
    for outcome in [
        order.check_openings(openings).map(drop),
        order.check_dealings(openings, dealings).map(drop),
        order.check_readies(transcript, readies),
        order.check_backed_up(kept, kepts, now.min(u32::MAX.into())),
    ] {
        if let Err(refusal) = outcome {
            dta_fuzz::format_error(&refusal);
        }
    }
});
