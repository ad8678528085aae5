//! Which page each address of the console shows, and how the console carries out each action.

mod administration;

use base::ExitKind;
use base::error::refused;
use login::administration::{AdminAppRequest, AdminUserRequest};
use login::applications::FormParams;
use login::change_receipts::ChangeReceipt;
use login::help_desk::{HelpDeskChange, UserDetails};
use login::imports::ImportChanges;
use login::settings::HelpDesk;
use login::{LoginEvent, SecretText};
use login_server::verifier::administration::AppCredentials;
use login_server::verifier::help_desk::HelpDeskRequest;
use login_server::verifier::operator::{InvitationOutcome, InvitationView, UserView};
use serde::de::DeserializeOwned;
use server_support::http::{BufferedResponse, see_other};

use crate::actions::ConsoleAction;
use crate::event_query::{self, EVENTS_PER_PAGE, EventPage};
use crate::pages::users::{USERS_PER_PAGE, parse_filter};
use crate::pages::{self, PageContext};
use crate::verifier_client::{ConsoleActionError, VerifierClient};

const CHART_DAYS: u16 = 14;
pub(crate) const NOT_FOUND_MESSAGE: &str = "there is nothing at this address";

type PageResult = Result<BufferedResponse, ConsoleActionError>;

/// One request of a member.
#[derive(Clone, Copy)]
pub(crate) struct ConsoleRequest<'a> {
    pub(crate) verifier: &'a VerifierClient,
    pub(crate) access_token: &'a SecretText,
    /// The id of the change that this request makes or asks about.
    pub(crate) change_id: Option<&'a SecretText>,
    /// The help desk's settings, used only to leave out the buttons that the verifier would refuse.
    pub(crate) desk: &'a HelpDesk,
    pub(crate) admin_group: Option<&'a str>,
    pub(crate) context: PageContext<'a>,
}

/// What has become of an action.
pub(crate) enum ActionOutcome {
    Done(BufferedResponse),
    /// The action was refused. Its form may be sent again.
    Refused(BufferedResponse),
    /// The verifier has failed or has not answered, so the action may or may not have been carried out.
    Unconfirmed,
    // After these two, nothing has changed, and the action must be kept for its review.
    NeedsPin,
    NeedsReview,
}

