//! The rules of who may get what. They stand here and nowhere else.
//!
//! | value | shows, for as long as its user is locked |
//! |---|---|
//! | [`Recognised`] | the device may log in, and its user is enabled |
//! | [`Admitted`] | that, and the application may use this flow and lets the user in |
//! | [`Member`] | that, for a member of the help desk or an administrator, at the console |
//! | [`Service`] | the application may call this API in its own name. It has no user, and needs no lock |
//! | [`Invitable`] | the maker may invite this user |
//!
//! `'tx` is the time of that lock, and `'s` that of the [`Login`].
//!
//! Their fields are private, so only this file makes them. The same rules also answer without a lock, for callers that
//! make nothing: before a PIN is typed, and at `/userinfo`.

use std::collections::{BTreeMap, BTreeSet};

use super::ApiToken;
use super::grants::SERVICE;
use crate::events::What;
use crate::ids::{Channel, DeviceId, Maker, MasterId, UserId};
use crate::records::{Authorization, Device, GivenAddress, Offer, SingleUse, State, User};
use crate::secrets::Label;
use crate::settings::{App, HelpDesk, Master};
use crate::store::{Counts, Facts};
use crate::{Error, Login, MINUTE, OAuth, Refusal, Result, Seconds, budgets};

/// An administrator can grant something for this long after typing the PIN.
pub const PIN_IS_FRESH: Seconds = 5 * MINUTE;

/// A way in which an application learns who somebody is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    Code,
    Refresh,
    Phone,
    /// The device grant.
    Terminal,
    Sign,
    Password,
    /// A login of MIRACL's client.
    Stock,
    /// A signature of MIRACL's client.
    StockSign,
    /// Another application calls this one with a token for its `resource`.
    Api,
    Introspect,
}

/// A transaction that holds one user's lock.
pub struct Locked<'l, 's> {
    login: &'l Login<'s>,
    user: UserId,
}

/// A device that may log in, and its user.
pub struct Recognised<'tx, 's> {
    login: &'tx Login<'s>,
    user: User,
    device: Device,
    /// The counts are true only under the lock, so they end with this value.
    counts: Counts,
}

/// A device whose user may enter this application by this flow.
pub struct Admitted<'tx, 's> {
    who: Recognised<'tx, 's>,
    app: &'tx App,
    flow: Flow,
}

/// A member of the help desk or an administrator, at the console.
pub(crate) struct Member<'tx> {
    user: User,
    device: DeviceId,
    desk: &'tx HelpDesk,
    /// The group that lets them in.
    group: &'tx String,
    has_fresh_pin: bool,
}

/// An application that may call an API in its own name.
pub(crate) struct Service<'l, 's> {
    login: &'l Login<'s>,
    client: &'l App,
    api: &'l App,
}

/// Who wants to invite a user.
pub(crate) enum Inviter<'a> {
    Operator,
    /// Somebody who typed the user's name on the page.
    Mail,
    App(&'a App),
    Member(&'a Member<'a>),
}

/// A user whom this inviter may invite.
pub(crate) struct Invitable<'tx, 's> {
    login: &'tx Login<'s>,
    user: User,
    maker: Maker,
    made_with: Option<String>,
}

impl Flow {
    /// Refuses an application that does not have this flow.
    pub(crate) fn expect_at(self, app: &App, login: &Login<'_>) -> Result<()> {
        let takes_stock = || login.settings.stock_apps().any(|one| one.id == app.id);
        let (is_on, refusal) = match self {
            Self::Code => return Ok(()),
            Self::Refresh => (app.refresh_tokens, Refusal::NotFound),
            Self::Phone => (app.phone, Refusal::UnknownPhoneCode),
            Self::Terminal => (app.device_grant, Refusal::UnknownPhoneCode),
            Self::Sign => (app.may_sign, Refusal::StaleRequest),
            Self::Password => (app.radius, Refusal::NoPasswords),
            Self::Api => (app.resource.is_some(), Refusal::NotFound),
            Self::Introspect => (app.introspect, Refusal::NotFound),
            Self::Stock => (takes_stock(), Refusal::UnknownApplication),
            Self::StockSign => (takes_stock() && app.may_sign, Refusal::UnknownApplication),
        };

        is_on.then_some(()).ok_or(refusal.into())
    }

