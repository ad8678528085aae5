//! Reply bodies either fail to parse or round-trip.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use wire::api::{
    AuthorityIdHex, AuthorityReply, ClientShareReply, LogPage, LogProofs, PermitChunk,
    ServerShareReply, TimePermitReply, build_chunks_document,
};
use wire::chunk_line::StreamLine;
use wire::keys::{SignatureAlgorithm, SigningKey};
use wire::sealed::{RecipientKey, ReplyContext, SealedReply};

static KEY: LazyLock<SigningKey> =
    LazyLock::new(|| SigningKey::generate(SignatureAlgorithm::Ed25519).expect("a generator"));

fuzz_target!(|bytes: &[u8]| {
    match ClientShareReply::parse(bytes) {
        Ok(reply) => assert_eq!(ClientShareReply::parse(&reply.to_json()), Ok(reply)),
        Err(error) => dta_fuzz::format_error(&error),
    }
    match ServerShareReply::parse(bytes) {
        Ok(reply) => assert_eq!(ServerShareReply::parse(&reply.to_json()), Ok(reply)),
        Err(error) => dta_fuzz::format_error(&error),
    }
    match PermitChunk::parse(bytes) {
        Ok(chunk) => assert_eq!(PermitChunk::parse(&chunk.to_json()), Ok(chunk)),
        Err(error) => dta_fuzz::format_error(&error),
    }
    match TimePermitReply::<PermitChunk>::parse(bytes) {
        Ok(reply) => {
            let contents: Vec<_> = reply.chunks.iter().map(PermitChunk::to_json).collect();
            assert_eq!(
                TimePermitReply::parse(&build_chunks_document(&contents, reply.next_chunk)),
                Ok(reply)
            );
        }
        Err(error) => dta_fuzz::format_error(&error),
    }
    match StreamLine::parse(bytes) {
        Ok(StreamLine::Chunk(line)) => {
            // Nobody has signed it.
            let context = ReplyContext::of_signed(AuthorityIdHex::from_bytes([0; 32]), "base");
            assert!(line.verify(&context, KEY.verifying_key()).is_err());
        }
        Ok(StreamLine::Aborted(problem)) => dta_fuzz::format_error(&problem),
        Err(error) => dta_fuzz::format_error(&error),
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
        Err(error) => dta_fuzz::format_error(&error),
    }
    match LogProofs::parse(bytes) {
        Ok(reply) => assert_eq!(LogProofs::parse(&reply.to_json()), Ok(reply)),
        Err(error) => dta_fuzz::format_error(&error),
    }
    match LogPage::parse(bytes) {
        // An entry's own fields may be floats, which need not survive.
        Ok(page) => assert_eq!(
            LogPage::parse(&page.to_json()).map(|it| it.next),
            Ok(page.next)
        ),
        Err(error) => dta_fuzz::format_error(&error),
    }
    match AuthorityReply::parse(bytes) {
        Ok(info) => assert_eq!(AuthorityReply::parse(&info.to_json()), Ok(info)),
        Err(error) => dta_fuzz::format_error(&error),
    }
});
