//! Issues every session, code and token, and only for a value which proves that the checks in `gate` have passed.
//!
//! The store saves a grant, and the ID token keys sign, only for a [`Minted`] value. No other file can make one.

use std::ops::Deref;

use serde_json::{Value, json};

use super::{Admitted, Chain, Code, Flow, Invitable, Presented, Recognised, Service};
use crate::id_tokens::{Algorithm, Kind};
use crate::ids::{Maker, SessionId};
use crate::records::{Authorization, Grant, Session, SingleUse, Use, Via};
use crate::secrets::Label;
use crate::settings::{App, Settings};
use crate::store::{Codes, Sessions};
use crate::{DAY, Error, HOUR, Login, MINUTE, OAuth, Result, Seconds, Secret, budgets, random};

/// The one way to log in: a device's key and its PIN.
pub const ACR: &str = "urn:dta:pin";
pub(crate) const OFFLINE: &str = "offline_access";
/// The `amr` of a PIN that was typed on one device for another (RFC 8176).
const BY_TWO_CHANNELS: [&str; 4] = ["pin", "swk", "mfa", "mca"];

pub const LONGEST_INVITATION: Seconds = 30 * DAY;
/// The lifetime of a typed code.
pub(crate) const SHORT_LIFE: Seconds = 5 * MINUTE;
pub(crate) const TOKEN_LIFE: Seconds = HOUR;
/// For so long a refresh token gives the same answer again, unless its successor has been used.
pub(super) const RETRY_WITHIN: Seconds = MINUTE;
/// Nothing can recall a token from an API that checks it offline.
const API_TOKEN_LIFE: Seconds = 5 * MINUTE;
const CODE_LIFE: Seconds = MINUTE;
/// The screen has two minutes to confirm an approval, and the page then has ten to go on.
const APPROVAL_LIFE: Seconds = 12 * MINUTE;
/// How long after its last token an application is taken to have a session.
pub(crate) const VISIT_LIFE: Seconds = 90 * DAY;
/// In bytes. Encoded and signed, such a token still fits into the 64 KiB of a form to `/introspect`, `/revoke` or `/logout`.
const LONGEST_CLAIMS: usize = 46 << 10;

/// A grant, session, code or set of claims that this file has issued.
pub(crate) struct Minted<T>(T);

/// Claims that still need their signature. Signing takes long, so it comes after the transaction.
pub(crate) struct Unsigned {
    algorithm: Algorithm,
    kind: Kind,
    claims: Minted<Value>,
}

/// The response of `/token`, and its ID token.
pub(crate) struct Issued {
    answer: Value,
    id_token: Unsigned,
    grant: Minted<Grant>,
    api_token: Option<Unsigned>,
}

/// What an application can add to its invitation.
#[derive(Default)]
pub(crate) struct Extras {
    pub(crate) label: Option<String>,
    pub(crate) redirect: Option<String>,
}

impl<T> Deref for Minted<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl Unsigned {
    /// The login must not give out a token that it would refuse for its size.
    fn expect_to_fit(&self) -> Result<()> {
        let too_long = OAuth::InvalidScope.because(
            "the token's claims would exceed 46 KiB; leave out the scope groups, or have the operator set the application's \
             visible_groups or give it fewer claim rules",
        );
        let fits = self.claims.to_string().len() <= LONGEST_CLAIMS;
        fits.then_some(()).ok_or(too_long)
    }

    pub(crate) fn sign(self, settings: &Settings) -> Result<Secret> {
        let signed = settings
            .id_tokens
            .sign(self.algorithm, self.kind, &self.claims);
        signed.map(Secret)
    }
}

