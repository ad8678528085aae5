//! The endpoints for MIRACL's browser client. Its project id is an application's id. [`login::miracl`] makes the
//! decisions.

use base::Hex;
use client::{DtaSelection, KeySelection};
use http::header::{ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_ORIGIN};
use login::api::DeviceName;
use login::miracl::MiraclLoginOutcome;
use login::settings::RegisteredApp;
use login::{LoginRefusal, Result, SecretText};
use mpin::{ClientShare, Encoding};
use serde_json::{Value, json};
use server_support::http::{BufferedResponse, json_reply, with_header};
use url::Url;

use super::forwarded_request::ForwardedPortalRequest;
use super::permits_and_shares::{dta_unavailable, to_identity_hex};
use super::state::now;
use crate::portal_protocol::SHARE_PATH;

/// The generator of BN254CX, (-1, 1).
const NO_SHARE: &str = "04\
    2400000008702a0db0bddf647a6366d3243fd6ee18093ee1be6623ef5c1b55b2\
    0000000000000000000000000000000000000000000000000000000000000001";
/// The longest PIN that the client accepts.
const MAX_PIN_DIGITS: u32 = 6;

pub(super) async fn answer(call: &ForwardedPortalRequest) -> BufferedResponse {
    let reply = match route(call).await.map_err(|error| error.refusal()) {
        Ok(answer) => json_reply(200, &answer),
        Err(refusal) => json_reply(
            refusal.status(),
            &json!({ "error": error_code(call.route().1, refusal), "info": refusal.to_string(), "context": {} }),
        ),
    };

    // Only an application's own pages may read the reply. Any sandboxed page has the opaque origin `null`.
    let is_known = |origin: &&str| {
        call.settings()
            .miracl_apps()
            .flat_map(RegisteredApp::addresses)
            .flat_map(|address| Url::parse(address))
            .map(|url| url.origin())
            .any(|known| known.is_tuple() && known.ascii_serialization() == *origin)
    };

    match call.header("origin").filter(is_known) {
        Some(origin) => with_header(
            with_header(reply, ACCESS_CONTROL_ALLOW_ORIGIN, origin),
            ACCESS_CONTROL_ALLOW_HEADERS,
            "content-type, x-miracl-cid, x-miracl-client",
        ),
        None => reply,
    }
}

async fn route(call: &ForwardedPortalRequest) -> Result<Value> {
    match call.route() {
        ("OPTIONS", _) => return Ok(json!({})),
        ("GET", SHARE_PATH) => return share(call).await,
        ("POST", _) => {}
        _ => return Err(LoginRefusal::NotFound.into()),
    }

    // The header proves nothing. It only selects one of the applications that may use MIRACL's client.
    let app = call
        .header("x-miracl-cid")
        .and_then(|id| call.settings().miracl_apps().find(|app| app.id == id))
        .ok_or(LoginRefusal::UnknownApplication)?;
    let context = &call.context;
    let body = MiraclRequestBody(call.json()?);

    Ok(match call.route().1 {
        "/verification/confirmation" => {
            let token = context.decide(|login| {
                login.miracl_confirm(body.text("userId")?, &body.secret("code")?)
            })?;
            json!({ "actToken": token, "projectId": app.id })
        }
        "/registration" => register(call, app, &body)?,
        "/rps/v2/pass1" => {
            let device = DeviceName {
                mpin_id: body.id("mpin_id")?,
                public_key: body.bytes("publicKey")?,
            };
            let y = context.decide(|login| {
                login.miracl_pass1(device, &body.bytes("U")?, body.0["scope"][0] == "reg-code")
            })?;
            json!({ "y": hex::encode(y) })
        }
        "/rps/v2/pass2" => {
            let ticket = context
                .decide(|login| login.miracl_pass2(&body.id("mpin_id")?, body.bytes("V")?))?;
            json!({ "authOTT": ticket })
        }
        "/rps/v2/authenticate" => {
            let outcome =
                context.decide(|login| login.miracl_authenticate(app, &body.id("authOTT")?));
            context.count_login(&outcome);
            match outcome? {
                MiraclLoginOutcome::RegisterAgain(token) => {
                    json!({ "dvsRegister": { "token": token, "curve": "BLS381" } })
                }
                MiraclLoginOutcome::Token(token, is_new) => {
                    if is_new {
                        context.verifier.wake_up();
                    }
                    json!({ "jwt": token })
                }
            }
        }
        "/verification/quickcode" => {
            let (code, lifetime) =
                context.decide(|login| login.miracl_quick_code(&body.secret("jwt")?))?;
            json!({ "code": code, "ttlSeconds": lifetime, "expireTime": (now() + lifetime) * 1_000 })
        }
        _ => return Err(LoginRefusal::NotFound.into()),
    })
}

