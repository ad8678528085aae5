//! Request bodies either fail to parse or round-trip.
#![no_main]

use libfuzzer_sys::fuzz_target;
use wire::api::{
    ClientShareRequest, LiftRequest, PageQuery, ProofQuery, RevocationQuery, RevokeRequest, ServerShareRequest,
    TimePermitRequest,
};

fuzz_target!(|bytes: &[u8]| {
    match ClientShareRequest::parse(bytes) {
        Ok(request) => assert_eq!(ClientShareRequest::parse(&request.to_json()), Ok(request)),
        Err(error) => dta_fuzz::say(&wire::Problem::from(error)),
    }
    match ServerShareRequest::parse(bytes) {
        Ok(request) => assert_eq!(ServerShareRequest::parse(&request.to_json()), Ok(request)),
        Err(error) => dta_fuzz::say(&error),
    }
    match RevokeRequest::parse(bytes) {
        Ok(request) => assert_eq!(RevokeRequest::parse(&request.to_json()), Ok(request)),
        Err(error) => dta_fuzz::say(&error),
    }
    match LiftRequest::parse(bytes) {
        Ok(request) => assert_eq!(LiftRequest::parse(&request.to_json()), Ok(request)),
        Err(error) => dta_fuzz::say(&error),
    }
    if let Ok(text) = std::str::from_utf8(bytes) {
        match ProofQuery::parse(Some(text)) {
            Ok(query) => assert_eq!(ProofQuery::parse(query.to_text().as_deref()), Ok(query)),
            Err(error) => dta_fuzz::say(&error),
        }
        match PageQuery::parse(Some(text)) {
            Ok(query) => assert_eq!(PageQuery::parse(Some(&query.to_text())), Ok(query)),
            Err(error) => dta_fuzz::say(&error),
        }
        match RevocationQuery::parse(Some(text)) {
            Ok(query) => {
                let again = RevocationQuery::parse(query.to_text().as_deref());
                assert_eq!(again, Ok(query));
            }
            Err(error) => dta_fuzz::say(&error),
        }
    }
    match TimePermitRequest::parse(bytes) {
        Ok(request) => {
            for chunks in [request.wanted(), request.wanted_in_a_document()] {
                let permits: usize = chunks
                    .clone()
                    .map(|chunk| request.permits_of(chunk).count())
                    .sum();
                assert_eq!(permits, request.permits_in(&chunks));
            }
            assert_eq!(TimePermitRequest::parse(&request.to_json()), Ok(request));
        }
        Err(error) => dta_fuzz::say(&error),
    }
});
