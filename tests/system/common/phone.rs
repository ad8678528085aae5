//! A device that logs in again and again. It computes as little as it can, because it shares its cores with the servers.

use std::sync::Mutex;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use base::Hex;
use login::api::{DeviceName, signed_text};
use mpin::device::Device;
use mpin::{ChallengeScalar, DeviceToken, Pin};
use serde_json::{Value, json};

use super::http::HttpResponse;
use super::login_instance::{LoginInstance, PIN};
use super::portal_client::TestPortalClient;

const REDIRECT: &str = "redirect_uri=https://app.example/cb";

pub struct SimulatedPhone {
    name: DeviceName,
    key: EcdsaKeyPair,
    token: DeviceToken,
    /// With the permit that it was made for.
    device: Mutex<Option<(Value, Device)>>,
}

/// Each step gives the first answer that was not the expected one.
type StepResult<T> = Result<T, HttpResponse>;

impl SimulatedPhone {
    pub fn enrol(instance: &LoginInstance, name: &str, invitation: &str) -> Self {
        instance.enrol(name, invitation).ok();
        let stored: Value = instance.read(&format!("{name}.device")).parse().unwrap();
        let bytes = |member: &str| hex::decode(stored[member].as_str().unwrap()).unwrap();
        Self {
            name: serde_json::from_value(stored["device"].clone()).unwrap(),
            key: EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &bytes("key")).unwrap(),
            token: DeviceToken::from_compressed(&bytes("token")).unwrap(),
            device: Mutex::default(),
        }
    }

    /// The page's three calls. `request` is an application's.
    pub fn sign_in(
        &self,
        browser: &mut TestPortalClient,
        request: Option<&str>,
    ) -> StepResult<Value> {
        let identity = self.name.identity();
        let permit = api(browser, "permit", &json!(self.name))?;
        let mut device = self.device.lock().unwrap();
        device.take_if(|(known, _)| *known != permit);
        let (_, device) = device.get_or_insert_with(|| {
            let pin = Pin::new(PIN.parse().unwrap()).unwrap();
            let dated = serde_json::from_value(permit.clone()).unwrap();
            (
                permit.clone(),
                page::build_device(&identity, &self.token, &pin, dated).unwrap(),
            )
        });
        let pass = device.begin().unwrap();
        let u = Hex(pass.u().to_compressed());
        let purpose = json!({ "to": "sign-in", "request": request });
        let begun = api(
            browser,
            "begin",
            &json!({ "device": self.name, "purpose": purpose, "day": permit["day"], "u": u }),
        )?;
        let login = begun["login"].as_str().unwrap();
        let y: Hex<32> = begun["y"].as_str().unwrap().parse().unwrap();
        let mut finish = json!({ "login": login });
        if begun["takes_proof"] == true {
            finish["proof"] = json!(Hex(pass.proof(login.as_bytes()).to_bytes()));
        }
        let v = Hex(pass
            .respond(&ChallengeScalar::from_be_bytes(&y.0).unwrap())
            .unwrap()
            .to_compressed());
        let signed = signed_text(login, &identity, &u, &y, &v);
        finish["signature"] = json!(hex::encode(
            self.key
                .sign(&SystemRandom::new(), signed.as_bytes())
                .unwrap()
        ));
        finish["v"] = json!(v);
        api(browser, "finish?onward", &finish)
    }

    /// From `/authorize` of the application `app` to its code, as the body for `/token`.
    pub fn code(&self, browser: &mut TestPortalClient, secret: &str) -> StepResult<String> {
        let asked = browser.get(&format!(
            "/authorize?client_id=app&response_type=code&scope=openid&prompt=login&{REDIRECT}"
        ));
        let Some((_, request)) = asked
            .header("location")
            .and_then(|page| page.split_once("#request="))
        else {
            return Err(asked);
        };
        api(browser, "context", &json!({ "request": request }))?;
        let mut back = self.sign_in(browser, Some(request))?;
        // News leave the code to a further call.
        if back["onward"].is_string() {
            back = api(browser, "onward", &json!({ "onward": back["onward"] }))?;
        }
        let (_, code) = back["redirect"].as_str().unwrap().split_once('?').unwrap();
        Ok(format!(
            "grant_type=authorization_code&client_id=app&client_secret={secret}&{REDIRECT}&{code}"
        ))
    }

    /// Six requests, up to the tokens.
    pub fn code_flow(&self, browser: &mut TestPortalClient, secret: &str) -> StepResult<Value> {
        let form = self.code(browser, secret)?;
        json_of(browser.send("POST /token", &[], &form))
    }
}

fn api(browser: &mut TestPortalClient, name: &str, body: &Value) -> StepResult<Value> {
    let line = format!("POST /api/{name}");
    json_of(browser.send(
        &line,
        &["content-type: application/json"],
        &body.to_string(),
    ))
}

fn json_of(answer: HttpResponse) -> StepResult<Value> {
    match answer.status {
        200 => Ok(answer.json()),
        _ => Err(answer),
    }
}
