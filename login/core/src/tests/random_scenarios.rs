//! All features at random. After each step, every cookie, code, token, password and invitation that was ever made works
//! exactly if the model says so: nothing outlives its owner, and nothing ends that should go on.
//!
//! A failure shrinks to a short list of steps. `DTA_TEST_LONG` draws a hundred times as many lists.

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::Value;

use super::api_tokens::{enable_apis, resource_of};
use super::fixture::{LoginFixture, RIGHT_PIN, SIGN_IN, TestPhone, code_in};
use super::flow_helpers::{UnfetchedCode, app, form, full_instance, jwt_part, text};
use super::model::{self, AccessModel, DESK, ModelDeviceState, ModelGrant, ROOT};
use super::scopes::allowed;
use crate::administration::AdminUserRequest;
use crate::api::{PinPurpose, SessionKind};
use crate::help_desk::HelpDeskChange;
use crate::ids::{SessionId, UserId};
use crate::imports::InvitationDelivery;
use crate::users::UserUpdate;
use crate::{
    BackupTrust, BrowserCookies, CountedPinAnswer, DAY, DeviceEndReason, HOUR, LoginContext,
    LoginDatabase, MINUTE, Result, RevocationListExtent, Seconds, SecretText,
};

const APPS: [&str; 3] = ["shop", "wiki", "console"];
/// Each API has it, and each login and service asks for it.
const SCOPE: &str = "read";
const GROUPS: [&[&str]; 7] = [
    &[],
    &["staff"],
    &["staff", DESK],
    &[DESK],
    &["staff", "admins"],
    &[ROOT],
    &[DESK, ROOT],
];

/// Picks one of whatever there is by then, counting back from the newest.
#[derive(Clone, Copy, Debug)]
struct RecentIndex(usize);

#[derive(Clone, Debug)]
enum ScenarioStep {
    Invite {
        user: RecentIndex,
    },
    AddDevice {
        device: RecentIndex,
    },
    Enrol {
        invitation: RecentIndex,
    },
    SignIn {
        device: RecentIndex,
        browser: RecentIndex,
    },
    CloseBrowser {
        browser: RecentIndex,
    },
    WrongPin {
        device: RecentIndex,
    },
    /// A PIN up to its counted try. `Conclude` gives it its verdict.
    Count {
        device: RecentIndex,
        is_right: bool,
    },
    Conclude {
        counted: RecentIndex,
    },
    /// With `goes_on`, the application gets its tokens at once.
    Code {
        browser: RecentIndex,
        app: usize,
        is_offline: bool,
        /// The application has a default resource for this login.
        is_for_the_api: bool,
        goes_on: bool,
    },
    Approve {
        device: RecentIndex,
        app: usize,
        signs: bool,
        goes_on: bool,
    },
    Terminal {
        device: RecentIndex,
        app: usize,
        is_offline: bool,
        goes_on: bool,
    },
    Password {
        device: RecentIndex,
        app: usize,
    },
    /// Whoever has an approval, a code or a password presents it.
    Present {
        thing: RecentIndex,
    },
    Refresh {
        tokens: RecentIndex,
        times: usize,
        /// For the API of the other application.
        at_api: bool,
    },
    /// The application gets a token of its own for the other one's API.
    Service {
        app: usize,
    },
    /// The application may have the scope of the other one's API: for nobody, for everybody, or for a group.
    Rule {
        app: usize,
        rule: Option<Option<&'static str>>,
    },
    ServiceGroups {
        app: usize,
        groups: &'static [&'static str],
    },
    /// From the list of the user's sessions: that of these tokens, or else their browser's.
    EndSession {
        tokens: RecentIndex,
        of_the_browser: bool,
    },
    NewSecret {
        app: usize,
    },
    RevokeToken {
        tokens: RecentIndex,
    },
    SignOut {
        browser: RecentIndex,
        is_asked_to: bool,
    },
    LogOutByHint {
        tokens: RecentIndex,
        browser: Option<RecentIndex>,
    },
    ChangePin {
        device: RecentIndex,
    },
    Move {
        device: RecentIndex,
    },
    /// The user removes one device at another.
    Remove {
        device: RecentIndex,
        at: RecentIndex,
        lost: bool,
    },
    Revoke {
        device: RecentIndex,
        lost: bool,
    },
    List {
        device: RecentIndex,
        is_named: bool,
    },
    Disable {
        user: RecentIndex,
    },
    Enable {
        user: RecentIndex,
    },
    Rename {
        user: RecentIndex,
    },
    Replace {
        user: RecentIndex,
    },
    Groups {
        user: RecentIndex,
        groups: &'static [&'static str],
    },
    AppGroups {
        app: usize,
        groups: &'static [&'static str],
    },
    HelpDesk {
        member: RecentIndex,
        user: RecentIndex,
        invites: bool,
    },
    /// At the console, somebody puts a user into one group or takes them out of it.
    Administer {
        member: RecentIndex,
        user: RecentIndex,
        group: &'static str,
        joins: bool,
    },
    Import {
        without: RecentIndex,
    },
    NewKey,
    Backup,
    Restore,
    Wait(Seconds),
    Sweep,
    OtherVerifier,
    Crash,
}

