//! Reply bodies either fail to parse or round-trip.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use wire::api::{
    AuthorityIdHex, ClientShareReply, Introduction, LogPage, LogProofs, PermitChunk, ServerShareReply, TimePermitReply,
    chunks_document,
};
use wire::chunk_line::Line;
use wire::keys::{Algorithm, SigningKey};
use wire::sealed::{RecipientKey, ReplyContext, SealedReply};

static KEY: LazyLock<SigningKey> =
    LazyLock::new(|| SigningKey::generate(Algorithm::Ed25519).expect("a generator"));

fuzz_target!(|bytes: &[u8]| {
    match ClientShareReply::parse(bytes) {
        Ok(reply) => assert_eq!(ClientShareReply::parse(&reply.to_json()), Ok(reply)),
        Err(error) => dta_fuzz::say(&error),
    }
    match ServerShareReply::parse(bytes) {
        Ok(reply) => assert_eq!(ServerShareReply::parse(&reply.to_json()), Ok(reply)),
        Err(error) => dta_fuzz::say(&error),
    }
    match PermitChunk::parse(bytes) {
        Ok(chunk) => assert_eq!(PermitChunk::parse(&chunk.to_json()), Ok(chunk)),
        Err(error) => dta_fuzz::say(&error),
    }
    match TimePermitReply::<PermitChunk>::parse(bytes) {
        Ok(reply) => {
            let contents: Vec<_> = reply.chunks.iter().map(PermitChunk::to_json).collect();
            assert_eq!(
                TimePermitReply::parse(&chunks_document(&contents, reply.next_chunk)),
                Ok(reply)
            );
        }
        Err(error) => dta_fuzz::say(&error),
    }
    match Line::parse(bytes) {
        Ok(Line::Chunk(line)) => {
            // Nobody has signed it.
            let context = ReplyContext::of_signed(AuthorityIdHex::from_bytes([0; 32]), "base");
            assert!(line.verify(&context, KEY.verifying_key()).is_err());
        }
        Ok(Line::Broken(problem)) => dta_fuzz::say(&problem),
        Err(error) => dta_fuzz::say(&error),
    }
    match SealedReply::parse(bytes) {
        Ok(reply) => {
            // Only data sealed to this key opens, whatever point `enc` is.
            let context = ReplyContext::of_signed(AuthorityIdHex::from_bytes([0; 32]), "base");
            assert!(
                reply
                    .open(&RecipientKey::derive(&[1; 32]), &context)
                    .is_err()
            );
            assert_eq!(SealedReply::parse(&reply.to_json()), Ok(reply));
        }
        Err(error) => dta_fuzz::say(&error),
    }
    match LogProofs::parse(bytes) {
        Ok(reply) => assert_eq!(LogProofs::parse(&reply.to_json()), Ok(reply)),
        Err(error) => dta_fuzz::say(&error),
    }
    match LogPage::parse(bytes) {
        // An entry's own fields may be floats, which need not survive.
        Ok(page) => assert_eq!(LogPage::parse(&page.to_json()).map(|it| it.next), Ok(page.next)),
        Err(error) => dta_fuzz::say(&error),
    }
    match Introduction::parse(bytes) {
        Ok(info) => assert_eq!(Introduction::parse(&info.to_json()), Ok(info)),
        Err(error) => dta_fuzz::say(&error),
    }
});
