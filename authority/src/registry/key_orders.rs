//! Registers further signing keys for a customer. The customer or the approvers must authorise each; an operator alone
//! cannot.
//!
//! A [`KeyOrder`] names the key, the customer, the D-TA and the roles. If one of the customer's keys signs the request,
//! it can grant only that key's roles. If as many approvers sign it as the plan requires, it can grant any role. The
//! approvers come from the plan of the latest initial ceremony, recovery or reshare. The operator supplies that plan
//! and its transcript, and the authority checks them against the audit log.

use audit::Event;
use base::Hex;
use operator_protocol::approval::{Approved, Paper};
use operator_protocol::held_by::HeldBy;
use operator_protocol::operator::{Answer, OrderApproval, malformed};
use operator_protocol::plan::{self, Plan};
use quorum::{Name, Timestamp};
use state::{KeyValidity, NewSigningKey, Role, SigningKey};
use wire::key_order::{KeyOrder, KeyOrderError, SignedKeyOrder};
use wire::keys::VerifyingKey;
use wire::{Problem, ProblemType};

use super::customers::{Author, new_key};
use crate::controller::{Controller, ControllerState, now};
use crate::hsm::token::with_remedy;
use crate::problems::problem;

/// The remedy for a key request that nobody authorised.
const HOW: &str = "either the customer signs an order with `dta request sign-key`, and you pass it with --signed-by; \
 or write an order with `dta customer key order`, have approvers run `dta ceremony approve` on it, and pass each \
 approval with --approval";

/// A key request, and who authorised it.
struct Word {
    order: KeyOrder,
    signed_by: Option<String>,
    approved_by: Vec<String>,
}

impl Controller {
    /// Registers the key that a request names.
    pub(crate) fn add_key(
        &self,
        controller: &mut ControllerState,
        author: &Author,
        text: &str,
        approved: Option<&OrderApproval>,
    ) -> Result<Answer, Problem> {
        let now = now()?;
        let word = match approved {
            None => self.signed(author, text, now)?,
            Some(approval) => self.approved(text, approval)?,
        };

        let order = &word.order;
        check_place(
            controller.state.chain().authority_id().as_bytes(),
            author,
            order,
        )?;
        let checked = order.check_time(now.unix_seconds());
        checked.map_err(|error| order_problem(&error))?;

        let key = ordered_key(order)?;
        let sealing_key = &controller.phase.unlocked()?.key;
        let change = controller
            .state
            .add_signing_key(sealing_key, &author.customer, key.clone(), now)
            .map_err(problem)?;

        let event = Event::KeyAdded {
            change: author.change(&change),
            keyid: key.keyid.to_string(),
            alg: key.algorithm.to_string(),
            roles: key.roles.iter().map(|role| role.to_string()).collect(),
            order: Some(Hex(order.hash())),
            signed_by: word.signed_by,
            approved_by: word.approved_by,
            not_before: order.not_before,
            not_after: order.not_after,
        };

        self.log_change(controller, vec![event])?;
        self.serve(change.registry, None)?;
        self.show(controller, &author.customer)
    }

    /// Checks a key request that is signed by one of the customer's own keys.
    fn signed(&self, author: &Author, text: &str, now: Timestamp) -> Result<Word, Problem> {
        if KeyOrder::parse(text.as_bytes()).is_ok() {
            let detail = "the order is not signed: an additional key needs approvals, or a signature by one of the \
             customer's keys";
            return Err(refused(detail.to_owned(), HOW));
        }

        let signed =
            SignedKeyOrder::parse(text.as_bytes()).map_err(|error| order_problem(&error))?;
        let signer = self.shared.vault.with(|keyring| {
            let keyid = signed.keyid.parse().ok()?;
            keyring.registry().signing_key(&keyid).cloned()
        })?;
        let keyid = &signed.keyid;
        let signer = signer
            .filter(|key| key.customer == author.customer)
            .ok_or_else(|| {
                let detail = format!(
                    "the order is signed by {keyid}, which is not a key of {}",
                    author.customer
                );
                refused(detail, HOW)
            })?;

        match signer.validity(now) {
            KeyValidity::Valid => {}
            KeyValidity::NotYet => return Err(invalid(keyid, "is not valid yet")),
            KeyValidity::Expired => return Err(invalid(keyid, "has expired")),
            KeyValidity::Revoked => return Err(invalid(keyid, "was revoked")),
        }

        let public = VerifyingKey::from_raw(&signer.public_key).map_err(malformed)?;
        if !signed.is_signed_by(&public) {
            let detail =
                "the order's signature is invalid: the order was changed after it was signed";
            let kind = ProblemType::BadSignature;
            return Err(with_remedy(
                Problem::new(kind, detail),
                Some("have it signed again"),
            ));
        }

        check_roles(&signed.order, &signer)?;
        Ok(Word {
            order: signed.order,
            signed_by: Some(signed.keyid),
            approved_by: Vec::new(),
        })
    }

