//! A file of certificates: reading and judging never panic, and its certificates survive being written as PEM.
#![no_main]

use libfuzzer_sys::fuzz_target;
use server_support::certificates::{Certificate, Chain, Contents, pem_of};

fuzz_target!(|bytes: &[u8]| {
    let all = match Contents::parse(bytes) {
        Ok(contents) => contents.certificates,
        Err(error) => return dta_fuzz::say(&error),
    };
    if let Some(chain) = Chain::as_sent(&all) {
        let again = Contents::parse(pem_of(&all).as_bytes());
        assert_eq!(
            again.expect("what was written can be read").certificates,
            all
        );
        let judged = Certificate::of_server(chain, Some("localhost"), &all[all.len() - 1..]);
        drop((
            judged.concern(),
            judged.surplus(),
            judged.worse_than(&judged),
        ));
    }
});
