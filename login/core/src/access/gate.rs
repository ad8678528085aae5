//! The rules of who may get what. They stand here and nowhere else.
//!
//! | value | shows, for as long as its user is locked |
//! |---|---|
//! | [`RecognisedDevice`] | the device may log in, and its user is enabled |
//! | [`AdmittedDevice`] | that, and the application may use this flow and lets the user in |
//! | [`ConsoleMember`] | that, for a member of the help desk or an administrator, at the console |
//! | [`AdmittedService`] | the application may call this API in its own name. It has no user, and needs no lock |
//! | [`InvitableUser`] | the maker may invite this user |
//!
//! `'tx` is the time of that lock, and `'s` that of the [`LoginContext`].
//!
//! Their fields are private, so only this file makes them. The same rules also answer without a lock, for callers that
//! make nothing: before a PIN is typed, and at `/userinfo`.

use std::collections::{BTreeMap, BTreeSet};

use super::ApiToken;
use super::grants::SERVICE_SUB_PREFIX;
use crate::events::LoginEventKind;
use crate::ids::{DeviceId, InvitationChannel, InvitedBy, MasterId, UserId};
use crate::records::{
    AuthorizationParams, ConsoleGivenEmail, DeviceRecord, DeviceState, GrantCeiling, SingleUseCode,
    User,
};
use crate::secrets::MacLabel;
use crate::settings::{HelpDesk, LoginMasterKey, RegisteredApp};
use crate::store::{DeviceFacts, PrefetchedCounts};
use crate::{Error, LoginContext, LoginRefusal, MINUTE, OAuthErrorCode, Result, Seconds, quotas};

/// An administrator can grant something for this long after typing the PIN.
pub const FRESH_PIN_WINDOW: Seconds = 5 * MINUTE;

/// A way in which an application learns who somebody is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessFlow {
    Code,
    Refresh,
    Phone,
    /// The device grant.
    Terminal,
    Sign,
    Password,
    /// A login of MIRACL's client.
    Miracl,
    /// A signature of MIRACL's client.
    MiraclSign,
    /// Another application calls this one with a token for its `resource`.
    Api,
    Introspect,
}

/// A transaction that holds one user's lock.
pub struct UserLock<'l, 's> {
    login: &'l LoginContext<'s>,
    user: UserId,
}

/// A device that may log in, and its user.
pub struct RecognisedDevice<'tx, 's> {
    login: &'tx LoginContext<'s>,
    user: User,
    device: DeviceRecord,
    /// The counts are true only under the lock, so they end with this value.
    counts: PrefetchedCounts,
}

/// A device whose user may enter this application by this flow.
pub struct AdmittedDevice<'tx, 's> {
    who: RecognisedDevice<'tx, 's>,
    app: &'tx RegisteredApp,
    flow: AccessFlow,
}

/// A member of the help desk or an administrator, at the console.
pub(crate) struct ConsoleMember<'tx> {
    user: User,
    device: DeviceId,
    desk: &'tx HelpDesk,
    /// The group that lets them in.
    group: &'tx String,
    has_fresh_pin: bool,
    device_needs_review: bool,
}

/// An application that may call an API in its own name.
pub(crate) struct AdmittedService<'l, 's> {
    login: &'l LoginContext<'s>,
    client: &'l RegisteredApp,
    api: &'l RegisteredApp,
}

/// Who wants to invite a user.
pub(crate) enum Inviter<'a> {
    Operator,
    /// Somebody who typed the user's name on the page.
    Mail,
    App(&'a RegisteredApp),
    Member(&'a ConsoleMember<'a>),
}

/// A user whom this inviter may invite.
pub(crate) struct InvitableUser<'tx, 's> {
    login: &'tx LoginContext<'s>,
    user: User,
    invited_by: InvitedBy,
    made_with: Option<String>,
}

