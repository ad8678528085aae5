//! Which page each address of the console shows, and how the console carries out each action.

mod administration;

use base::Exit;
use base::error::refused;
use login::applications::Form;
use login::help_desk::Change;
use login::settings::HelpDesk;
use login::{Event, Secret, UserFilter};
use login_server::verifier::help_desk::Order;
use login_server::verifier::operator::Owner;
use serde::de::DeserializeOwned;
use server_support::http::{Reply, see_other};

use crate::events::{self, EVENTS_AT_ONCE, Found};
use crate::orders::Asked;
use crate::pages::users::{USERS_AT_ONCE, filter_of};
use crate::pages::{self, Frame};
use crate::verifier::{Declined, Verifier};

const DAYS: u16 = 14;
pub(crate) const NOTHING_HERE: &str = "there is nothing at this address";

type Page = Result<Reply, Declined>;

/// One request of a member.
pub(crate) struct Visit<'a> {
    pub(crate) verifier: &'a Verifier,
    pub(crate) access_token: &'a Secret,
    /// The help desk's settings, used only to leave out the buttons that the verifier would refuse.
    pub(crate) desk: &'a HelpDesk,
    pub(crate) admin_group: Option<&'a str>,
    pub(crate) frame: Frame<'a>,
}

/// What has become of an action.
pub(crate) enum Acted {
    /// The action was carried out, or refused.
    Settled(Reply),
    /// Nothing has changed. The reply leads to the PIN or to the review, for which the action must be kept.
    Waits(Reply),
}