impl Issued {
    /// With an `api`, the answer has a JWT for that API in the place of the access token. If the request names `wanted`
    /// scopes, the JWT has no other scope of the API.
    pub(crate) fn for_audience(
        mut self,
        api: Option<Admitted<'_, '_>>,
        wanted: &[&str],
    ) -> Result<Self> {
        if self.grant.authorization.has_openid() {
            self.id_token.expect_to_fit()?;
        }

        let Some(api) = api else {
            return Ok(self);
        };
        api.expect(&[Flow::Api])?;

        let login = api.who().login();
        let grant = &self.grant;
        let client = login.settings.app(&grant.authorization.client);
        let (Some(client), Some(owner), true) =
            (client, &grant.token_hash, grant.device == api.device())
        else {
            return Err(mixed_up());
        };

        let own = grant.authorization.scopes_of_token();
        let resource = api.app().resource.as_deref().unwrap_or_default();
        let of_the_api = grant.authorization.scopes_at(resource).iter();
        let of_the_api =
            of_the_api.filter(|one| wanted.is_empty() || wanted.contains(&one.as_str()));
        let asked = Vec::from_iter(own.iter().chain(of_the_api).map(String::as_str));
        let claims = api
            .app()
            .claims_of_a_call(client, api.user(), grant, &asked);

        // The token's own scopes (RFC 8707, section 2.2), and the one that describes the refresh token.
        let scopes = claims["scope"].as_str().filter(|scopes| !scopes.is_empty());
        let scopes = scopes
            .into_iter()
            .chain(asked.contains(&OFFLINE).then_some(OFFLINE));
        self.answer["scope"] = json!(Vec::from_iter(scopes).join(" "));
        self.answer["expires_in"] = json!(API_TOKEN_LIFE);

        let id = format!("{owner}.{}.{}", random::<16>(), grant.hash);
        self.api_token = Some(api_token(login, api.app(), id, claims)?);
        Ok(self)
    }

    pub(crate) fn sign(mut self, settings: &Settings) -> Result<Value> {
        if let Some(token) = self.api_token {
            self.answer["access_token"] = json!(token.sign(settings)?);
        }
        if self.grant.authorization.has_openid() {
            self.answer["id_token"] = json!(self.id_token.sign(settings)?);
        }
        Ok(self.answer)
    }
}

impl Recognised<'_, '_> {
    /// A session at a browser, and its cookie. With a `sid`, it takes the place of that session, or continues what is
    /// left of it.
    pub(crate) fn session(&self, sid: Option<SessionId>) -> Result<(Secret, SessionId)> {
        let login = self.login();
        let user = self.user().id;
        let store = &login.store;
        let settings = login.settings;

        if let Some(sid) = sid {
            store.drop_cookie(user, sid)?;
        }
        for oldest in store.surplus_sessions(user, budgets::SESSIONS, self.counts())? {
            store.end_sessions(Sessions::One(user, oldest))?;
        }

        let sid = sid.unwrap_or_else(SessionId::of_a_browser);
        let cookie = login.new_cookie(user, sid, self.device().identity);
        store.save_session(&Minted(Session {
            hash: login.hash_of_cookie(&cookie),
            sid,
            user,
            device: self.device().identity,
            began: login.now,
            idle_until: login.now + settings.session_idle,
            expires: login.now + settings.session_life,
        }))?;
        Ok((cookie, sid))
    }

    /// A code to type, with which another device of this user enrols.
    pub(crate) fn enrolment_code(&self, purpose: Use) -> Result<Secret> {
        debug_assert!(matches!(purpose, Use::Enrol | Use::Move | Use::QuickCode));
        let label = (purpose == Use::Move).then(|| self.device().label.clone());
        self.short_code(purpose, label)
    }

    /// Remembers that the PIN was typed for something that is fetched later. The row belongs to the user and the device
    /// like any other, so it ends with them.
    pub(crate) fn approval(&self) -> Result<SessionId> {
        self.approval_at(String::new())
    }

    fn approval_at(&self, client: String) -> Result<SessionId> {
        let login = self.login();
        let sid = SessionId::of_its_own();
        let authorization = Authorization {
            client,
            ..Authorization::default()
        };
        let grant = Grant {
            expires: login.now + APPROVAL_LIFE,
            ..self.grant(login.hash_of_approval(sid), sid, authorization)
        };

        login
            .store
            .save_grant(&Minted(grant), budgets::OPEN_CODES, self.counts())?;
        Ok(sid)
    }