    pub(crate) fn is_on_at(self, app: &App, login: &Login<'_>) -> bool {
        self.expect_at(app, login).is_ok()
    }

    /// The event that records tokens which this flow has given out.
    pub(crate) fn event_of_tokens(self) -> What {
        match self {
            Self::Refresh => What::TokenRefreshed,
            _ => What::Token,
        }
    }

    /// MIRACL's devices sign nothing, so they have a master key of their own and no part in the other flows.
    fn master<'s>(self, login: &Login<'s>) -> Result<&'s Master> {
        match self {
            Self::Stock | Self::StockSign => login.stock_master(),
            _ => Ok(&login.settings.master),
        }
    }
}

impl<'s> Locked<'_, 's> {
    /// A device of the locked user under `master`, or under the key that `master` follows.
    pub(crate) fn recognise(
        &self,
        master: &Master,
        device: DeviceId,
    ) -> Result<Recognised<'_, 's>> {
        self.recognise_by(master, self.login.store.facts(device, self.user)?)
    }

    /// # Errors
    /// A [`Refusal`] that names the first rule that is broken.
    pub fn admit<'tx>(
        &'tx self,
        device: DeviceId,
        app: &'tx App,
        flow: Flow,
    ) -> Result<Admitted<'tx, 's>> {
        self.recognise(flow.master(self.login)?, device)?
            .enter(app, flow)
    }

    /// Does the work of [`Self::recognise`] with facts that the caller has read under this lock.
    pub(crate) fn recognise_by(
        &self,
        master: &Master,
        mut facts: Facts,
    ) -> Result<Recognised<'_, 's>> {
        let counts = std::mem::take(&mut facts.counts);
        let (user, device) = self.login.check_facts(master, facts, self.user)?;
        Ok(Recognised {
            login: self.login,
            user,
            device,
            counts,
        })
    }

    /// Does the work of [`Self::admit`] with facts that the caller has read under this lock.
    pub(crate) fn admit_by<'tx>(
        &'tx self,
        facts: Facts,
        app: &'tx App,
        flow: Flow,
    ) -> Result<Admitted<'tx, 's>> {
        self.recognise_by(flow.master(self.login)?, facts)?
            .enter(app, flow)
    }

    /// The locked user as an administrator, or else as a member of the help desk, at the console's application.
    pub(crate) fn member<'tx>(
        &'tx self,
        device: DeviceId,
        desk: &'tx HelpDesk,
        typed_pin_at: Seconds,
    ) -> Result<Member<'tx>> {
        let app = self.login.settings.app(&desk.application);
        let admitted = self.admit(device, app.ok_or(Refusal::SignedOut)?, Flow::Code)?;

        let mut groups = desk.admin_group.iter().chain([&desk.group]);
        let group = groups.find(|group| admitted.user().is_in(group));
        Ok(Member {
            group: group.ok_or(Refusal::NotAllowed)?,
            user: admitted.who.user,
            device,
            desk,
            has_fresh_pin: self.login.now < typed_pin_at + PIN_IS_FRESH,
        })
    }

    /// The locked user, if `inviter` may invite them.
    pub(crate) fn invitable(&self, inviter: &Inviter<'_>) -> Result<Invitable<'_, 's>> {
        let login = self.login;
        let user = self.login.store.user(self.user)?;
        let (maker, made_with) = match inviter {
            Inviter::Operator => (Maker::Operator, None),
            Inviter::Mail => (Maker::Mail, None),
            Inviter::App(app) => (Maker::App(app.id.clone()), Some(login.name_of_secret(app))),
            Inviter::Member(member) => {
                let own = member.user();
                let maker = Maker::Member {
                    app: member.desk.application.clone(),
                    id: own.id,
                    name: own.name.clone(),
                    channel: Channel::Console,
                };
                (maker, Some(member.group.clone()))
            }
        };

        if user.is_disabled() {
            return Err(Error::Mistake(format!("{} is disabled", user.name)));
        }
        if !login.may_make(&maker, made_with.as_deref(), &user)? {
            return Err(Refusal::UnknownCode.into());
        }

        Ok(Invitable {
            login,
            user,
            maker,
            made_with,
        })
    }

    /// The owner of a code that is still valid. The code's next step keeps the same inviter.
    pub(crate) fn owner_of(&self, code: &SingleUse) -> Result<Invitable<'_, 's>> {
        let user = self.login.store.user(self.user)?;
        match code.user == user.id && self.login.holds(code, &user)? {
            true => Ok(Invitable {
                login: self.login,
                user,
                maker: code.made_by.clone(),
                made_with: code.made_with.clone(),
            }),
            false => Err(Refusal::UnknownCode.into()),
        }
    }
}