fn steps() -> impl Strategy<Value = Vec<ScenarioStep>> {
    let pick = || (0..6_usize).prop_map(RecentIndex);
    let app = || 0..2_usize;
    let yes = any::<bool>;
    let mostly = || prop::bool::weighted(0.75);
    let waits = [
        30,
        MINUTE,
        6 * MINUTE,
        HOUR,
        2 * HOUR,
        13 * HOUR,
        3 * DAY,
        13 * DAY,
        30 * DAY,
    ];
    let step = prop_oneof![
        2 => pick().prop_map(|user| ScenarioStep::Invite { user }),
        2 => pick().prop_map(|device| ScenarioStep::AddDevice { device }),
        4 => pick().prop_map(|invitation| ScenarioStep::Enrol { invitation }),
        8 => (pick(), pick()).prop_map(|(device, browser)| ScenarioStep::SignIn { device, browser }),
        2 => pick().prop_map(|browser| ScenarioStep::CloseBrowser { browser }),
        3 => pick().prop_map(|device| ScenarioStep::WrongPin { device }),
        3 => (pick(), yes()).prop_map(|(device, is_right)| ScenarioStep::Count { device, is_right }),
        3 => pick().prop_map(|counted| ScenarioStep::Conclude { counted }),
        10 => (pick(), app(), yes(), prop::bool::weighted(0.25), mostly()).prop_map(|(browser, app, is_offline, is_for_the_api, goes_on)| ScenarioStep::Code { browser, app, is_offline, is_for_the_api, goes_on }),
        8 => (pick(), app(), yes(), mostly()).prop_map(|(device, app, signs, goes_on)| ScenarioStep::Approve { device, app, signs, goes_on }),
        6 => (pick(), app(), yes(), mostly()).prop_map(|(device, app, is_offline, goes_on)| ScenarioStep::Terminal { device, app, is_offline, goes_on }),
        2 => (pick(), app()).prop_map(|(device, app)| ScenarioStep::Password { device, app }),
        4 => pick().prop_map(|thing| ScenarioStep::Present { thing }),
        9 => (pick(), 1..3_usize, yes()).prop_map(|(tokens, times, at_api)| ScenarioStep::Refresh { tokens, times, at_api }),
        2 => app().prop_map(|app| ScenarioStep::Service { app }),
        3 => (app(), select(&[None, Some(None), Some(Some("staff"))][..])).prop_map(|(app, rule)| ScenarioStep::Rule { app, rule }),
        1 => (app(), select(&GROUPS[..])).prop_map(|(app, groups)| ScenarioStep::ServiceGroups { app, groups }),
        3 => (pick(), yes()).prop_map(|(tokens, of_the_browser)| ScenarioStep::EndSession { tokens, of_the_browser }),
        1 => app().prop_map(|app| ScenarioStep::NewSecret { app }),
        1 => pick().prop_map(|tokens| ScenarioStep::RevokeToken { tokens }),
        3 => (pick(), yes()).prop_map(|(browser, is_asked_to)| ScenarioStep::SignOut { browser, is_asked_to }),
        4 => (pick(), prop::option::of(pick())).prop_map(|(tokens, browser)| ScenarioStep::LogOutByHint { tokens, browser }),
        1 => pick().prop_map(|device| ScenarioStep::ChangePin { device }),
        3 => pick().prop_map(|device| ScenarioStep::Move { device }),
        1 => (pick(), pick(), yes()).prop_map(|(device, at, lost)| ScenarioStep::Remove { device, at, lost }),
        2 => (pick(), yes()).prop_map(|(device, lost)| ScenarioStep::Revoke { device, lost }),
        3 => (pick(), yes()).prop_map(|(device, is_named)| ScenarioStep::List { device, is_named }),
        2 => pick().prop_map(|user| ScenarioStep::Disable { user }),
        4 => pick().prop_map(|user| ScenarioStep::Enable { user }),
        1 => pick().prop_map(|user| ScenarioStep::Rename { user }),
        1 => pick().prop_map(|user| ScenarioStep::Replace { user }),
        4 => (pick(), select(&GROUPS[..])).prop_map(|(user, groups)| ScenarioStep::Groups { user, groups }),
        2 => (app(), select(&GROUPS[..3])).prop_map(|(app, groups)| ScenarioStep::AppGroups { app, groups }),
        6 => (pick(), pick(), mostly()).prop_map(|(member, user, invites)| ScenarioStep::HelpDesk { member, user, invites }),
        5 => (pick(), pick(), select(&["staff", DESK, ROOT][..]), yes()).prop_map(|(member, user, group, joins)| ScenarioStep::Administer { member, user, group, joins }),
        1 => pick().prop_map(|without| ScenarioStep::Import { without }),
        1 => Just(ScenarioStep::NewKey),
        1 => Just(ScenarioStep::Backup),
        1 => Just(ScenarioStep::Restore),
        6 => select(waits.to_vec()).prop_map(ScenarioStep::Wait),
        3 => Just(ScenarioStep::Sweep),
        1 => Just(ScenarioStep::OtherVerifier),
        1 => Just(ScenarioStep::Crash),
    ];
    prop::collection::vec(step, 1..100)
}

/// PostgreSQL takes several times as long for each list.
fn cases() -> u32 {
    let usual = if sql::harness::is_postgres_run() {
        12
    } else {
        48
    };
    usual * std::env::var_os("DTA_TEST_LONG").map_or(1, |_| 100)
}

mod slow {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: cases(), failure_persistence: None, max_shrink_iters: 600, ..ProptestConfig::default() })]

        #[test]
        fn whatever_was_made_works_exactly_if_the_model_says_so(steps in steps()) {
            let mut run = ModelComparison::new();
            for step in &steps {
                run.take(step);
                run.compare(step);
            }
        }
    }
}

/// What somebody holds of a grant.
struct HeldCredential {
    grant: usize,
    /// The grant's stage when this was made.
    stage: u32,
    expires: Seconds,
    kind: HeldCredentialKind,
}

#[derive(Clone)]
enum HeldCredentialKind {
    Approval(UnfetchedCode),
    Code(String),
    DeviceCode(String),
    Tokens(Value),
    Password(SecretText),
    Invitation(SecretText),
}

/// The real login and the model, side by side.
struct ModelComparison {
    world: LoginFixture,
    model: AccessModel,
    users: Vec<UserId>,
    phones: Vec<TestPhone>,
    /// One for each of the model's sessions.
    cookies: Vec<BrowserCookies>,
    /// The cookie that each browser has.
    browsers: [Option<usize>; 3],
    credentials: Vec<HeldCredential>,
    /// The tokens of services, each with its application and its end.
    services: Vec<(Value, usize, Seconds)>,
    /// With the device, the number of the try, whether its PIN is right, and whether it was the device's last.
    counted: Vec<(CountedPinAnswer, usize, usize, bool, bool)>,
    backup: Option<(Vec<u8>, AccessModel)>,
    other_verifier: Option<(LoginDatabase, tempfile::TempDir)>,
    numbers: std::ops::RangeFrom<usize>,
}

impl RecentIndex {
    fn among<T>(self, all: impl IntoIterator<Item = T>) -> Option<T> {
        let mut all = Vec::from_iter(all);
        let at = all.len().checked_sub(1)?.checked_sub(self.0 % all.len())?;
        Some(all.swap_remove(at))
    }
}

impl ModelComparison {
    fn new() -> Self {
        let mut fixture = full_instance();
        enable_apis(&mut fixture);
        for id in &APPS[..2] {
            fixture.change_app(id, |api| api.api_scopes = vec![SCOPE.to_owned()]);
        }
        let mut run = Self {
            model: AccessModel {
                now: fixture.now.get(),
                ..AccessModel::default()
            },
            world: fixture,
            users: Vec::new(),
            phones: Vec::new(),
            cookies: Vec::new(),
            browsers: [None; 3],
            credentials: Vec::new(),
            services: Vec::new(),
            counted: Vec::new(),
            backup: None,
            other_verifier: None,
            numbers: 0..,
        };
        for groups in [GROUPS[5], GROUPS[1], GROUPS[2]] {
            run.add_user(groups);
        }
        run.take(&ScenarioStep::Rule {
            app: 0,
            rule: Some(Some("staff")),
        });
        (0..3).for_each(|number| run.sign_in(number, number));
        run
    }

