//! An attacker forges a login id from a copy of the login's directory and a backup, and sends it to the portal.

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as P256, EcdsaKeyPair, KeyPair};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use serde_json::json;

use super::*;

impl DeployedMachine {
    /// Has the attacker in `../thief` ask for a further device of kim, with a backup, and checks that he gets none.
    pub(super) fn assert_refuses_forged_logins(&self, is_on_postgres: bool) {
        // The era gets into PostgreSQL's backups with the first comparison of the D-TAs' logs.
        wait_for("a backup with the era", || {
            self.sh("rm -f ../stolen.db; dta backup login --root . --out ../stolen.db")
                .ok();
            !is_on_postgres || !self.stolen_era().is_empty()
        });

        let kims = json(self.sh("cat ../kim.device"));
        let mpin_id = &kims["device"]["mpin_id"];
        let own_key = EcdsaKeyPair::generate(&P256).unwrap();
        assert_eq!(
            self.finish_forged(&own_key, &Value::Null)["error"],
            "expired"
        );
        if !is_on_postgres {
            return;
        }

        // Here the MAC is right, and the device's key is all that he lacks.
        assert_eq!(
            self.finish_forged(&own_key, mpin_id)["error"],
            "bad-signature"
        );
        let kims_key = hex::decode(kims["key"].as_str().unwrap()).unwrap();
        let accepted = self.finish_forged(
            &EcdsaKeyPair::from_pkcs8(&P256, &kims_key).unwrap(),
            mpin_id,
        );
        assert_eq!(accepted["name"], "kim", "{accepted}");
    }

    fn finish_forged(&self, key: &EcdsaKeyPair, mpin_id: &Value) -> Value {
        let [identity, user, master] = ["identity", "user", "master"].map(|column| {
            self.in_stolen_backup(&format!(
                "SELECT {column} FROM device JOIN user ON id = user WHERE name = 'kim'"
            ))
        });
        let [share, permit] = ["client-share", "time-permit"].map(|what| {
            self.as_attacker(&format!("{what} --identity {identity} --raw"))
                .ok()
                .trim()
                .to_owned()
        });

        // A client share is the token of the PIN 0.
        let now = login_server::verifier::now();
        let day = now / login::DAY;
        let x = login::random::<64>();
        let y = format!("{:032}{}", 0, login::random::<16>());
        let prove = |login_id: Option<&str>| {
            let request = json!({ "prove": {
                "identity": identity, "token": share, "pin": "0000", "permit": { "day": day, "permit": permit },
                "x": x, "y": login_id.map(|_| &y), "login": login_id,
            } });
            hex::encode(page::handle_request(request.to_string().as_bytes()).unwrap())
        };

        let u = prove(None);
        let expires = now + login::HOUR;
        let login_id = self.pack_as_attacker(&json!([expires, {
            "identity": identity, "user": user, "master": master, "public_key": hex::encode(key.public_key()),
            "mpin_id": mpin_id, "purpose": { "to": "add-device" }, "day": day, "u": u, "y": y, "expires": expires,
        }]));
        let mut v = prove(Some(&login_id));
        let proof = v.split_off(u.len());
        let signed = ["dta login v1", &login_id, &identity, &u, &y, &v].join("\n");
        let signature = key.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();

        let finish = json!({ "login": login_id, "v": v, "proof": proof, "signature": hex::encode(signature) });
        json(self.sh(&format!(
            "curl -s --cacert ../login-ca.pem -H 'content-type: application/json' -d '{finish}' {ISSUER}/api/finish"
        )))
    }

    fn pack_as_attacker(&self, value: &Value) -> String {
        let signing_key = fs::read(self.root.join("../thief/customer.key")).unwrap();
        let fleeting = tag(&signing_key, ["fleeting", &self.stolen_era()]);
        let body = BASE64.encode(value.to_string());
        format!(
            "{body}.{}",
            BASE64.encode(tag(fleeting.as_ref(), ["login", &body]))
        )
    }

    fn stolen_era(&self) -> String {
        let sql = "SELECT coalesce(max(json_extract(content, '$.era[0]')), '') FROM site WHERE name = 'compared logs'";
        self.in_stolen_backup(sql).replace('"', "")
    }

    fn in_stolen_backup(&self, sql: &str) -> String {
        let backup = rusqlite::Connection::open(self.root.join("../stolen.db")).unwrap();
        backup.query_row(sql, [], |row| row.get(0)).unwrap()
    }
}

/// The MAC of `parts` under the key that the login derives from `secret`.
fn tag(secret: &[u8], parts: [&str; 2]) -> hmac::Tag {
    let mac = |key: &[u8], text: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text);
    let framed =
        parts.map(|part| [&(part.len() as u64).to_be_bytes()[..], part.as_bytes()].concat());
    mac(mac(b"dta login key v1", secret).as_ref(), &framed.concat())
}