    fn approved(&self, text: &str, approval: &OrderApproval) -> Result<Word, Problem> {
        let order = KeyOrder::parse(text.as_bytes()).map_err(|error| order_problem(&error))?;
        let plan = self.plan_in_force(approval)?;
        if plan.approval.is_none() {
            let remedy = "have one of the customer's keys sign the order; to name approvers, reshare with a plan that has [approval]";
            return Err(refused(
                "this D-TA's plan names no approvers".to_owned(),
                remedy,
            ));
        }

        let paper = Paper::new(&plan, text.as_bytes());
        let approved = Approved::check_numbered(&paper, &approval.approvals).map_err(|error| {
            let remedy = "have approvers run `dta ceremony approve ORDER --of PLAN`, then pass each file with --approval";
            refused(error.to_string().replacen("the plan", "the order", 1), remedy)
        })?;

        let names = approved.approvals().iter();
        let names: Vec<&Name> = names.map(|signed| &signed.approval.name).collect();
        Ok(Word {
            order,
            signed_by: None,
            approved_by: names.into_iter().map(Name::to_string).collect(),
        })
    }

    /// Returns the operator's plan, if it is the plan of this D-TA's latest initial ceremony, recovery or reshare.
    fn plan_in_force(&self, approval: &OrderApproval) -> Result<Plan, Problem> {
        let Some(latest) = self.shared.plans.transcript() else {
            let detail = "this D-TA's audit log names no transcript, so its approvers are unknown";
            let remedy = "have one of the customer's keys sign the order; approvals work again after the next reshare";
            return Err(refused(detail.to_owned(), remedy));
        };

        let chain = self.shared.status.manifests();
        let held = HeldBy::of_transcript(approval.transcript.as_bytes(), &chain)
            .map_err(|error| malformed(format!("invalid transcript: {error}")))?;
        if held.transcript != latest {
            let detail = format!(
                "the transcript's hash is {}, but the latest one in the audit log is {latest}",
                held.transcript
            );
            let remedy = "pass the transcript and plan of the last founding, recovery or reshare";
            return Err(refused(detail, remedy));
        }

        if !held.is_signed {
            let detail = "the transcript is not signed by a node key of this D-TA".to_owned();
            return Err(refused(
                detail,
                "pass the exact file that the ceremony wrote",
            ));
        }

        // A crash may have lost the entry of a later reshare, which may have different approvers.
        if held.set_id != chain.current().unlock.set_id() {
            let detail = "the transcript is from before the last reshare".to_owned();
            return Err(refused(
                detail,
                "have one of the customer's keys sign the order",
            ));
        }

        let plan = plan::check(&approval.plan).map_err(malformed)?;
        if *plan.hash.as_bytes() != held.plan.0 {
            let detail = format!(
                "the plan's hash is {}, but the transcript names {}",
                plan.hash, held.plan
            );
            return Err(refused(
                detail,
                "pass the exact plan file that the ceremony used",
            ));
        }
        Ok(plan)
    }
}

/// Checks that the request is for this D-TA and this customer.
fn check_place(here: &[u8; 32], author: &Author, order: &KeyOrder) -> Result<(), Problem> {
    if order.authority.as_bytes() != here {
        let here = hex::encode(here);
        let detail = format!(
            "the order is for D-TA {}, but this is {here}",
            order.authority
        );
        return Err(refused(detail, "sign an order for this D-TA"));
    }

    if order.customer != author.customer.as_str() {
        let detail = format!(
            "the order is for customer {}, not {}",
            order.customer, author.customer
        );
        return Err(refused(detail, "name the customer that the key belongs to"));
    }
    Ok(())
}

/// A key cannot grant roles that it lacks. A ticket gives no more than the share and permits that its signer could ask
/// for.
fn check_roles(order: &KeyOrder, signer: &SigningKey) -> Result<(), Problem> {
    let has = |role: &Role| signer.roles.contains(role);
    let may_give = |role: &Role| match role {
        Role::Ticket => has(role) || (has(&Role::Enrol) && has(&Role::Permit)),
        _ => has(role),
    };

    let roles = order.roles.iter().map(|role| role.as_str().parse());
    let roles = roles.collect::<Result<Vec<Role>, _>>().map_err(malformed)?;
    let beyond: Vec<_> = roles
        .iter()
        .filter(|role| !may_give(role))
        .map(Role::to_string)
        .collect();
    if beyond.is_empty() {
        return Ok(());
    }

    let detail = format!(
        "the order grants the role {}, which its signing key {} does not have",
        beyond.join(", "),
        signer.keyid
    );
    Err(refused(
        detail,
        "sign the order with a key that has these roles, or have it approved",
    ))
}

fn ordered_key(order: &KeyOrder) -> Result<NewSigningKey, Problem> {
    let time = |seconds: Option<u64>| {
        let time = seconds.map(|seconds| {
            Timestamp::from_unix_seconds(seconds)
                .ok_or_else(|| malformed("the time is after the year 9999"))
        });
        time.transpose()
    };

    let roles: Vec<_> = order.roles.iter().copied().collect();
    Ok(NewSigningKey {
        not_before: time(order.not_before)?,
        not_after: time(order.not_after)?,
        ..new_key(&order.key, &roles)?
    })
}

fn refused(detail: String, remedy: &str) -> Problem {
    with_remedy(
        Problem::new(ProblemType::NotPermitted, detail),
        Some(remedy),
    )
}

fn invalid(keyid: &str, why: &str) -> Problem {
    refused(format!("the order is signed by {keyid}, which {why}"), HOW)
}

fn order_problem(error: &KeyOrderError) -> Problem {
    let kind = match error {
        KeyOrderError::Expired => ProblemType::Expired,
        KeyOrderError::Early => ProblemType::TooEarly,
        _ => ProblemType::Malformed,
    };
    with_remedy(Problem::new(kind, error.to_string()), Some(error.remedy()))
}

#[cfg(test)]
mod tests;