    /// A step that finds nothing to work on does nothing.
    fn take(&mut self, step: &ScenarioStep) -> Option<()> {
        match *step {
            ScenarioStep::Invite { user } => {
                let user = self.user(user)?;
                let made = self.world.login().invite(self.users[user], HOUR, false);
                let made = expect(made, self.model.is_enabled(user))?;
                self.invited(user, None, &made.url, made.expires);
            }
            ScenarioStep::AddDevice { device } => {
                self.code_for_another(self.device(device)?, PinPurpose::AddDevice);
            }
            ScenarioStep::Enrol { invitation } => {
                let thing = self.thing(invitation, |kind| {
                    matches!(kind, HeldCredentialKind::Invitation(_))
                })?;
                self.enrol(thing);
            }
            ScenarioStep::SignIn { device, browser } => {
                self.sign_in(self.device(device)?, browser.0 % 3)
            }
            ScenarioStep::CloseBrowser { browser } => self.browsers[browser.0 % 3] = None,
            ScenarioStep::WrongPin { device } => {
                self.count(self.device(device)?, false)?;
                self.conclude(self.counted.len() - 1);
            }
            ScenarioStep::Count { device, is_right } => {
                self.count(self.device(device)?, is_right)?
            }
            ScenarioStep::Conclude { counted } => {
                self.conclude(counted.among(0..self.counted.len())?)
            }
            ScenarioStep::Code {
                browser,
                app,
                is_offline,
                is_for_the_api,
                goes_on,
            } => {
                let code = self.code(
                    self.browsers[browser.0 % 3]?,
                    app,
                    is_offline,
                    is_for_the_api,
                )?;
                goes_on.then(|| self.present(code));
            }
            ScenarioStep::Approve {
                device,
                app,
                signs,
                goes_on,
            } => {
                let approval = self.approve(self.device(device)?, app, signs)?;
                goes_on.then(|| self.present(approval).and_then(|code| self.present(code)));
            }
            ScenarioStep::Terminal {
                device,
                app,
                is_offline,
                goes_on,
            } => {
                let code = self.terminal(self.device(device)?, app, is_offline)?;
                goes_on.then(|| self.present(code));
            }
            ScenarioStep::Password { device, app } => self.password(self.device(device)?, app)?,
            ScenarioStep::Present { thing } => {
                let is_once = |kind: &HeldCredentialKind| {
                    matches!(
                        kind,
                        HeldCredentialKind::Approval(_)
                            | HeldCredentialKind::Code(_)
                            | HeldCredentialKind::DeviceCode(_)
                            | HeldCredentialKind::Password(_)
                    )
                };
                self.present(self.thing(thing, is_once)?);
            }
            ScenarioStep::Refresh {
                tokens,
                times,
                at_api,
            } => {
                let has_chain = |kind: &HeldCredentialKind| matches!(kind, HeldCredentialKind::Tokens(tokens) if tokens["refresh_token"].is_string());
                let thing = self.thing(tokens, has_chain)?;
                for _ in 0..times {
                    self.refresh(thing, at_api);
                }
            }
            ScenarioStep::Service { app } => {
                let tokens = self
                    .world
                    .login()
                    .request_service_token(APPS[app], &[("scope", SCOPE)])
                    .unwrap();
                let is_allowed = self
                    .model
                    .allows_the_scope(app, self.model.service_groups[app]);
                assert_eq!(has_the_scope(&tokens), is_allowed);
                self.services
                    .push((tokens, app, self.model.now + 5 * MINUTE));
            }
            ScenarioStep::Rule { app, rule } => {
                let rules = rule.map(|group| allowed(&resource_of(APPS[1 - app]), SCOPE, group));
                self.world
                    .change_app(APPS[app], |app| app.allowed_scopes = Vec::from_iter(rules));
                self.model.rules[app] = rule;
            }
            ScenarioStep::ServiceGroups { app, groups } => {
                let named = groups.iter().map(|group| (*group).to_owned());
                self.world
                    .change_app(APPS[app], |app| app.service_groups = named.collect());
                self.model.service_groups[app] = groups;
            }
            ScenarioStep::EndSession {
                tokens,
                of_the_browser,
            } => self.end_session(tokens, of_the_browser)?,
            ScenarioStep::NewSecret { app } => {
                let hash = base::sha256(SecretText::random_long().0.as_bytes());
                self.world
                    .change_app(APPS[app], |app| app.secret_sha256 = Some(hash));
                let own = self.services.iter_mut().filter(|(_, of, _)| *of == app);
                own.for_each(|(_, _, end)| *end = 0);
            }
            ScenarioStep::RevokeToken { tokens } => {
                let (thing, tokens) = self.tokens(tokens)?;
                let token = tokens["refresh_token"]
                    .as_str()
                    .unwrap_or(text(&tokens["access_token"]));
                let grant = self.credentials[thing].grant;
                let asked = form(&[("token", token)]);
                let id = self.app_of(grant);
                self.world
                    .login()
                    .revoke_token(app(id, &self.world), &asked)
                    .unwrap();
                // A refresh token names its chain until the chain's time is over.
                let is_known = self.model.now < self.model.grants[grant].began + 30 * DAY;
                self.model.grants[grant].has_ended |= is_known;
            }
            ScenarioStep::SignOut {
                browser,
                is_asked_to,
            } => self.sign_out(self.browsers[browser.0 % 3]?, is_asked_to),
            ScenarioStep::LogOutByHint { tokens, browser } => {
                let (thing, tokens) = self.tokens(tokens)?;
                let cookie = browser.and_then(|browser| self.browsers[browser.0 % 3]);
                let browser = cookie
                    .map(|cookie| self.cookies[cookie].clone())
                    .unwrap_or_default();
                if let Some(cookie) = cookie
                    && self.model.sessions[cookie].sid == sid_of(&tokens)
                {
                    let is_named = self.is_named(cookie);
                    self.model.sign_out(cookie, is_named);
                }
                self.world
                    .log_out(&browser, &[("id_token_hint", text(&tokens["id_token"]))])
                    .unwrap();
                let grant = self.credentials[thing].grant;
                match self.model.grants[grant].session {
                    Some(sid) => self.model.log_out(sid),
                    None => self.model.grants[grant].has_ended = true,
                }
            }
            ScenarioStep::ChangePin { device } => {
                let old = self.device(device)?;
                let code = self.code_for_another(old, PinPurpose::AddDevice)?;
                let new = self.enrol(code)?;
                self.remove(old, new, false);
            }
            ScenarioStep::Move { device } => self.move_on(self.device(device)?)?,
            ScenarioStep::Remove { device, at, lost } => {
                let device = self.device(device)?;
                let is_own = |other: &usize| {
                    self.model.devices[*other].user == self.model.devices[device].user
                };
                self.remove(device, at.among(self.known_devices().filter(is_own))?, lost);
            }
            ScenarioStep::Revoke { device, lost } => {
                let device = self.device(device)?;
                let login = self.world.login();
                let name = &self.phones[device].name;
                let ending = if lost {
                    DeviceEndReason::Lost
                } else {
                    DeviceEndReason::Replaced
                };
                let user = login.store.user(name.user()).unwrap();
                login
                    .revoke(&user, &[name.id().to_string()], ending)
                    .unwrap();
                match lost {
                    true => self.model.revoke_line(device, None),
                    false => self.model.remove_device(device),
                }
            }
            ScenarioStep::List { device, is_named } => self.list(self.device(device)?, is_named),
            ScenarioStep::Disable { user } => {
                let user = self.user(user)?;
                self.world.login().disable_user(self.users[user]).unwrap();
                self.model.disable(user, false);
            }
            ScenarioStep::Enable { user } => {
                let user = self.user(user)?;
                self.world.login().enable_user(self.users[user]).unwrap();
                self.model.enable(user);
            }
            ScenarioStep::Rename { user } => {
                let user = self.user(user)?;
                let name = self.new_name();
                self.world
                    .login()
                    .update_user(self.users[user], &UserUpdate::named(&name))
                    .unwrap();
            }
            ScenarioStep::Replace { user } => {
                let user = self.user(user)?;
                let login = self.world.login();
                login
                    .confirm_revocations(&Vec::from_iter(
                        self.phones.iter().map(|phone| phone.name.id()),
                    ))
                    .unwrap();
                login.remove_user(self.users[user]).unwrap();
                drop(login);
                self.model.remove(user);
                self.add_user(GROUPS[1]);
            }
            ScenarioStep::Groups { user, groups } => {
                let user = self.user(user)?;
                self.world.set_groups(self.users[user], groups);
                self.model.users[user].groups = groups.to_vec();
                self.model.follow_groups();
            }
            ScenarioStep::AppGroups { app, groups } => {
                let named = groups.iter().map(|group| (*group).to_owned());
                self.world
                    .change_app(APPS[app], |app| app.groups = named.collect());
                self.model.apps[app] = groups.to_vec();
                self.model.follow_groups();
            }
            ScenarioStep::HelpDesk {
                member,
                user,
                invites,
            } => self.help(member, self.user(user)?, invites)?,
            ScenarioStep::Administer {
                member,
                user,
                group,
                joins,
            } => self.administer(member, self.user(user)?, group, joins)?,
            ScenarioStep::Import { without } => self.import(self.user(without)?),
            ScenarioStep::NewKey if self.model.old_key_until.is_none() => {
                self.world.rotate();
                self.model.old_key_until = Some(self.model.now + 2 * DAY);
                self.model
                    .devices
                    .iter_mut()
                    .for_each(|device| device.has_old_key = true);
            }
            ScenarioStep::NewKey => {}
            ScenarioStep::Backup => self.backup = Some((self.world.backup(), self.model.clone())),
            ScenarioStep::Restore => {
                let (bytes, then) = self.backup.take()?;
                self.other_verifier = None;
                let restrictions = crate::NewerRestrictions::Discard;
                (self
                    .world
                    .restore_with(&bytes, BackupTrust::Macs, restrictions))
                .unwrap();
                self.model.restore(&then);
                self.crash();
            }
            ScenarioStep::Wait(seconds) => {
                self.world.advance_clock(seconds);
                self.model.now += seconds;
            }
            ScenarioStep::Sweep => self.world.login().sweep().unwrap(),
            ScenarioStep::OtherVerifier if self.world.postgres.is_some() => {
                let (other, directory) = self
                    .other_verifier
                    .take()
                    .unwrap_or_else(|| self.world.second_verifier());
                let first = self.world.store.replace(other)?;
                let directory = std::mem::replace(&mut self.world.directory, directory);
                self.other_verifier = Some((first, directory));
            }
            ScenarioStep::OtherVerifier | ScenarioStep::Crash => self.crash(),
        }
        Some(())
    }

