//! Tickets: a customer's server signs them, and a user's device redeems them.

use std::sync::Arc;

use wire::api::{AuthorityIdHex, IdentityHex, RecipientHex};
use wire::sealed::RecipientKey;
use wire::ticket::{TicketGrant, read_audience};

use crate::dta::CallAuth;
use crate::error::ClientError;

/// The parameters for new tickets.
#[derive(Clone, Copy, Debug)]
pub struct TicketRequest {
    /// What the device may fetch.
    pub grant: TicketGrant,
    /// The identity that the ticket is for.
    pub identity: IdentityHex,
    /// The device's key. The replies are encrypted to it, so nobody else can read them.
    pub recipient: RecipientHex,
    /// The lifetime, at most [`wire::ticket::MAX_LIFETIME_SECONDS`].
    pub seconds: u64,
}

/// A device's tickets, one per D-TA, and the key that they are bound to.
#[derive(Debug)]
pub struct DeviceTickets {
    key: Arc<RecipientKey>,
    tickets: Vec<(AuthorityIdHex, String)>,
}

impl DeviceTickets {
    /// Parses tickets, one per line. Does not verify them, because the D-TAs do.
    ///
    /// # Errors
    /// [`ClientError::NotATicket`] names the line.
    pub fn parse(text: &str, key: RecipientKey) -> Result<DeviceTickets, ClientError> {
        let lines = text.lines().enumerate();
        let filled = lines.filter(|(_, line)| !line.trim().is_empty());
        let read = filled.map(|(at, line)| {
            let ticket = line.trim();
            let audience = read_audience(ticket).map_err(|problem| ClientError::NotATicket {
                line: at + 1,
                reason: problem.detail().to_owned(),
            })?;
            Ok((audience, ticket.to_owned()))
        });

        let tickets = read.collect::<Result<_, ClientError>>()?;
        Ok(DeviceTickets {
            key: Arc::new(key),
            tickets,
        })
    }

    /// The ticket for this D-TA, as a credential. If there are several, takes the last, which is the newest.
    pub(crate) fn auth_for(&self, authority: AuthorityIdHex) -> Option<CallAuth> {
        let mut tickets = self.tickets.iter().rev();
        let (_, ticket) = tickets.find(|(audience, _)| *audience == authority)?;
        Some(CallAuth::Ticket(
            ticket.as_str().into(),
            Arc::clone(&self.key),
        ))
    }
}
