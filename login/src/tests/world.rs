//! A service with one D-TA, and devices for it.

use std::cell::Cell;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base::Hex;
use mpin::server::PermitPolicy;
use mpin::{Challenge, Day, IdentityPoint, MasterSecret, PermitPoint, Pin, Suite, Token};

use crate::api::{Begin, DeviceName, Finish, Purpose, signed_text};
use crate::id_tokens::IdTokenKeys;
use crate::settings::{Master, Settings};
use crate::users::{Person, User};
use crate::{Browser, DAY, Finished, HOUR, Key, Login, Refusal, Result, Seconds, Secret, Store};

pub(super) const RIGHT: u32 = 471_108;
pub(super) const SIGN_IN: Purpose = Purpose::SignIn { request: None };

pub(super) struct World {
    pub(super) store: Store,
    pub(super) settings: Settings,
    pub(super) now: Cell<Seconds>,
    pub(super) secret: MasterSecret,
    pub(super) directory: tempfile::TempDir,
}

pub(super) struct Phone {
    pub(super) name: DeviceName,
    pub(super) key: EcdsaKeyPair,
    pub(super) token: Token,
}

impl World {
    pub(super) fn new() -> Self {
        let (directory, secret) = (
            tempfile::tempdir().unwrap(),
            MasterSecret::random().unwrap(),
        );
        let master = Master::new(
            secret.server_share(),
            vec![("one".to_owned(), secret.commitment())],
            PermitPolicy::Required,
        )
        .unwrap();
        let origin = || "https://login.example".parse().unwrap();
        let settings = Settings {
            issuer: origin(),
            page: origin(),
            key: Key::derive(b"signing key"),
            id_tokens: IdTokenKeys(Vec::new()),
            master,
            stock: None,
            apps: Vec::new(),
            pin_digits: 6,
            session_idle: HOUR,
            session_life: 12 * HOUR,
            keep_events: 90 * DAY,
            mail_recovery: false,
        };
        Self {
            store: Store::open(directory.path()).unwrap(),
            settings,
            now: Cell::new(20_000 * DAY),
            secret,
            directory,
        }
    }

    pub(super) fn login(&self) -> Login<'_> {
        self.store
            .at(&self.settings, self.now.get(), "test")
            .unwrap()
    }

    pub(super) fn wait(&self, seconds: Seconds) {
        self.now.update(|now| now + seconds);
    }

    pub(super) fn user(&self, name: &str) -> User {
        self.login()
            .save(&Person {
                name: name.to_owned(),
                email: Some(format!("{name}@example.com")),
                ..Person::default()
            })
            .unwrap()
    }

    pub(super) fn invite(&self, name: &str) -> Secret {
        code_in(&self.login().invite(self.user(name), HOUR).unwrap().url)
    }

    /// Enrols a device, stopping before its first login.
    pub(super) fn claim(&self, code: &Secret) -> Result<Phone> {
        let key = new_key();
        let name = DeviceName::new(
            &self.login().invited(code)?.user,
            key.public_key().as_ref().to_vec(),
        )
        .unwrap();
        self.login().enrol(code, &name, "phone")?;
        let point = IdentityPoint::hash(Suite::Ro, &name.identity());
        Ok(Phone {
            token: Token::extract(
                self.secret.client_share(&point),
                &point,
                &Pin::new(RIGHT).unwrap(),
            )
            .unwrap(),
            name,
            key,
        })
    }

    pub(super) fn enrol(&self, code: &Secret) -> Phone {
        let phone = self.claim(code).unwrap();
        self.type_pin(&phone, RIGHT, SIGN_IN).unwrap();
        phone
    }

    pub(super) fn answer(&self, phone: &Phone, pin: u32, purpose: Purpose) -> Result<Finish> {
        let (day, identity) = (self.login().today(), phone.name.identity());
        let permit = Hex(*self
            .secret
            .time_permit(&PermitPoint::hash(Suite::Ro, Day::new(day), &identity))
            .to_compressed());
        let device = page::device(
            &identity,
            &phone.token,
            &Pin::new(pin).unwrap(),
            Some(page::Permit { day, permit }),
        )
        .unwrap();
        let pass = device.begin().unwrap();
        let u = Hex(pass.u().to_compressed());
        let begun = self.login().begin(
            Begin {
                device: phone.name.clone(),
                purpose,
                day: Some(day),
                u,
            },
            &Browser::default(),
        )?;
        let v = Hex(pass
            .respond(&Challenge::from_be_bytes(&begun.y.0).unwrap())
            .unwrap()
            .to_compressed());
        let signature = phone
            .key
            .sign(
                &SystemRandom::new(),
                signed_text(&begun.login, &identity, &u, &begun.y, &v).as_bytes(),
            )
            .unwrap();
        Ok(Finish {
            login: begun.login,
            v,
            signature: Hex(signature.as_ref().try_into().unwrap()),
        })
    }

    pub(super) fn finish(&self, answer: &Finish) -> Result<Finished> {
        self.login().finish(answer, &Browser::default())
    }

    pub(super) fn type_pin(&self, phone: &Phone, pin: u32, purpose: Purpose) -> Result<Finished> {
        self.finish(&self.answer(phone, pin, purpose)?)
    }

    /// Opens the database as an outsider with write access to the file.
    pub(super) fn file(&self) -> rusqlite::Connection {
        rusqlite::Connection::open(self.directory.path().join("login.db")).unwrap()
    }
}

pub(super) fn new_key() -> EcdsaKeyPair {
    EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap()
}

pub(super) fn code_in(url: &Secret) -> Secret {
    Secret(url.0.split_once("code=").unwrap().1.to_owned())
}

#[track_caller]
pub(super) fn refused<T>(outcome: Result<T>, why: Refusal) {
    assert_eq!(outcome.err().map(|error| error.refusal()), Some(why));
}
