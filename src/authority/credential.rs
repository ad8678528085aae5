//! By what a request is allowed: a customer's signature over it, or a ticket that a customer signed for a
//! device of its user.

use base::Hash;
use hyper::header::ORIGIN;
use state::{Policy, Role};
use wire::api::AuthorityIdHex;
use wire::sealed::ReplyContext;
use wire::signature::{Expected, Nonce, VerifiedRequest, verify_request};
use wire::ticket::{TicketDigest, VerifiedTicket, carried_ticket, verify_ticket};
use wire::{Problem, ProblemType};

use super::decide::{Arrived, Names};
use super::keyring::Keyring;
use crate::service::http::request_parts;

/// What holds. Nothing is burnt yet.
pub(super) enum Credential {
    /// The request itself is signed.
    Signature(Box<VerifiedRequest>),
    /// It comes with a ticket, and is the request of this digest.
    Ticket(Box<VerifiedTicket>, TicketDigest),
}

impl Credential {
    /// Verifies whichever a request comes with.
    pub(super) fn verify(
        arrived: &Arrived<'_>,
        names: &Names,
        keyring: &Keyring,
    ) -> Result<Self, Problem> {
        let expected = Expected {
            public_authority: &names.public_authority,
            authority_id_hex: &names.authority_id_hex,
            now_unix: arrived.now,
        };
        let parts = request_parts(arrived.head);
        if carried_ticket(&parts).is_none() {
            let key = |keyid: &str| keyring.verifying_key(keyid, arrived.now).cloned();
            let verified = verify_request(&parts, arrived.body, &expected, key)?;
            return Ok(Self::Signature(Box::new(verified)));
        }
        if arrived.call.takes().is_none() {
            let detail = "this call takes a signed request, not a ticket";
            return Err(Problem::new(ProblemType::Unsigned, detail));
        }
        let ticket = verify_ticket(&parts, &expected, |keyid, issuer| {
            let caller = keyring.caller(keyid)?;
            let own = caller.customer.id.as_str() == issuer;
            own.then(|| keyring.verifying_key(keyid, arrived.now).cloned())?
        })?;
        let digest = ticket.digest(arrived.body);
        Ok(Self::Ticket(Box::new(ticket), digest))
    }

    /// The key that signed.
    pub(super) fn keyid(&self) -> &str {
        match self {
            Self::Signature(request) => &request.keyid,
            Self::Ticket(ticket, _) => &ticket.keyid,
        }
    }

    /// What is burnt under that key: a nonce or a ticket's id.
    pub(super) fn nonce(&self) -> &Nonce {
        match self {
            Self::Signature(request) => &request.nonce,
            Self::Ticket(ticket, _) => &ticket.ticket.id,
        }
    }

    /// Until when it holds: unix seconds.
    pub(super) fn expires(&self) -> u64 {
        match self {
            Self::Signature(request) => request.expires,
            Self::Ticket(ticket, _) => ticket.ticket.expires,
        }
    }

    /// The one request that a ticket may be used for again, as the log names it: keyed, since a hash would be
    /// one of the identity in it.
    pub(super) fn ticket_tag(&self, keyring: &Keyring) -> Option<Hash> {
        match self {
            Self::Signature(_) => None,
            Self::Ticket(_, digest) => Some(keyring.log_key.ticket_tag(digest.as_bytes())),
        }
    }

    /// What a sealed reply is bound to.
    pub(super) fn context(&self, authority: AuthorityIdHex) -> ReplyContext {
        match self {
            Self::Signature(request) => ReplyContext::of_signed(authority, &request.signature_base),
            Self::Ticket(_, digest) => ReplyContext::of_ticket(authority, digest),
        }
    }

    /// The role that the key must have, `role` if the request itself is signed.
    pub(super) fn role(&self, role: Role) -> Role {
        match self {
            Self::Signature(_) => role,
            Self::Ticket(..) => Role::Ticket,
        }
    }

    /// Whether a page of the origin that a browser names may use it. Only tickets are for browsers; and
    /// whoever is no browser names what he likes.
    ///
    /// # Errors
    /// `not-permitted` for an origin that the customer has not registered.
    pub(super) fn check_origin(
        &self,
        arrived: &Arrived<'_>,
        policy: &Policy,
    ) -> Result<(), Problem> {
        let mut origins = arrived.head.headers.get_all(ORIGIN).iter();
        let known = |origin: &[u8]| {
            std::str::from_utf8(origin).is_ok_and(|origin| policy.allows_origin(origin))
        };
        match self {
            Self::Signature(_) => Ok(()),
            Self::Ticket(..) if origins.all(|origin| known(origin.as_bytes())) => Ok(()),
            Self::Ticket(..) => Err(Problem::new(
                ProblemType::NotPermitted,
                "the customer has not registered this origin for tickets",
            )),
        }
    }
}