impl AccessFlow {
    /// Refuses an application that does not have this flow.
    pub(crate) fn ensure_enabled_for(self, app: &RegisteredApp) -> Result<()> {
        let (is_on, refusal) = match self {
            Self::Code => return Ok(()),
            Self::Refresh => (app.refresh_tokens, LoginRefusal::NotFound),
            Self::Phone => (app.phone, LoginRefusal::UnknownPhoneCode),
            Self::Terminal => (app.device_grant, LoginRefusal::UnknownPhoneCode),
            Self::Sign => (app.may_sign, LoginRefusal::StaleRequest),
            Self::Password => (app.radius, LoginRefusal::NoPasswords),
            Self::Api => (app.resource.is_some(), LoginRefusal::NotFound),
            Self::Introspect => (app.introspect, LoginRefusal::NotFound),
            Self::Miracl => (app.stock, LoginRefusal::UnknownApplication),
            Self::MiraclSign => (app.stock && app.may_sign, LoginRefusal::UnknownApplication),
        };

        is_on.then_some(()).ok_or(refusal.into())
    }

    pub(crate) fn is_enabled_for(self, app: &RegisteredApp) -> bool {
        self.ensure_enabled_for(app).is_ok()
    }

    /// The event that records tokens which this flow has given out.
    pub(crate) fn token_event(self) -> LoginEventKind {
        match self {
            Self::Refresh => LoginEventKind::TokenRefreshed,
            _ => LoginEventKind::Token,
        }
    }

    /// MIRACL's devices sign nothing, so they have a master key of their own and no part in the other flows.
    fn master<'s>(self, login: &LoginContext<'s>) -> Result<&'s LoginMasterKey> {
        match self {
            Self::Miracl | Self::MiraclSign => login.miracl_master(),
            _ => Ok(&login.settings.master),
        }
    }
}

impl<'s> UserLock<'_, 's> {
    /// A device of the locked user under `master`, or under the key that `master` follows.
    pub(crate) fn recognise(
        &self,
        master: &LoginMasterKey,
        device: DeviceId,
    ) -> Result<RecognisedDevice<'_, 's>> {
        self.recognise_with_facts(master, self.login.store.facts(device, self.user)?)
    }

    /// # Errors
    /// A [`LoginRefusal`] that names the first rule that is broken.
    pub fn admit<'tx>(
        &'tx self,
        device: DeviceId,
        app: &'tx RegisteredApp,
        flow: AccessFlow,
    ) -> Result<AdmittedDevice<'tx, 's>> {
        self.recognise(flow.master(self.login)?, device)?
            .enter(app, flow)
    }

    /// Does the work of [`Self::recognise`] with facts that the caller has read under this lock.
    pub(crate) fn recognise_with_facts(
        &self,
        master: &LoginMasterKey,
        mut facts: DeviceFacts,
    ) -> Result<RecognisedDevice<'_, 's>> {
        let counts = std::mem::take(&mut facts.counts);
        let (user, device) = self.login.check_facts(master, facts, self.user)?;
        Ok(RecognisedDevice {
            login: self.login,
            user,
            device,
            counts,
        })
    }

    /// Does the work of [`Self::admit`] with facts that the caller has read under this lock.
    pub(crate) fn admit_with_facts<'tx>(
        &'tx self,
        facts: DeviceFacts,
        app: &'tx RegisteredApp,
        flow: AccessFlow,
    ) -> Result<AdmittedDevice<'tx, 's>> {
        self.recognise_with_facts(flow.master(self.login)?, facts)?
            .enter(app, flow)
    }

    /// The locked user as an administrator, or else as a member of the help desk, at the console's application.
    pub(crate) fn admit_member<'tx>(
        &'tx self,
        device: DeviceId,
        desk: &'tx HelpDesk,
        typed_pin_at: Seconds,
    ) -> Result<ConsoleMember<'tx>> {
        let app = self.login.settings.app(&desk.application);
        let admitted = self.admit(
            device,
            app.ok_or(LoginRefusal::SignedOut)?,
            AccessFlow::Code,
        )?;

        let mut groups = desk.admin_group.iter().chain([&desk.group]);
        let group = groups.find(|group| admitted.user().is_in(group));
        Ok(ConsoleMember {
            group: group.ok_or(LoginRefusal::NotAllowed)?,
            device_needs_review: self.login.needs_review(self.user, device)?,
            user: admitted.who.user,
            device,
            desk,
            has_fresh_pin: self.login.now < typed_pin_at + FRESH_PIN_WINDOW,
        })
    }

    /// The locked user, if `inviter` may invite them.
    pub(crate) fn invitable(&self, inviter: &Inviter<'_>) -> Result<InvitableUser<'_, 's>> {
        let login = self.login;
        let user = self.login.store.user(self.user)?;
        let (invited_by, made_with) = match inviter {
            Inviter::Operator => (InvitedBy::Operator, None),
            Inviter::Mail => (InvitedBy::Mail, None),
            Inviter::App(app) => (InvitedBy::App(app.id.clone()), Some(login.secret_tag(app))),
            Inviter::Member(member) => {
                let own = member.user();
                let invited_by = InvitedBy::Member {
                    app: member.desk.application.clone(),
                    id: own.id,
                    name: own.name.clone(),
                    channel: InvitationChannel::Console,
                    device: Some(member.device),
                };
                (invited_by, Some(member.group.clone()))
            }
        };

        if user.is_disabled() {
            return Err(Error::Mistake(format!("{} is disabled", user.name)));
        }
        if !login.may_issue_code(&invited_by, made_with.as_deref(), &user)? {
            return Err(LoginRefusal::UnknownCode.into());
        }

        Ok(InvitableUser {
            login,
            user,
            invited_by,
            made_with,
        })
    }

    /// The owner of a code that is still valid. The code's next step keeps the same inviter.
    pub(crate) fn owner_of(&self, code: &SingleUseCode) -> Result<InvitableUser<'_, 's>> {
        let user = self.login.store.user(self.user)?;
        match code.user == user.id && self.login.is_code_valid(code, &user)? {
            true => Ok(InvitableUser {
                login: self.login,
                user,
                invited_by: code.made_by.clone(),
                made_with: code.made_with.clone(),
            }),
            false => Err(LoginRefusal::UnknownCode.into()),
        }
    }
}

