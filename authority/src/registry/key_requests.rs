//! Registers further signing keys for a customer. The customer or the approvers must authorise each; an operator alone
//! cannot.
//!
//! A [`KeyRequest`] names the key, the customer, the D-TA and the roles. If one of the customer's keys signs the request,
//! it can grant only that key's roles. If as many approvers sign it as the plan requires, it can grant any role. The
//! approvers come from the plan of the latest initial ceremony, recovery or reshare. The operator's command sends that
//! plan and its transcript, and the authority checks them against the audit log.

use audit::AuditEvent;
use base::Hex;
use operator_protocol::approval::{ApprovableDocument, VerifiedApprovals};
use operator_protocol::log_names::logged_approvers;
use operator_protocol::operator::{KeyRequestApproval, OperatorReplyBody, malformed};
use operator_protocol::plan::{self, CeremonyPlan};
use operator_protocol::records::current_set_position;
use operator_protocol::transcript_plan::TranscriptPlanRef;
use quorum::{Name, Timestamp};
use state::{NewSigningKey, SigningKeyRecord, SigningKeyRole, SigningKeyStatus};
use wire::key_request::{KeyRequest, KeyRequestError, SignedKeyRequest};
use wire::keys::VerifyingKey;
use wire::{Problem, ProblemType};

use super::customers::{ChangeAuthor, registry_signing_key};
use crate::controller::{Controller, ControllerState, now};
use crate::hsm::token::with_remedy;
use crate::problems::change_problem;

/// The remedy for a key request that nobody authorised.
const UNAUTHORISED_REMEDY: &str = "have the customer sign a key request with `dta request sign-key`, and pass it with --signed-by. Alternatively, \
    write a key request with `dta customer key order`. Then have approvers run `dta ceremony approve` on it, and pass \
    each approval with --approval";

/// A key request, and who authorised it.
struct AuthorisedKeyRequest {
    request: KeyRequest,
    signed_by: Option<String>,
    approved_by: Vec<String>,
}

impl Controller {
    /// Registers the key that a request names.
    pub(crate) fn add_key(
        &self,
        controller: &mut ControllerState,
        author: &ChangeAuthor,
        text: &str,
        approved: Option<&KeyRequestApproval>,
    ) -> Result<OperatorReplyBody, Problem> {
        let now = now()?;
        let authorised = match approved {
            None => self.verify_signed_key_request(author, text, now)?,
            Some(approval) => self.verify_approved_key_request(text, approval)?,
        };

        let request = &authorised.request;
        check_target(
            controller.state.chain().authority_id().as_bytes(),
            author,
            request,
        )?;
        let checked = request.check_time(now.unix_seconds());
        checked.map_err(|error| key_request_problem(&error))?;

        let key = requested_key(request)?;
        let sealing_key = &controller.phase.ensure_unlocked()?.key;
        let change = controller
            .state
            .add_signing_key(sealing_key, &author.customer, key.clone(), now)
            .map_err(change_problem)?;

        let event = AuditEvent::KeyAdded {
            change: author.describe_change(&change),
            keyid: key.keyid.to_string(),
            alg: key.algorithm.to_string(),
            roles: key.roles.iter().map(|role| role.to_string()).collect(),
            order: Some(Hex(request.hash())),
            signed_by: authorised.signed_by,
            approved_by: authorised.approved_by,
            not_before: request.not_before,
            not_after: request.not_after,
        };

        self.log_change(controller, vec![event])?;
        self.apply_change(&change.changed, None)?;
        self.show_customer(controller, &author.customer)
    }