impl ConsoleRequest<'_> {
    pub(crate) async fn show(&self, path: &str, query: &FormParams) -> BufferedResponse {
        let context = &self.context;
        let field = |name| query.get(name).unwrap_or_default();
        let page = async {
            Ok(match path {
                "/" => {
                    let latest = HelpDeskRequest::Events {
                        name: None,
                        most: 15,
                        filter: None,
                    };
                    let days: Vec<_> = self.send(HelpDeskRequest::Days(CHART_DAYS)).await?;
                    let events: Vec<_> = self.send(latest).await?;
                    context.overview(&self.send(HelpDeskRequest::Status).await?, &days, &events)
                }
                "/users" => {
                    let filter = parse_filter(query);
                    let search = HelpDeskRequest::Search {
                        text: field("q").to_owned(),
                        most: USERS_PER_PAGE + 1,
                        filter: Some(filter),
                    };
                    let found: Vec<UserView> = self.send(search).await?;
                    let count = HelpDeskRequest::Count {
                        text: field("q").to_owned(),
                        only: filter.only,
                    };
                    context.users(field("q"), filter, &found, self.send(count).await.ok())
                }
                "/user" => {
                    let user_view = self.fetch_user(field("name")).await?;
                    let events: Vec<_> = self
                        .send(HelpDeskRequest::Events {
                            name: Some(user_view.user.name.clone()),
                            most: 50,
                            filter: None,
                        })
                        .await?;
                    let protected_group = self.desk.protected_group_of(&user_view.user);
                    let groups = match context.is_admin {
                        true => self.group_names().await,
                        false => Vec::new(),
                    };
                    context.user(
                        &user_view,
                        &events,
                        protected_group.filter(|_| !context.is_admin),
                        &groups,
                    )
                }
                "/events" => self.events(query).await?,
                "/revoke" => {
                    let user_view = self.fetch_user(field("name")).await?;
                    let device = user_view
                        .devices
                        .iter()
                        .find(|device| device.identity.to_string() == field("device"));
                    context.revoke_device_page(
                        &user_view,
                        device.ok_or_else(|| {
                            ConsoleActionError::Other(refused("this user has no such device"))
                        })?,
                    )
                }
                pages::lineage::TO_REVIEW_PATH => {
                    let owners: Vec<UserView> = self.send(HelpDeskRequest::ToReview).await?;
                    context.devices_to_review(&owners)
                }
                "/add" => context.add_user_page(query, None),
                _ => self.show_to_administrator(path, query).await?,
            })
        };

        self.page_or_error(page.await)
    }

    async fn events(&self, query: &FormParams) -> PageResult {
        let found = match self.find_events(query).await {
            Err(ConsoleActionError::Other(error)) if error.exit() == ExitKind::Refused => {
                Err(error.to_string())
            }
            found => Ok(found?),
        };
        Ok(self.context.events(query, found, &self.user_names().await))
    }

    async fn find_events(&self, query: &FormParams) -> Result<EventPage, ConsoleActionError> {
        let no_date =
            || ConsoleActionError::Other(refused("the day must be a date such as 2030-01-31"));
        let mut filter = event_query::parse_filter(query).ok_or_else(no_date)?;
        if let Some(typed) = &filter.client {
            let id = event_query::client_id(self.context.apps, typed);
            filter.client = Some(id.map_err(ConsoleActionError::Other)?);
        }
        let request = |name| HelpDeskRequest::Events {
            name,
            most: EVENTS_PER_PAGE as u32 + 1,
            filter: Some(filter.clone()),
        };

        // A user name comes first, because somebody else's full name may be the same text.
        let typed = event_query::non_empty_field(query, "name");
        let mut more: Vec<LoginEvent> = match (self.send(request(typed.clone())).await, typed) {
            (Err(ConsoleActionError::Other(error)), Some(typed))
                if error.exit() == ExitKind::Refused =>
            {
                let name = self.user_described_as(&typed).await?;
                let name = name.ok_or(ConsoleActionError::Other(error))?;
                self.send(request(Some(name))).await?
            }
            (found, _) => found?,
        };

        if let Some(id) = &filter.client
            && more.is_empty()
            && !self.context.apps.contains_key(id)
        {
            return Err(ConsoleActionError::Other(refused(format!(
                "there is no application {id:?}. For one that was removed, enter its exact client id"
            ))));
        }

        let events = more.split_off(more.len().saturating_sub(EVENTS_PER_PAGE));
        let older =
            event_query::older_page_url(&events, query, &filter).filter(|_| !more.is_empty());
        Ok(EventPage { events, older })
    }

    /// The name of the user who has this full name or email address.
    async fn user_described_as(&self, typed: &str) -> Result<Option<String>, ConsoleActionError> {
        let search = HelpDeskRequest::Search {
            text: typed.to_owned(),
            most: USERS_PER_PAGE,
            filter: None,
        };
        let wanted = typed.to_lowercase();
        let mut names = Vec::new();
        for found in self.send::<Vec<UserView>>(search).await? {
            let user = UserDetails::from_user(&found.user);
            if user.full_name.to_lowercase() == wanted || user.email.to_lowercase() == wanted {
                names.push(user.name);
            }
        }

        if names.len() > 1 {
            return Err(ConsoleActionError::Other(refused(format!(
                "several users have this name or address; enter one of their user names: {}",
                names.join(", ")
            ))));
        }
        Ok(names.pop())
    }

    /// User names to suggest in a field. Errors are ignored, since the page works without suggestions.
    async fn user_names(&self) -> Vec<String> {
        let text = String::new();
        let most = pages::MAX_SUGGESTIONS as u32;
        let found: Vec<UserView> = self
            .send(HelpDeskRequest::Search {
                text,
                most,
                filter: None,
            })
            .await
            .unwrap_or_default();
        found
            .into_iter()
            .map(|user_view| user_view.user.name)
            .collect()
    }

    /// Shows what `action` would do, and offers a button that carries it out. `ticket` ties that button to this action.
    pub(crate) async fn review(
        &self,
        action: &ConsoleAction,
        ticket: &SecretText,
    ) -> BufferedResponse {
        let page = async {
            let review = match action {
                ConsoleAction::Add {
                    user,
                    groups,
                    by_mail,
                } => pages::review::for_add_user(user, groups, *by_mail),
                ConsoleAction::Change { name, change } => {
                    pages::review::for_help_desk_change(&self.fetch_user(name).await?, change)
                }
                ConsoleAction::User { name, request, .. } => {
                    let user_view = self.fetch_user(name).await?;
                    pages::review::for_user_change(&user_view, request, self.desk, &self.context)
                }
                ConsoleAction::App { id, request, .. } => self.review_app(id, request).await?,
                ConsoleAction::Remind => pages::review::for_reminders(),
                ConsoleAction::Acknowledge(last) => {
                    let status: login_server::verifier::VerifierStatus =
                        self.send(HelpDeskRequest::Status).await?;
                    pages::review::for_acknowledgement(status.logs.findings, *last)
                }
            };
            Ok(self.context.review(review, ticket))
        };

        self.page_or_error(page.await)
    }

    /// This request, for the change with this id.
    pub(crate) fn for_change<'a>(&'a self, id: &'a SecretText) -> ConsoleRequest<'a> {
        ConsoleRequest {
            change_id: Some(id),
            ..*self
        }
    }

    /// Carries out `action`. `form` is what it was read from, and fills the page again after a mistake.
    pub(crate) async fn perform(&self, action: &ConsoleAction, form: &FormParams) -> ActionOutcome {
        // An earlier attempt may have lost its reply.
        if let Some(page) = self.receipt_page(action).await {
            return ActionOutcome::Done(page);
        }

        let outcome = self.attempt(action.clone(), form).await;
        if matches!(outcome, ActionOutcome::Done(_)) {
            return outcome;
        }

        match (self.receipt_page(action).await, outcome) {
            (None, outcome) => outcome,
            // A step after the change has failed, such as its email. A receipt replaces only a missing reply.
            (Some(_), ActionOutcome::Refused(page)) | (Some(page), _) => ActionOutcome::Done(page),
        }
    }

    /// The result of `action`, if the verifier says that it has been carried out.
    pub(crate) async fn receipt_page(&self, action: &ConsoleAction) -> Option<BufferedResponse> {
        let receipt: Option<ChangeReceipt> = self.send(HelpDeskRequest::Receipt).await.ok()?;
        Some(match receipt? {
            ChangeReceipt::Made => self.context.change_made_page(&result_url(action)),
            ChangeReceipt::Invitation {
                name,
                email,
                expires,
                url,
            } => {
                let outcome = InvitationOutcome {
                    changes: ImportChanges::default(),
                    invitations: vec![InvitationView {
                        name,
                        email,
                        expires,
                        url: Some(url),
                        mail_failed: false,
                    }],
                };
                self.context
                    .invitation_page(&outcome, action.asks_for_email())
            }
            ChangeReceipt::ClientSecret {
                issuer,
                app,
                secret,
            } => {
                let credentials = AppCredentials {
                    issuer,
                    secret: Some(secret),
                    warnings: Vec::new(),
                };
                self.context.credentials(&app, &credentials)
            }
        })
    }

    async fn attempt(&self, action: ConsoleAction, form: &FormParams) -> ActionOutcome {
        if let Err(declined) = self.ensure_same_user(&action, form).await {
            return self.outcome_of(declined, None);
        }

        let subject = subject_url(&action);
        let page = match action {
            ConsoleAction::Add {
                user,
                groups,
                by_mail,
            } => {
                match self
                    .send(HelpDeskRequest::Add {
                        user,
                        groups,
                        by_mail,
                    })
                    .await
                {
                    Err(ConsoleActionError::Other(error)) if error.exit() == ExitKind::Refused => {
                        Ok(self.context.add_user_page(form, Some(&error.to_string())))
                    }
                    added => added.map(|added| self.context.invitation_page(&added, by_mail)),
                }
            }
            ConsoleAction::Change { name, change } => self.change(name, change).await,
            ConsoleAction::User {
                name,
                request,
                seen,
            } => self.change_user(name, request, seen, form).await,
            ConsoleAction::App { id, request, seen } => {
                self.change_app(&id, request, seen, form).await
            }
            ConsoleAction::Acknowledge(last) => self.acknowledge(last).await,
            ConsoleAction::Remind => self.remind().await,
        };

        match page {
            Err(declined) => self.outcome_of(declined, subject.as_deref()),
            // The form again, with its mistake.
            Ok(page) if page.status().is_client_error() => ActionOutcome::Refused(page),
            Ok(page) => ActionOutcome::Done(page),
        }
    }

    fn outcome_of(&self, declined: ConsoleActionError, subject: Option<&str>) -> ActionOutcome {
        match declined {
            ConsoleActionError::NeedsPin => ActionOutcome::NeedsPin,
            ConsoleActionError::NeedsReview => ActionOutcome::NeedsReview,
            ConsoleActionError::Other(error) if error.exit() != ExitKind::Refused => {
                pages::log_failure(&error);
                ActionOutcome::Unconfirmed
            }
            declined => ActionOutcome::Refused(self.error_page(declined, subject)),
        }
    }

    /// An action names its user, and that name may have passed to somebody else while the user's page was open.
    async fn ensure_same_user(
        &self,
        action: &ConsoleAction,
        form: &FormParams,
    ) -> Result<(), ConsoleActionError> {
        match action.user().zip(form.get("sub")) {
            Some((name, sub)) if self.fetch_user(name).await?.user.id.to_string() != sub => {
                Err(ConsoleActionError::Other(refused(format!(
                    "{name} is now the name of another user"
                ))))
            }
            _ => Ok(()),
        }
    }

    async fn change(&self, name: String, change: HelpDeskChange) -> PageResult {
        let is_invitation = matches!(change, HelpDeskChange::Invite { .. });
        let by_mail = matches!(change, HelpDeskChange::Invite { by_mail: true });
        let request = HelpDeskRequest::Change { name, change };
        match is_invitation {
            true => {
                (self.send(request).await).map(|made| self.context.invitation_page(&made, by_mail))
            }
            false => (self.send(request).await)
                .map(|changed: UserView| see_other(&pages::user_url(&changed.user.name))),
        }
    }

    fn page_or_error(&self, page: PageResult) -> BufferedResponse {
        page.unwrap_or_else(|declined| self.error_page(declined, None))
    }

    /// `subject` is the address of the user or the application that was to be changed.
    fn error_page(&self, declined: ConsoleActionError, subject: Option<&str>) -> BufferedResponse {
        let error = base::Error::from(declined);
        let status = match error.exit() {
            ExitKind::Refused => 409,
            _ => 503,
        };
        self.context
            .error_page_about(status, &pages::reason_for(&error), subject)
    }

    pub(crate) async fn fetch_user(&self, name: &str) -> Result<UserView, ConsoleActionError> {
        self.send(HelpDeskRequest::Show(name.to_owned())).await
    }

    async fn send<T: DeserializeOwned>(
        &self,
        request: HelpDeskRequest,
    ) -> Result<T, ConsoleActionError> {
        self.verifier
            .send(self.access_token, self.change_id, request)
            .await
    }
}