impl<'tx, 's> RecognisedDevice<'tx, 's> {
    /// Records the event `not-allowed` for a user who is in none of the application's groups.
    pub(crate) fn enter(
        self,
        app: &'tx RegisteredApp,
        flow: AccessFlow,
    ) -> Result<AdmittedDevice<'tx, 's>> {
        let login = self.login;
        let user = &self.user;
        let device = &self.device;
        flow.ensure_enabled_for(app)?;

        // The caller chose the master key that recognised this device. A device of MIRACL's client signs nothing, and
        // must not enter another flow.
        login
            .find_master_key(flow.master(login)?, device.master)
            .ok_or(LoginRefusal::Removed)?;

        // The tokens of MIRACL's client have the user's name as `sub`, and that must never be a service's.
        let poses = flow == AccessFlow::Miracl && login.is_service_sub(&user.name);
        if poses || !self.is_allowed_at(app) {
            login.record_routine_event(
                LoginEventKind::NotAllowed,
                user.id,
                Some(device.identity),
                Some(&app.id),
            )?;
            return Err(LoginRefusal::NotAllowed.into());
        }

        Ok(AdmittedDevice {
            who: self,
            app,
            flow,
        })
    }

    /// Whether the application's groups let the user in. Unlike [`Self::enter`], this records no refusal.
    pub(crate) fn is_allowed_at(&self, app: &RegisteredApp) -> bool {
        app.admits(&self.user)
    }

    /// Records what the user has just done on this device.
    pub(crate) fn record_event(&self, kind: LoginEventKind, client: Option<&str>) -> Result<()> {
        let today = self.counts.take_today(kind);
        self.login.record_counted_event(
            kind,
            self.user.id,
            Some(self.device.identity),
            client,
            today,
        )
    }

    pub(crate) fn user(&self) -> &User {
        &self.user
    }

    pub(crate) fn device(&self) -> &DeviceRecord {
        &self.device
    }

    pub(super) fn counts(&self) -> &PrefetchedCounts {
        &self.counts
    }

    pub(super) fn login(&self) -> &'tx LoginContext<'s> {
        self.login
    }
}

impl<'tx, 's> AdmittedDevice<'tx, 's> {
    pub(crate) fn user(&self) -> &User {
        &self.who.user
    }

    pub(crate) fn device(&self) -> DeviceId {
        self.who.device.identity
    }

    pub(crate) fn app(&self) -> &'tx RegisteredApp {
        self.app
    }

    pub(super) fn flow(&self) -> AccessFlow {
        self.flow
    }

    pub(super) fn recognised(&self) -> &RecognisedDevice<'tx, 's> {
        &self.who
    }

    /// Records what the user has just done at the application.
    pub(crate) fn record_event(&self, kind: LoginEventKind) -> Result<()> {
        self.who.record_event(kind, Some(&self.app.id))
    }
}

