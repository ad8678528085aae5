//! A device for the login service. It does from a terminal what the PIN page does in a browser.

use std::path::{Path, PathBuf};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as P256, EcdsaKeyPair, KeyPair};
use base::error::failed;
use base::files::{self, FileVisibility};
use base::hpke::HpkePrivateKey;
use base::{Error, ExitKind, Hex, Result};
use login::api::{
    BeginLoginRequest, DeviceKeyMoveStatus, DeviceName, EnrolRequest, FinishLoginRequest,
    InvitationLookupRequest, InvitationLookupResponse, LoginChallenge, PinAcceptedResponse,
    PinPurpose, signed_text,
};
use login::applications::FormParams;
use login::ids::UserId;
use login::settings::Origin;
use login::{LoginRefusal, SecretText};
use mpin::{ChallengeScalar, DeviceToken, Pin};
use page::{DailyTimePermit, EnrolmentShares};
use quorum::FormatVersion1;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use url::Url;
use zeroize::Zeroizing;

use super::pin;
use crate::commands::request::run_blocking;
use login_server::http_client::HttpUserAgent;

const MAX_FILE_LEN: u64 = 64 * 1024;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct PortalDeviceFile {
    version: FormatVersion1,
    portal: Origin,
    ca_file: Option<PathBuf>,
    device: DeviceName,
    /// In hex: the P-256 key as PKCS#8, and the token.
    key: SecretText,
    token: SecretText,
}

struct PortalClient {
    origin: Origin,
    agent: HttpUserAgent,
}