    /// Checks a key request that is signed by one of the customer's own keys.
    fn verify_signed_key_request(
        &self,
        author: &ChangeAuthor,
        text: &str,
        now: Timestamp,
    ) -> Result<AuthorisedKeyRequest, Problem> {
        if KeyRequest::parse(text.as_bytes()).is_ok() {
            let detail = "the key request is not signed: an additional key needs approvals, or a signature by one of the \
                customer's keys";
            return Err(refused(detail.to_owned(), UNAUTHORISED_REMEDY));
        }

        let signed = SignedKeyRequest::parse(text.as_bytes())
            .map_err(|error| key_request_problem(&error))?;
        let signer = self.shared.vault.with(|keyring| {
            let keyid = signed.keyid.parse().ok()?;
            keyring.registry().signing_key(&keyid).cloned()
        })?;
        let keyid = &signed.keyid;
        let signer = signer
            .filter(|key| key.customer == author.customer)
            .ok_or_else(|| {
                let detail = format!(
                    "the key request is signed by {keyid}, which is not a key of {}",
                    author.customer
                );
                refused(detail, UNAUTHORISED_REMEDY)
            })?;

        match signer.validity(now) {
            SigningKeyStatus::Valid => {}
            SigningKeyStatus::NotYet => return Err(invalid_signer(keyid, "is not valid yet")),
            SigningKeyStatus::Expired => return Err(invalid_signer(keyid, "has expired")),
            SigningKeyStatus::Revoked => return Err(invalid_signer(keyid, "was revoked")),
        }

        let public = VerifyingKey::from_raw(&signer.public_key).map_err(malformed)?;
        if !signed.is_signed_by(&public) {
            let detail = "the key request's signature is invalid: the request was changed after it was signed";
            let kind = ProblemType::BadSignature;
            return Err(with_remedy(
                Problem::new(kind, detail),
                Some("have it signed again"),
            ));
        }

        check_roles(&signed.request, &signer)?;
        Ok(AuthorisedKeyRequest {
            request: signed.request,
            signed_by: Some(signed.keyid),
            approved_by: Vec::new(),
        })
    }

    fn verify_approved_key_request(
        &self,
        text: &str,
        approval: &KeyRequestApproval,
    ) -> Result<AuthorisedKeyRequest, Problem> {
        let request =
            KeyRequest::parse(text.as_bytes()).map_err(|error| key_request_problem(&error))?;
        let plan = self.plan_in_force(approval)?;
        if plan.approval.is_none() {
            let remedy = "have one of the customer's keys sign the key request; to name approvers, reshare with a plan that has [approval]";
            return Err(refused(
                "this D-TA's plan names no approvers".to_owned(),
                remedy,
            ));
        }

        let document = ApprovableDocument::new(&plan, text.as_bytes());
        let approved = VerifiedApprovals::check_numbered(&document, &approval.approvals).map_err(|error| {
            let remedy = "have approvers run `dta ceremony approve ORDER --of PLAN --holder-key FILE`, then pass each file with --approval";
            refused(error.to_string().replacen("the plan", "the key request", 1), remedy)
        })?;

        let names = approved.approvals().iter();
        let names: Vec<&Name> = names.map(|signed| &signed.approval.name).collect();
        Ok(AuthorisedKeyRequest {
            request,
            signed_by: None,
            approved_by: names.into_iter().map(Name::to_string).collect(),
        })
    }

    /// Returns the operator's plan, if it is the plan of this D-TA's latest initial ceremony, recovery or reshare.
    fn plan_in_force(&self, approval: &KeyRequestApproval) -> Result<CeremonyPlan, Problem> {
        let latest = self.shared.plans.transcript();
        let chain = self.shared.status.manifests();
        let transcript_plan =
            TranscriptPlanRef::from_transcript(approval.transcript.as_bytes(), &chain)
                .map_err(|error| malformed(format!("invalid transcript: {error}")))?;
        if let Some(latest) = latest.filter(|latest| *latest != transcript_plan.transcript) {
            let detail = format!(
                "the transcript's hash is {}, but the latest transcript hash in the audit log is {latest}",
                transcript_plan.transcript
            );
            let remedy = "pass the transcript and plan of the latest ceremony (initial key ceremony, recovery or reshare)";
            return Err(refused(detail, remedy));
        }

        if transcript_plan.signed_position.is_none() {
            let detail = "the transcript is not signed by a node key of this D-TA".to_owned();
            return Err(refused(
                detail,
                "pass the exact file that the ceremony wrote",
            ));
        }

        // A crash may have lost the entry of a later reshare, which may have different approvers.
        if transcript_plan.signed_position != Some(current_set_position(&chain)) {
            let detail = "the transcript is from before the last reshare".to_owned();
            return Err(refused(
                detail,
                "have one of the customer's keys sign the key request",
            ));
        }

        let plan = plan::parse_plan(&approval.plan).map_err(malformed)?;
        if *plan.hash.as_bytes() != transcript_plan.plan.0 {
            let detail = format!(
                "the plan's hash is {}, but the transcript records {}",
                plan.hash, transcript_plan.plan
            );
            return Err(refused(
                detail,
                "pass the exact plan file that the ceremony used",
            ));
        }

        // The node key alone must not appoint approvers. A log that a restore has begun lacks the transcript's hash, but
        // has taken over the approvers.
        if latest.is_none() && self.shared.plans.approvers() != Some(logged_approvers(&plan)) {
            let detail = "this D-TA's audit log records no ceremony transcript, and not this plan's approvers";
            let remedy = "have one of the customer's keys sign the key request; approvals work again after the next reshare";
            return Err(refused(detail.to_owned(), remedy));
        }
        Ok(plan)
    }
}