impl ConsoleMember<'_> {
    pub(crate) fn user(&self) -> &User {
        &self.user
    }

    /// The device on which this member has typed the PIN.
    pub(crate) fn device(&self) -> DeviceId {
        self.device
    }

    /// The group that lets this member into the console.
    pub(crate) fn group(&self) -> &str {
        self.group
    }

    /// The id of the console's application.
    pub(crate) fn application(&self) -> &str {
        &self.desk.application
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.desk.admin_group.as_ref() == Some(self.group)
    }

    pub(crate) fn ensure_admin(&self) -> Result<()> {
        let only = || Error::Mistake("only an administrator can do this".to_owned());
        self.is_admin().then_some(()).ok_or_else(only)
    }

    /// Refuses a device that may be an attacker's. Refuses an administrator whose PIN is not fresh, with
    /// [`LoginRefusal::StaleRequest`].
    pub(crate) fn ensure_may_grant(&self) -> Result<()> {
        if self.device_needs_review {
            let why = "the device that you are using needs review; have another administrator or an operator keep it";
            return Err(Error::Mistake(why.to_owned()));
        }

        match self.is_admin() && !self.has_fresh_pin {
            true => Err(LoginRefusal::StaleRequest.into()),
            false => Ok(()),
        }
    }

    /// Refuses if `user` is this member. Called before a change that shuts `user` out.
    pub(crate) fn ensure_not_self(&self, user: &User) -> Result<()> {
        match user.id == self.user.id {
            true => Err(lockout_error()),
            false => Ok(()),
        }
    }

    /// After a change, in its transaction: refuses it if this member no longer gets in, by the same device and group.
    pub(crate) fn ensure_not_locked_out(&self, login: &LoginContext<'_>) -> Result<()> {
        let app = login.settings.app(&self.desk.application);
        let app = app.ok_or(LoginRefusal::SignedOut)?;
        match login.check_admission(self.device, self.user.id, app, AccessFlow::Code) {
            Ok(user) if user.is_in(self.group) => Ok(()),
            Ok(_) | Err(Error::Refused(_)) => Err(lockout_error()),
            Err(failure) => Err(failure),
        }
    }

    /// Refuses a user whom the help desk cannot change. An administrator reaches everybody.
    pub(crate) fn ensure_may_manage(&self, user: &User) -> Result<()> {
        let protected_group = self.desk.protected_group_of(user);
        let Some(group) = protected_group.filter(|_| !self.is_admin()) else {
            return Ok(());
        };

        let why = match *group == self.desk.group {
            true => "belongs to the help desk".to_owned(),
            false => format!("is in the protected group {group}"),
        };
        Err(Error::Mistake(format!(
            "{} {why}, so only an administrator or an operator can change this user",
            user.name
        )))
    }
}

fn lockout_error() -> Error {
    let why = "this would lock you out, so only another administrator or an operator can do it";
    Error::Mistake(why.to_owned())
}

impl<'l, 's> AdmittedService<'l, 's> {
    /// The login, the client and the API.
    pub(super) fn into_parts(self) -> (&'l LoginContext<'s>, &'l RegisteredApp, &'l RegisteredApp) {
        (self.login, self.client, self.api)
    }
}

impl<'tx, 's> InvitableUser<'tx, 's> {
    pub(crate) fn user(&self) -> &User {
        &self.user
    }

    pub(crate) fn invited_by(&self) -> &InvitedBy {
        &self.invited_by
    }

    /// Prepares an invitation that goes to the user's email address. A member who gave that address may read the email,
    /// and so counts as the inviter.
    pub(crate) fn via_email(self) -> Result<Self> {
        let Some(given) = self.login.store.given_address(&self.user)? else {
            return Ok(self);
        };
        match self.login.address_may_invite(&given, &self.user)? {
            true => Ok(self.attributed_to(given)),
            false => Err(given.refusal(&self.user)),
        }
    }

    fn attributed_to(self, given: ConsoleGivenEmail) -> Self {
        let channel = match self.invited_by {
            InvitedBy::Member { id, .. } if id == given.member => match given.device {
                // A thief of the member's other device may have given the address.
                Some(device) if self.invited_by.parent() != Some(device) => {
                    InvitationChannel::Console
                }
                _ => return self,
            },
            InvitedBy::Mail => InvitationChannel::RequestedEmail,
            _ => InvitationChannel::Address,
        };

        Self {
            invited_by: given.invited_by(channel),
            made_with: Some(given.group),
            ..self
        }
    }