    // --- What works

    fn compare(&self, after: &ScenarioStep) {
        let login = &self.world.login();
        let works = |ask: &dyn Fn() -> Result<()>| match login.dry_run(ask) {
            Err(error) if error.is_failure() => panic!("{error}"),
            outcome => outcome.is_ok(),
        };
        for (number, cookie) in self.cookies.iter().enumerate() {
            let is_in = login.account(cookie).unwrap().is_some();
            assert_eq!(
                is_in,
                self.model.is_session_valid(number),
                "cookie {number} after {after:?}"
            );
        }
        for (tokens, app, end) in &self.services {
            let active = [*app, 1 - app].map(|at| login.is_active(APPS[at], tokens));
            assert_eq!(
                active,
                [false, self.model.now < *end],
                "a service's token after {after:?}"
            );
            let told = login
                .introspect_as(APPS[1 - app], &tokens["access_token"])
                .unwrap();
            let groups = self.model.service_groups[*app];
            let keeps_the_scope =
                has_the_scope(tokens) && self.model.allows_the_scope(*app, groups);
            assert_eq!(has_the_scope(&told), active[1] && keeps_the_scope);
            assert_eq!(
                told["groups"].as_array().map_or(0, Vec::len),
                if active[1] { groups.len() } else { 0 }
            );
        }
        for (number, thing) in self.credentials.iter().enumerate() {
            let is_good = works(&|| self.ask(login, thing).map(drop));
            let is_for_an_api =
                matches!(&thing.kind, HeldCredentialKind::Tokens(tokens) if is_a_jwt(tokens));
            let holds = self.holds(thing) && !is_for_an_api;
            assert_eq!(is_good, holds, "thing {number} after {after:?}");
            if let HeldCredentialKind::Tokens(tokens) = &thing.kind {
                let ModelGrant { user, app, .. } = self.model.grants[thing.grant];
                let own = app.unwrap();
                let api = 1 - app.unwrap();
                let at_api = is_for_an_api && self.holds(thing) && self.model.may_enter(user, api);
                let active = [own, api].map(|at| login.is_active(APPS[at], tokens));
                assert_eq!(
                    active,
                    [holds, at_api],
                    "introspection of thing {number} after {after:?}"
                );
                let told = login
                    .introspect_as(APPS[api], &tokens["access_token"])
                    .unwrap();
                let is_allowed = self
                    .model
                    .allows_the_scope(own, &self.model.users[user].groups);
                assert_eq!(
                    has_the_scope(&told),
                    at_api && has_the_scope(tokens) && is_allowed
                );
            }
            if let HeldCredentialKind::Tokens(tokens) = &thing.kind
                && tokens["refresh_token"].is_string()
            {
                let is_good = works(&|| {
                    login
                        .request_refresh(self.app_of(thing.grant), tokens, "")
                        .map(drop)
                });
                let holds = self.model.can_refresh(thing.grant, thing.stage)
                    && self.reaches_its_api(thing.grant);
                assert_eq!(
                    is_good, holds,
                    "the refresh token of thing {number} after {after:?}"
                );
            }
        }
    }