/// Checks that the request is for this D-TA and this customer.
fn check_target(
    here: &[u8; 32],
    author: &ChangeAuthor,
    request: &KeyRequest,
) -> Result<(), Problem> {
    if request.authority.as_bytes() != here {
        let here = hex::encode(here);
        let detail = format!(
            "the key request is for D-TA {}, but this is {here}",
            request.authority
        );
        return Err(refused(detail, "sign a key request for this D-TA"));
    }

    if request.customer != author.customer.as_str() {
        let detail = format!(
            "the key request is for customer {}, not {}",
            request.customer, author.customer
        );
        return Err(refused(detail, "name the customer that the key belongs to"));
    }
    Ok(())
}

/// A key cannot grant roles that it lacks. A ticket gives no more than the share and permits that its signer could ask
/// for.
fn check_roles(request: &KeyRequest, signer: &SigningKeyRecord) -> Result<(), Problem> {
    let has = |role: &SigningKeyRole| signer.roles.contains(role);
    let may_give = |role: &SigningKeyRole| match role {
        SigningKeyRole::Ticket => {
            has(role) || (has(&SigningKeyRole::Enrol) && has(&SigningKeyRole::Permit))
        }
        _ => has(role),
    };

    let roles = request.roles.iter().map(|role| role.as_str().parse());
    let roles = roles
        .collect::<Result<Vec<SigningKeyRole>, _>>()
        .map_err(malformed)?;
    let beyond: Vec<_> = roles
        .iter()
        .filter(|role| !may_give(role))
        .map(SigningKeyRole::to_string)
        .collect();
    if beyond.is_empty() {
        return Ok(());
    }

    let detail = format!(
        "the key request grants the role {}, which its signing key {} does not have",
        beyond.join(", "),
        signer.keyid
    );
    Err(refused(
        detail,
        "sign the key request with a key that has these roles, or have it approved",
    ))
}

fn requested_key(request: &KeyRequest) -> Result<NewSigningKey, Problem> {
    let time = |seconds: Option<u64>| {
        let time = seconds.map(|seconds| {
            Timestamp::from_unix_seconds(seconds)
                .ok_or_else(|| malformed("the time is after the year 9999"))
        });
        time.transpose()
    };

    let roles: Vec<_> = request.roles.iter().copied().collect();
    Ok(NewSigningKey {
        not_before: time(request.not_before)?,
        not_after: time(request.not_after)?,
        ..registry_signing_key(&request.key, &roles)?
    })
}

fn refused(detail: String, remedy: &str) -> Problem {
    with_remedy(
        Problem::new(ProblemType::NotPermitted, detail),
        Some(remedy),
    )
}

fn invalid_signer(keyid: &str, why: &str) -> Problem {
    refused(
        format!("the key request is signed by {keyid}, which {why}"),
        UNAUTHORISED_REMEDY,
    )
}

fn key_request_problem(error: &KeyRequestError) -> Problem {
    let kind = match error {
        KeyRequestError::Expired => ProblemType::Expired,
        KeyRequestError::Early => ProblemType::TooEarly,
        _ => ProblemType::Malformed,
    };
    with_remedy(Problem::new(kind, error.to_string()), Some(error.remedy()))
}

#[cfg(test)]
mod tests;