    pub(super) fn into_parts(self) -> (&'tx LoginContext<'s>, User, InvitedBy, Option<String>) {
        (self.login, self.user, self.invited_by, self.made_with)
    }
}

impl<'s> LoginContext<'s> {
    /// Like [`Self::atomically`], with the lock on all that belongs to `user`. What `work` checks, it must read itself.
    pub fn with_user_lock<T>(
        &self,
        user: UserId,
        work: impl FnOnce(&UserLock<'_, '_>) -> Result<T>,
    ) -> Result<T> {
        self.atomically(|| {
            self.store.lock_user(user)?;
            work(&UserLock { login: self, user })
        })
    }

    /// Like [`Self::with_user_lock`], for work that concerns `other` too. The locks are taken in the order of the ids, so two
    /// such transactions cannot wait for each other.
    pub(crate) fn with_user_locks<T>(
        &self,
        user: UserId,
        other: Option<UserId>,
        work: impl FnOnce(&UserLock<'_, '_>) -> Result<T>,
    ) -> Result<T> {
        self.atomically(|| {
            BTreeSet::from_iter(other.into_iter().chain([user]))
                .into_iter()
                .try_for_each(|one| self.store.lock_user(one))?;
            self.with_user_lock(user, work)
        })
    }

    /// For something whose user is not known yet: finds it, locks its user, and finds it again for `work`.
    pub(crate) fn find_and_lock<F, T>(
        &self,
        find: impl Fn() -> Result<Option<F>>,
        user_of: impl FnOnce(&F) -> UserId,
        work: impl FnOnce(&UserLock<'_, '_>, F) -> Result<T>,
    ) -> Result<Option<T>> {
        let Some(found) = find()? else {
            return Ok(None);
        };

        let user = user_of(&found);

        // Nothing else writes during an exclusive transaction, so the first result still holds.
        let is_exclusive = self.store.is_exclusive();
        if is_exclusive {
            return work(&UserLock { login: self, user }, found).map(Some);
        }

        // Another request may have changed or ended the value before the lock was taken.
        self.with_user_lock(user, |locked| {
            find()?.map(|found| work(locked, found)).transpose()
        })
    }

    /// Those of a few users whom an import invites. It needs no locks, since nothing else writes. A user whose address
    /// needs confirming is left out even without mail, because the import prints each invitation beside its address.
    pub(crate) fn newcomers_to_invite(
        &self,
        users: &[UserId],
        by_mail: bool,
    ) -> Result<Vec<InvitableUser<'_, 's>>> {
        debug_assert!(self.store.is_exclusive());

        let mut given = self.store.given_addresses(Some(users))?;
        let mut all = Vec::new();
        let found = self.store.newcomers_among(users, self.now)?;
        for user in found.into_iter().filter(|user| !user.is_disabled()) {
            let given = given
                .remove(&user.id)
                .filter(|given| given.is_current_for(&user));
            let invitable = InvitableUser {
                login: self,
                user,
                invited_by: InvitedBy::Operator,
                made_with: None,
            };
            match given {
                Some(given) if !self.address_may_invite(&given, &invitable.user)? => {}
                Some(given) if by_mail => all.push(invitable.attributed_to(given)),
                _ => all.push(invitable),
            }
        }

        Ok(all)
    }

    /// An address from the console invites only while its giver could invite the user, and has never lost that right.
    pub(crate) fn address_may_invite(
        &self,
        given: &ConsoleGivenEmail,
        user: &User,
    ) -> Result<bool> {
        Ok(
            self.store.tenures(given.member)?.get(&given.group) == Some(&given.tenure)
                && self.may_issue_code(
                    &given.invited_by(InvitationChannel::Address),
                    Some(&given.group),
                    user,
                )?,
        )
    }

    /// The rules of [`UserLock::recognise`]. `user` comes from the device's name or its session, never from its row.
    pub(crate) fn check_device(
        &self,
        master: &LoginMasterKey,
        device: DeviceId,
        user: UserId,
    ) -> Result<(User, DeviceRecord)> {
        self.check_facts(master, self.store.facts(device, user)?, user)
    }

