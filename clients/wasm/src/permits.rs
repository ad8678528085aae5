//! One chunk of permits from several D-TAs, verified and combined in one request.
//!
//! The request is `combine-permits ENCODING SUITE DAYS IDENTITIES REPLY...`, and its lists are separated by commas. A
//! reply is five words: `NUMBER COMMITMENT CONTEXT PROOF PERMITS`. `NUMBER` is the D-TA's party in a group, or `-` if
//! the permits are added. `PERMITS` is ordered by identity and then by day, with `-` in each place of a revoked identity.
//!
//! The answer is the byte 0, and then the combined permits of the identities that no D-TA has revoked. If a reply is
//! wrong, the answer is that reply's position, counted from 1, and then the reason in UTF-8.

use std::fmt::Display;

use mpin::{
    Day, Encoding, PermitChunkError, PermitPoint, ProvenPermits, Suite, TimePermit, UncheckedPermit,
};

use crate::requests::{HostResult, ZeroizingBytes, decode_hex, parse_commitment};

const ABSENT: &str = "-";

pub(crate) fn combine_permits(
    encoding: Encoding,
    suite: Suite,
    days: &str,
    identities: &str,
    replies: &[&str],
) -> HostResult {
    let (replies, []) = replies.as_chunks::<5>() else {
        return Err("a reply has five words".into());
    };
    let numbers = parse_numbers(replies)?;

    let mut points = Vec::new();
    for identity in identities.split(',') {
        let identity = identity.parse()?;
        for day in days.split(',') {
            points.push(PermitPoint::hash(suite, Day::new(day.parse()?), &identity));
        }
    }

    let mut proven = Vec::new();
    for (index, reply) in replies.iter().enumerate() {
        match verify_reply(&points, reply) {
            Ok(permits) => proven.push(permits),
            Err(reason) => return blame(index, reason),
        }
    }

    match ProvenPermits::combine(&proven, numbers.as_deref()) {
        Ok(permits) => Ok(encode_answer(&permits, encoding)),
        Err(PermitChunkError::BadPermit { dta, source }) => blame(dta, source),
        Err(PermitChunkError::Combine(error)) => Err(error.into()),
    }
}

/// Either every reply has a party's number, or none has.
fn parse_numbers(replies: &[[&str; 5]]) -> HostResult<Option<Vec<u8>>> {
    if replies.iter().all(|[number, ..]| *number == ABSENT) {
        return Ok(None);
    }
    let numbers = replies.iter().map(|[number, ..]| number.parse::<u8>());
    Ok(Some(numbers.collect::<Result<_, _>>()?))
}

fn verify_reply(points: &[PermitPoint], reply: &[&str; 5]) -> HostResult<ProvenPermits> {
    let [_, commitment, context, proof, words] = reply;

    let mut permits = Vec::new();
    for word in words.split(',') {
        permits.push(match word {
            ABSENT => None,
            _ => Some(UncheckedPermit::from_compressed(&decode_hex(word)?)?),
        });
    }
    if permits.len() != points.len() {
        return Err("its permits do not match the request".into());
    }

    Ok(ProvenPermits::verify(
        points,
        permits,
        &decode_hex(proof)?,
        &parse_commitment(commitment)?,
        &decode_hex(context)?,
    )?)
}

fn encode_answer(permits: &[Option<TimePermit>], encoding: Encoding) -> ZeroizingBytes {
    // A vector that grew would leave copies of permits behind, so `concat` allocates the answer once.
    let encoded: Vec<_> = permits
        .iter()
        .flatten()
        .map(|permit| permit.encode(encoding))
        .collect();
    let mut parts: Vec<&[u8]> = vec![&[0]];
    parts.extend(encoded.iter().map(|permit| permit.as_slice()));
    parts.concat().into()
}

fn blame(index: usize, reason: impl Display) -> HostResult {
    let mut answer = vec![u8::try_from(index + 1)?];
    answer.extend(reason.to_string().into_bytes());
    Ok(answer.into())
}

