//! Any transcript that parses (founding, reshare or change of HSMs) is the canonical JSON of its content.
#![no_main]

use operator_protocol::change::hsms::HsmTranscript;
use operator_protocol::change::reshare::ReshareTranscript;
use operator_protocol::transcript::{Account, CeremonyKind, Signed, Transcript};
use libfuzzer_sys::fuzz_target;

fn read<T: Account + PartialEq + std::fmt::Debug>(bytes: &[u8]) {
    match Signed::<T>::parse(bytes) {
        Ok(transcript) => {
            let again =
                Signed::parse(&transcript.to_bytes()).expect("what was written can be parsed");
            assert_eq!(again, transcript);
            assert_eq!(again.hash(), transcript.hash());
        }
        Err(error) => dta_fuzz::say(&error),
    }
}

fuzz_target!(|bytes: &[u8]| {
    if let Err(error) = CeremonyKind::of_transcript(bytes) {
        dta_fuzz::say(&error);
    }
    read::<Transcript>(bytes);
    read::<ReshareTranscript>(bytes);
    read::<HsmTranscript>(bytes);
});