    fn holds(&self, thing: &HeldCredential) -> bool {
        // A token for an API outlasts a refresh.
        let is_current = match &thing.kind {
            HeldCredentialKind::Tokens(tokens) if is_a_jwt(tokens) => true,
            _ => {
                self.model.grants[thing.grant].stage == thing.stage
                    && self.reaches_its_api(thing.grant)
            }
        };
        self.model.is_grant_valid(thing.grant) && is_current && self.model.now < thing.expires
    }

    fn may_have_the_scope(&self, device: usize, app: usize) -> bool {
        let user = &self.model.users[self.model.devices[device].user];
        self.model.allows_the_scope(app, &user.groups)
    }

    fn reaches_its_api(&self, number: usize) -> bool {
        let grant = &self.model.grants[number];
        !grant.is_for_the_api || self.model.may_enter(grant.user, 1 - grant.app.unwrap())
    }

    /// Presents a thing as its holder would, and returns what it buys.
    fn ask(
        &self,
        login: &LoginContext<'_>,
        thing: &HeldCredential,
    ) -> Result<Option<HeldCredentialKind>> {
        let id = || self.app_of(thing.grant);
        match &thing.kind {
            HeldCredentialKind::Approval(approved) => {
                approved.code(login).map(HeldCredentialKind::Code).map(Some)
            }
            HeldCredentialKind::Code(code) => login
                .exchange_code_as(id(), code)
                .map(HeldCredentialKind::Tokens)
                .map(Some),
            HeldCredentialKind::DeviceCode(code) => login
                .exchange_device_code_as(id(), code)
                .map(HeldCredentialKind::Tokens)
                .map(Some),
            HeldCredentialKind::Tokens(tokens) => login.claims_for(tokens).map(|_| None),
            HeldCredentialKind::Invitation(code) => login.read_invitation(code).map(|_| None),
            HeldCredentialKind::Password(password) => {
                let user = login
                    .store
                    .user(self.users[self.model.grants[thing.grant].user])?;
                let redeemed = login.redeem_password(app(id(), &self.world), &user.name, password);
                redeemed.map(|()| None)
            }
        }
    }

    // --- The longer steps

    /// Returns the thing that it has bought.
    fn present(&mut self, number: usize) -> Option<usize> {
        let thing = &self.credentials[number];
        // A device code that a crash has voided names no grant any more.
        let is_code = matches!(
            thing.kind,
            HeldCredentialKind::Code(_) | HeldCredentialKind::DeviceCode(_)
        ) && thing.expires != 0;
        let grant = thing.grant;
        let bought = expect(self.ask(&self.world.login(), thing), self.holds(thing));
        // A code that fails has been copied. A password is used up.
        self.model.grants[grant].has_ended |= bought.as_ref().map_or(is_code, Option::is_none);
        let bought = bought??;
        let lifetime = match &bought {
            HeldCredentialKind::Tokens(tokens) if is_a_jwt(tokens) => 5 * MINUTE,
            HeldCredentialKind::Tokens(_) => HOUR,
            _ => MINUTE,
        };
        Some(self.advance(grant, lifetime, bought))
    }

    fn refresh(&mut self, number: usize, at_api: bool) -> Option<()> {
        let HeldCredential {
            grant,
            stage,
            kind: HeldCredentialKind::Tokens(ref tokens),
            ..
        } = self.credentials[number]
        else {
            return None;
        };
        let user = self.model.grants[grant].user;
        let api = 1 - self.model.grants[grant].app?;
        let resource = match at_api {
            true => resource_of(APPS[api]),
            false => String::new(),
        };
        let renewed = self
            .world
            .login()
            .request_refresh_for(self.app_of(grant), tokens, &resource);
        let at_api = at_api || self.model.grants[grant].is_for_the_api;
        if at_api && !self.model.may_enter(user, api) {
            return expect(renewed, false).map(drop);
        }
        let Some(renewed) = expect(renewed, self.model.can_refresh(grant, stage)) else {
            self.model.grants[grant].has_ended |= self.model.is_chain_valid(grant);
            return None;
        };
        if stage == self.model.grants[grant].stage {
            assert_eq!(is_a_jwt(&renewed), at_api);
            let lifetime = if at_api { 5 * MINUTE } else { HOUR };
            self.advance(grant, lifetime, HeldCredentialKind::Tokens(renewed));
            return Some(());
        }
        let HeldCredentialKind::Tokens(first) = &self
            .credentials
            .iter()
            .rfind(|thing| thing.grant == grant)?
            .kind
        else {
            return None;
        };
        assert_eq!(first["refresh_token"], renewed["refresh_token"]);
        if !at_api && !is_a_jwt(first) {
            assert_eq!(first["access_token"], renewed["access_token"]);
        }
        Some(())
    }

    fn sign_in(&mut self, device: usize, browser: usize) {
        let before = self.browsers[browser];
        let mut cookies = before
            .map(|cookie| self.cookies[cookie].clone())
            .unwrap_or_default();
        let left = before.filter(|cookie| self.is_named(*cookie));
        let signed_in = self.world.sign_in_at(&mut cookies, &self.phones[device]);
        if self.typed(device, signed_in, true).is_none() {
            return;
        }
        let sid = self
            .world
            .login()
            .cookie_session(&cookies)
            .unwrap()
            .unwrap()
            .sid;
        let now = self.model.now;
        match left.map(|cookie| self.model.sessions[cookie].clone()) {
            Some(old) if old.device == device => assert_eq!(old.sid, sid),
            Some(old) => self.model.log_out(old.sid),
            None => assert!(self.model.sessions.iter().all(|old| old.sid != sid)),
        }
        self.model.end_cookies(|session| session.sid == sid);
        self.model.sessions.push(model::ModelSession {
            sid,
            device,
            began: now,
            idle_until: now + HOUR,
            has_ended: false,
        });
        self.browsers[browser] = Some(self.cookies.len());
        self.cookies.push(cookies);
    }

    /// Whether the login still knows this cookie's session. It must while anything of it works, and must not once it has
    /// ended. In between it depends on the sweep.
    fn is_named(&self, cookie: usize) -> bool {
        let session = &self.model.sessions[cookie];
        let is_named = self
            .world
            .login()
            .cookie_session(&self.cookies[cookie])
            .unwrap()
            .is_some();
        let is_left = |thing: &HeldCredential| {
            let grant = &self.model.grants[thing.grant];
            grant.session == Some(session.sid) && !grant.is_offline && self.holds(thing)
        };
        match session.has_ended {
            true => assert!(!is_named),
            false => assert!(
                is_named
                    || !(self.model.is_unexpired(session) || self.credentials.iter().any(is_left))
            ),
        }
        is_named
    }