pub(super) fn enrol(
    invitation: &Path,
    out: &Path,
    ca_file: Option<&Path>,
    pin_file: Option<&Path>,
) -> Result {
    let (origin, code) = read_invitation(invitation)?;
    let mut portal = PortalClient {
        origin,
        agent: HttpUserAgent::new(ca_file)?,
    };

    let invited: InvitationLookupResponse = portal.call(
        "invitation",
        &InvitationLookupRequest { code: code.clone() },
    )?;
    if invited.no_shares {
        return Err(
            failed("no device can enrol right now, because a D-TA is not available")
                .remedy_is("retry later, with the same invitation"),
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
    portal.prove(&stored, &pin, PinPurpose::SignIn { request: None })?;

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
    let stored = PortalDeviceFile::read(file)?;
    let mut portal = PortalClient {
        origin: stored.portal.clone(),
        agent: HttpUserAgent::new(stored.ca_file.as_deref())?,
    };

    let request = application
        .map(|url| portal.fetch_app_request(url))
        .transpose()?;
    if pin_file.is_none() {
        eprintln!(
            "Your PIN signs you in {}.",
            portal.describe_target(request.as_deref())?
        );
    }

    let pins = pin::PinInput::read(pin_file, new_pin_file)?;
    let accepted = portal.sign_in((stored, file), &pins, request)?;
    println!("accepted");

    if accepted.wrong > 0 {
        println!("wrong PINs since the last sign-in: {}", accepted.wrong);
    }
    for device in &accepted.new_devices {
        println!("new device: {:?}", device.label);
    }

    let Some(onward) = accepted.onward else {
        return Ok(());
    };
    let next: Value = portal.call("onward", &json!({ "onward": onward }))?;
    let (_, page) = run_blocking(
        portal.agent.follow_redirects(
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
            ExitKind::Refused,
            format!("the application answered {}", page.status()),
        )),
    }
}

impl PortalDeviceFile {
    fn read(file: &Path) -> Result<Self> {
        serde_json::from_str(&files::read_text(file, MAX_FILE_LEN)?).map_err(|_| {
            Error::new(
                ExitKind::Usage,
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
        Ok(files::create(file, &text, FileVisibility::Secret)?)
    }
}

impl PortalClient {
    fn enrol(
        &mut self,
        (code, user, proof_v2): (SecretText, UserId, bool),
        label: String,
        pin: &Pin,
        ca_file: Option<PathBuf>,
    ) -> Result<(PortalDeviceFile, page::DeviceEnrolment)> {
        let key = EcdsaKeyPair::generate(&P256).map_err(failed)?;
        let device = DeviceName::new(user, key.public_key().as_ref().to_vec());
        let recipient = HpkePrivateKey::derive(&Zeroizing::new(login::random().0));

        let shares: EnrolmentShares = self.call(
            "enrol",
            &EnrolRequest {
                code,
                device: device.clone(),
                label,
                recipient: Hex(recipient.public()),
                proof_v2,
            },
        )?;
        let enrolled = page::extract_token(&recipient, &shares, &device.identity(), pin)
            .map_err(|error| Error::new(ExitKind::Refused, error))?;

        let stored = PortalDeviceFile {
            version: FormatVersion1,
            portal: self.origin.clone(),
            ca_file,
            device,
            key: SecretText(hex::encode(key.to_pkcs8v1().map_err(failed)?)),
            token: SecretText(hex::encode(enrolled.token.to_compressed())),
        };
        Ok((stored, enrolled))
    }

    /// Signs in. After a key rotation, the device first moves to the new key. Its successor waits in `FILE.next` until
    /// it has signed in.
    fn sign_in(
        &mut self,
        (stored, file): (PortalDeviceFile, &Path),
        pins: &pin::PinInput<'_>,
        request: Option<String>,
    ) -> Result<PinAcceptedResponse> {
        let next = file.with_added_extension("next");
        let purpose = PinPurpose::SignIn { request };
        let moving: DeviceKeyMoveStatus = self.call("key", &stored.device).unwrap_or_default();
        let mut pin = pins.current()?;
        let mut wrong = 0;

        if moving.no_shares {
            eprintln!("warning: the device moves to the new key later: a D-TA is not available");
            return self.prove(&stored, &pin, purpose);
        }
        if moving.new_pin && !pins.can_choose() {
            eprintln!(
                "warning: the login service has new keys, and this device needs a new PIN to move to them; pass --new-pin-file"
            );
            return self.prove(&stored, &pin, purpose);
        }

        if moving.moves {
            let accepted = self.prove(&stored, &pin, PinPurpose::Move)?;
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
                Err(error) => eprintln!("warning: the device moves to the new key later: {error}"),
            }
        }

        let successor = PortalDeviceFile::read(&next).ok().filter(|successor| {
            self.call::<DeviceKeyMoveStatus>("key", &successor.device)
                .is_ok()
        });
        let mut accepted = self.prove(successor.as_ref().unwrap_or(&stored), &pin, purpose)?;
        if successor.is_some() {
            std::fs::rename(&next, file).map_err(failed)?;
            println!("moved to the new key");
        }

        accepted.wrong += wrong;
        Ok(accepted)
    }

    fn prove(
        &mut self,
        stored: &PortalDeviceFile,
        pin: &Pin,
        purpose: PinPurpose,
    ) -> Result<PinAcceptedResponse> {
        let bytes =
            |secret: &SecretText| Zeroizing::new(hex::decode(&secret.0).unwrap_or_default());
        let key = EcdsaKeyPair::from_pkcs8(&P256, &bytes(&stored.key)).map_err(failed)?;
        let token = DeviceToken::from_compressed(&bytes(&stored.token)).map_err(failed)?;
        let identity = stored.device.identity();

        let permit: Option<DailyTimePermit> = self.call("permit", &stored.device)?;
        let device = page::build_device(&identity, &token, pin, permit).map_err(failed)?;
        let pass = device.begin().map_err(failed)?;
        let u = Hex(pass.u().to_compressed());

        let LoginChallenge {
            login,
            y,
            takes_proof,
        } = self.call(
            "begin",
            &BeginLoginRequest {
                device: stored.device.clone(),
                purpose,
                day: permit.map(|permit| permit.day),
                u,
            },
        )?;

        let proof = takes_proof.then(|| Hex(pass.proof(login.as_bytes()).to_bytes()));
        let v = Hex(pass
            .respond(&ChallengeScalar::from_be_bytes(&y.0).map_err(failed)?)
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
            &FinishLoginRequest {
                login,
                v,
                proof,
                signature: Hex(signature.as_ref().try_into().map_err(failed)?),
            },
        )
    }

    fn fetch_app_request(&mut self, application: Url) -> Result<String> {
        let (end, page) = run_blocking(self.agent.follow_redirects(application))??;

        // Only a request that the device's own portal has issued may get its PIN.
        let request = fragment_parameter(&end, "request")
            .filter(|_| end.origin() == self.origin.url().origin());
        request.ok_or_else(|| {
            let is_down = client::failure::is_outage(page.status().as_u16());
            Error::new(
                if is_down {
                    ExitKind::Failed
                } else {
                    ExitKind::Refused
                },
                format!(
                    "the application redirected to {} ({}) instead of the PIN page",
                    &end[..url::Position::AfterPath],
                    page.status()
                ),
            )
        })
    }

    /// Where a login leads, for the person who types the PIN. A URL can redirect to the request of any application.
    fn describe_target(&mut self, request: Option<&str>) -> Result<String> {
        let Some(request) = request else {
            return Ok(format!("at {}", self.origin));
        };

        let context: Value = self.call("context", &json!({ "request": request }))?;
        let application = context["asked"]["application"].as_str();
        let application = application.ok_or_else(|| {
            failed("the portal does not say which application requested the sign-in")
        })?;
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
        let reply = run_blocking(self.agent.post(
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
            LoginRefusal::Unavailable | LoginRefusal::TooMany | LoginRefusal::Expired => {
                (ExitKind::Failed, Some("retry in a minute"))
            }
            LoginRefusal::UnknownCode
            | LoginRefusal::Locked
            | LoginRefusal::Revoked
            | LoginRefusal::Removed => (
                ExitKind::Refused,
                Some("enrol with a new invitation, from `dta user invite`"),
            ),
            _ => (ExitKind::Refused, None),
        };
        Err(Error::new(exit, format!("refused: {refusal}")).with_remedy(remedy))
    }
}

/// Reads the portal's address and the invitation code from a file, which may be the whole email.
fn read_invitation(file: &Path) -> Result<(Origin, SecretText)> {
    if file.to_string_lossy().contains("code=") {
        return Err(Error::new(
            ExitKind::Usage,
            "an invitation is a secret, and every user on this machine can read command arguments",
        )
        .remedy_is("put the URL in a file, and pass the file name"));
    }

    let text = files::read_text(file, MAX_FILE_LEN)?;
    let found = text
        .split(|c: char| c.is_whitespace() || "<>\"".contains(c))
        .flat_map(Url::parse)
        .find_map(|url| {
            Some((
                url.origin().ascii_serialization().parse().ok()?,
                SecretText(fragment_parameter(&url, "code")?),
            ))
        });

    found.ok_or_else(|| {
        Error::new(
            ExitKind::Refused,
            format!(
                "{} does not contain a URL such as https://login.example/#code=...",
                file.display()
            ),
        )
    })
}

fn fragment_parameter(url: &Url, name: &str) -> Option<String> {
    FormParams::parse(url.fragment()?.as_bytes())
        .get(name)
        .map(str::to_owned)
}