/// The page that shows the effect of `action`.
fn result_url(action: &ConsoleAction) -> String {
    match action {
        ConsoleAction::User {
            request: AdminUserRequest::Remove,
            ..
        } => "/users".to_owned(),
        ConsoleAction::Add { user, .. }
        | ConsoleAction::User {
            request: AdminUserRequest::Describe(user),
            ..
        } => pages::user_url(&user.name),
        ConsoleAction::Change { name, .. } | ConsoleAction::User { name, .. } => {
            pages::user_url(name)
        }
        ConsoleAction::App {
            request: AdminAppRequest::Remove,
            ..
        } => "/apps".to_owned(),
        ConsoleAction::App { id, .. } => pages::administration::app_url(id),
        ConsoleAction::Acknowledge(_) | ConsoleAction::Remind => "/".to_owned(),
    }
}

/// The page that shows what `action` concerns, as it is now.
fn subject_url(action: &ConsoleAction) -> Option<String> {
    match action {
        ConsoleAction::App {
            request: AdminAppRequest::Add { .. },
            ..
        } => None,
        ConsoleAction::App { id, .. } => Some(pages::administration::app_url(id)),
        // That name is typed, and may be nobody's.
        ConsoleAction::User {
            request: AdminUserRequest::Join(_),
            seen: None,
            ..
        } => None,
        _ => action.user().map(pages::user_url),
    }
}