    fn grant(&self, hash: String, sid: SessionId, authorization: Authorization) -> Grant {
        let now = self.login().now;
        Grant {
            hash,
            token_hash: None,
            sid,
            user: self.user().id,
            device: self.device().identity,
            began: now,
            authorization,
            expires: now + CODE_LIFE,
            refresh_hash: None,
            token_until: None,
            offline: None,
        }
    }

    fn short_code(&self, purpose: Use, label: Option<String>) -> Result<Secret> {
        let login = self.login();
        let code = Secret::short();
        keep(
            login,
            SingleUse {
                hash: login.hash_of(&code, purpose),
                user: self.user().id,
                purpose,
                made_by: Maker::Device(self.device().identity),
                made_at: login.now,
                expires: login.now + SHORT_LIFE,
                label,
                redirect: None,
                device: None,
                attempts: 0,
                made_with: None,
            },
        )?;

        Ok(code)
    }
}

impl Admitted<'_, '_> {
    /// As [`Recognised::approval`]. It also ends when the user leaves the application's groups.
    pub(crate) fn approval(&self) -> Result<SessionId> {
        self.expect(&[Flow::Phone, Flow::Sign])?;
        self.who().approval_at(self.app().id.clone())
    }

    /// An authorization code of the session `sid`, whose PIN was typed at `began`.
    pub(crate) fn code(
        &self,
        authorization: Authorization,
        sid: SessionId,
        began: Seconds,
    ) -> Result<Secret> {
        let code = Secret::long();
        self.keep_code(&code, authorization, sid, began)?;
        Ok(code)
    }

    /// Makes a terminal's device code good for its tokens, in a session of its own.
    pub(crate) fn device_code(&self, code: &Secret, authorization: Authorization) -> Result<()> {
        self.expect(&[Flow::Terminal])?;
        let now = self.who().login().now;
        self.keep_code(code, authorization, SessionId::of_its_own(), now)
    }

    fn keep_code(
        &self,
        code: &Secret,
        mut authorization: Authorization,
        sid: SessionId,
        began: Seconds,
    ) -> Result<()> {
        self.expect(&[authorization.flow()])?;

        let login = self.who().login();
        authorization.client.clone_from(&self.app().id);
        self.bind_to_an_offer(&mut authorization);
        authorization.era = login.store.is_shared().then(|| login.era());

        let hash = login.settings.key.tag(Label::Code, &[&code.0]);
        let grant = Grant {
            began,
            ..self.who().grant(hash, sid, authorization)
        };
        login
            .store
            .save_grant(&Minted(grant), budgets::OPEN_CODES, self.who().counts())
    }

    /// Fixes the most that the grant can ever get: its offer, with only the scopes that this user is allowed now.
    fn bind_to_an_offer(&self, authorization: &mut Authorization) {
        let login = self.who().login();
        let app = self.app();
        let offer = authorization.offer.take();
        let mut offer = offer.unwrap_or_else(|| login.offer_to(app, authorization));

        for (resource, scopes) in &mut offer.scopes {
            let asked = Vec::from_iter(scopes.iter().map(String::as_str));
            let granted = |api| app.granted_at(api, &self.user().groups, &asked);
            *scopes = login
                .check_call(app, resource)
                .map(granted)
                .unwrap_or_default();
        }

        (authorization.offer, authorization.api_scopes) = (Some(offer), Vec::new());
    }