#[cfg(test)]
mod tests {
    use mpin::group::LagrangeWeight;
    use mpin::{MasterSecret, ShareStatement};

    use super::*;
    use crate::requests::handle_request;

    const IDENTITIES: [u8; 2] = [0x11, 0x22];
    const DAYS: [u32; 2] = [7, 8];

    fn secret(byte: u8) -> MasterSecret {
        MasterSecret::from_be_bytes(&[byte; 32]).unwrap()
    }

    fn points() -> Vec<PermitPoint> {
        let mut points = Vec::new();
        for byte in IDENTITIES {
            let identity = mpin::Identity::from_bytes([byte; 32]);
            points.extend(DAYS.map(|day| PermitPoint::hash(Suite::Ro, Day::new(day), &identity)));
        }
        points
    }

    /// The reply of a D-TA that leaves out the first `revoked` places.
    fn reply(number: &str, master: &MasterSecret, revoked: usize) -> String {
        let points = points().split_off(revoked);
        let permits = master.time_permits(&points);
        let statements: Vec<_> = points
            .iter()
            .zip(&permits)
            .map(|(point, permit)| ShareStatement::time_permit(point, permit))
            .collect();
        let proof = hex::encode(master.prove(&statements, b"c").unwrap().to_bytes());

        let mut words = vec![ABSENT.to_owned(); revoked];
        words.extend(permits.iter().map(|one| hex::encode(*one.to_compressed())));
        let commitment = hex::encode(master.commitment().to_compressed());
        format!("{number} {commitment} 63 {proof} {}", words.join(","))
    }

    fn combine(replies: &[String]) -> Vec<u8> {
        let identities = IDENTITIES.map(|byte| hex::encode([byte; 32])).join(",");
        let replies = replies.join(" ");
        let request = format!("combine-permits compressed RO 7,8 {identities} {replies}");
        handle_request(request.as_bytes()).unwrap().to_vec()
    }

    fn answer_of(master: &MasterSecret, points: &[PermitPoint]) -> Vec<u8> {
        let mut answer = vec![0];
        for permit in master.time_permits(points) {
            answer.extend(*permit.to_compressed());
        }
        answer
    }

    #[test]
    fn permits_are_added_except_those_that_one_dta_has_revoked() {
        let replies = [reply("-", &secret(1), 0), reply("-", &secret(2), 2)];
        assert_eq!(combine(&replies), answer_of(&secret(3), &points()[2..]));
    }

    #[test]
    fn two_machines_of_one_party_count_once() {
        let dealing = secret(5).deal(&LagrangeWeight::one(), 2, 3).unwrap();
        let replies = [3, 3, 1]
            .map(|number: usize| reply(&number.to_string(), &dealing.values[number - 1], 0));
        assert_eq!(combine(&replies), answer_of(&secret(5), &points()));
    }

    #[test]
    fn a_wrong_reply_is_named_by_its_position() {
        let good = reply("-", &secret(1), 0);
        let other = reply("-", &secret(2), 0);
        let (all_but_last, _) = other.rsplit_once(',').unwrap();
        let (_, foreign) = good.rsplit_once(',').unwrap();

        for (last, reason) in [
            (format!(",{foreign}"), "commitment"),
            (",-".to_owned(), "commitment"),
            (",00".to_owned(), "has 48 bytes, found 1"),
            (String::new(), "do not match the request"),
        ] {
            let wrong = format!("{all_but_last}{last}");
            for (position, replies) in [(1, [&wrong, &good]), (2, [&good, &wrong])] {
                let answer = combine(&replies.map(String::clone));
                assert_eq!(answer[0], position, "{last}");
                let said = String::from_utf8_lossy(&answer[1..]);
                assert!(said.contains(reason), "{last}: {said}");
            }
        }
    }
}
