//! Any transcript that parses (founding, reshare or change of HSMs) is the canonical JSON of its content.
#![no_main]

use libfuzzer_sys::fuzz_target;
use operator_protocol::change::hsms::HsmTranscript;
use operator_protocol::change::reshare::ReshareTranscript;
use operator_protocol::transcript::{
    CeremonyKind, NodeSignedTranscript, SignableTranscript, Transcript,
};

fn read<T: SignableTranscript + PartialEq + std::fmt::Debug>(bytes: &[u8]) {
    match NodeSignedTranscript::<T>::parse(bytes) {
        Ok(transcript) => {
            let again = NodeSignedTranscript::parse(&transcript.to_bytes())
                .expect("what was written can be parsed");
            assert_eq!(again, transcript);
            assert_eq!(again.hash(), transcript.hash());
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
}

fuzz_target!(|bytes: &[u8]| {
    if let Err(error) = CeremonyKind::from_transcript(bytes) {
        dta_fuzz::format_error(&error);
    }
    read::<Transcript>(bytes);
    read::<ReshareTranscript>(bytes);
    read::<HsmTranscript>(bytes);
});