impl Visit<'_> {
    pub(crate) async fn show(&self, path: &str, query: &Form) -> Reply {
        let frame = &self.frame;
        let field = |name| query.get(name).unwrap_or_default();
        let page = async {
            Ok(match path {
                "/" => {
                    let latest = Order::Events {
                        name: None,
                        most: 15,
                        filter: None,
                    };
                    let days: Vec<_> = self.order(Order::Days(DAYS)).await?;
                    let events: Vec<_> = self.order(latest).await?;
                    frame.overview(&self.order(Order::Status).await?, &days, &events)
                }
                "/users" => {
                    let filter = filter_of(query);
                    let search = Order::Search {
                        text: field("q").to_owned(),
                        most: USERS_AT_ONCE + 1,
                        // A verifier of 0.5.0 refuses a filter, and can still show the first page.
                        filter: (filter != UserFilter::default()).then_some(filter),
                    };
                    let found: Vec<Owner> = self.order(search).await?;
                    frame.users(field("q"), filter, &found)
                }
                "/user" => {
                    let owner = self.owner(field("name")).await?;
                    let events: Vec<_> = self
                        .order(Order::Events {
                            name: Some(owner.user.name.clone()),
                            most: 50,
                            filter: None,
                        })
                        .await?;
                    let shield = self.desk.shield_of(&owner.user);
                    let groups = match frame.administers {
                        true => self.group_names().await,
                        false => Vec::new(),
                    };
                    frame.user(
                        &owner,
                        &events,
                        shield.filter(|_| !frame.administers),
                        &groups,
                    )
                }
                "/events" => self.events(query).await?,
                "/revoke" => {
                    let owner = self.owner(field("name")).await?;
                    let device = owner
                        .devices
                        .iter()
                        .find(|device| device.identity.to_string() == field("device"));
                    frame.revoking(
                        &owner,
                        device.ok_or_else(|| {
                            Declined::Other(refused("this user has no such device"))
                        })?,
                    )
                }
                "/add" => frame.adding(query, None),
                _ => self.show_to_administrator(path, query).await?,
            })
        };

        self.explained(page.await)
    }

    async fn events(&self, query: &Form) -> Page {
        let found = match self.find_events(query).await {
            Err(Declined::Other(error)) if error.exit() == Exit::Refused => Err(error.to_string()),
            found => Ok(found?),
        };
        Ok(self.frame.events(query, found, &self.user_names().await))
    }

    async fn find_events(&self, query: &Form) -> Result<Found, Declined> {
        let no_date = || Declined::Other(refused("the day must be a date such as 2030-01-31"));
        let filter = events::filter_of(query).ok_or_else(no_date)?;
        let order = Order::Events {
            name: events::typed(query, "name"),
            most: EVENTS_AT_ONCE as u32 + 1,
            filter: Some(filter.clone()),
        };

        let mut more: Vec<Event> = self.order(order).await?;
        let events = more.split_off(more.len().saturating_sub(EVENTS_AT_ONCE));
        let older = events::older_than(&events, query, &filter).filter(|_| !more.is_empty());
        Ok(Found { events, older })
    }

    /// User names to suggest in a field. Errors are ignored, since the page works without suggestions.
    async fn user_names(&self) -> Vec<String> {
        let text = String::new();
        let most = pages::MOST_SUGGESTED as u32;
        let found: Vec<Owner> = self
            .order(Order::Search {
                text,
                most,
                filter: None,
            })
            .await
            .unwrap_or_default();
        found.into_iter().map(|owner| owner.user.name).collect()
    }

    /// Shows what `action` would do, and offers a button that carries it out. `ticket` ties that button to this action.
    pub(crate) async fn review(&self, asked: &Asked, ticket: &Secret) -> Reply {
        let page = async {
            let review = match asked {
                Asked::Add { user, by_mail } => pages::review::of_adding(user, *by_mail),
                Asked::Change { name, change } => {
                    pages::review::of_change(&self.owner(name).await?, change)
                }
                Asked::User { name, order, .. } => {
                    let owner = self.owner(name).await?;
                    pages::review::of_user(&owner, order, self.desk, &self.frame)
                }
                Asked::App { id, order, .. } => self.review_app(id, order).await?,
                Asked::Remind => pages::review::of_reminding(),
                Asked::Acknowledge(last) => {
                    let status: login_server::verifier::Status = self.order(Order::Status).await?;
                    pages::review::of_acknowledging(status.logs.unwrap_or_default().findings, *last)
                }
            };
            Ok(self.frame.review(review, ticket))
        };

        self.explained(page.await)
    }

    /// Carries out `action`. `form` is what it was read from, and fills the page again after a mistake.
    pub(crate) async fn act(&self, asked: Asked, form: &Form) -> Acted {
        if let Err(declined) = self.expect_the_same_user(&asked, form).await {
            return Acted::Settled(self.explained(Err(declined)));
        }

        let page = match asked {
            Asked::Add { user, by_mail } => match self.order(Order::Add { user, by_mail }).await {
                Err(Declined::Other(error)) if error.exit() == Exit::Refused => {
                    Ok(self.frame.adding(form, Some(&error.to_string())))
                }
                added => added.map(|added| self.frame.invited(&added)),
            },
            Asked::Change { name, change } => self.change(name, change).await,
            Asked::User { name, order, seen } => self.change_user(name, order, seen, form).await,
            Asked::App { id, order, seen } => self.change_app(&id, order, seen, form).await,
            Asked::Acknowledge(last) => self.acknowledge(last).await,
            Asked::Remind => self.remind().await,
        };

        match page {
            Err(Declined::NeedsPin) => Acted::Waits(self.frame.asking_for_pin()),
            Err(Declined::NeedsReview) => Acted::Waits(see_other(pages::review::REVIEW)),
            page => Acted::Settled(self.explained(page)),
        }
    }

    /// An action names its user, and that name may have passed to somebody else while the user's page was open.
    async fn expect_the_same_user(&self, asked: &Asked, form: &Form) -> Result<(), Declined> {
        match asked.user().zip(form.get("sub")) {
            Some((name, sub)) if self.owner(name).await?.user.id.to_string() != sub => Err(
                Declined::Other(refused(format!("{name} is now the name of another user"))),
            ),
            _ => Ok(()),
        }
    }

    async fn change(&self, name: String, change: Change) -> Page {
        let is_invitation = matches!(change, Change::Invite { .. });
        let order = Order::Change { name, change };
        match is_invitation {
            true => (self.order(order).await).map(|made| self.frame.invited(&made)),
            false => (self.order(order).await)
                .map(|changed: Owner| see_other(&pages::address_of(&changed.user.name))),
        }
    }

    fn explained(&self, page: Page) -> Reply {
        page.unwrap_or_else(|declined| {
            let error = base::Error::from(declined);
            let status = match error.exit() {
                Exit::Refused => 409,
                _ => 503,
            };
            self.frame.mistake(status, &pages::reason_for(&error))
        })
    }

    async fn owner(&self, name: &str) -> Result<Owner, Declined> {
        self.order(Order::Show(name.to_owned())).await
    }

    async fn order<T: DeserializeOwned>(&self, order: Order) -> Result<T, Declined> {
        self.verifier.order(self.access_token, order).await
    }
}