fn register(
    call: &ForwardedPortalRequest,
    app: &RegisteredApp,
    body: &MiraclRequestBody,
) -> Result<Value> {
    let name = body.text("userId")?;
    let token = body.secret("activationToken")?;
    let key = body.bytes("publicKey")?;

    let made = call.context.decide(|login| {
        login.miracl_register(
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
        "dtas": settings.miracl.as_ref().map(|master| &master.id),
        "pinLength": settings.pin_digits.min(MAX_PIN_DIGITS),
        "secretUrls": urls,
    }))
}

/// The client adds exactly two shares: the first D-TA's, and the sum of the rest. It cannot decrypt encrypted ones. In
/// a group the two requests might meet different members, so the first gets a constant and the second all the rest.
async fn share(call: &ForwardedPortalRequest) -> Result<Value> {
    let query = call.query();
    let Some(voucher) = query.get("voucher") else {
        return Ok(json!({ "dvsClientSecret": NO_SHARE }));
    };

    let (device, user) = call.context.decide(|login| login.miracl_shares(voucher))?;
    let _reservation = call.context.reserve_share_fetch(user)?;
    let client = call
        .context
        .loaded
        .miracl_client
        .as_ref()
        .ok_or(LoginRefusal::NotFound)?;
    let identity = &to_identity_hex(device);
    let is_first = query.get("part") == Some("first");
    let fetch = |source| client.client_share(identity, KeySelection::Only, source);

    let share = match client.group() {
        Some(_) if is_first => ClientShare::first_of_two(),
        Some(_) => {
            let [_, rest] = fetch(DtaSelection::All)
                .await
                .map_err(dta_unavailable)?
                .share
                .as_two();
            rest
        }
        None => {
            let names: Vec<_> = client.names().collect();
            let (first, rest) = names.split_at(1);
            let mut shares = Vec::new();
            for name in if is_first { first } else { rest } {
                shares.push(
                    fetch(DtaSelection::One(name))
                        .await
                        .map_err(dta_unavailable)?
                        .share,
                );
            }
            ClientShare::combine(&shares).map_err(|_| LoginRefusal::Unavailable)?
        }
    };

    Ok(json!({ "dvsClientSecret": hex::encode(share.encode(Encoding::Milagro)) }))
}

/// The error code that tells the client what to show its user.
fn error_code(path: &str, refusal: LoginRefusal) -> &'static str {
    let is_out = matches!(
        refusal,
        LoginRefusal::Locked
            | LoginRefusal::Revoked
            | LoginRefusal::Removed
            | LoginRefusal::UnknownCode
    );
    match (path, refusal) {
        ("/verification/confirmation", LoginRefusal::UnknownCode) => "UNSUCCESSFUL_VERIFICATION",
        ("/registration", LoginRefusal::UnknownCode) => "INVALID_ACTIVATION_TOKEN",
        ("/rps/v2/pass1", _) if is_out => "EXPIRED_MPINID",
        _ if is_out => "REVOKED_MPINID",
        (_, LoginRefusal::WrongPin { .. }) => "UNSUCCESSFUL_AUTHENTICATION",
        (_, LoginRefusal::Expired) => "INVALID_AUTHENTICATION_SESSION",
        _ => "INVALID_REQUEST",
    }
}

/// A request's body. Clients of different versions add members, which are ignored.
struct MiraclRequestBody(Value);

impl MiraclRequestBody {
    fn text(&self, name: &str) -> Result<&str> {
        Ok(self.0[name].as_str().ok_or(LoginRefusal::Malformed)?)
    }

    fn secret(&self, name: &str) -> Result<SecretText> {
        Ok(SecretText(self.text(name)?.to_owned()))
    }

    fn bytes(&self, name: &str) -> Result<Vec<u8>> {
        Ok(hex::decode(self.text(name)?).map_err(|_| LoginRefusal::Malformed)?)
    }

    fn id(&self, name: &str) -> Result<Hex<32>> {
        Ok(self
            .text(name)?
            .parse()
            .map_err(|_| LoginRefusal::Malformed)?)
    }
}
