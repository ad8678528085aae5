use proptest::prelude::*;

use super::*;
use crate::api::AuthorityIdHex;
use crate::keys::SignatureAlgorithm;
use crate::problem::ProblemType;

const CONTENT: &[u8] = br#"{"permits":[],"blind":"00"}"#;
const FIRST: ChunkPosition = ChunkPosition {
    number: 0,
    last: false,
};

fn key() -> SigningKey {
    SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap()
}

fn context(byte: u8, base: &str) -> ReplyContext {
    ReplyContext::of_signed(AuthorityIdHex::from_bytes([byte; 32]), base)
}

fn chunk(line: &[u8]) -> ChunkLine {
    match StreamLine::parse(line).unwrap() {
        StreamLine::Chunk(chunk) => chunk,
        StreamLine::Aborted(problem) => panic!("{problem}"),
    }
}

#[test]
fn a_chunk_is_believed_as_the_answer_to_its_request_to_its_d_ta_only() {
    let key = key();
    let here = context(1, "base");
    let line = ChunkLine::sign(&here, FIRST, CONTENT, &key).unwrap();
    assert_eq!(line.iter().filter(|byte| **byte == b'\n').count(), 1);
    assert_eq!(line.capacity(), line.len(), "it grew, and left copies");
    let chunk = chunk(&line);
    assert_eq!(chunk.position(), FIRST);
    assert_eq!(chunk.verify(&here, key.verifying_key()), Ok(CONTENT));
    for elsewhere in [context(2, "base"), context(1, "other")] {
        assert_eq!(
            chunk.verify(&elsewhere, key.verifying_key()),
            Err(ChunkError::BadSignature)
        );
    }
    let stranger = self::key();
    assert!(matches!(
        chunk.verify(&here, stranger.verifying_key()),
        Err(ChunkError::OtherKey { .. })
    ));
}

#[test]
fn a_chunk_that_is_moved_or_called_the_last_is_refused() {
    let key = key();
    let here = context(1, "base");
    let line = ChunkLine::sign(&here, FIRST, CONTENT, &key).unwrap();
    let text = std::str::from_utf8(&line).unwrap();
    for forged in [
        text.replace("\"chunk\":0", "\"chunk\":1"),
        text.replace("\"last\":false", "\"last\":true"),
        text.replace("permits", "Permits"),
    ] {
        assert_ne!(forged, text);
        let forged = chunk(forged.as_bytes());
        assert_eq!(
            forged.verify(&here, key.verifying_key()),
            Err(ChunkError::BadSignature)
        );
    }
}

#[test]
fn what_is_signed_is_pinned() {
    let position = ChunkPosition {
        number: 12,
        last: true,
    };
    let ticket = crate::ticket::TicketDigest::of("ticket", b"{}");
    assert_eq!(
        message_to_sign(&context(0xab, "base"), position, "{}").as_slice(),
        format!(
            "dta chunk v1\n{}\n{}\n12\nlast\n{{}}",
            "ab".repeat(32),
            hex::encode(<sha2::Sha256 as sha2::Digest>::digest("base"))
        )
        .as_bytes()
    );
    let by_ticket = ReplyContext::of_ticket(AuthorityIdHex::from_bytes([0xab; 32]), &ticket);
    let text = message_to_sign(&by_ticket, FIRST, "{}").to_vec();
    let text = String::from_utf8(text).unwrap();
    assert!(text.contains(&format!("\n{}\n0\nmore\n", hex::encode(ticket.as_bytes()))));
}

/// An independent Python implementation signed this vector. Never edit it.
#[test]
fn the_pinned_line_of_another_implementation_is_believed() {
    let text = include_str!("../../../../tests/vectors/chunk_line_v1.json");
    let vector: serde_json::Value = serde_json::from_str(text).unwrap();
    let field = |name: &str| vector[name].as_str().unwrap();
    let here =
        ReplyContext::of_signed(field("authority").parse().unwrap(), field("signature_base"));
    let chunk = chunk(field("line").as_bytes());
    let content = std::str::from_utf8(
        chunk
            .verify(
                &here,
                &VerifyingKey::from_hex(field("response_key")).unwrap(),
            )
            .unwrap(),
    );
    let signed = message_to_sign(&here, chunk.position(), content.unwrap());
    assert_eq!(std::str::from_utf8(&signed).unwrap(), field("signed"));
    assert_eq!(
        chunk.position(),
        ChunkPosition {
            number: 3,
            last: true
        }
    );
}

#[test]
fn lines_of_another_form_are_refused() {
    let line = ChunkLine::sign(&context(1, "base"), FIRST, CONTENT, &key()).unwrap();
    let text = std::str::from_utf8(&line).unwrap();
    for bad in [
        String::new(),
        "{}".to_owned(),
        "[]".to_owned(),
        text.replace("{\"chunk\"", "{\"more\":1,\"chunk\""),
        text.replace("\"chunk\":0", "\"chunk\":-1"),
        text.replace("\"chunk\":0", "\"chunk\":4294967296"),
        text.replace("\"last\":false", "\"last\":\"false\""),
        text.replace("\"signature\":\"", "\"signature\":\"00"),
        text.replace("\"keyid\"", "\"key\""),
        format!("{text}{text}"),
        text[..text.len() - 3].to_owned(),
        "{\"problem\":{}}".to_owned(),
    ] {
        assert!(StreamLine::parse(bad.as_bytes()).is_err(), "{bad}");
    }
}

#[test]
fn a_stream_that_breaks_says_why() {
    let problem = Problem::new(ProblemType::Sealed, "nothing is issued");
    let line = abort_line(&problem);
    assert!(line.ends_with(b"\n"));
    assert_eq!(
        StreamLine::parse(&line).unwrap(),
        StreamLine::Aborted(problem)
    );
}

#[test]
fn a_line_prints_nothing_of_its_chunk() {
    let line = ChunkLine::sign(&context(1, "base"), FIRST, CONTENT, &key()).unwrap();
    assert_eq!(
        format!("{:?}", chunk(&line)),
        "ChunkLine(ChunkPosition { number: 0, last: false })"
    );
}

proptest! {
    #[test]
    fn no_bytes_make_the_parser_panic(line in proptest::collection::vec(any::<u8>(), 0..200)) {
        let _ = StreamLine::parse(&line);
    }

    #[test]
    fn any_content_comes_back(content in ".{0,200}", number: u32, last: bool) {
        let (key, here) = (key(), context(1, "base"));
        let position = ChunkPosition { number, last };
        let line = ChunkLine::sign(&here, position, content.as_bytes(), &key).unwrap();
        prop_assert_eq!(line.iter().filter(|byte| **byte == b'\n').count(), 1);
        let chunk = chunk(&line);
        prop_assert_eq!(chunk.position(), position);
        prop_assert_eq!(chunk.verify(&here, key.verifying_key()).unwrap(), content.as_bytes());
    }
}