    /// Exchanges an authorization code for tokens.
    pub(crate) fn tokens(&self, code: Code) -> Result<Issued> {
        self.expect(&[code.flow()])?;
        let login = self.who().login();
        let Code(mut grant) = code;

        // A PIN that was typed for one code keeps nobody signed in, except at a terminal.
        let has_chain = matches!(grant.authorization.via, None | Some(Via::Terminal))
            && grant.authorization.covers_refreshes()
            && Flow::Refresh.is_on_at(self.app(), login);

        // A grant is kept for long, and a nonce or a signed text can have several KiB.
        let nonce = grant.authorization.nonce.take();
        let signed = grant
            .authorization
            .via
            .take_if(|via| matches!(via, Via::Signed(..)));

        let secrets = (Secret::long(), has_chain.then(Secret::long));
        let mut issued = self.issue(grant, secrets, login.now)?;

        let claims = &mut issued.id_token.claims.0;
        if let Some(Via::Signed(detail, signature)) = signed {
            issued.answer["authorization_details"] = json!([detail]);
            claims["authorization_details"] = json!([detail]);
            claims["device_signature"] = json!(signature);
        }
        if let Some(nonce) = nonce {
            claims["nonce"] = json!(nonce);
        }

        Ok(issued)
    }

    /// The successors of a refresh token, or `None` if it is spent. The new access token has only those of the chain's
    /// scopes that are `wanted`, unless none is named. The chain keeps them all (RFC 6749, section 6).
    pub(crate) fn refreshed(&self, chain: Chain, wanted: &[&str]) -> Result<Option<Issued>> {
        self.expect(&[Flow::Refresh])?;

        let login = self.who().login();
        let next = Secret::derived(&login.settings.key, Label::NextRefreshToken, &chain.token.0);
        let secrets = (chain.next_access_token(login), Some(next));
        let presented = chain.presented(login);
        let mut grant = chain.grant;

        // A chain that a verifier of 0.4.0 has begun keeps what its application has now.
        if grant.authorization.offer.is_none() {
            self.bind_to_an_offer(&mut grant.authorization);
        }

        let issued_at = match (presented, grant.token_until) {
            (Presented::Current, _) => {
                let granted = grant.authorization.scopes.iter();
                let kept =
                    granted.filter(|scope| *scope == "openid" || wanted.contains(&&***scope));
                grant.authorization.narrowed =
                    (!wanted.is_empty()).then(|| kept.cloned().collect());
                login.now
            }
            (Presented::Again, Some(until)) => until - TOKEN_LIFE,
            _ => return Ok(None),
        };

        self.issue(grant, secrets, issued_at).map(Some)
    }

    /// A one-time password for the application.
    pub(crate) fn password(&self) -> Result<Secret> {
        self.expect(&[Flow::Password])?;
        let application = Some(self.app().id.clone());
        self.who().short_code(Use::Password, application)
    }

    /// What MIRACL's client gets for a login. Its `sub` is the user's name.
    pub(crate) fn stock_token(&self) -> Result<Unsigned> {
        self.expect(&[Flow::Stock])?;
        let now = self.who().login().now;
        let claims = json!({ "sub": self.user().name, "iat": now, "exp": now + MINUTE, "jti": random::<32>() });
        Ok(self.unsigned(Kind::Identity, claims))
    }

    /// Says that MIRACL's client has signed `hash`. Without a `sub`, no application can take it for a login.
    pub(crate) fn certificate(&self, hash: &str) -> Result<Unsigned> {
        self.expect(&[Flow::StockSign])?;
        let now = self.who().login().now;
        let claims =
            json!({ "signer": self.user().name, "hash": hash, "cAt": now, "exp": now + MINUTE });
        Ok(self.unsigned(Kind::Certificate, claims))
    }

