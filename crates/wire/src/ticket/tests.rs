use proptest::prelude::*;

use super::*;
use crate::keys::VerifyingKey;
use crate::signature::{RequestParts, VerificationContext};
use crate::{Problem, ProblemType};

const NOW: u64 = 1_795_200_000;
const ID: &str = "aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00";
const BODY: &[u8] = b"{}";

fn device() -> RecipientHex {
    RecipientHex::from_bytes([9; 32])
}

fn ticket() -> Ticket {
    Ticket {
        audience: ID.parse().unwrap(),
        confirmation: ConfirmationClaim {
            jkt: Thumbprint::of(&device()),
        },
        expires: NOW + 120,
        issuer: "acme".to_owned(),
        id: Nonce::from_random([7; 16]),
        grant: TicketGrant::ClientShare,
        subject: IdentityHex::from_bytes([0xa1; 32]),
    }
}

fn key() -> SigningKey {
    SigningKey::from_pem(
        "-----BEGIN PRIVATE KEY-----
MC4CAQAwBQYDK2VwBCIEIJ+DYvh6SEqVTm50DFtMDoQikTmiCqirVv9mWG9qfSnF
-----END PRIVATE KEY-----",
    )
    .unwrap()
}

fn verify_at(text: &str, public: &VerifyingKey, now: u64) -> Result<VerifiedTicket, Problem> {
    let value = format!("{SCHEME} {text}");
    let parts = RequestParts {
        method: "POST",
        path: "/v1/client-shares",
        query: None,
        headers: vec![
            ("Authorization", value.as_bytes()),
            ("content-type", b"application/json"),
        ],
    };
    let expected = VerificationContext {
        public_authority: "dta.example",
        authority_id_hex: ID,
        now_unix: now,
    };
    verify_ticket(&parts, &expected, |keyid, issuer| {
        (keyid == public.keyid() && issuer == "acme").then(|| public.clone())
    })
}

#[test]
fn a_thumbprint_is_that_of_rfc_7638_and_rfc_8037() {
    // The X25519 key of RFC 8037, appendix A.6; its thumbprint was computed in Python.
    let bob = "de9edb7d7b7dc1b4d35b61c2ece435373f8343c85b78674dadfc7e146f882b4f";
    let thumbprint = Thumbprint::of(&bob.parse().unwrap()).to_string();
    assert_eq!(thumbprint, "giQqigT_IKcuzHl0FVJ3k5ts3_TWNAxvsC08UZsfcM8");
}

#[test]
fn a_ticket_verifies_under_both_algorithms_and_says_what_it_said() {
    for algorithm in [
        SignatureAlgorithm::Ed25519,
        SignatureAlgorithm::EcdsaP256Sha256,
    ] {
        let key = SigningKey::generate(algorithm).unwrap();
        let text = ticket().sign(&key).unwrap();
        let verified = verify_at(&text, key.verifying_key(), NOW).unwrap();
        assert_eq!(verified.ticket, ticket());
        assert_eq!(verified.keyid, key.verifying_key().keyid());
        assert_eq!(verified.digest(BODY), TicketDigest::of(&text, BODY));
        assert_ne!(verified.digest(BODY), TicketDigest::of(&text, b"{ }"));
        assert_eq!(read_audience(&text).unwrap().to_string(), ID);
        let longest = format!("{SCHEME} {text}").len();
        assert!(longest < 700, "{longest}");
    }
}

#[test]
fn the_bytes_of_a_ticket_are_pinned() {
    let text = ticket().sign(&key()).unwrap();
    let parts: Vec<_> = text.split('.').collect();
    let decoded = |part: &str| String::from_utf8(URL_SAFE_NO_PAD.decode(part).unwrap()).unwrap();
    assert_eq!(
        decoded(parts[0]),
        r#"{"alg":"EdDSA","kid":"NFcWBst6DXG-N35nHdzMri","typ":"dta-ticket+jwt"}"#
    );
    let claims = format!(
        r#"{{"aud":"{ID}","cnf":{{"jkt":"{}"}},"exp":1795200120,"iss":"acme","jti":"BwcHBwcHBwcHBwcHBwcHBw","op":"client-share","sub":"{}"}}"#,
        Thumbprint::of(&device()),
        "a1".repeat(32)
    );
    assert_eq!(decoded(parts[1]), claims);
    let permits = Ticket {
        grant: TicketGrant::TimePermit {
            last: "2026-11-21".parse().unwrap(),
        },
        ..ticket()
    };
    let text = permits.sign(&key()).unwrap();
    let claims = claims.replace(
        r#""op":"client-share""#,
        r#""last":"2026-11-21","op":"time-permit""#,
    );
    assert_eq!(decoded(text.split('.').nth(1).unwrap()), claims);
}

#[test]
fn a_ticket_holds_from_now_until_it_expires_and_never_for_more_than_five_minutes() {
    let key = key();
    let kind = |expires: u64| {
        let text = Ticket {
            expires,
            ..ticket()
        }
        .sign(&key)
        .unwrap();
        verify_at(&text, key.verifying_key(), NOW)
            .map(drop)
            .map_err(|problem| problem.kind())
    };
    assert_eq!(kind(NOW - 5), Ok(()));
    assert_eq!(kind(NOW - 6), Err(ProblemType::Expired));
    assert_eq!(kind(NOW + 305), Ok(()));
    assert_eq!(kind(NOW + 306), Err(ProblemType::TooEarly));
    assert_eq!(kind((1 << 53) - 1), Err(ProblemType::TooEarly));
}

