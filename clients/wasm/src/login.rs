//! The server's side of a login: the proof of `x`, and then the pairing. The host records a PIN attempt between the
//! two.
//!
//! An answer is seven words: `IDENTITY DAY U Y V PROOF LOGIN`. Every login needs a permit and a proof.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt::Display;

use mpin::server::{LoginVerdict, MpinVerifier, PendingLogin, PermitPolicy};
use mpin::{ChallengeScalar, Day, IdentityClaim, KnowledgeProof, LoginPoint, ServerShare, Suite};

use crate::requests::{HostResult, ZeroizingBytes, decode_hex};

/// How many answers can wait for their pairing. A locked device's answer never gets one, so the oldest is dropped.
const MAX_PROVEN: usize = 1024;

thread_local! {
    /// The last server share, and its verifier. Preparing one costs about half as much as the pairing.
    static VERIFIER: RefCell<Option<(ZeroizingBytes, MpinVerifier)>> = const { RefCell::new(None) };
    /// The answers that [`check_answer`] accepted, oldest first, so that [`check_pin`] need not check them again.
    /// An answer is found by all its words, and its check depends on nothing else.
    static PROVEN: RefCell<VecDeque<ProvenLoginAnswer>> = const { RefCell::new(VecDeque::new()) };
}

/// An answer whose points and proof of `x` are valid.
struct ProvenLoginAnswer {
    words: String,
    pending: PendingLogin,
    v: LoginPoint,
}

/// Checks all of an answer but its PIN. A refusal begins with the name of the wrong value.
pub(crate) fn check_answer(share: &str, words: &[&str]) -> HostResult {
    with_verifier(share, |verifier| {
        remember(verify_answer(verifier, words)?);
        Ok(ZeroizingBytes::default())
    })
}

/// Computes the pairing, but never for an answer that [`check_answer`] would refuse. Returns 1 for the right PIN, or 0.
pub(crate) fn check_pin(share: &str, words: &[&str]) -> HostResult {
    with_verifier(share, |verifier| {
        let ProvenLoginAnswer { pending, v, .. } = match take_proven(words) {
            Some(proven) => proven,
            None => verify_answer(verifier, words)?,
        };

        // `verify_answer` has checked the proof, before the host counted the attempt.
        let is_right = verifier.finish_unproven(pending, &v) == LoginVerdict::Accepted;
        Ok(vec![u8::from(is_right)].into())
    })
}

fn remember(proven: ProvenLoginAnswer) {
    PROVEN.with_borrow_mut(|waiting| {
        if waiting.len() == MAX_PROVEN {
            waiting.pop_front();
        }
        waiting.push_back(proven);
    });
}

fn take_proven(words: &[&str]) -> Option<ProvenLoginAnswer> {
    let words = words.join(" ");
    PROVEN.with_borrow_mut(|waiting| {
        let place = waiting.iter().rposition(|proven| proven.words == words)?;
        waiting.remove(place)
    })
}

fn verify_answer(verifier: &MpinVerifier, words: &[&str]) -> HostResult<ProvenLoginAnswer> {
    let [identity, day, u, y, v, proof, login] = words else {
        return Err("an answer has seven words".into());
    };
    let u = label_error("u", LoginPoint::from_compressed(&decode_hex(u)?))?;
    let v = label_error("v", LoginPoint::from_compressed(&decode_hex(v)?))?;
    let y = ChallengeScalar::from_be_bytes(decode_hex(y)?.as_slice().try_into()?)?;
    let proof = label_error("proof", KnowledgeProof::from_bytes(&decode_hex(proof)?))?;

    let day = Day::new(day.parse()?);
    let claim = IdentityClaim::with_permit(Suite::Ro, &identity.parse()?, day);
    let pending = verifier.open_with(&claim, day, u, y)?;

    // Without the proof of `x`, this sign-in could test a guess at another user's PIN.
    label_error("proof", pending.check_proof(&proof, login.as_bytes()))?;

    Ok(ProvenLoginAnswer {
        words: words.join(" "),
        pending,
        v,
    })
}

fn with_verifier(share: &str, work: impl FnOnce(&MpinVerifier) -> HostResult) -> HostResult {
    let share = decode_hex(share)?;
    VERIFIER.with_borrow_mut(|last| match last {
        Some((known, verifier)) if *known == share => work(verifier),
        _ => {
            let point = ServerShare::from_compressed(&share)?;
            let verifier = MpinVerifier::new(point, PermitPolicy::Required);
            work(&last.insert((share, verifier)).1)
        }
    })
}

fn label_error<T>(name: &str, result: Result<T, impl Display>) -> HostResult<T> {
    result.map_err(|error| format!("{name}: {error}").into())
}

#[cfg(test)]
mod tests {
    use mpin::MasterSecret;

    use super::*;

    #[test]
    fn only_the_oldest_answer_is_dropped_and_each_is_taken_once() {
        let master = <MasterSecret>::from_be_bytes(&[1; 32]).unwrap();
        let verifier = MpinVerifier::new(master.server_share(), PermitPolicy::NotRequired);
        let claim = IdentityClaim::without_permit(Suite::Ro, &"11".repeat(32).parse().unwrap());
        let v = LoginPoint::from_compressed(&master.commitment().to_compressed()).unwrap();

        for number in 0..=MAX_PROVEN {
            let pending = verifier.open(&claim, Day::new(1), v).unwrap();
            let words = number.to_string();
            remember(ProvenLoginAnswer { words, pending, v });
        }

        let found = ["0", "1", "1", "2"].map(|word| take_proven(&[word]).is_some());
        assert_eq!(found, [false, true, false, true]);
    }
}
