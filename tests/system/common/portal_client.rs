//! A portal client with TLS and cookies. It plays a browser or an application's server.

use std::collections::{BTreeMap, VecDeque};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use login::api::DeviceName;
use serde_json::{Value, json};

use super::http::{HttpResponse, HttpsConnection};
use super::login_instance::{ETC, LoginInstance, PIN};

pub struct TestPortalClient {
    pub cookies: BTreeMap<String, String>,
    pub host: String,
    ca: String,
    /// The portals that its requests go to in turn.
    portals: VecDeque<(u16, Option<HttpsConnection>)>,
    devices: std::path::PathBuf,
}

impl TestPortalClient {
    pub fn new(instance: &LoginInstance) -> Self {
        Self::at(instance, instance.port)
    }

    /// Reaches the login service at another port: a further machine's, or a load balancer's.
    pub fn at(instance: &LoginInstance, port: u16) -> Self {
        Self {
            cookies: BTreeMap::new(),
            host: format!("localhost:{}", instance.port),
            ca: instance.read(&format!("{ETC}/ca.pem")),
            portals: [(port, None)].into(),
            devices: instance.path("."),
        }
    }

    pub fn round_robin(&mut self, ports: &[u16]) {
        self.portals = ports.iter().map(|port| (*port, None)).collect();
    }

    /// `line` is method and target.
    pub fn send(&mut self, line: &str, fields: &[&str], body: &str) -> HttpResponse {
        let cookies = String::from_iter(
            self.cookies
                .iter()
                .map(|(name, value)| format!("{name}={value}; ")),
        );
        let fields = String::from_iter(fields.iter().map(|field| format!("{field}\r\n")));
        let head = format!(
            "{line} HTTP/1.1\r\nhost: {}\r\ncookie: {cookies}\r\ncontent-length: {}\r\n{fields}\r\n",
            self.host,
            body.len()
        );
        self.portals.rotate_left(1);
        let (port, connection) = &mut self.portals[0];
        // The portal closes a connection that was idle.
        let answer = connection
            .as_mut()
            .and_then(|open| open.exchange(&head, body.as_bytes()).ok());
        let answer = answer.unwrap_or_else(|| {
            connection
                .insert(HttpsConnection::open(&self.ca, *port).unwrap())
                .exchange(&head, body.as_bytes())
                .unwrap()
        });
        let set = answer
            .headers
            .iter()
            .filter(|(name, _)| name == "set-cookie");
        for (name, value) in set.filter_map(|(_, field)| field.split(';').next()?.split_once('=')) {
            self.cookies.insert(name.to_owned(), value.to_owned());
        }
        answer
    }

    pub fn get(&mut self, target: &str) -> HttpResponse {
        self.send(&format!("GET {target}"), &[], "")
    }

    pub fn api(&mut self, name: &str, body: &Value) -> Value {
        self.send(
            &format!("POST /api/{name}"),
            &["content-type: application/json"],
            &body.to_string(),
        )
        .json()
    }

    /// Runs a login of `NAME.device`, and returns the body for `/api/finish` or the refusal.
    pub fn answer(&mut self, name: &str, pin: &str, purpose: &Value) -> Result<Value, Value> {
        let stored: Value = std::fs::read_to_string(self.devices.join(format!("{name}.device")))
            .unwrap()
            .parse()
            .unwrap();
        let device = &stored["device"];
        let identity = serde_json::from_value::<DeviceName>(device.clone())
            .unwrap()
            .identity()
            .to_string();
        let unless_refused = |reply: Value| {
            if reply["error"].is_null() {
                Ok(reply)
            } else {
                Err(reply)
            }
        };
        let permit = unless_refused(self.api("permit", device))?;
        let x = login::random::<64>();
        let prove = |begun: &Value| {
            let request = json!({ "prove": { "identity": identity, "token": stored["token"], "pin": pin, "permit": permit, "x": x, "y": begun["y"], "login": begun["login"] } });
            hex::encode(page::handle_request(request.to_string().as_bytes()).unwrap())
        };
        let u = prove(&json!({}));
        let begun = unless_refused(self.api(
            "begin",
            &json!({ "device": device, "purpose": purpose, "day": permit["day"], "u": u }),
        ))?;
        let mut v = prove(&begun);
        let [login, y] = ["login", "y"].map(|name| begun[name].as_str().unwrap());
        let proof = v.split_off(u.len());
        let key = EcdsaKeyPair::from_pkcs8(
            &ECDSA_P256_SHA256_FIXED_SIGNING,
            &hex::decode(stored["key"].as_str().unwrap()).unwrap(),
        )
        .unwrap();
        let signature = key
            .sign(
                &SystemRandom::new(),
                ["dta login v1", login, &identity, &u, y, &v]
                    .join("\n")
                    .as_bytes(),
            )
            .unwrap();
        Ok(json!({ "login": login, "v": v, "proof": proof, "signature": hex::encode(signature) }))
    }

    /// Runs a whole login of `NAME.device` with the right PIN.
    pub fn prove(&mut self, name: &str, purpose: &Value) -> Value {
        self.answer(name, PIN, purpose)
            .map_or_else(|refusal| refusal, |answer| self.api("finish", &answer))
    }

    pub fn sign_in(&mut self, name: &str) {
        let accepted = self.prove(name, &json!({ "to": "sign-in" }));
        assert_eq!(accepted["name"], name, "{accepted}");
    }

    pub fn is_signed_in(&mut self) -> bool {
        self.api("context", &json!({}))["account"].is_object()
    }
}
