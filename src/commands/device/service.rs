//! A device for the login service. It does from a terminal what the PIN page does in a browser.

use std::path::{Path, PathBuf};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as P256, EcdsaKeyPair, KeyPair};
use base::error::failed;
use base::files::{self, Privacy};
use base::hpke::PrivateKey;
use base::{Error, Exit, Hex, Result};
use login::api::{
    Accepted, Begin, Begun, Code, DeviceName, Enrol, Finish, Invited, Moving, Purpose, signed_text,
};
use login::applications::Form;
use login::ids::UserId;
use login::settings::Origin;
use login::{Refusal, Secret};
use mpin::{Challenge, Pin, Token};
use page::{Permit, Shares};
use quorum::Version1;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use url::Url;
use zeroize::Zeroizing;

use super::pin;
use crate::commands::request::wait;
use login_server::web::Agent;

const LONGEST_FILE: u64 = 64 * 1024;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    version: Version1,
    portal: Origin,
    ca_file: Option<PathBuf>,
    device: DeviceName,
    /// In hex: the P-256 key as PKCS#8, and the token.
    key: Secret,
    token: Secret,
}

struct Portal {
    origin: Origin,
    agent: Agent,
}

pub(super) fn enrol(
    invitation: &Path,
    out: &Path,
    ca_file: Option<&Path>,
    pin_file: Option<&Path>,
) -> Result {
    let (origin, code) = read_invitation(invitation)?;
    let mut portal = Portal {
        origin,
        agent: Agent::new(ca_file)?,
    };

    let invited: Invited = portal.call("invitation", &Code { code: code.clone() })?;
    if invited.no_shares {
        return Err(
            failed("no device can enrol right now, because a D-TA is not available")
                .remedy_is("again later, with the same invitation"),
        );
    }

    if pin_file.is_none() {
        // The file may be an email with somebody else's link in it.
        eprintln!(
            "This device enrols as {} at {}.",
            invited.name.escape_debug(),
            portal.origin
        );
    }
    let pin = pin::choose(pin_file, Some(invited.pin_digits as usize))?;

    let label = invited
        .label
        .unwrap_or_else(|| out.file_stem().unwrap_or_default().display().to_string());
    let ca_file = ca_file
        .map(std::path::absolute)
        .transpose()
        .map_err(failed)?;
    let (stored, enrolled) = portal.enrol(
        (code, invited.user, invited.takes_proof_v2),
        label,
        &pin,
        ca_file,
    )?;
    stored.create(out)?;
    portal.prove(&stored, &pin, Purpose::SignIn { request: None })?;

    println!(
        "enrolled {} in {}",
        invited.name.escape_debug(),
        out.display()
    );
    println!("identity {}", stored.device.identity());
    for dta in &enrolled.verified {
        println!("the share of D-TA {} is verified", dta.escape_debug());
    }
    for reason in &enrolled.wrong {
        eprintln!("warning: {}", reason.escape_debug());
    }
    Ok(())
}

/// With `application`, visits that URL like a browser and prints the final page.
pub(super) fn log_in(
    file: &Path,
    application: Option<Url>,
    pin_file: Option<&Path>,
    new_pin_file: Option<&Path>,
) -> Result {
    let stored = Stored::read(file)?;
    let mut portal = Portal {
        origin: stored.portal.clone(),
        agent: Agent::new(stored.ca_file.as_deref())?,
    };

    let request = application.map(|url| portal.request_of(url)).transpose()?;
    if pin_file.is_none() {
        eprintln!(
            "Your PIN signs you in {}.",
            portal.describe(request.as_deref())?
        );
    }

    let pins = pin::Pins::read(pin_file, new_pin_file)?;
    let accepted = portal.sign_in((stored, file), &pins, request)?;
    println!("accepted");

    if accepted.wrong > 0 {
        println!("wrong PINs since the last login: {}", accepted.wrong);
    }
    for device in &accepted.new_devices {
        println!("new device: {:?}", device.label);
    }

    let Some(onward) = accepted.onward else {
        return Ok(());
    };
    let next: Value = portal.call("onward", &json!({ "onward": onward }))?;
    let (_, page) = wait(
        portal.agent.visit(
            next["redirect"]
                .as_str()
                .unwrap_or_default()
                .parse()
                .map_err(failed)?,
        ),
    )??;

    println!(
        "{}",
        String::from_utf8_lossy(page.body()).replace(|c: char| c.is_control() && c != '\n', "")
    );
    match page.status().is_success() {
        true => Ok(()),
        false => Err(Error::new(
            Exit::Refused,
            format!("the application answered {}", page.status()),
        )),
    }
}