    /// `secrets` are the access token, and the random part of the refresh token if there is to be one.
    fn issue(
        &self,
        mut grant: Grant,
        (token, refresh): (Secret, Option<Secret>),
        issued_at: Seconds,
    ) -> Result<Issued> {
        let login = self.who().login();
        let app = self.app();
        let expires = issued_at + TOKEN_LIFE;
        let owner = (grant.user, grant.device, &grant.authorization.client);
        if owner != (self.user().id, self.device(), &app.id) {
            return Err(mixed_up());
        }

        let mut answer = json!({
            "token_type": "Bearer",
            "access_token": token,
            "expires_in": expires - login.now,
            "scope": grant.authorization.scopes_of_token().join(" "),
        });

        grant.token_hash = Some(login.hash_of_token(&token.0));
        grant.expires = expires;

        if let Some(secret) = refresh {
            let key = &login.settings.key;
            let end = grant.began
                + grant
                    .authorization
                    .refresh_life(login.settings.refresh_life);
            let next = Secret(key.pack(Label::Refresh, &(&grant.hash, secret), end));
            grant.refresh_hash = Some(login.hash_of_token(&next.0));

            let unless_used = end.min(issued_at + login.settings.refresh_idle);
            (grant.token_until, grant.expires) = (Some(expires), unless_used.max(expires));
            let scopes = &grant.authorization.scopes;
            grant.offline = scopes.iter().any(|scope| scope == OFFLINE).then_some(true);
            answer["refresh_token"] = json!(next);
        }

        let grant = Minted(grant);
        login
            .store
            .save_grant(&grant, budgets::TOKENS, self.who().counts())?;
        if app.backchannel_logout.is_some() {
            let until = login.now + VISIT_LIFE;
            login.store.save_visit(&grant, until, budgets::VISITS)?;
        }
        self.note(self.flow().event_of_tokens())?;

        let mut claims = app.claims(self.user(), grant.authorization.scopes_of_token());
        claims["iat"] = json!(login.now);
        claims["exp"] = json!(expires);
        claims["auth_time"] = json!(grant.began);
        claims["sid"] = json!(grant.sid);
        claims["acr"] = json!(ACR);
        claims["amr"] = grant.methods();
        claims["dtas"] = json!(login.settings.master.dtas);

        Ok(Issued {
            answer,
            id_token: self.unsigned(Kind::Identity, claims),
            grant,
            api_token: None,
        })
    }

    fn unsigned(&self, kind: Kind, mut claims: Value) -> Unsigned {
        claims["iss"] = json!(self.who().login().settings.issuer);
        claims["aud"] = json!(self.app().id);
        Unsigned {
            algorithm: self.app().algorithm,
            kind,
            claims: Minted(claims),
        }
    }

    /// Admission for one flow grants nothing of another.
    fn expect(&self, flows: &[Flow]) -> Result<()> {
        flows
            .contains(&self.flow())
            .then_some(())
            .ok_or_else(mixed_up)
    }
}

impl Service<'_, '_> {
    /// The answer of `/token`. Nothing is stored, so a busy service costs no commit.
    pub(crate) fn token(self, asked: &[&str]) -> Result<Value> {
        let (login, client, api) = self.into_parts();
        let claims = api.claims_of_a_service(client, asked);

        let mut answer = json!({ "token_type": "Bearer", "expires_in": API_TOKEN_LIFE });
        if let Some(scope) = claims.get("scope") {
            answer["scope"] = scope.clone();
        }

        let id = format!("{}.{}", login.name_of_secret(client), random::<16>());
        answer["access_token"] = json!(api_token(login, api, id, claims)?.sign(login.settings)?);
        Ok(answer)
    }
}

impl<'tx, 's> Invitable<'tx, 's> {
    /// An invitation with this code.
    pub(crate) fn invitation(
        self,
        code: &Secret,
        life: Seconds,
        extras: Extras,
    ) -> Result<SingleUse> {
        self.step(code, Use::Enrol, life, |invitation| {
            (invitation.label, invitation.redirect) = (extras.label, extras.redirect);
        })
    }

    /// Takes an enrolment one step on: `code` replaces the code of `old`. The inviter and the creation time stay.
    pub(crate) fn advance(
        self,
        old: &SingleUse,
        code: &Secret,
        purpose: Use,
        life: Seconds,
    ) -> Result<SingleUse> {
        self.step(code, purpose, life, |next| next.made_at = old.made_at)
    }