#[test]
fn a_body_that_asks_for_something_else_than_the_ticket_is_refused_and_the_part_named() {
    let key = key();
    let text = ticket().sign(&key).unwrap();
    let verified = verify_at(&text, key.verifying_key(), NOW).unwrap();
    let subject = ticket().subject;
    let device = device();
    let other = IdentityHex::from_bytes([0xa2; 32]);
    let share = TicketGrant::ClientShare;
    let permits = |last: &str| TicketGrant::TimePermit {
        last: last.parse().unwrap(),
    };
    let refusal = |asked, identities: &[IdentityHex], recipient: Option<&RecipientHex>| {
        let problem = verified.check(asked, identities, recipient).unwrap_err();
        (problem.kind().name(), problem.detail().to_owned())
    };
    verified.check(share, &[subject], Some(&device)).unwrap();
    let denied = |detail: &str| ("not-permitted", detail.to_owned());
    assert_eq!(
        refusal(permits("2026-11-20"), &[subject], Some(&device)),
        denied("the ticket is for client-share")
    );
    for identities in [&[other][..], &[subject, other], &[]] {
        assert_eq!(
            refusal(share, identities, Some(&device)),
            denied("the ticket is valid only for the identity that it names")
        );
    }
    assert_eq!(
        refusal(share, &[subject], Some(&RecipientHex::from_bytes([8; 32]))),
        denied("the ticket is for a key other than `recipient`")
    );
    assert_eq!(refusal(share, &[subject], None).0, "recipient-required");

    let text = Ticket {
        grant: permits("2026-11-21"),
        ..ticket()
    };
    let text = text.sign(&key).unwrap();
    let verified = verify_at(&text, key.verifying_key(), NOW).unwrap();
    let check = |asked| verified.check(asked, &[subject], Some(&device));
    for last in ["2026-11-20", "2026-11-21"] {
        check(permits(last)).unwrap();
    }
    let problem = check(permits("2026-11-22")).unwrap_err();
    assert_eq!(problem.kind(), ProblemType::NotPermitted);
    assert_eq!(
        problem.detail(),
        "the ticket is for permits until 2026-11-21"
    );
    let problem = check(share).unwrap_err();
    assert_eq!(problem.detail(), "the ticket is for time-permit");
}

#[test]
fn the_key_that_a_ticket_names_is_read_without_verifying_anything() {
    let text = ticket().sign(&key()).unwrap();
    let claimed = |value: &str| {
        claimed_ticket_keyid(&RequestParts {
            method: "POST",
            path: "/",
            query: None,
            headers: vec![("authorization", value.as_bytes())],
        })
    };
    let forged = format!("{}AAAA", &text[..text.len() - 4]);
    for text in [&text, &forged] {
        let named = claimed(&format!("{SCHEME} {text}"));
        assert_eq!(named.as_deref(), Some("NFcWBst6DXG-N35nHdzMri"));
    }
    assert_eq!(claimed(&format!("{SCHEME} a.b.c")), None);
    assert_eq!(claimed(&format!("Bearer {text}")), None);
}

#[test]
fn a_ticket_names_no_issuer_or_key_of_more_than_64_characters() {
    let read = |issuer: usize, keyid: usize| {
        let ticket = Ticket {
            issuer: "a".repeat(issuer),
            ..ticket()
        };
        let text = ticket.sign(&key()).unwrap();
        let (_, rest) = text.split_once('.').unwrap();
        let header = serde_json::json!({ "alg": "EdDSA", "kid": "a".repeat(keyid), "typ": TYPE });
        read_audience(&format!(
            "{}.{rest}",
            URL_SAFE_NO_PAD.encode(header.to_string())
        ))
    };

    read(64, 64).unwrap();
    assert!(read(65, 64).unwrap_err().detail().contains("field `iss`"));
    assert!(read(64, 65).unwrap_err().detail().contains("field `kid`"));
}

#[test]
fn only_our_scheme_is_a_ticket() {
    let carried = |value: &[u8]| {
        let parts = RequestParts {
            method: "POST",
            path: "/",
            query: None,
            headers: vec![("authorization", value)],
        };
        raw_ticket(&parts).map(<[u8]>::to_vec)
    };
    assert_eq!(carried(b"DTA-Ticket abc"), Some(b"abc".to_vec()));
    assert_eq!(carried(b"dta-ticket abc"), Some(b"abc".to_vec()));
    assert_eq!(carried(b"DTA-Ticket"), Some(Vec::new()));
    for other in [&b"DTA-Tickets abc"[..], b"Basic abc", b"DTA-Tick", b""] {
        assert_eq!(carried(other), None);
    }
}

proptest! {
    #[test]
    fn any_flipped_bit_of_a_ticket_is_refused(at in 0usize..2000, bit in 0u8..7) {
        let key = key();
        let mut text = ticket().sign(&key).unwrap().into_bytes();
        let at = at % text.len();
        text[at] ^= 1 << bit;
        let text = String::from_utf8(text).unwrap();
        prop_assert!(verify_at(&text, key.verifying_key(), NOW).is_err());
    }

    #[test]
    fn no_text_makes_the_verifier_panic(text in "[ -~]{0,80}(\\.[A-Za-z0-9_-]{0,60}){0,3}") {
        prop_assert!(verify_at(&text, key().verifying_key(), NOW).is_err());
        prop_assert!(read_audience(&text).is_err());
    }
}