impl Stored {
    fn read(file: &Path) -> Result<Self> {
        serde_json::from_str(&files::read_text(file, LONGEST_FILE)?).map_err(|_| {
            Error::new(
                Exit::Usage,
                format!(
                    "{} is not a device file for a login service",
                    file.display()
                ),
            )
            .remedy_is("a device that was enrolled with --config needs --server")
        })
    }

    fn create(&self, file: &Path) -> Result {
        let text = Zeroizing::new(serde_json::to_vec(self).map_err(failed)?);
        Ok(files::create(file, &text, Privacy::Secret)?)
    }
}

impl Portal {
    fn enrol(
        &mut self,
        (code, user, proof_v2): (Secret, UserId, bool),
        label: String,
        pin: &Pin,
        ca_file: Option<PathBuf>,
    ) -> Result<(Stored, page::Enrolled)> {
        let key = EcdsaKeyPair::generate(&P256).map_err(failed)?;
        let device = DeviceName::new(user, key.public_key().as_ref().to_vec());
        let recipient = PrivateKey::derive(&Zeroizing::new(login::random().0));

        let shares: Shares = self.call(
            "enrol",
            &Enrol {
                code,
                device: device.clone(),
                label,
                recipient: Hex(recipient.public()),
                proof_v2,
            },
        )?;
        let enrolled = page::token(&recipient, &shares, &device.identity(), pin)
            .map_err(|error| Error::new(Exit::Refused, error))?;

        let stored = Stored {
            version: Version1,
            portal: self.origin.clone(),
            ca_file,
            device,
            key: Secret(hex::encode(key.to_pkcs8v1().map_err(failed)?)),
            token: Secret(hex::encode(enrolled.token.to_compressed())),
        };
        Ok((stored, enrolled))
    }

    /// Signs in. After a key rotation, the device first moves to the new key. Its successor waits in `FILE.next` until
    /// it has signed in.
    fn sign_in(
        &mut self,
        (stored, file): (Stored, &Path),
        pins: &pin::Pins<'_>,
        request: Option<String>,
    ) -> Result<Accepted> {
        let next = file.with_added_extension("next");
        let purpose = Purpose::SignIn { request };
        let moving: Moving = self.call("key", &stored.device).unwrap_or_default();
        let mut pin = pins.present()?;
        let mut wrong = 0;

        if moving.no_shares {
            eprintln!("warning: it moves to the new key another time: a D-TA is not available");
            return self.prove(&stored, &pin, purpose);
        }
        if moving.new_pin && !pins.can_choose() {
            eprintln!(
                "warning: the site has new keys, and this device moves only with a new PIN; pass --new-pin-file"
            );
            return self.prove(&stored, &pin, purpose);
        }

        if moving.moves {
            let accepted = self.prove(&stored, &pin, Purpose::Move)?;
            wrong = accepted.wrong;
            // The old device still works, so no earlier successor has logged in.
            let _ = std::fs::remove_file(&next);
            let code = accepted
                .code
                .ok_or_else(|| failed("the portal sent no code"))?;

            let new_pin = moving.new_pin.then(|| pins.choose()).transpose()?;
            match self.enrol(
                // A verifier that moves devices knows both versions of the proof.
                (code, stored.device.user(), true),
                String::new(),
                new_pin.as_ref().unwrap_or(&pin),
                stored.ca_file.clone(),
            ) {
                Ok((successor, _)) => {
                    successor.create(&next)?;
                    pin = new_pin.unwrap_or(pin);
                }
                Err(error) => eprintln!("warning: it moves to the new key another time: {error}"),
            }
        }

        let successor = Stored::read(&next)
            .ok()
            .filter(|successor| self.call::<Moving>("key", &successor.device).is_ok());
        let mut accepted = self.prove(successor.as_ref().unwrap_or(&stored), &pin, purpose)?;
        if successor.is_some() {
            std::fs::rename(&next, file).map_err(failed)?;
            println!("moved to the new key");
        }

        accepted.wrong += wrong;
        Ok(accepted)
    }

