//! Lines of the operator socket, in both directions.
#![no_main]

use libfuzzer_sys::fuzz_target;
use operator_protocol::operator::{
    CustomerListReply, CustomerReport, ManifestChainReply, OperatorSocketReply,
    OperatorSocketRequest, SessionReply, ShareSubmitReply, SplitReport, StatusReport,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

fn reply<T: Serialize + DeserializeOwned>(bytes: &[u8]) {
    match OperatorSocketReply::<T>::parse(bytes) {
        Ok(reply) => {
            let line = reply.to_line();
            assert_eq!(
                line.iter().position(|byte| *byte == b'\n'),
                Some(line.len() - 1)
            );
            let again =
                OperatorSocketReply::<T>::parse(&line).expect("what was written can be read");
            assert_eq!(
                (again.id, again.result.is_ok()),
                (reply.id, reply.result.is_ok())
            );
        }
        Err(problem) => dta_fuzz::format_error(&problem),
    }
}

fuzz_target!(|bytes: &[u8]| {
    match OperatorSocketRequest::parse(bytes) {
        Ok(request) => {
            let again = OperatorSocketRequest::parse(&request.to_line())
                .expect("what was written can be read");
            assert_eq!(again, request);
        }
        Err(problem) => dta_fuzz::format_error(&problem),
    }
    reply::<StatusReport>(bytes);
    reply::<SessionReply>(bytes);
    reply::<ShareSubmitReply>(bytes);
    reply::<ManifestChainReply>(bytes);
    reply::<CustomerListReply>(bytes);
    reply::<CustomerReport>(bytes);
    reply::<SplitReport>(bytes);
});
