//! The calls of MIRACL's browser client, in its order. This stand-in's own secret `z` is 1.

use mpin::device::{Device, LoginFactors};
use mpin::{
    ChallengeScalar, ClientShare, DeviceToken, Encoding, Identity, IdentityPoint, MasterSecret,
    Pin, Suite,
};
use serde_json::{Value, json};

use crate::common::customer::now;
use crate::common::login_instance::LoginInstance;
use crate::common::portal_client::TestPortalClient;
use crate::common::process::wait_for;

struct MiraclTestClient(TestPortalClient);

/// A device on the real curve. Its PIN is 1234.
struct MiraclTestDevice {
    id: Value,
    identity: Identity,
    token: DeviceToken,
}

impl MiraclTestClient {
    fn post(&mut self, path: &str, body: &Value) -> Value {
        self.0
            .send(
                &format!("POST {path}"),
                &["x-miracl-cid: shop"],
                &body.to_string(),
            )
            .json()
    }

    fn register(&mut self, name: &str, token: &Value, key: &str) -> Value {
        self.post(
            "/registration",
            &json!({ "userId": name, "activationToken": token, "publicKey": key }),
        )
    }

    fn authenticate(
        &mut self,
        (id, key): (&Value, &str),
        scope: &str,
        u: String,
        v: impl FnOnce(Vec<u8>) -> String,
    ) -> Value {
        let first = self.post(
            "/rps/v2/pass1",
            &json!({ "mpin_id": id, "publicKey": key, "U": u, "scope": [scope] }),
        );
        if first["y"].is_null() {
            return first;
        }
        let ticket = self.post(
            "/rps/v2/pass2",
            &json!({ "mpin_id": id, "V": v(bytes(&first["y"])) }),
        );
        self.post("/rps/v2/authenticate", &ticket)
    }

    fn fetch_token(&mut self, registered: &Value) -> MiraclTestDevice {
        let shares = [0, 1].map(|at| {
            let reply = self.0.get(registered["secretUrls"][at].as_str().unwrap());
            <ClientShare>::decode(Encoding::Milagro, &bytes(&reply.json()["dvsClientSecret"]))
                .unwrap()
        });
        let id = registered["mpinId"].clone();
        let identity =
            Identity::of_mpin_id(&[bytes(&id), hex::decode(real_key()).unwrap()].concat());
        let token = DeviceToken::extract(
            ClientShare::combine(&shares).unwrap(),
            &IdentityPoint::hash(Suite::Milagro, &identity),
            &Pin::new(1234).unwrap(),
        )
        .unwrap();
        MiraclTestDevice {
            id,
            identity,
            token,
        }
    }

    fn log_in(
        &mut self,
        MiraclTestDevice {
            id,
            identity,
            token,
        }: &MiraclTestDevice,
        pin: u32,
        scope: &str,
    ) -> Value {
        let device = Device::without_permit(&LoginFactors {
            suite: Suite::Milagro,
            identity,
            token,
            pin: &Pin::new(pin).unwrap(),
        })
        .unwrap();
        let pass = device.begin().unwrap();
        self.authenticate(
            (id, &real_key()),
            scope,
            hex::encode(pass.u().encode(Encoding::Milagro)),
            |y| {
                hex::encode(
                    pass.respond(
                        &ChallengeScalar::from_be_bytes(y[16..].try_into().unwrap()).unwrap(),
                    )
                    .unwrap()
                    .encode(Encoding::Milagro),
                )
            },
        )
    }
}

fn real_key() -> String {
    hex::encode(
        <MasterSecret>::from_be_bytes(&std::array::from_fn(|at| u8::from(at == 31)))
            .unwrap()
            .server_share()
            .encode(Encoding::Milagro),
    )
}

/// Adds a user, who enrols with MIRACL's client and logs in at the shop.
#[track_caller]
pub(super) fn enrol_and_log_in(instance: &LoginInstance, name: &str) {
    enrolled(instance, name);
}