    /// By the page's button, or after `/logout` without a hint has asked.
    fn sign_out(&mut self, cookie: usize, is_asked_to: bool) {
        let browser = &self.cookies[cookie];
        let is_named = self.is_named(cookie);
        let asks = || {
            self.world
                .log_out(browser, &[])
                .unwrap()
                .contains("#logout=")
        };
        if !is_asked_to || asks() {
            self.world.login().sign_out(browser).unwrap();
            self.model.sign_out(cookie, is_named);
        }
        self.model.log_out(self.model.sessions[cookie].sid);
    }

    fn end_session(&mut self, tokens: RecentIndex, of_the_browser: bool) -> Option<()> {
        let (thing, tokens) = self.tokens(tokens)?;
        let number = self.credentials[thing].grant;
        let login = self.world.login();
        let ModelGrant {
            user,
            app,
            session,
            device,
            ..
        } = self.model.grants[number];
        let client = (!of_the_browser).then(|| self.app_of(number));
        let id = crate::cluster_members::digest(&(sid_of(&tokens), client));
        let listed = login.sessions(self.users[user]).unwrap();
        let is_apart = listed
            .iter()
            .any(|one| one.id == id && one.kind == SessionKind::Terminal);
        let has_ended = login.end_one_session(self.users[user], &id).is_ok();
        drop(login);
        if of_the_browser {
            let is_awake = |one: &model::ModelSession| {
                Some(one.sid) == session && self.model.is_unexpired(one)
            };
            let own = (0..self.cookies.len())
                .filter(|one| Some(self.model.sessions[*one].sid) == session);
            assert!(has_ended || !own.clone().any(|one| self.model.is_session_valid(one)));
            assert!(!has_ended || self.model.sessions.iter().any(is_awake));
            if has_ended {
                self.model
                    .log_out_browser(device.unwrap(), crate::Seconds::MAX);
            }
        } else if is_apart {
            assert!(has_ended && self.model.grants[number].is_terminal);
            self.model.grants[number].has_ended = true;
        } else if has_ended {
            // The entry stands for all that this device has at the application, except its terminals and its password.
            // The screens that it has signed in have one entry, and its own browser has another.
            let others = self
                .credentials
                .iter()
                .filter(|other| !matches!(other.kind, HeldCredentialKind::Password(_)));
            for other in others {
                let grant = &mut self.model.grants[other.grant];
                grant.has_ended |= (grant.device, grant.app) == (device, app)
                    && !grant.is_terminal
                    && grant.session.is_some() == session.is_some();
            }
        } else {
            assert!(
                !self.holds(&self.credentials[thing]),
                "a session that works is not listed"
            );
        }
        Some(())
    }

    fn code(
        &mut self,
        cookie: usize,
        app: usize,
        is_offline: bool,
        is_for_the_api: bool,
    ) -> Option<usize> {
        let offline = if is_offline { "offline_access" } else { "" };
        self.world.settings.apps[app].default_resource =
            is_for_the_api.then(|| resource_of(APPS[1 - app]));
        let code = (self.world).silent_code(
            &self.cookies[cookie],
            APPS[app],
            &format!("openid {SCOPE} {offline}"),
        );
        self.world.settings.apps[app].default_resource = None;
        let holds = self.model.is_session_valid(cookie);
        let session = self.model.sessions[cookie].clone();
        let grant = ModelGrant {
            session: Some(session.sid),
            began: session.began,
            is_for_the_api,
            has_the_scope: self.may_have_the_scope(session.device, app),
            ..self.grant(session.device, app)
        };
        assert_eq!(
            code.is_some(),
            holds && self.model.may_enter(grant.user, app)
        );
        if holds {
            self.model.sessions[cookie].idle_until = self.model.now + HOUR;
        }
        Some(self.made(grant, MINUTE, HeldCredentialKind::Code(code?)))
    }

    fn approve(&mut self, device: usize, app: usize, signs: bool) -> Option<usize> {
        let phone = &self.phones[device];
        let grant = self.grant(device, app);
        let approved = match signs {
            true => self.world.sign(phone, APPS[app]),
            false => self.world.approve_a_screen(phone, APPS[app]),
        };
        let approved = self.typed(device, approved, self.model.may_enter(grant.user, app))?;
        Some(self.made(grant, 10 * MINUTE, HeldCredentialKind::Approval(approved)))
    }

    fn terminal(&mut self, device: usize, app: usize, is_offline: bool) -> Option<usize> {
        let offline = if is_offline { "offline_access" } else { "" };
        let scope = &format!("{SCOPE} {offline}");
        let grant = ModelGrant {
            is_terminal: true,
            has_the_scope: self.may_have_the_scope(device, app),
            ..self.grant(device, app)
        };
        let code = self
            .world
            .approve_a_terminal(&self.phones[device], APPS[app], scope);
        let code = self.typed(device, code, self.model.may_enter(grant.user, app))?;
        Some(self.made(grant, MINUTE, HeldCredentialKind::DeviceCode(code)))
    }

    fn password(&mut self, device: usize, app: usize) -> Option<()> {
        let password = self.world.password(&self.phones[device], APPS[app]);
        let grant = ModelGrant {
            is_password: true,
            ..self.grant(device, app)
        };
        let password = self.typed(device, password, self.model.may_enter(grant.user, app))?;
        self.model
            .end_grants(|grant| grant.is_password && grant.device == Some(device));
        self.made(grant, 5 * MINUTE, HeldCredentialKind::Password(password));
        Some(())
    }

    fn code_for_another(&mut self, device: usize, purpose: PinPurpose) -> Option<usize> {
        let finished = self
            .world
            .type_pin(&self.phones[device], RIGHT_PIN, purpose);
        let code = self.typed(device, finished, true)?.accepted.code?;
        self.model
            .end_grants(|grant| grant.is_invitation && grant.device == Some(device));
        let grant = ModelGrant {
            app: None,
            is_invitation: true,
            ..self.grant(device, 0)
        };
        Some(self.made(grant, 5 * MINUTE, HeldCredentialKind::Invitation(code)))
    }

    /// Returns the new device.
    fn enrol(&mut self, number: usize) -> Option<usize> {
        let HeldCredential {
            grant,
            kind: HeldCredentialKind::Invitation(ref code),
            ..
        } = self.credentials[number]
        else {
            return None;
        };
        let user = self.model.grants[grant].user;
        let phone = expect(
            self.world.claim_as(self.users[user], code),
            self.holds(&self.credentials[number]),
        )?;
        self.world.sign_in(&phone);
        self.model.grants[grant].has_ended = true;
        self.model.devices.push(model::ModelDevice {
            user,
            parent: (self.model.grants[grant].device).or(self.model.grants[grant].made_on),
            ..model::ModelDevice::default()
        });
        self.phones.push(phone);
        Some(self.phones.len() - 1)
    }