impl<'tx, 's> Recognised<'tx, 's> {
    /// Records the event `not-allowed` for a user who is in none of the application's groups.
    pub(crate) fn enter(self, app: &'tx App, flow: Flow) -> Result<Admitted<'tx, 's>> {
        let login = self.login;
        let user = &self.user;
        let device = &self.device;
        flow.expect_at(app, login)?;
        login
            .key_of(flow.master(login)?, device.master)
            .ok_or(Refusal::Removed)?;

        // The tokens of MIRACL's client have the user's name as `sub`, and that must never be a service's.
        let poses = flow == Flow::Stock && login.is_a_services_sub(&user.name);
        if poses || !self.is_welcome_at(app) {
            login.note_routine(
                What::NotAllowed,
                user.id,
                Some(device.identity),
                Some(&app.id),
            )?;
            return Err(Refusal::NotAllowed.into());
        }

        Ok(Admitted {
            who: self,
            app,
            flow,
        })
    }

    /// Whether the application's groups let the user in. Unlike [`Self::enter`], this records no refusal.
    pub(crate) fn is_welcome_at(&self, app: &App) -> bool {
        app.admits(&self.user)
    }

    /// Records what the user has just done on this device.
    pub(crate) fn note(&self, what: What, client: Option<&str>) -> Result<()> {
        let today = self.counts.take_today(what);
        self.login.note_counted(
            what,
            self.user.id,
            Some(self.device.identity),
            client,
            today,
        )
    }

    pub(crate) fn user(&self) -> &User {
        &self.user
    }

    pub(crate) fn device(&self) -> &Device {
        &self.device
    }

    pub(super) fn counts(&self) -> &Counts {
        &self.counts
    }

    pub(super) fn login(&self) -> &'tx Login<'s> {
        self.login
    }
}

impl<'tx, 's> Admitted<'tx, 's> {
    pub(crate) fn user(&self) -> &User {
        &self.who.user
    }

    pub(crate) fn device(&self) -> DeviceId {
        self.who.device.identity
    }

    pub(crate) fn app(&self) -> &'tx App {
        self.app
    }

    pub(super) fn flow(&self) -> Flow {
        self.flow
    }

    pub(super) fn who(&self) -> &Recognised<'tx, 's> {
        &self.who
    }

    /// Records what the user has just done at the application.
    pub(crate) fn note(&self, what: What) -> Result<()> {
        self.who.note(what, Some(&self.app.id))
    }
}

