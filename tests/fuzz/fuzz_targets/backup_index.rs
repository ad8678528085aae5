//! A backup's index: parsing never panics, what was parsed round-trips, and no piece lies outside its directory.
#![no_main]

use install::backup::SignedIndex;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    // No mutation would get past the hash in the last line.
    let mut rehashed =
        Vec::from_iter(bytes.split_inclusive(|byte| *byte == b'\n').take(2)).concat();
    rehashed.extend(format!("{}\n", base::sha256(&rehashed)).bytes());

    for bytes in [bytes, &rehashed] {
        match SignedIndex::parse(bytes) {
            Ok(read) => {
                let again = SignedIndex::parse(read.index.to_text(|_| None).as_bytes());
                assert_eq!(
                    again.expect("what was written can be read").index,
                    read.index
                );

                let mut pieces = read
                    .index
                    .needed_pieces()
                    .chain(read.index.archived_pieces());
                assert!(pieces.all(|piece| !piece.name.contains(['/', '.'])));
            }
            Err(error) => dta_fuzz::format_error(&error),
        }
    }
});