    fn move_on(&mut self, old: usize) -> Option<()> {
        let device = &self.model.devices[old];
        let purpose = match (device.has_old_key, device.before) {
            (true, _) => PinPurpose::Move,
            (false, None) => PinPurpose::Renew,
            (false, Some(_)) => return None,
        };
        let code = self.code_for_another(old, purpose)?;
        let new = self.enrol(code)?;
        self.model.devices[new].attempts = std::mem::take(&mut self.model.devices[old].attempts);
        self.model.remove_device(old);
        self.model.devices[new].before = Some(old);
        // The page then removes the device that it was.
        self.remove(old, new, false);
        Some(())
    }

    fn remove(&mut self, device: usize, at: usize, lost: bool) {
        let devices = vec![self.phones[device].name.id()];
        let removed = self.world.type_pin(
            &self.phones[at],
            RIGHT_PIN,
            PinPurpose::Remove {
                devices,
                lost,
                keep: Vec::new(),
            },
        );
        let mut past = std::iter::successors(self.model.devices[at].before, |one| {
            self.model.devices[*one].before
        });
        let is_own_past = past.any(|one| one == device);
        match self.typed(at, removed, true) {
            Some(_) if lost => self.model.revoke_line(device, Some(at)),
            Some(_) if !is_own_past => self.model.remove_device(device),
            _ => {}
        }
    }

    fn list(&mut self, device: usize, is_named: bool) {
        match is_named {
            true => self.model.mark_listed(device),
            false => self.model.devices[device].is_listed = false,
        }
        let settings = &self.world.settings;
        let has_old_key = self.model.devices[device].has_old_key;
        let previous = settings.previous.as_ref().filter(|_| has_old_key);
        let master = previous.map_or(&settings.master, |previous| &previous.master);
        let listed = self
            .known_devices()
            .filter(|one| self.model.devices[*one].is_listed);
        let listed = Vec::from_iter(listed.map(|one| self.phones[one].name.id()));
        self.world
            .login()
            .apply_revocation_list(
                master,
                "one",
                &listed,
                RevocationListExtent::Complete(Seconds::MAX),
            )
            .unwrap();
    }

    /// Somebody, if possible a member, opens the console. Returns their device and their token.
    fn open_console(&mut self, member: RecentIndex) -> Option<(usize, SecretText)> {
        let is_members = |one: &usize| {
            let groups = &self.model.users[self.model.devices[*one].user].groups;
            groups.contains(&DESK) || groups.contains(&ROOT)
        };
        let of_members = self
            .known_devices()
            .filter(is_members)
            .filter(|_| member.0 != 5);
        let device = member.among(of_members).or(self.device(member))?;
        let signed_in = self
            .world
            .type_pin(&self.phones[device], RIGHT_PIN, SIGN_IN);
        let session = self.typed(device, signed_in, true)?.session;
        let token = self.world.console_token(&BrowserCookies {
            session,
            ..BrowserCookies::default()
        });
        Some((device, token))
    }

    /// The tests of stolen devices check when that is so.
    fn needs_review(&self, device: usize) -> bool {
        let name = &self.phones[device].name;
        self.world
            .login()
            .needs_review(name.user(), name.id())
            .unwrap()
    }

    fn administer(
        &mut self,
        member: RecentIndex,
        user: usize,
        group: &'static str,
        joins: bool,
    ) -> Option<()> {
        let (device, token) = self.open_console(member)?;
        let member = self.model.devices[device].user;
        let may_grant = !self.needs_review(device);
        let user_request = match joins {
            true => AdminUserRequest::Join(group.to_owned()),
            false => AdminUserRequest::Leave(group.to_owned()),
        };
        let login = self.world.login();
        let id = self.users[user];
        let shown = login.store.find_user(id).unwrap();
        let seen = shown.map(|shown| login.provenance(&shown).unwrap().version);
        let done = login.administer_user(
            self.world.member_credentials(&token),
            id,
            &user_request,
            seen.as_deref(),
        );
        drop(login);
        let locks_out = member == user && group == ROOT && !joins;
        expect(
            done,
            may_grant && self.model.may_help(member, user, true) && !locks_out,
        )?;
        let groups = &mut self.model.users[user].groups;
        groups.retain(|one| *one != group);
        groups.extend(joins.then_some(group));
        self.model.follow_groups();
        Some(())
    }

    fn help(&mut self, member: RecentIndex, user: usize, invites: bool) -> Option<()> {
        let (device, token) = self.open_console(member)?;
        let member = self.model.devices[device].user;
        let may_grant = !self.needs_review(device);
        let change = if invites {
            HelpDeskChange::Invite { by_mail: false }
        } else {
            HelpDeskChange::Disable
        };
        let done = self.world.login().change_user_as_member(
            self.world.member_credentials(&token),
            self.users[user],
            &change,
        );
        let may = self
            .model
            .may_help(member, user, self.model.is_root(member))
            && if invites {
                may_grant && self.model.is_enabled(user)
            } else {
                member != user
            };
        match expect(done, may)? {
            Some(made) => self.invited(user, Some(device), &made.url, made.expires),
            None => self.model.disable(user, false),
        }
        Some(())
    }

    fn import(&mut self, without: usize) {
        let login = self.world.login();
        let listed = Vec::from_iter(self.known_users().filter(|user| *user != without));
        let named = |user: &usize| UserUpdate {
            stable_id: Some(user.to_string()),
            ..UserUpdate::named(&login.store.user(self.users[*user]).unwrap().name)
        };
        // An import enables a leaver only by a stable id.
        for user in self.known_users() {
            login.update_user(self.users[user], &named(&user)).unwrap();
        }
        let people = Vec::from_iter(listed.iter().map(named));
        let lease = login.begin_import("one").unwrap();
        let delivery = InvitationDelivery {
            life: HOUR,
            by_mail: false,
        };
        let list = crate::imports::ImportList {
            people: &people,
            force: true,
            ..Default::default()
        };
        let (_, invitations) = login.import(&lease, list, delivery).unwrap();
        login
            .confirm_handout(&lease)
            .and(login.release_lease(&lease))
            .unwrap();
        assert!(invitations.is_empty());
        if !self.model.users[without].is_disabled {
            self.model.disable(without, true);
        }
        for user in listed {
            if self.model.users[user].is_unlisted {
                self.model.enable(user);
            }
        }
    }

