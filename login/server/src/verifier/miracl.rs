//! The endpoints for MIRACL's browser client. Its project id is an application's id. [`login::stock`] makes the
//! decisions.

use base::Hex;
use client::{Source, Which};
use http::header::{ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_ORIGIN};
use login::api::DeviceName;
use login::settings::App;
use login::stock::Authenticated;
use login::{Refusal, Result, Secret};
use mpin::{ClientShare, Encoding};
use serde_json::{Value, json};
use server_support::http::{Reply, json_reply, with};
use url::Url;

use super::call::Call;
use super::dtas::{at_dta, away};
use super::state::now;
use crate::link::SHARE_PATH;

/// The generator of BN254CX, (-1, 1).
const NO_SHARE: &str = "04\
    2400000008702a0db0bddf647a6366d3243fd6ee18093ee1be6623ef5c1b55b2\
    0000000000000000000000000000000000000000000000000000000000000001";
/// The longest PIN that the client accepts.
const MOST_DIGITS: u32 = 6;

pub(super) async fn answer(call: &Call) -> Reply {
    let reply = match route(call).await.map_err(|error| error.refusal()) {
        Ok(answer) => json_reply(200, &answer),
        Err(refusal) => json_reply(
            refusal.status(),
            &json!({ "error": code(call.route().1, refusal), "info": refusal.to_string(), "context": {} }),
        ),
    };

    let is_known = |origin: &&str| {
        call.settings()
            .stock_apps()
            .flat_map(App::addresses)
            .flat_map(|address| Url::parse(address))
            .map(|url| url.origin())
            .any(|known| known.is_tuple() && known.ascii_serialization() == *origin)
    };

    match call.header("origin").filter(is_known) {
        Some(origin) => with(
            with(reply, ACCESS_CONTROL_ALLOW_ORIGIN, origin),
            ACCESS_CONTROL_ALLOW_HEADERS,
            "content-type, x-miracl-cid, x-miracl-client",
        ),
        None => reply,
    }
}

async fn route(call: &Call) -> Result<Value> {
    match call.route() {
        ("OPTIONS", _) => return Ok(json!({})),
        ("GET", SHARE_PATH) => return share(call).await,
        ("POST", _) => {}
        _ => return Err(Refusal::NotFound.into()),
    }

    let app = call
        .header("x-miracl-cid")
        .and_then(|id| call.settings().stock_apps().find(|app| app.id == id))
        .ok_or(Refusal::UnknownApplication)?;
    let context = &call.context;
    let body = Members(call.json()?);

    Ok(match call.route().1 {
        "/verification/confirmation" => {
            let token = context
                .decide(|login| login.stock_confirm(body.text("userId")?, &body.secret("code")?))?;
            json!({ "actToken": token, "projectId": app.id })
        }
        "/registration" => register(call, app, &body)?,
        "/rps/v2/pass1" => {
            let device = DeviceName {
                mpin_id: body.id("mpin_id")?,
                public_key: body.bytes("publicKey")?,
            };
            let y = context.decide(|login| {
                login.stock_pass1(device, &body.bytes("U")?, body.0["scope"][0] == "reg-code")
            })?;
            json!({ "y": hex::encode(y) })
        }
        "/rps/v2/pass2" => {
            let ticket = context
                .decide(|login| login.stock_pass2(&body.id("mpin_id")?, body.bytes("V")?))?;
            json!({ "authOTT": ticket })
        }
        "/rps/v2/authenticate" => {
            let outcome =
                context.decide(|login| login.stock_authenticate(app, &body.id("authOTT")?));
            context.count_login(&outcome);
            match outcome? {
                Authenticated::RegisterAgain(token) => {
                    json!({ "dvsRegister": { "token": token, "curve": "BLS381" } })
                }
                Authenticated::Token(token, is_new) => {
                    if is_new {
                        context.verifier.wake_up();
                    }
                    json!({ "jwt": token })
                }
            }
        }
        "/verification/quickcode" => {
            let (code, life) =
                context.decide(|login| login.stock_quick_code(&body.secret("jwt")?))?;
            json!({ "code": code, "ttlSeconds": life, "expireTime": (now() + life) * 1_000 })
        }
        _ => return Err(Refusal::NotFound.into()),
    })
}