    fn prove(&mut self, stored: &Stored, pin: &Pin, purpose: Purpose) -> Result<Accepted> {
        let bytes = |secret: &Secret| Zeroizing::new(hex::decode(&secret.0).unwrap_or_default());
        let key = EcdsaKeyPair::from_pkcs8(&P256, &bytes(&stored.key)).map_err(failed)?;
        let token = Token::from_compressed(&bytes(&stored.token)).map_err(failed)?;
        let identity = stored.device.identity();

        let permit: Option<Permit> = self.call("permit", &stored.device)?;
        let device = page::device(&identity, &token, pin, permit).map_err(failed)?;
        let pass = device.begin().map_err(failed)?;
        let u = Hex(pass.u().to_compressed());

        let Begun {
            login,
            y,
            takes_proof,
        } = self.call(
            "begin",
            &Begin {
                device: stored.device.clone(),
                purpose,
                day: permit.map(|permit| permit.day),
                u,
            },
        )?;

        let proof = takes_proof.then(|| Hex(pass.proof(login.as_bytes()).to_bytes()));
        let v = Hex(pass
            .respond(&Challenge::from_be_bytes(&y.0).map_err(failed)?)
            .map_err(failed)?
            .to_compressed());
        let signature = key
            .sign(
                &SystemRandom::new(),
                signed_text(&login, &identity, &u, &y, &v).as_bytes(),
            )
            .map_err(failed)?;

        self.call(
            "finish",
            &Finish {
                login,
                v,
                proof,
                signature: Hex(signature.as_ref().try_into().map_err(failed)?),
            },
        )
    }

    fn request_of(&mut self, application: Url) -> Result<String> {
        let (end, page) = wait(self.agent.visit(application))??;
        let request =
            after_hash(&end, "request").filter(|_| end.origin() == self.origin.url().origin());
        request.ok_or_else(|| {
            let is_down = client::failure::is_outage(page.status().as_u16());
            Error::new(
                if is_down { Exit::Failed } else { Exit::Refused },
                format!(
                    "the application led to {} ({}) instead of the PIN page",
                    &end[..url::Position::AfterPath],
                    page.status()
                ),
            )
        })
    }

    /// Where a login leads, for the person who types the PIN. A URL can redirect to the request of any application.
    fn describe(&mut self, request: Option<&str>) -> Result<String> {
        let Some(request) = request else {
            return Ok(format!("at {}", self.origin));
        };

        let context: Value = self.call("context", &json!({ "request": request }))?;
        let application = context["asked"]["application"].as_str();
        let application =
            application.ok_or_else(|| failed("the portal does not say which application asks"))?;
        Ok(format!(
            "to {} at {}",
            application.escape_debug(),
            self.origin
        ))
    }

    fn call<T: DeserializeOwned>(&mut self, name: &str, body: &impl Serialize) -> Result<T> {
        let url = self
            .origin
            .url()
            .join(&format!("api/{name}"))
            .map_err(failed)?;
        let reply = wait(self.agent.post(
            &url,
            "application/json",
            serde_json::to_vec(body).map_err(failed)?,
        ))??;

        let Ok(refusal) = serde_json::from_slice(reply.body()) else {
            return serde_json::from_slice(reply.body()).map_err(|_| {
                failed(format!(
                    "{} did not answer like a portal ({})",
                    self.origin,
                    reply.status()
                ))
            });
        };

        let (exit, remedy) = match refusal {
            Refusal::Unavailable | Refusal::TooMany | Refusal::Expired => {
                (Exit::Failed, Some("again in a minute"))
            }
            Refusal::UnknownCode | Refusal::Locked | Refusal::Revoked | Refusal::Removed => (
                Exit::Refused,
                Some("enrol with a new invitation, from `dta user invite`"),
            ),
            _ => (Exit::Refused, None),
        };
        Err(Error::new(exit, format!("refused: {refusal}")).with_remedy(remedy))
    }
}

/// Reads the portal's address and the invitation code from a file, which may be the whole email.
fn read_invitation(file: &Path) -> Result<(Origin, Secret)> {
    if file.to_string_lossy().contains("code=") {
        return Err(Error::new(
            Exit::Usage,
            "an invitation is a secret, and every user on this machine can read command arguments",
        )
        .remedy_is("put the URL in a file, and pass the file name"));
    }

    let text = files::read_text(file, LONGEST_FILE)?;
    let found = text
        .split(|c: char| c.is_whitespace() || "<>\"".contains(c))
        .flat_map(Url::parse)
        .find_map(|url| {
            Some((
                url.origin().ascii_serialization().parse().ok()?,
                Secret(after_hash(&url, "code")?),
            ))
        });

    found.ok_or_else(|| {
        Error::new(
            Exit::Refused,
            format!(
                "{} does not contain a URL such as https://login.example/#code=...",
                file.display()
            ),
        )
    })
}

fn after_hash(url: &Url, name: &str) -> Option<String> {
    Form::parse(url.fragment()?.as_bytes())
        .get(name)
        .map(str::to_owned)
}