#[track_caller]
fn enrolled(instance: &LoginInstance, name: &str) -> MiraclTestDevice {
    let mut client = MiraclTestClient(TestPortalClient::new(instance));
    let invitation = instance.run(&format!("user add {name}")).ok();
    let code = invitation.trim().split_once("&code=").unwrap().1;
    let confirmed = client.post(
        "/verification/confirmation",
        &json!({ "userId": name, "code": code }),
    );
    let first_key = "01".repeat(128);
    let first = client.register(name, &confirmed["actToken"], &first_key);
    let again = client.authenticate((&first["mpinId"], &first_key), "jwt", String::new(), |_| {
        String::new()
    });
    let real = client.register(name, &again["dvsRegister"]["token"], &real_key());
    let enrolled = client.fetch_token(&real);
    let reply = client.log_in(&enrolled, 1234, "jwt");
    assert!(reply["jwt"].is_string(), "{reply}");
    enrolled
}

fn bytes(digits: &Value) -> Vec<u8> {
    hex::decode(digits.as_str().unwrap()).unwrap()
}

/// Writes `stock.toml` and `stock.share`.
pub(super) fn register_miracl_customer(instance: &LoginInstance) {
    instance.run("request new-key --out stock.key").ok();
    let pins = instance.dtas.iter().map(|dta| {
        let key = instance.customer.arg("stock.pub");
        let added = dta
            .operator(&format!(
                "customer add stock --key {key:?} --suite MILAGRO --accept-milagro-risk"
            ))
            .ok();
        added.replace(
            "[[dta]]\n",
            &format!("[[dta]]\nca_file = {:?}\n", dta.path("ca.pem")),
        )
    });
    instance.write(
        "stock.toml",
        &format!("key_file = 'stock.key'\n{}", String::from_iter(pins)),
    );
    wait_for("the server share", || {
        instance
            .run("request server-share --config stock.toml --out stock.share")
            .code
            == 0
    });
}

pub(super) fn serve_miracl_clients(instance: &LoginInstance) {
    register_miracl_customer(instance);
    instance.configure("verifier", "stock_clients = true\nstock_customer = '../../../stock.toml'\nstock_server_share = '../../../stock.share'");
    instance.add_app("shop --stock --redirect https://shop.example/cb");
}

