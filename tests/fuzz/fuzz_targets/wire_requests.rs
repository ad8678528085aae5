//! Request bodies either fail to parse or round-trip.
#![no_main]

use libfuzzer_sys::fuzz_target;
use wire::api::{
    ClientShareRequest, LiftRevocationRequest, LogPageQuery, ProofQuery, RevocationQuery,
    RevokeRequest, ServerShareRequest, TimePermitRequest,
};

fuzz_target!(|bytes: &[u8]| {
    match ClientShareRequest::parse(bytes) {
        Ok(request) => assert_eq!(ClientShareRequest::parse(&request.to_json()), Ok(request)),
        Err(error) => dta_fuzz::format_error(&wire::Problem::from(error)),
    }
    match ServerShareRequest::parse(bytes) {
        Ok(request) => assert_eq!(ServerShareRequest::parse(&request.to_json()), Ok(request)),
        Err(error) => dta_fuzz::format_error(&error),
    }
    match RevokeRequest::parse(bytes) {
        Ok(request) => assert_eq!(RevokeRequest::parse(&request.to_json()), Ok(request)),
        Err(error) => dta_fuzz::format_error(&error),
    }
    match LiftRevocationRequest::parse(bytes) {
        Ok(request) => assert_eq!(
            LiftRevocationRequest::parse(&request.to_json()),
            Ok(request)
        ),
        Err(error) => dta_fuzz::format_error(&error),
    }
    if let Ok(text) = std::str::from_utf8(bytes) {
        match ProofQuery::parse(Some(text)) {
            Ok(query) => assert_eq!(ProofQuery::parse(query.to_text().as_deref()), Ok(query)),
            Err(error) => dta_fuzz::format_error(&error),
        }
        match LogPageQuery::parse(Some(text)) {
            Ok(query) => assert_eq!(LogPageQuery::parse(Some(&query.to_text())), Ok(query)),
            Err(error) => dta_fuzz::format_error(&error),
        }
        match RevocationQuery::parse(Some(text)) {
            Ok(query) => {
                let again = RevocationQuery::parse(query.to_text().as_deref());
                assert_eq!(again, Ok(query));
            }
            Err(error) => dta_fuzz::format_error(&error),
        }
    }
    match TimePermitRequest::parse(bytes) {
        Ok(request) => {
            for chunks in [request.requested_chunks(), request.document_chunks()] {
                let permits: usize = chunks
                    .clone()
                    .map(|chunk| request.permits_of(chunk).count())
                    .sum();
                assert_eq!(permits, request.permits_in(&chunks));
            }
            assert_eq!(TimePermitRequest::parse(&request.to_json()), Ok(request));
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
});
