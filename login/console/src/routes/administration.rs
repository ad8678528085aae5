//! The addresses and forms that only an administrator can use. The verifier refuses everybody else.

use std::collections::BTreeMap;

use base::ExitKind;
use login::administration::{AdminAppRequest, AdminUserRequest, ReminderOutcome};
use login::applications::FormParams;
use login::help_desk::UserDetails;
use login::name_normalisation::contains_group;
use login::settings::RegisteredApp;
use login_server::verifier::administration::{
    AppCredentials, AppDetails, ConsoleAdminRequest, UserChangeResponse,
};
use login_server::verifier::help_desk;
use serde::de::DeserializeOwned;
use server_support::http::{BufferedResponse, see_other};

use super::{ConsoleRequest, NOT_FOUND_MESSAGE, PageResult};
use crate::pages::administration::app_url;
use crate::pages::app_form::{AppForm, FormSuggestions};
use crate::pages::groups::{MEMBERS_PER_PAGE, MemberList, MemberListPosition};
use crate::pages::privileges;
use crate::pages::review::{self, ActionReview};
use crate::pages::user_url;
use crate::verifier_client::ConsoleActionError;

impl ConsoleRequest<'_> {
    pub(super) async fn show_to_administrator(&self, path: &str, query: &FormParams) -> PageResult {
        let context = &self.context;
        let field = |name| query.get(name).unwrap_or_default();
        Ok(match path {
            "/groups" => context.groups(&self.send_admin(ConsoleAdminRequest::Groups).await?),
            "/group" => {
                let group = field("name").trim();
                let position = MemberListPosition::parse(query);
                let members = ConsoleAdminRequest::Members {
                    group: group.to_owned(),
                    text: position.text.to_owned(),
                    skip: position.skip,
                    most: MEMBERS_PER_PAGE + 1,
                };
                let members: Vec<_> = self.send_admin(members).await?;
                let opens = privileges::group_privileges(
                    group,
                    &self.apps().await?,
                    self.desk,
                    self.admin_group,
                );
                let mut sizes: BTreeMap<String, u32> =
                    self.send_admin(ConsoleAdminRequest::Groups).await?;
                sizes.retain(|name, _| contains_group(std::slice::from_ref(name), group));
                let list = MemberList {
                    position,
                    members: &members,
                    total: sizes.values().sum(),
                };
                context.group(group, &list, opens, &self.user_names().await)
            }
            "/apps" => context.apps(&self.apps().await?),
            "/app" | "/app/secret" | "/app/remove" => {
                let shown = self.application(field("id")).await?;
                match path {
                    "/app" => context.app(
                        &shown,
                        &self.form_suggestions().await?,
                        field("id") == self.desk.application,
                        query.get("saved").is_some(),
                    ),
                    "/app/secret" => context.new_secret_page(&shown),
                    _ => context.remove_app_page(&shown),
                }
            }
            "/app/add" if context.is_admin => context.app_form(
                &AppForm::from_submitted(query, None),
                &self.form_suggestions().await?,
                None,
            ),
            "/describe" if context.is_admin => {
                let user_view = self.fetch_user(field("name")).await?;
                context.edit_user_page(
                    &user_view.user.name,
                    user_view.version(),
                    &UserDetails::from_user(&user_view.user),
                    None,
                )
            }
            "/remove" if context.is_admin => {
                context.remove_user_page(&self.fetch_user(field("name")).await?)
            }
            _ => context.error_page(404, NOT_FOUND_MESSAGE),
        })
    }

    pub(super) async fn review_app(
        &self,
        id: &str,
        request: &AdminAppRequest,
    ) -> Result<ActionReview, ConsoleActionError> {
        Ok(match request {
            AdminAppRequest::Add { public, terms } => review::for_add_app(id, *public, terms),
            AdminAppRequest::Change { terms, .. } => {
                review::for_change_app(&self.application(id).await?.app, terms)
            }
            AdminAppRequest::NewSecret => review::for_new_secret(&self.application(id).await?),
            AdminAppRequest::Remove => review::for_remove_app(&self.application(id).await?),
        })
    }

    pub(super) async fn change_user(
        &self,
        name: String,
        request: AdminUserRequest,
        seen: Option<String>,
        form: &FormParams,
    ) -> PageResult {
        if let (AdminUserRequest::Join(group), None, true) =
            (&request, &seen, self.context.is_admin)
        {
            let user_view = self.fetch_user(&name).await?;
            let promotion = self
                .desk
                .promotion(&user_view.user, std::slice::from_ref(group));
            if promotion.is_some() && !user_view.through_help_desk().is_empty() {
                return Err(ConsoleActionError::NeedsReview);
            }
        }

        let sent = ConsoleAdminRequest::User {
            name: name.clone(),
            order: request.clone(),
            seen: seen.clone(),
        };

        Ok(
            match (&request, self.send_admin::<UserChangeResponse>(sent).await) {
                (AdminUserRequest::Describe(typed), Err(ConsoleActionError::Other(error)))
                    if error.exit() == ExitKind::Refused =>
                {
                    (self.context).edit_user_page(
                        &name,
                        seen.as_deref(),
                        typed,
                        Some(&error.to_string()),
                    )
                }
                (_, Err(declined)) => return Err(declined),
                (AdminUserRequest::Remove, Ok(_)) => see_other("/users"),
                (AdminUserRequest::Join(group), Ok(changed)) if !changed.warnings.is_empty() => {
                    self.context.join_warning_page(&changed, group)
                }
                (AdminUserRequest::Join(group) | AdminUserRequest::Leave(group), Ok(_))
                    if form.get("from") == Some("group") =>
                {
                    see_other(&MemberListPosition::parse(form).url(group))
                }
                (_, Ok(changed)) => see_other(&user_url(&changed.user.name)),
            },
        )
    }

    pub(super) async fn change_app(
        &self,
        id: &str,
        request: AdminAppRequest,
        seen: Option<String>,
        form: &FormParams,
    ) -> PageResult {
        let typed = match &request {
            AdminAppRequest::Add { .. } => Some(AppForm::from_submitted(form, None)),
            AdminAppRequest::Change { seen, .. } => {
                Some(AppForm::from_submitted(form, Some(seen.clone())))
            }
            AdminAppRequest::NewSecret | AdminAppRequest::Remove => None,
        };
        let shown: fn(&Self, &str, &AppCredentials) -> BufferedResponse = match request {
            AdminAppRequest::Change { .. } => {
                |_, id, _| see_other(&format!("{}&saved=yes", app_url(id)))
            }
            AdminAppRequest::Remove => |_, _, _| see_other("/apps"),
            _ => |visit, id, credentials| visit.context.credentials(id, credentials),
        };

        let request = ConsoleAdminRequest::App {
            id: id.to_owned(),
            order: request,
            seen,
        };

        match (self.send_admin(request).await, typed) {
            (Err(ConsoleActionError::Other(error)), Some(typed))
                if error.exit() == ExitKind::Refused =>
            {
                Ok(self.context.app_form(
                    &typed,
                    &self.form_suggestions().await?,
                    Some(&error.to_string()),
                ))
            }
            (done, _) => Ok(shown(self, id, &done?)),
        }
    }

    pub(super) async fn remind(&self) -> PageResult {
        let reminded: ReminderOutcome = self.send_admin(ConsoleAdminRequest::Remind).await?;
        Ok(self.context.reminders_page(&reminded))
    }

    pub(super) async fn acknowledge(&self, last: u64) -> PageResult {
        self.send_admin(ConsoleAdminRequest::Acknowledge(last))
            .await
            .map(|()| see_other("/"))
    }

    /// Group names to suggest in a field. Errors are ignored, since the page works without suggestions.
    pub(super) async fn group_names(&self) -> Vec<String> {
        let sizes: BTreeMap<String, u32> = self
            .send_admin(ConsoleAdminRequest::Groups)
            .await
            .unwrap_or_default();
        sizes.into_keys().collect()
    }

    async fn form_suggestions(&self) -> Result<FormSuggestions, ConsoleActionError> {
        let mut groups = self.group_names().await;
        let apps = self.apps().await?;
        groups.extend(apps.iter().flat_map(|app| app.service_groups.clone()));
        groups.sort();
        groups.dedup();

        let resources = apps.into_iter().filter_map(|app| app.resource).collect();
        Ok(FormSuggestions { groups, resources })
    }

    async fn apps(&self) -> Result<Vec<RegisteredApp>, ConsoleActionError> {
        self.send_admin(ConsoleAdminRequest::Apps).await
    }

    async fn application(&self, id: &str) -> Result<AppDetails, ConsoleActionError> {
        self.send_admin(ConsoleAdminRequest::ShowApp(id.to_owned()))
            .await
    }

    async fn send_admin<T: DeserializeOwned>(
        &self,
        request: ConsoleAdminRequest,
    ) -> Result<T, ConsoleActionError> {
        self.send(help_desk::HelpDeskRequest::Administer(request))
            .await
    }
}