    /// The rules of [`UserLock::admit`]. It records nothing.
    pub(crate) fn check_admission(
        &self,
        device: DeviceId,
        user: UserId,
        app: &RegisteredApp,
        flow: AccessFlow,
    ) -> Result<User> {
        let (user, _) = self.check_device(flow.master(self)?, device, user)?;
        flow.ensure_enabled_for(app)?;
        match app.admits(&user) {
            true => Ok(user),
            false => Err(LoginRefusal::NotAllowed.into()),
        }
    }

    /// Runs [`Self::check_admission`] early, so that nobody types a PIN in vain. The caller has not shown yet that the
    /// device is theirs, so the event has a small quota.
    pub(crate) fn check_before_pin(
        &self,
        device: DeviceId,
        user: UserId,
        app: &RegisteredApp,
        flow: AccessFlow,
    ) -> Result<()> {
        let checked = self.check_admission(device, user, app, flow).map(drop);

        let quota = [quotas::early_refusals(user)];
        if matches!(checked, Err(Error::Refused(LoginRefusal::NotAllowed)))
            && self.has_quota(&quota)?
        {
            self.with_user_lock(user, |_| match self.try_spend(&quota)? {
                true => self.record_routine_event(
                    LoginEventKind::NotAllowed,
                    user,
                    Some(device),
                    Some(&app.id),
                ),
                false => Ok(()),
            })?;
        }

        checked
    }

    /// The API with this `resource`, if `client` may call it.
    pub(crate) fn check_api_call(
        &self,
        client: &RegisteredApp,
        resource: &str,
    ) -> Result<&'s RegisteredApp> {
        if !client.may_call.iter().any(|one| one == resource) {
            return Err(OAuthErrorCode::InvalidTarget
                .because("this resource is not in the application's may_call"));
        }

