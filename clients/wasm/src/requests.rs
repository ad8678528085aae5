//! The requests that a host can make. Bytes are in hex, points are compressed, and days count from 1970.
//!
//! | request | answer |
//! |---|---|
//! | `text FILE` | its text in UTF-8, tidied, in which to look for PEM blocks |
//! | `toml FILE` | its table as JSON |
//! | `recipient SEED` | the X25519 public key derived from 32 random bytes |
//! | `open SEED INFO ENC CIPHERTEXT` | the plaintext of a sealed reply |
//! | `check-client-share SUITE COMMITMENT CONTEXT PROOF IDENTITY SHARE` | empty |
//! | `combine-permits ENCODING SUITE DAYS IDENTITIES REPLY...` | the permits, or which reply is wrong: see `permits.rs` |
//! | `check-server-share COMMITMENT SHARE` | empty |
//! | `add-g1 ENCODING POINT...`, `add-g2 ENCODING POINT...` | the sum, in that encoding |
//! | `interpolate-g1 ENCODING (NUMBER POINT)...`, and `interpolate-g2` alike | the whole, from the shares of t parties |
//! | `check-group THRESHOLD COMMITMENT (NUMBER COMMITMENT)...` | empty |
//! | `check-answer SERVER-SHARE ANSWER`, with the words of an answer as in `login.rs` | empty |
//! | `check-pin SERVER-SHARE ANSWER` | 1 if the PIN is right, or 0 |
//! | `device JSON` | what the crate `page` answers to that request; this is for the devices in tests |

use base::hpke::HpkePrivateKey;
use base::text;
use mpin::group::{Combine, check_group};
use mpin::{ClientShare, Commitment, IdentityPoint, ServerShare, ShareProof, ShareStatement};
use zeroize::Zeroizing;

use crate::{login, permits};

pub(crate) type ZeroizingBytes = Zeroizing<Vec<u8>>;
pub(crate) type HostResult<T = ZeroizingBytes> = Result<T, Box<dyn std::error::Error>>;

pub(crate) fn handle_request(request: &[u8]) -> HostResult {
    let words: Vec<_> = std::str::from_utf8(request)?.split(' ').collect();
    match words.as_slice() {
        ["text", file] => Ok(
            text::tidy_and_trim(&text::decode_lossy(&decode_hex(file)?)?)
                .as_bytes()
                .to_vec()
                .into(),
        ),
        ["toml", file] => {
            let table = text::parse_or_tidy(
                &text::decode(&decode_hex(file)?)?,
                text::parse_toml::<toml::Table>,
            )?;
            Ok(serde_json::to_vec(&table)?.into())
        }

        ["recipient", seed] => Ok(derive_recipient(seed)?.public().to_vec().into()),
        ["open", seed, info, enc, ciphertext] => {
            let opened = derive_recipient(seed)?.open(
                &decode_hex(enc)?,
                &decode_hex(info)?,
                &decode_hex(ciphertext)?,
                &[],
            );
            Ok(opened.ok_or("it is encrypted to another key or for another request")?)
        }

        [
            "check-client-share",
            suite,
            pin,
            context,
            proof,
            identity,
            share,
        ] => {
            let point = IdentityPoint::hash(suite.parse()?, &identity.parse()?);
            ShareProof::from_bytes(&decode_hex(proof)?)?.verify(
                &parse_commitment(pin)?,
                &[ShareStatement::client_share(&point, &parse_g1(share)?)],
                &decode_hex(context)?,
            )?;
            Ok(ZeroizingBytes::default())
        }
        [
            "combine-permits",
            encoding,
            suite,
            days,
            identities,
            rest @ ..,
        ] => permits::combine_permits(encoding.parse()?, suite.parse()?, days, identities, rest),
        ["check-server-share", pin, share] => {
            parse_g2(share)?.verify(&parse_commitment(pin)?)?;
            Ok(ZeroizingBytes::default())
        }

        ["add-g1", encoding, points @ ..] => {
            let points = points
                .iter()
                .copied()
                .map(parse_g1)
                .collect::<HostResult<Vec<_>>>()?;
            Ok(ClientShare::combine(&points)?.encode(encoding.parse()?))
        }
        ["add-g2", encoding, points @ ..] => {
            let points = points
                .iter()
                .copied()
                .map(parse_g2)
                .collect::<HostResult<Vec<_>>>()?;
            Ok(ServerShare::combine(&points)?.encode(encoding.parse()?))
        }
        ["interpolate-g1", encoding, rest @ ..] => {
            Ok(ClientShare::interpolate(&parse_numbered(rest, parse_g1)?)?
                .encode(encoding.parse()?))
        }
        ["interpolate-g2", encoding, rest @ ..] => {
            Ok(ServerShare::interpolate(&parse_numbered(rest, parse_g2)?)?
                .encode(encoding.parse()?))
        }

        ["check-group", threshold, whole, rest @ ..] => {
            let members = parse_numbered(rest, parse_commitment)?;
            check_group(threshold.parse()?, &parse_commitment(whole)?, &members)?;
            Ok(ZeroizingBytes::default())
        }

        ["check-answer", share, rest @ ..] => login::check_answer(share, rest),
        ["check-pin", share, rest @ ..] => login::check_pin(share, rest),
        ["device", json] => page::handle_request(&decode_hex(json)?).map_err(|error| error as _),

        _ => Err("unknown request, or the wrong number of words".into()),
    }
}

/// Reads pairs of a party's number and a point.
fn parse_numbered<T>(words: &[&str], point: fn(&str) -> HostResult<T>) -> HostResult<Vec<(u8, T)>> {
    let pair = |words: &[&str]| match words {
        [number, word] => Ok((number.parse()?, point(word)?)),
        _ => Err("each number needs a point".into()),
    };
    words.chunks(2).map(pair).collect()
}

fn derive_recipient(seed: &str) -> HostResult<HpkePrivateKey> {
    Ok(HpkePrivateKey::derive(
        decode_hex(seed)?.as_slice().try_into()?,
    ))
}

pub(crate) fn parse_commitment(word: &str) -> HostResult<Commitment> {
    Ok(Commitment::from_compressed(&decode_hex(word)?)?)
}

fn parse_g1(word: &str) -> HostResult<ClientShare> {
    Ok(ClientShare::from_compressed(&decode_hex(word)?)?)
}

fn parse_g2(word: &str) -> HostResult<ServerShare> {
    Ok(ServerShare::from_compressed(&decode_hex(word)?)?)
}

pub(crate) fn decode_hex(word: &str) -> HostResult {
    let mut bytes = Zeroizing::new(vec![0; word.len() / 2]);
    hex::decode_to_slice(word, &mut bytes).map_err(|_| "expected hex digits")?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_request_is_refused_with_its_reason() {
        for (request, reason) in [
            ("", "unknown request"),
            ("recipient", "unknown request"),
            ("recipient xy", "expected hex digits"),
            ("add-g1 compressed", "no share to combine"),
            ("interpolate-g1 compressed", "no share to combine"),
            ("interpolate-g2 compressed 1", "each number needs a point"),
            ("check-group 2 00 1 xy", "expected hex digits"),
            ("device 7b7d", "cannot parse the request"),
            ("check-pin 00", "has 96 bytes, found 1"),
            ("combine-permits compressed RO 1 00 -", "five words"),
            ("check-client-share BN 00 00 00 00 00", "is not a suite"),
        ] {
            let error = handle_request(request.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(reason), "{request}: {error}");
        }
    }
}