#[test]
fn a_stock_client_moves_to_the_real_curve_logs_in_and_is_refused_with_a_wrong_pin() {
    let instance = LoginInstance::start();
    serve_miracl_clients(&instance);
    instance.add_enrolled_user("bob");
    let mut client = MiraclTestClient(TestPortalClient::new(&instance));
    let invitation = instance.run("user add alice").ok();
    let code = invitation
        .trim()
        .split_once("?user_id=alice&code=")
        .unwrap()
        .1;
    let [for_bob, confirmed] = ["bob", "alice"].map(|name| {
        client.post(
            "/verification/confirmation",
            &json!({ "userId": name, "code": code }),
        )
    });
    assert_eq!(for_bob["error"], "UNSUCCESSFUL_VERIFICATION");
    let first_key = "01".repeat(128);
    let first = client.register("alice", &confirmed["actToken"], &first_key);
    assert_eq!(first["curve"], "BN254CX");
    let [again, twice] = [(); 2].map(|()| {
        client.authenticate((&first["mpinId"], &first_key), "jwt", String::new(), |_| {
            String::new()
        })
    });
    assert!(again["jwt"].is_null() && twice["error"] == "EXPIRED_MPINID");

    let key = real_key();
    let [for_bob, real, twice] = ["bob", "alice", "alice"]
        .map(|name| client.register(name, &again["dvsRegister"]["token"], &key));
    assert_eq!(
        [&for_bob["error"], &twice["error"]],
        ["INVALID_ACTIVATION_TOKEN"; 2]
    );
    let enrolled = client.fetch_token(&real);
    let log_in = |client: &mut MiraclTestClient, pin, scope| client.log_in(&enrolled, pin, scope);
    let for_the_shop = log_in(&mut client, 1234, "jwt");
    let for_a_code = log_in(&mut client, 1234, "reg-code");
    assert_eq!(
        client.0.get(real["secretUrls"][0].as_str().unwrap()).status,
        403,
        "no share after the first login"
    );
    assert!(
        for_the_shop["jwt"].is_string()
            && client.post("/verification/quickcode", &for_the_shop)["code"].is_null()
    );
    // Without its last application, the client has none, and not all.
    instance.run("app set shop --stock=false").ok();
    assert_eq!(
        log_in(&mut client, 1234, "jwt")["info"],
        "the application is unknown"
    );
    let findings = instance.run("doctor --root .").stdout;
    assert!(findings.contains("no application accepts"), "{findings}");
    instance.run("app set shop --stock").ok();
    let code = client.post("/verification/quickcode", &for_a_code)["code"].take();
    assert_eq!(
        client.0.api("invitation", &json!({ "code": code }))["error"],
        "unknown-code"
    );
    assert!(
        client.post(
            "/verification/confirmation",
            &json!({ "userId": "alice", "code": code })
        )["actToken"]
            .is_string()
    );
    let errors = [1, 2, 3, 1234].map(|pin| log_in(&mut client, pin, "jwt")["error"].take());
    assert_eq!(
        errors,
        [
            "UNSUCCESSFUL_AUTHENTICATION",
            "UNSUCCESSFUL_AUTHENTICATION",
            "REVOKED_MPINID",
            "EXPIRED_MPINID"
        ]
    );
}

#[test]
fn a_stock_clients_signature_is_checked_once_and_counts_as_an_attempt() {
    let instance = LoginInstance::start();
    serve_miracl_clients(&instance);
    let MiraclTestDevice {
        id,
        identity,
        token,
    } = enrolled(&instance, "alice");
    let hash = [7; 32];
    let [bank, other] = ["bank --may-sign", "other"]
        .map(|app| instance.add_app(&format!("{app} --stock --redirect https://a.example/cb")));
    let sign = |pin, age: u64| {
        let factors = LoginFactors {
            suite: Suite::Milagro,
            identity: &identity,
            token: &token,
            pin: &Pin::new(pin).unwrap(),
        };
        let signed = Device::without_permit(&factors)
            .unwrap()
            .one_pass((now() - age) as u32, &hash)
            .unwrap();
        let [u, v] = [signed.u, signed.v].map(|point| hex::encode(point.encode(Encoding::Milagro)));
        json!({ "timestamp": signed.time, "signature": { "mpinId": id, "publicKey": real_key(), "hash": hex::encode(hash), "u": u, "v": v, "dtas": "" } })
    };
    let verify = |secret: &str, order: &Value| {
        TestPortalClient::new(&instance).send(
            "POST /dvs/verify",
            &[&format!("authorization: Bearer {secret}")],
            &order.to_string(),
        )
    };
    let right = sign(1234, 0);
    let mut altered = sign(1234, 0);
    altered["signature"]["hash"] = json!("08".repeat(32));
    for (secret, order, status, printed) in [
        (&*other, &right, 403, "may_sign"),
        ("wrong", &right, 401, "invalid_client"),
        (&bank, &sign(1234, 400), 400, "five minutes"),
        (&bank, &altered, 401, "wrong-pin"),
        (&bank, &right, 200, "certificate"),
        (&bank, &right, 400, "checked before"),
        (&bank, &sign(1, 0), 401, "wrong-pin"),
        (&bank, &sign(2, 0), 401, "wrong-pin"),
        (&bank, &sign(3, 0), 410, "locked"),
    ] {
        let reply = verify(secret, order);
        assert!(
            reply.status == status && reply.json().to_string().contains(printed),
            "{printed}: {} {}",
            reply.status,
            reply.json()
        );
    }
}