fn register(call: &Call, app: &App, body: &Members) -> Result<Value> {
    let name = body.text("userId")?;
    let token = body.secret("activationToken")?;
    let key = body.bytes("publicKey")?;

    let made = call.context.decide(|login| {
        login.stock_register(
            name,
            &token,
            key,
            body.text("deviceName").unwrap_or_default(),
        )
    })?;

    let settings = call.settings();
    let voucher = made.voucher.as_deref().unwrap_or_default();
    let urls = ["first", "rest"].map(|part| {
        format!(
            "{}{SHARE_PATH}?part={part}&voucher={voucher}",
            settings.page
        )
    });

    Ok(json!({
        "mpinId": made.mpin_id,
        "projectId": app.id,
        "curve": if made.voucher.is_some() { "BLS381" } else { "BN254CX" },
        "dtas": settings.stock.as_ref().map(|master| &master.id),
        "pinLength": settings.pin_digits.min(MOST_DIGITS),
        "secretUrls": urls,
    }))
}

/// The client adds exactly two shares: the first D-TA's, and the sum of the rest. It cannot decrypt encrypted ones. In
/// a group the two requests might meet different members, so the first gets a constant and the second all the rest.
async fn share(call: &Call) -> Result<Value> {
    let query = call.query();
    let Some(voucher) = query.get("voucher") else {
        return Ok(json!({ "dvsClientSecret": NO_SHARE }));
    };

    let (device, user) = call.context.decide(|login| login.stock_shares(voucher))?;
    let _place = call.context.place_for_shares(user)?;
    let client = call
        .context
        .loaded
        .stock_client
        .as_ref()
        .ok_or(Refusal::NotFound)?;
    let identity = &at_dta(device);
    let is_first = query.get("part") == Some("first");
    let fetch = |source| client.client_share(identity, Which::Only, source);

    let share = match client.group() {
        Some(_) if is_first => ClientShare::first_of_two(),
        Some(_) => {
            let [_, rest] = fetch(Source::All).await.map_err(away)?.share.as_two();
            rest
        }
        None => {
            let names: Vec<_> = client.names().collect();
            let (first, rest) = names.split_at(1);
            let mut shares = Vec::new();
            for name in if is_first { first } else { rest } {
                shares.push(fetch(Source::One(name)).await.map_err(away)?.share);
            }
            ClientShare::combine(&shares).map_err(|_| Refusal::Unavailable)?
        }
    };

    Ok(json!({ "dvsClientSecret": hex::encode(share.encode(Encoding::Milagro)) }))
}

/// The error code that tells the client what to show its user.
fn code(path: &str, refusal: Refusal) -> &'static str {
    let is_out = matches!(
        refusal,
        Refusal::Locked | Refusal::Revoked | Refusal::Removed | Refusal::UnknownCode
    );
    match (path, refusal) {
        ("/verification/confirmation", Refusal::UnknownCode) => "UNSUCCESSFUL_VERIFICATION",
        ("/registration", Refusal::UnknownCode) => "INVALID_ACTIVATION_TOKEN",
        ("/rps/v2/pass1", _) if is_out => "EXPIRED_MPINID",
        _ if is_out => "REVOKED_MPINID",
        (_, Refusal::WrongPin { .. }) => "UNSUCCESSFUL_AUTHENTICATION",
        (_, Refusal::Expired) => "INVALID_AUTHENTICATION_SESSION",
        _ => "INVALID_REQUEST",
    }
}

/// A request's body. Clients of different versions add members, which are ignored.
struct Members(Value);

impl Members {
    fn text(&self, name: &str) -> Result<&str> {
        Ok(self.0[name].as_str().ok_or(Refusal::Malformed)?)
    }

    fn secret(&self, name: &str) -> Result<Secret> {
        Ok(Secret(self.text(name)?.to_owned()))
    }

    fn bytes(&self, name: &str) -> Result<Vec<u8>> {
        Ok(hex::decode(self.text(name)?).map_err(|_| Refusal::Malformed)?)
    }

    fn id(&self, name: &str) -> Result<Hex<32>> {
        Ok(self.text(name)?.parse().map_err(|_| Refusal::Malformed)?)
    }
}
