//! The server's side of a login: the proof of `x`, and then the pairing. The host records a PIN attempt between the
//! two.
//!
//! An answer is seven words: `IDENTITY DAY U Y V PROOF LOGIN`. Every login needs a permit and a proof.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt::Display;

use mpin::server::{Login, PendingLogin, PermitPolicy, Verifier};
use mpin::{Challenge, Claim, Day, KnowledgeProof, LoginPoint, ServerShare, Suite};

use crate::requests::{Bytes, Outcome, bytes};

/// How many answers can wait for their pairing. A locked device's answer never gets one, so the oldest is dropped.
const MOST_PROVEN: usize = 1024;

thread_local! {
    /// The last server share, and its verifier. Preparing one costs about half as much as the pairing.
    static VERIFIER: RefCell<Option<(Bytes, Verifier)>> = const { RefCell::new(None) };
    /// The answers that [`check_answer`] accepted, oldest first, so that [`check_pin`] need not check them again.
    /// An answer is found by all its words, and its check depends on nothing else.
    static PROVEN: RefCell<VecDeque<Proven>> = const { RefCell::new(VecDeque::new()) };
}

/// An answer whose points and proof of `x` are valid.
struct Proven {
    words: String,
    pending: PendingLogin,
    v: LoginPoint,
}

/// Checks all of an answer but its PIN. A refusal begins with the name of the wrong value.
pub(crate) fn check_answer(share: &str, words: &[&str]) -> Outcome {
    with_verifier(share, |verifier| {
        remember(prove(verifier, words)?);
        Ok(Bytes::default())
    })
}

/// Computes the pairing, but never for an answer that [`check_answer`] would refuse. Returns 1 for the right PIN, or 0.
pub(crate) fn check_pin(share: &str, words: &[&str]) -> Outcome {
    with_verifier(share, |verifier| {
        let Proven { pending, v, .. } = match take_proven(words) {
            Some(proven) => proven,
            None => prove(verifier, words)?,
        };

        let is_right = verifier.finish(pending, &v) == Login::Accepted;
        Ok(vec![u8::from(is_right)].into())
    })
}

fn remember(proven: Proven) {
    PROVEN.with_borrow_mut(|waiting| {
        if waiting.len() == MOST_PROVEN {
            waiting.pop_front();
        }
        waiting.push_back(proven);
    });
}

fn take_proven(words: &[&str]) -> Option<Proven> {
    let words = words.join(" ");
    PROVEN.with_borrow_mut(|waiting| {
        let place = waiting.iter().rposition(|proven| proven.words == words)?;
        waiting.remove(place)
    })
}

fn prove(verifier: &Verifier, words: &[&str]) -> Outcome<Proven> {
    let [identity, day, u, y, v, proof, login] = words else {
        return Err("an answer has seven words".into());
    };
    let u = named("u", LoginPoint::from_compressed(&bytes(u)?))?;
    let v = named("v", LoginPoint::from_compressed(&bytes(v)?))?;
    let y = Challenge::from_be_bytes(bytes(y)?.as_slice().try_into()?)?;
    let proof = named("proof", KnowledgeProof::from_bytes(&bytes(proof)?))?;

    let day = Day::new(day.parse()?);
    let claim = Claim::with_permit(Suite::Ro, &identity.parse()?, day);
    let pending = verifier.open_with(&claim, day, u, y)?;
    named("proof", pending.check_proof(&proof, login.as_bytes()))?;

    Ok(Proven {
        words: words.join(" "),
        pending,
        v,
    })
}

fn with_verifier(share: &str, work: impl FnOnce(&Verifier) -> Outcome) -> Outcome {
    let share = bytes(share)?;
    VERIFIER.with_borrow_mut(|last| match last {
        Some((known, verifier)) if *known == share => work(verifier),
        _ => {
            let point = ServerShare::from_compressed(&share)?;
            let verifier = Verifier::new(point, PermitPolicy::Required);
            work(&last.insert((share, verifier)).1)
        }
    })
}

fn named<T>(name: &str, result: Result<T, impl Display>) -> Outcome<T> {
    result.map_err(|error| format!("{name}: {error}").into())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mpin::MasterSecret;

    use super::*;

    #[test]
    fn only_the_oldest_answer_is_dropped_and_each_is_taken_once() {
        let master = <MasterSecret>::from_be_bytes(&[1; 32]).unwrap();
        let verifier = Verifier::new(master.server_share(), PermitPolicy::NotRequired);
        let claim = Claim::without_permit(Suite::Ro, &"11".repeat(32).parse().unwrap());
        let v = LoginPoint::from_compressed(&master.commitment().to_compressed()).unwrap();

        for number in 0..=MOST_PROVEN {
            let pending = verifier.open(&claim, Day::new(1), v).unwrap();
            let words = number.to_string();
            remember(Proven { words, pending, v });
        }

        let found = ["0", "1", "1", "2"].map(|word| take_proven(&[word]).is_some());
        assert_eq!(found, [false, true, false, true]);
    }
}