impl Member<'_> {
    pub(crate) fn user(&self) -> &User {
        &self.user
    }

    /// The group that lets this member into the console.
    pub(crate) fn group(&self) -> &str {
        self.group
    }

    /// The id of the console's application.
    pub(crate) fn application(&self) -> &str {
        &self.desk.application
    }

    pub(crate) fn administers(&self) -> bool {
        self.desk.admin_group.as_ref() == Some(self.group)
    }

    pub(crate) fn expect_to_administer(&self) -> Result<()> {
        let only = || Error::Mistake("only an administrator can do this".to_owned());
        self.administers().then_some(()).ok_or_else(only)
    }

    /// Refuses an administrator whose PIN is not fresh, with [`Refusal::StaleRequest`].
    pub(crate) fn expect_to_grant(&self) -> Result<()> {
        match self.administers() && !self.has_fresh_pin {
            true => Err(Refusal::StaleRequest.into()),
            false => Ok(()),
        }
    }

    /// Refuses if `user` is this member. Called before a change that shuts `user` out.
    pub(crate) fn expect_another(&self, user: &User) -> Result<()> {
        match user.id == self.user.id {
            true => Err(locks_out()),
            false => Ok(()),
        }
    }

    /// After a change, in its transaction: refuses it if this member no longer gets in, by the same device and group.
    pub(crate) fn expect_to_stay(&self, login: &Login<'_>) -> Result<()> {
        let app = login.settings.app(&self.desk.application);
        let app = app.ok_or(Refusal::SignedOut)?;
        match login.check_entry(self.device, self.user.id, app, Flow::Code) {
            Ok(user) if user.is_in(self.group) => Ok(()),
            Ok(_) | Err(Error::Refused(_)) => Err(locks_out()),
            Err(failure) => Err(failure),
        }
    }

    /// Refuses a user whom the help desk cannot change. An administrator reaches everybody.
    pub(crate) fn expect_to_reach(&self, user: &User) -> Result<()> {
        let shield = self.desk.shield_of(user);
        let Some(group) = shield.filter(|_| !self.administers()) else {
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

fn locks_out() -> Error {
    let why = "this would lock you out, so only another administrator or an operator can do it";
    Error::Mistake(why.to_owned())
}

impl<'l, 's> Service<'l, 's> {
    /// The login, the client and the API.
    pub(super) fn into_parts(self) -> (&'l Login<'s>, &'l App, &'l App) {
        (self.login, self.client, self.api)
    }
}

impl<'tx, 's> Invitable<'tx, 's> {
    pub(crate) fn user(&self) -> &User {
        &self.user
    }

    pub(crate) fn maker(&self) -> &Maker {
        &self.maker
    }

    /// Prepares an invitation that goes to the user's email address. A member who gave that address may read the email,
    /// and so counts as the inviter.
    pub(crate) fn by_mail(self) -> Result<Self> {
        let Some(given) = self.login.store.given_address(&self.user)? else {
            return Ok(self);
        };
        match self.login.address_invites(&given, &self.user)? {
            true => Ok(self.in_the_name_of(given)),
            false => Err(Error::Mistake(given.advice(&self.user))),
        }
    }

    fn in_the_name_of(self, given: GivenAddress) -> Self {
        let channel = match self.maker {
            Maker::Member { id, .. } if id == given.member => return self,
            Maker::Mail => Channel::AskedMail,
            _ => Channel::Address,
        };

        Self {
            maker: given.maker(channel),
            made_with: Some(given.group),
            ..self
        }
    }

    pub(super) fn into_parts(self) -> (&'tx Login<'s>, User, Maker, Option<String>) {
        (self.login, self.user, self.maker, self.made_with)
    }
}

impl<'s> Login<'s> {
    /// Like [`Self::atomically`], with the lock on all that belongs to `user`. What `work` checks, it must read itself.
    pub fn as_user<T>(
        &self,
        user: UserId,
        work: impl FnOnce(&Locked<'_, '_>) -> Result<T>,
    ) -> Result<T> {
        self.atomically(|| {
            self.store.lock_user(user)?;
            work(&Locked { login: self, user })
        })
    }

    /// Like [`Self::as_user`], for work that concerns `other` too. The locks are taken in the order of the ids, so two
    /// such transactions cannot wait for each other.
    pub(crate) fn as_user_with<T>(
        &self,
        user: UserId,
        other: Option<UserId>,
        work: impl FnOnce(&Locked<'_, '_>) -> Result<T>,
    ) -> Result<T> {
        self.atomically(|| {
            BTreeSet::from_iter(other.into_iter().chain([user]))
                .into_iter()
                .try_for_each(|one| self.store.lock_user(one))?;
            self.as_user(user, work)
        })
    }

    /// For something whose user is not known yet: finds it, locks its user, and finds it again for `work`.
    pub(crate) fn with_locked<F, T>(
        &self,
        find: impl Fn() -> Result<Option<F>>,
        user_of: impl FnOnce(&F) -> UserId,
        work: impl FnOnce(&Locked<'_, '_>, F) -> Result<T>,
    ) -> Result<Option<T>> {
        let Some(found) = find()? else {
            return Ok(None);
        };

        let user = user_of(&found);
        let is_exclusive = self.store.is_exclusive();
        if is_exclusive {
            return work(&Locked { login: self, user }, found).map(Some);
        }

        self.as_user(user, |locked| {
            find()?.map(|found| work(locked, found)).transpose()
        })
    }

    /// Those of a few users whom an import invites. It needs no locks, since nothing else writes. A user whose address
    /// needs confirming is left out even without mail, because the import prints each invitation beside its address.
    pub(crate) fn newcomers_to_invite(
        &self,
        users: &[UserId],
        by_mail: bool,
    ) -> Result<Vec<Invitable<'_, 's>>> {
        debug_assert!(self.store.is_exclusive());

        let mut given = self.store.given_addresses(Some(users))?;
        let mut all = Vec::new();
        let found = self.store.newcomers_among(users, self.now)?;
        for user in found.into_iter().filter(|user| !user.is_disabled()) {
            let given = given.remove(&user.id).filter(|given| given.is_of(&user));
            let invitable = Invitable {
                login: self,
                user,
                maker: Maker::Operator,
                made_with: None,
            };
            match given {
                Some(given) if !self.address_invites(&given, &invitable.user)? => {}
                Some(given) if by_mail => all.push(invitable.in_the_name_of(given)),
                _ => all.push(invitable),
            }
        }

        Ok(all)
    }

    /// An address from the console invites only while its giver could invite the user, and has never lost that right.
    pub(crate) fn address_invites(&self, given: &GivenAddress, user: &User) -> Result<bool> {
        Ok(
            self.store.tenures(given.member)?.get(&given.group) == Some(&given.tenure)
                && self.may_make(&given.maker(Channel::Address), Some(&given.group), user)?,
        )
    }

    /// The rules of [`Locked::recognise`]. `user` comes from the device's name or its session, never from its row.
    pub(crate) fn check_device(
        &self,
        master: &Master,
        device: DeviceId,
        user: UserId,
    ) -> Result<(User, Device)> {
        self.check_facts(master, self.store.facts(device, user)?, user)
    }

    /// The rules of [`Locked::admit`]. It records nothing.
    pub(crate) fn check_entry(
        &self,
        device: DeviceId,
        user: UserId,
        app: &App,
        flow: Flow,
    ) -> Result<User> {
        let (user, _) = self.check_device(flow.master(self)?, device, user)?;
        flow.expect_at(app, self)?;
        match app.admits(&user) {
            true => Ok(user),
            false => Err(Refusal::NotAllowed.into()),
        }
    }

    /// Runs [`Self::check_entry`] early, so that nobody types a PIN in vain. The caller has not shown yet that the
    /// device is theirs, so the event has a small quota.
    pub(crate) fn check_before_the_pin(
        &self,
        device: DeviceId,
        user: UserId,
        app: &App,
        flow: Flow,
    ) -> Result<()> {
        let checked = self.check_entry(device, user, app, flow).map(drop);

        let budget = [budgets::early_refusals(user)];
        if matches!(checked, Err(Error::Refused(Refusal::NotAllowed)))
            && self.can_afford(&budget)?
        {
            self.as_user(user, |_| match self.afford(&budget)? {
                true => self.note_routine(What::NotAllowed, user, Some(device), Some(&app.id)),
                false => Ok(()),
            })?;
        }

        checked
    }

    /// The API with this `resource`, if `client` may call it.
    pub(crate) fn check_call(&self, client: &App, resource: &str) -> Result<&'s App> {
        if !client.may_call.iter().any(|one| one == resource) {
            return Err(
                OAuth::InvalidTarget.because("this resource is not in the application's may_call")
            );
        }

        let mut apps = self.settings.apps.iter();
        apps.find(|api| api.resource.as_deref() == Some(resource))
            .ok_or(OAuth::InvalidTarget.because("no application has this resource"))
    }

    /// All that `client` could have now by this request.
    pub(crate) fn offer_to(&self, client: &App, asked: &Authorization) -> Offer {
        let mut resources = Vec::new();
        let mut scopes = BTreeMap::new();
        for resource in client.may_call.iter().filter(|one| asked.covers(one)) {
            let Ok(api) = self.check_call(client, resource) else {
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

        let has_chains = Flow::Refresh.is_on_at(client, self);
        Offer {
            resources,
            refresh_life: has_chains.then_some(self.settings.refresh_life),
            scopes,
        }
    }

    /// `client` must have shown its secret.
    pub(crate) fn admit_service<'l>(
        &'l self,
        client: &'l App,
        resource: Option<&str>,
    ) -> Result<Service<'l, 's>> {
        if !client.client_credentials || client.public {
            return Err(
                OAuth::GrantTypeOff.because("this application does not have client_credentials")
            );
        }

        let resource = resource.or(client.default_resource.as_deref());
        let api = match (resource, &client.may_call[..]) {
            (Some(resource), _) => self.check_call(client, resource),
            (None, [only]) => self.check_call(client, only),
            (None, _) => Err(OAuth::InvalidTarget.because("resource is missing")),
        }?;

        Ok(Service {
            login: self,
            client,
            api,
        })
    }

    /// A service's token holds only while the same secret could get it again.
    pub(crate) fn is_still_a_service(&self, client: &App, token: &ApiToken) -> bool {
        self.admit_service(client, Some(&token.aud)).is_ok()
            && token.owner() == self.name_of_secret(client)
    }

    fn is_a_services_sub(&self, name: &str) -> bool {
        let app = name
            .strip_prefix(SERVICE)
            .and_then(|id| self.settings.app(id));
        app.is_some_and(|app| app.client_credentials)
    }

    /// A single-use code is valid only while whoever issued it could issue it again.
    pub(super) fn holds(&self, code: &SingleUse, user: &User) -> Result<bool> {
        Ok(code.expires > self.now
            && !user.is_disabled()
            && self.may_make(&code.made_by, code.made_with.as_deref(), user)?
            && self.has_its_tenure(code)?)
    }

    /// A mail to a member's address is sent without that member's lock, so the end of their right may have missed it.
    fn has_its_tenure(&self, code: &SingleUse) -> Result<bool> {
        match (&code.made_by, &code.made_with) {
            (Maker::Member { id, channel, .. }, Some(group)) if *channel != Channel::Console => {
                Ok(self.store.tenures(*id)?.contains_key(group))
            }
            _ => Ok(true),
        }
    }

    /// The invitation that this device has claimed and not used up, if it still holds.
    pub(crate) fn claimed_by(&self, device: &Device, user: &User) -> Result<Option<SingleUse>> {
        match self.store.code_claimed_by(device.identity)? {
            Some(code) if self.holds(&code, user)? => Ok(Some(code)),
            _ => Ok(None),
        }
    }

    /// The key with this id: `master` itself, or the one that it follows.
    pub(crate) fn key_of<'m>(&'m self, master: &'m Master, id: MasterId) -> Option<&'m Master> {
        let previous = self
            .previous()
            .filter(|_| master.id == self.settings.master.id);
        [master]
            .into_iter()
            .chain(previous.map(|previous| &previous.master))
            .find(|one| one.id == id)
    }

    pub(crate) fn stock_master(&self) -> Result<&'s Master> {
        Ok(self.settings.stock.as_ref().ok_or(Refusal::NotFound)?)
    }

    /// Applies the rules of [`Self::check_device`] to facts that the caller has read.
    pub(crate) fn check_facts(
        &self,
        master: &Master,
        facts: Facts,
        id: UserId,
    ) -> Result<(User, Device)> {
        let (device, user) = facts.device.zip(facts.user).ok_or(Refusal::Removed)?;
        if user.id != id || device.user != id || self.key_of(master, device.master).is_none() {
            return Err(Refusal::Removed.into());
        }

        Err(Error::Refused(match device.standing() {
            State::Locked => Refusal::Locked,
            State::Removed => Refusal::Removed,
            State::Revoked => Refusal::Revoked,
            State::Active if user.is_disabled() => Refusal::Disabled,
            State::Active if self.was_revoked_before_moving(&device)? => Refusal::Revoked,
            State::Active
                if device.last_login.is_none() && self.claimed_by(&device, &user)?.is_none() =>
            {
                Refusal::Removed
            }
            State::Active => return Ok((user, device)),
        }))
    }

    /// A D-TA's list may name only an identity that the device had earlier.
    fn was_revoked_before_moving(&self, device: &Device) -> Result<bool> {
        let earlier = device
            .predecessor()
            .map(|identity| self.store.device(identity));
        match earlier.transpose()?.flatten() {
            Some(earlier) => {
                Ok(earlier.standing() == State::Revoked
                    || self.was_revoked_before_moving(&earlier)?)
            }
            None => Ok(false),
        }
    }

    /// Whether `invited_by` may issue a code for `user`. `made_with` is the part of its right that can change.
    fn may_make(&self, maker: &Maker, made_with: Option<&str>, user: &User) -> Result<bool> {
        Ok(match maker {
            Maker::Operator => true,
            Maker::Mail => self.settings.mail_recovery || !self.store.has_enrolled(user.id)?,
            Maker::App(id) => self.settings.app(id).is_some_and(|app| {
                app.may_enrol && made_with.is_none_or(|secret| secret == self.name_of_secret(app))
            }),
            Maker::Member {
                channel: Channel::AskedMail,
                ..
            } if !self.may_make(&Maker::Mail, None, user)? => false,
            Maker::Member { app, id, .. } => {
                let group = made_with.unwrap_or_default();
                let is_member = |member: User| self.is_still_a_member(&member, maker, made_with);

                // A console that runs as the verifier's user may have named the group, so the settings can lack it.
                let desk = self.settings.help_desk.as_ref();
                let reaches = desk.map_or(!user.is_in(group), |desk| {
                    desk.application == *app
                        && (desk.admin_group.as_deref() == Some(group)
                            || (desk.group == group && desk.shield_of(user).is_none()))
                });
                reaches && self.store.find_user(*id)?.is_some_and(is_member)
            }
            Maker::Device(maker) => self.store.device(*maker)?.is_some_and(|device| {
                let mut masters = [&self.settings.master]
                    .into_iter()
                    .chain(&self.settings.stock);
                device.standing() == State::Active
                    && masters.any(|master| self.key_of(master, device.master).is_some())
            }),
        })
    }

    /// Whether the console has a group for administrators, and none of its members can get in.
    pub fn lacks_an_administrator(&self) -> Result<bool> {
        Ok(self.admin_group().is_some() && self.administrators()?.is_empty())
    }

    /// Those who can administer in the console now, because they also have a device that works.
    pub(crate) fn administrators(&self) -> Result<Vec<User>> {
        let Some(group) = self.admin_group() else {
            return Ok(Vec::new());
        };

        let mut members = self.store.users_in(group, 0, u32::MAX)?;
        members.retain(|user| self.may_administer(user));

        let mut devices = self
            .store
            .devices_of(&Vec::from_iter(members.iter().map(|user| user.id)))?;
        devices.retain(|one| one.last_login.is_some() && one.standing() == State::Active);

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
        maker: &Maker,
        made_with: Option<&str>,
    ) -> bool {
        let admits = |id: &str| self.settings.app(id).is_some_and(|app| app.admits(user));
        !user.is_disabled()
            && made_with.is_some_and(|group| user.is_in(group))
            && matches!(maker, Maker::Member { app, .. } if admits(app))
    }

    pub(super) fn name_of_secret(&self, app: &App) -> String {
        let hash = app.secret_sha256.map(|hash| hash.to_string());
        self.settings
            .key
            .tag(Label::Application, &[&hash.unwrap_or_default()])
    }
}