    fn count(&mut self, device: usize, is_right: bool) -> Option<()> {
        let answer = self.world.answer(
            &self.phones[device],
            if is_right { RIGHT_PIN } else { 1 },
            SIGN_IN,
        );
        let counted = answer.and_then(|answer| {
            self.world
                .login()
                .count_answer(&answer, &BrowserCookies::default())
        });
        let counted = expect(counted, self.model.attempts_left(device) > 0)?;
        let receipt = self.numbers.next()?;
        self.model.count_attempt(device, receipt);
        let is_last = self.model.devices[device].is_locked;
        self.counted
            .push((counted, device, receipt, is_right, is_last));
        Some(())
    }

    fn conclude(&mut self, number: usize) {
        let (counted, device, receipt, is_right, is_last) = self.counted.remove(number);
        if is_right {
            self.model.refund(device, receipt);
        } else if is_last {
            self.model.end_access_of(device);
        }
        expect(
            self.world.conclude(counted),
            is_right && self.model.may_log_in(device),
        );
    }

    /// A PIN that was counted stays wrong. On SQLite, what a browser or a terminal carries between two calls is void.
    fn crash(&mut self) {
        self.counted.clear();
        self.world.restart().unwrap();
        for thing in &mut self.credentials {
            if matches!(
                thing.kind,
                HeldCredentialKind::Approval(_) | HeldCredentialKind::DeviceCode(_)
            ) && self.world.postgres.is_none()
            {
                thing.expires = 0;
            }
        }
    }

    // --- The books

    /// The outcome of a right PIN for something that the user `may` have.
    fn typed<T>(&mut self, device: usize, outcome: Result<T>, may: bool) -> Option<T> {
        let got = expect(outcome, may && self.model.attempts_left(device) > 0)?;
        self.model.devices[device].wrong_in_a_row = 0;
        Some(got)
    }

    fn add_user(&mut self, groups: &[&'static str]) {
        let name = self.new_name();
        let phone = self.world.enrol_user(&name, groups);
        let user = self.users.len();
        self.users.push(phone.name.user());
        self.phones.push(phone);
        self.model.users.push(model::ModelUser {
            groups: groups.to_vec(),
            ..model::ModelUser::default()
        });
        self.model.devices.push(model::ModelDevice {
            user,
            ..model::ModelDevice::default()
        });
    }

    /// An invitation by an operator or a member replaces all others.
    fn invited(&mut self, user: usize, made_on: Option<usize>, url: &SecretText, expires: Seconds) {
        let member = made_on.map(|device| self.model.devices[device].user);
        self.model
            .end_grants(|grant| grant.is_invitation && grant.user == user);
        let grant = ModelGrant {
            user,
            member,
            made_on,
            is_by_root: member.is_some_and(|member| self.model.is_root(member)),
            is_invitation: true,
            ..ModelGrant::default()
        };
        self.made(
            grant,
            expires - self.model.now,
            HeldCredentialKind::Invitation(code_in(url)),
        );
    }

    fn grant(&self, device: usize, app: usize) -> ModelGrant {
        let user = self.model.devices[device].user;
        ModelGrant {
            user,
            device: Some(device),
            app: Some(app),
            began: self.model.now,
            ..ModelGrant::default()
        }
    }

    fn made(&mut self, grant: ModelGrant, lifetime: Seconds, kind: HeldCredentialKind) -> usize {
        self.model.grants.push(grant);
        self.advance(self.model.grants.len() - 1, lifetime, kind)
    }

    /// Takes the grant to its next stage, of which `kind` is the secret.
    fn advance(&mut self, number: usize, lifetime: Seconds, kind: HeldCredentialKind) -> usize {
        let ModelGrant { user, app, .. } = self.model.grants[number];
        let is_allowed = app.is_some_and(|app| {
            self.model
                .allows_the_scope(app, &self.model.users[user].groups)
        });
        let now = self.model.now;
        let grant = &mut self.model.grants[number];
        (grant.stage, grant.stage_since) = (grant.stage + 1, now);
        if let HeldCredentialKind::Tokens(tokens) = &kind {
            assert!(grant.session.is_none_or(|own| own == sid_of(tokens)));
            assert_eq!(
                has_the_scope(tokens),
                is_a_jwt(tokens) && grant.has_the_scope && is_allowed
            );
            assert_eq!(
                grant.session.is_some() || grant.is_terminal,
                tokens["refresh_token"].is_string()
            );
            // Until it has bought its tokens, a code ends with its session like any other.
            grant.is_offline = text(&tokens["scope"]).contains("offline_access");
        }
        self.credentials.push(HeldCredential {
            grant: number,
            stage: grant.stage,
            expires: now + lifetime,
            kind,
        });
        self.credentials.len() - 1
    }

    fn new_name(&mut self) -> String {
        format!("user{}", self.numbers.next().unwrap())
    }

    fn app_of(&self, grant: usize) -> &'static str {
        APPS[self.model.grants[grant].app.unwrap()]
    }

    fn known_users(&self) -> impl Iterator<Item = usize> {
        (0..self.users.len()).filter(|user| !self.model.users[*user].is_gone)
    }

    fn known_devices(&self) -> impl Iterator<Item = usize> {
        (0..self.phones.len())
            .filter(|device| self.model.devices[*device].state != ModelDeviceState::Gone)
    }

    fn user(&self, pick: RecentIndex) -> Option<usize> {
        pick.among(self.known_users())
    }

    fn device(&self, pick: RecentIndex) -> Option<usize> {
        pick.among(self.known_devices())
    }

    fn thing(
        &self,
        pick: RecentIndex,
        is_wanted: impl Fn(&HeldCredentialKind) -> bool,
    ) -> Option<usize> {
        pick.among(
            (0..self.credentials.len()).filter(|thing| is_wanted(&self.credentials[*thing].kind)),
        )
    }

    fn tokens(&self, pick: RecentIndex) -> Option<(usize, Value)> {
        let thing = self.thing(pick, |kind| matches!(kind, HeldCredentialKind::Tokens(_)))?;
        match &self.credentials[thing].kind {
            HeldCredentialKind::Tokens(tokens) => Some((thing, tokens.clone())),
            _ => None,
        }
    }
}

fn sid_of(tokens: &Value) -> SessionId {
    text(&jwt_part(text(&tokens["id_token"]), 1)["sid"])
        .parse()
        .unwrap()
}

/// For an answer of `/token` or `/introspect`.
fn has_the_scope(answer: &Value) -> bool {
    answer["scope"]
        .as_str()
        .is_some_and(|scopes| scopes.split(' ').any(|one| one == SCOPE))
}

fn is_a_jwt(tokens: &Value) -> bool {
    text(&tokens["access_token"]).contains('.')
}

/// The login agrees with the model on whether this succeeds, and does not fail.
#[track_caller]
fn expect<T>(outcome: Result<T>, succeeds: bool) -> Option<T> {
    match &outcome {
        Ok(_) => assert!(succeeds, "it has succeeded, and should not"),
        Err(error) => assert!(!succeeds && !error.is_failure(), "{error}"),
    }
    outcome.ok()
}