        let mut apps = self.settings.apps.iter();
        apps.find(|api| api.resource.as_deref() == Some(resource))
            .ok_or(OAuthErrorCode::InvalidTarget.because("no application has this resource"))
    }

    /// All that `client` could have now by this request.
    pub(crate) fn offer_to(
        &self,
        client: &RegisteredApp,
        asked: &AuthorizationParams,
    ) -> GrantCeiling {
        let mut resources = Vec::new();
        let mut scopes = BTreeMap::new();
        for resource in client.may_call.iter().filter(|one| asked.covers(one)) {
            let Ok(api) = self.check_api_call(client, resource) else {
                continue;
            };
            resources.push(resource.clone());

            let allowed = client.scopes_at(api, |_| true);
            let own = Vec::from_iter(
                allowed
                    .filter(|one| asked.api_scopes.contains(one))
                    .cloned(),
            );
            scopes.extend((!own.is_empty()).then(|| (resource.clone(), own)));
        }

        let has_chains = AccessFlow::Refresh.is_enabled_for(client);
        GrantCeiling {
            resources,
            refresh_life: has_chains.then_some(self.settings.refresh_lifetime),
            scopes,
        }
    }

    /// `client` must have shown its secret.
    pub(crate) fn admit_service<'l>(
        &'l self,
        client: &'l RegisteredApp,
        resource: Option<&str>,
    ) -> Result<AdmittedService<'l, 's>> {
        // A public application has no secret, so anybody could ask in its name (RFC 6749, section 4.4).
        if !client.client_credentials || client.public {
            return Err(OAuthErrorCode::GrantTypeOff
                .because("this application does not have client_credentials"));
        }

        let resource = resource.or(client.default_resource.as_deref());
        let api = match (resource, &client.may_call[..]) {
            (Some(resource), _) => self.check_api_call(client, resource),
            (None, [only]) => self.check_api_call(client, only),
            (None, _) => Err(OAuthErrorCode::InvalidTarget.because("resource is missing")),
        }?;

        Ok(AdmittedService {
            login: self,
            client,
            api,
        })
    }

    /// A service's token holds only while the same secret could get it again.
    pub(crate) fn is_service_token_valid(&self, client: &RegisteredApp, token: &ApiToken) -> bool {
        self.admit_service(client, Some(&token.aud)).is_ok()
            && token.owner() == self.secret_tag(client)
    }

    fn is_service_sub(&self, name: &str) -> bool {
        let app = name
            .strip_prefix(SERVICE_SUB_PREFIX)
            .and_then(|id| self.settings.app(id));
        app.is_some_and(|app| app.client_credentials)
    }

    /// A single-use code is valid only while whoever issued it could issue it again.
    pub(crate) fn is_code_valid(&self, code: &SingleUseCode, user: &User) -> Result<bool> {
        Ok(code.expires > self.now
            && !user.is_disabled()
            && self.may_issue_code(&code.made_by, code.made_with.as_deref(), user)?
            && self.has_current_tenure(code)?)
    }

    /// A mail to a member's address is sent without that member's lock, so the end of their right may have missed it.
    fn has_current_tenure(&self, code: &SingleUseCode) -> Result<bool> {
        match (&code.made_by, &code.made_with) {
            (InvitedBy::Member { id, channel, .. }, Some(group))
                if *channel != InvitationChannel::Console =>
            {
                Ok(self.store.tenures(*id)?.contains_key(group))
            }
            _ => Ok(true),
        }
    }

    /// The invitation that this device has claimed and not used up, if it still holds.
    pub(crate) fn invitation_claimed_by(
        &self,
        device: &DeviceRecord,
        user: &User,
    ) -> Result<Option<SingleUseCode>> {
        match self.store.code_claimed_by(device.identity)? {
            Some(code) if self.is_code_valid(&code, user)? => Ok(Some(code)),
            _ => Ok(None),
        }
    }

    /// The key with this id: `master` itself, or the one that it follows.
    pub(crate) fn find_master_key<'m>(
        &'m self,
        master: &'m LoginMasterKey,
        id: MasterId,
    ) -> Option<&'m LoginMasterKey> {
        // The previous key is the PIN page's, so its devices must not pass for MIRACL's.
        let previous = self
            .previous_master()
            .filter(|_| master.id == self.settings.master.id);
        [master]
            .into_iter()
            .chain(previous.map(|previous| &previous.master))
            .find(|one| one.id == id)
    }

    pub(crate) fn miracl_master(&self) -> Result<&'s LoginMasterKey> {
        Ok(self
            .settings
            .miracl
            .as_ref()
            .ok_or(LoginRefusal::NotFound)?)
    }

    /// Applies the rules of [`Self::check_device`] to facts that the caller has read.
    pub(crate) fn check_facts(
        &self,
        master: &LoginMasterKey,
        facts: DeviceFacts,
        id: UserId,
    ) -> Result<(User, DeviceRecord)> {
        let (device, user) = facts.device.zip(facts.user).ok_or(LoginRefusal::Removed)?;

        // The caller names both the device and the user, and could pair its own device with somebody else's account.
        if user.id != id
            || device.user != id
            || self.find_master_key(master, device.master).is_none()
        {
            return Err(LoginRefusal::Removed.into());
        }

        Err(Error::Refused(match device.effective_state() {
            DeviceState::Locked => LoginRefusal::Locked,
            DeviceState::Removed => LoginRefusal::Removed,
            DeviceState::Revoked => LoginRefusal::Revoked,
            DeviceState::Active if user.is_disabled() => LoginRefusal::Disabled,
            DeviceState::Active if self.was_revoked_before_moving(&device)? => {
                LoginRefusal::Revoked
            }
            // Only the first login completes an enrolment. Until then, the device ends with its invitation.
            DeviceState::Active
                if device.last_login.is_none()
                    && self.invitation_claimed_by(&device, &user)?.is_none() =>
            {
                LoginRefusal::Removed
            }
            DeviceState::Active => return Ok((user, device)),
        }))
    }

    /// A D-TA's list may name only an identity that the device had earlier.
    fn was_revoked_before_moving(&self, device: &DeviceRecord) -> Result<bool> {
        let earlier = device
            .predecessor()
            .map(|identity| self.store.device(identity));
        match earlier.transpose()?.flatten() {
            Some(earlier) => Ok(earlier.effective_state() == DeviceState::Revoked
                || self.was_revoked_before_moving(&earlier)?),
            None => Ok(false),
        }
    }

    /// Whether `invited_by` may issue a code for `user`. `made_with` is the part of its right that can change.
    fn may_issue_code(
        &self,
        invited_by: &InvitedBy,
        made_with: Option<&str>,
        user: &User,
    ) -> Result<bool> {
        Ok(match invited_by {
            InvitedBy::Operator => true,
            // Without `mail_recovery`, access to a mailbox must not be enough to take over a user who has enrolled.
            InvitedBy::Mail => self.settings.mail_recovery || !self.store.has_enrolled(user.id)?,
            // A new secret voids the invitations that a thief of the old one may have made.
            InvitedBy::App(id) => self.settings.app(id).is_some_and(|app| {
                app.may_enrol && made_with.is_none_or(|secret| secret == self.secret_tag(app))
            }),
            // A visitor asked for this email, so the rule for `Mail` applies as well as the member's.
            InvitedBy::Member {
                channel: InvitationChannel::RequestedEmail,
                ..
            } if !self.may_issue_code(&InvitedBy::Mail, None, user)? => false,
            InvitedBy::Member { app, id, .. } => {
                let group = made_with.unwrap_or_default();
                let is_member =
                    |member: User| self.is_still_a_member(&member, invited_by, made_with);

                let reaches = self.settings.help_desk.as_ref().is_some_and(|desk| {
                    desk.application == *app
                        && (desk.admin_group.as_deref() == Some(group)
                            || (desk.group == group && desk.protected_group_of(user).is_none()))
                });
                reaches && self.store.find_user(*id)?.is_some_and(is_member)
            }
            // A thief's code must stop working when the stolen device does.
            InvitedBy::Device(invited_by) => {
                self.store.device(*invited_by)?.is_some_and(|device| {
                    let mut masters = [&self.settings.master]
                        .into_iter()
                        .chain(&self.settings.miracl);
                    device.effective_state() == DeviceState::Active
                        && masters
                            .any(|master| self.find_master_key(master, device.master).is_some())
                })
            }
        })
    }

    /// Whether the console has a group for administrators, and none of its members can get in.
    pub fn lacks_an_administrator(&self) -> Result<bool> {
        if self.admin_group().is_none() {
            return Ok(false);
        }

        // Commands ask after each change. Finding all members reads every user, so the last one found comes first.
        let known = self.store.known_administrator()?;
        if !self.administrators_among(Vec::from_iter(known))?.is_empty() {
            return Ok(false);
        }

        let found = self.administrators()?.pop();
        self.store.remember_administrator(found.as_ref());
        Ok(found.is_none())
    }

    /// Those who can administer in the console now, because they also have a device that works.
    pub(crate) fn administrators(&self) -> Result<Vec<User>> {
        let Some(group) = self.admin_group() else {
            return Ok(Vec::new());
        };

        self.administrators_among(self.store.users_in_group(group, "", 0, u32::MAX)?)
    }

    fn administrators_among(&self, mut members: Vec<User>) -> Result<Vec<User>> {
        members.retain(|user| self.may_administer(user));

        let mut devices = self
            .store
            .devices_of(&Vec::from_iter(members.iter().map(|user| user.id)))?;

        // A device that has never logged in has not finished enrolling.
        devices
            .retain(|one| one.last_login.is_some() && one.effective_state() == DeviceState::Active);

        members.retain(|user| devices.iter().any(|one| one.user == user.id));
        Ok(members)
    }

    /// Whether `user` is enabled, in the administrators' group, and let in by the console's application.
    pub(crate) fn may_administer(&self, user: &User) -> bool {
        let desk = self.settings.help_desk.as_ref();
        let app = desk.and_then(|desk| self.settings.app(&desk.application));
        !user.is_disabled()
            && self.admin_group().is_some_and(|group| user.is_in(group))
            && app.is_some_and(|app| app.admits(user))
    }

    fn admin_group(&self) -> Option<&str> {
        self.settings.help_desk.as_ref()?.admin_group.as_deref()
    }

    /// Whether the user whom `invited_by` names would still get into the console, as a member of the group `made_with`.
    pub(super) fn is_still_a_member(
        &self,
        user: &User,
        invited_by: &InvitedBy,
        made_with: Option<&str>,
    ) -> bool {
        let admits = |id: &str| self.settings.app(id).is_some_and(|app| app.admits(user));
        !user.is_disabled()
            && made_with.is_some_and(|group| user.is_in(group))
            && matches!(invited_by, InvitedBy::Member { app, .. } if admits(app))
    }

    pub(super) fn secret_tag(&self, app: &RegisteredApp) -> String {
        let hash = app.secret_sha256.map(|hash| hash.to_string());
        self.settings
            .key
            .tag(MacLabel::Application, &[&hash.unwrap_or_default()])
    }
}