    fn step(
        self,
        code: &Secret,
        purpose: Use,
        life: Seconds,
        complete: impl FnOnce(&mut SingleUse),
    ) -> Result<SingleUse> {
        let (login, mut made) = self.single_use(code, purpose, life);
        note_inviter(login, &made)?;
        complete(&mut made);
        keep(login, made)
    }

    fn single_use(self, code: &Secret, purpose: Use, life: Seconds) -> (&'tx Login<'s>, SingleUse) {
        let (login, user, made_by, made_with) = self.into_parts();
        let made = SingleUse {
            hash: login.hash_of(code, purpose),
            user: user.id,
            purpose,
            made_by,
            made_at: login.now,
            expires: login.now + life,
            label: None,
            redirect: None,
            device: None,
            attempts: 0,
            made_with,
        };
        (login, made)
    }
}

impl Login<'_> {
    /// An operator's invitations with these codes, for a few users. They replace every earlier one.
    pub(crate) fn mint_invitations(
        &self,
        wanted: Vec<(Invitable<'_, '_>, Secret)>,
        life: Seconds,
    ) -> Result<()> {
        let mint = |(who, code): (Invitable<'_, '_>, Secret)| {
            Minted(who.single_use(&code, Use::Enrol, life).1)
        };
        let codes = Vec::from_iter(wanted.into_iter().map(mint));
        codes.iter().try_for_each(|code| note_inviter(self, code))?;

        let users = Vec::from_iter(codes.iter().map(|code| code.user));
        if !users.is_empty() {
            self.store.end_codes(Codes::Enrolments(&users))?;
        }
        self.store.save_single_uses(&codes)
    }

    /// A logout token lets nobody in, so it needs no admission by the gate.
    pub(crate) fn logout_token(&self, algorithm: Algorithm, claims: Value) -> Result<Secret> {
        let unsigned = Unsigned {
            algorithm,
            kind: Kind::Logout,
            claims: Minted(claims),
        };
        unsigned.sign(self.settings)
    }
}

/// RFC 9068, section 2.2. The `id` names what the token ends with, by keyed hashes that open nothing.
fn api_token(login: &Login<'_>, api: &App, id: String, mut claims: Value) -> Result<Unsigned> {
    claims["iss"] = json!(login.settings.issuer);
    claims["aud"] = json!(api.resource);
    claims["iat"] = json!(login.now);
    claims["exp"] = json!(login.now + API_TOKEN_LIFE);
    claims["jti"] = json!(id);

    let token = Unsigned {
        algorithm: api.algorithm,
        kind: Kind::Access,
        claims: Minted(claims),
    };
    token.expect_to_fit().map(|()| token)
}

/// Records that a member has an invitation open, so that the end of that member's right looks for it.
fn note_inviter(login: &Login<'_>, code: &SingleUse) -> Result<()> {
    let Maker::Member { id, .. } = code.made_by else {
        return Ok(());
    };
    let record = budgets::invitations_by(id);
    login.store.refill(&record)?;
    login.store.spend(&record, login.now, None)
}

/// Each issuer of codes has one enrolment and one password open for a user. A new one replaces the old, at whatever
/// step.
fn keep(login: &Login<'_>, code: SingleUse) -> Result<SingleUse> {
    login.store.end_codes(match code.purpose {
        Use::Password => Codes::Passwords(code.user, &code.made_by),
        _ => Codes::EnrolmentsBy(code.user, &code.made_by),
    })?;
    let code = Minted(code);
    login.store.save_single_uses(std::slice::from_ref(&code))?;
    Ok(code.0)
}

fn mixed_up() -> Error {
    Error::Broken("a flow has asked the gate about one thing, and the mint for another".to_owned())
}

impl Grant {
    /// The claim `amr` (RFC 8176).
    pub(crate) fn methods(&self) -> Value {
        match self.authorization.via {
            Some(Via::Phone | Via::Terminal) => json!(BY_TWO_CHANNELS),
            _ => json!(["pin", "swk", "mfa"]),
        }
    }
}
