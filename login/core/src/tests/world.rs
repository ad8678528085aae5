//! A service with one D-TA, and devices for it.

use std::fs;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base::Hex;
use mpin::server::PermitPolicy;
use mpin::{Challenge, Day, IdentityPoint, MasterSecret, PermitPoint, Pin, Suite, Token};
use sql::harness::{self, Cluster};

use crate::api::{Begin, DeviceName, Finish, Purpose, signed_text};
use crate::applications::Form;
use crate::id_tokens::{Algorithm, IdTokenKey, IdTokenKeys};
use crate::ids::UserId;
use crate::mail::{Mail, Sender};
use crate::settings::{App, Master, Previous, Settings};
use crate::users::Person;
use crate::words::Words;
use crate::{
    Browser, DAY, Database, Finished, Found, HOUR, Key, Login, Past, Place, Refusal, Restored,
    Result, Seconds, Secret, Trust, User,
};

pub(super) const RIGHT: u32 = 471_108;
pub(super) const BACK: &str = "https://shop.example/";
pub(super) const SIGN_IN: Purpose = Purpose::SignIn { request: None };

pub(super) const PASSWORD: Purpose = Purpose::GetPassword {
    application: None,
    state: None,
};

pub(super) struct World {
    /// `None` while the verifier is stopped.
    pub(super) store: Option<Database>,
    pub(super) postgres: Option<OwnDatabase>,
    pub(super) settings: Settings,
    pub(super) now: Clock,
    pub(super) secret: Arc<MasterSecret>,
    /// Where PINs are typed.
    pub(super) browser: Browser,
    pub(super) directory: tempfile::TempDir,
}

pub(super) struct Clock(AtomicI64);

impl Clock {
    pub(super) fn get(&self) -> Seconds {
        self.0.load(Ordering::Relaxed)
    }
}

pub(super) struct Phone {
    pub(super) name: DeviceName,
    pub(super) key: EcdsaKeyPair,
    pub(super) token: Token,
    /// The master key that gave its token, and gives its permits.
    pub(super) secret: Arc<MasterSecret>,
}

impl World {
    pub(super) fn new() -> Self {
        Self::with(harness::is_chosen())
    }

    pub(super) fn on_sqlite() -> Self {
        Self::with(false)
    }

    pub(super) fn on_postgres() -> Self {
        Self::with(true)
    }

    fn with(is_shared: bool) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let secret = Arc::new(MasterSecret::random().unwrap());
        let origin = || "https://login.example".parse().unwrap();
        let settings = Settings {
            issuer: origin(),
            page: origin(),
            key: Key::derive(b"signing key"),
            id_tokens: id_token_keys(),
            master: master_of(&secret),
            previous: None,
            stock: None,
            apps: vec![App {
                id: "shop".to_owned(),
                redirect: vec![BACK.to_owned()],
                algorithm: Algorithm::Es256,
                may_enrol: true,
                radius: true,
                ..App::default()
            }],
            help_desk: None,
            pin_digits: 6,
            session_idle: HOUR,
            session_life: 12 * HOUR,
            refresh_life: 30 * DAY,
            refresh_idle: 14 * DAY,
            site_name: None,
            words: Words::default(),
            keep_events: 90 * DAY,
            sends_mail: true,
            mail_recovery: false,
            mails_per_hour: 8,
            require_proof: false,
        };
        let mut world = Self {
            store: None,
            postgres: is_shared.then(empty_database),
            settings,
            now: Clock(AtomicI64::new(20_000 * DAY)),
            secret,
            browser: Browser::default(),
            directory,
        };
        world.store = Some(world.open(Past::None).unwrap().0);
        world
    }

    pub(super) fn place(&self) -> Place<'_> {
        Place {
            directory: self.directory.path(),
            server: self.postgres.as_ref().map(|own| &own.server),
        }
    }

    pub(super) fn open(&self, past: Past) -> Result<(Database, Found)> {
        Database::open(self.place(), &self.settings, self.now.get(), past)
    }

    pub(super) fn database(&self) -> &Database {
        self.store.as_ref().unwrap()
    }

    pub(super) fn login(&self) -> Login<'_> {
        self.try_login().unwrap()
    }

    pub(super) fn try_login(&self) -> Result<Login<'_>> {
        self.login_from("192.0.2.77")
    }

    pub(super) fn login_from<'a>(&'a self, address: &'a str) -> Result<Login<'a>> {
        let mut login = Login::new(self.database(), &self.settings, address)?;
        login.now = self.now.get();
        self.database().confirm_time(login.now);
        Ok(login)
    }

    pub(super) fn restart(&mut self) -> Result<Found> {
        self.store = None;
        let (store, found) = self.open(Past::Used)?;
        self.store = Some(store);
        self.try_login()?.follow_keys()?;
        Ok(found)
    }

    pub(super) fn path(&self, name: &str) -> std::path::PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn count(&self, rows: &str) -> u32 {
        match self
            .sql(&format!("SELECT count(*) FROM {rows}"), &[])
            .unwrap()[..]
        {
            [sql::Value::Integer(count)] => count.try_into().unwrap(),
            ref other => panic!("{other:?}"),
        }
    }

    /// One statement of an outsider with write access. Returns its first column.
    pub(super) fn sql(&self, text: &str, values: &[sql::Value]) -> sql::Result<Vec<sql::Value>> {
        let database = match &self.postgres {
            Some(own) => sql::Database::Postgres(sql::Postgres::new(own.server.clone())),
            None => sql::Database::Sqlite(sql::Sqlite::open(&self.path("login.db"))?),
        };
        let mut column = Vec::new();
        database.session()?.each(text, values, |row| {
            column.extend(row.into_iter().next());
            Ok::<_, sql::Error>(())
        })?;
        Ok(column)
    }

    #[track_caller]
    pub(super) fn change(&self, statements: &str) {
        for text in statements.split(';') {
            self.sql(text, &[]).unwrap();
        }
    }

    /// A copy made with the database's own means.
    pub(super) fn dump(&self) -> Vec<u8> {
        let Some(OwnDatabase { name, .. }) = &self.postgres else {
            self.database().empty_log().unwrap();
            return fs::read(self.path("login.db")).unwrap();
        };
        let mut dump = Cluster::shared().client("pg_dump");
        dump.args(["--data-only", name]).output().unwrap().stdout
    }

    pub(super) fn put_back(&self, dump: &[u8]) {
        let Some(OwnDatabase { name, .. }) = &self.postgres else {
            return fs::write(self.path("login.db"), dump).unwrap();
        };
        let tables = "meta row_key news permit invitation outbox device \"user\" spent session code event answered pending import verifier lease visit errand site";
        let empty = String::from_iter(
            tables
                .split(' ')
                .map(|table| format!("DELETE FROM {table};\n")),
        );
        fs::write(self.path("dump"), [empty.as_bytes(), dump].concat()).unwrap();
        let mut psql = Cluster::shared().client("psql");
        let ran = psql
            .args(["-X1", "-v", "ON_ERROR_STOP=1", name, "-f"])
            .arg(self.path("dump"))
            .output()
            .unwrap();
        assert!(ran.status.success(), "{ran:?}");
    }

    pub(super) fn events(&self, what: &str) -> u32 {
        self.count(&format!("event WHERE what = '{what}'"))
    }

    pub(super) fn sign_in(&self, phone: &Phone) -> Browser {
        Browser {
            session: self.type_pin(phone, RIGHT, SIGN_IN).unwrap().session,
            ..Browser::default()
        }
    }

    /// A new device of the same user.
    pub(super) fn add(&self, phone: &Phone) -> Phone {
        self.enrol(
            &self
                .type_pin(phone, RIGHT, Purpose::AddDevice)
                .unwrap()
                .accepted
                .code
                .unwrap(),
        )
    }

    /// The device's successor, after its first login.
    pub(super) fn succeed(&self, phone: &Phone, purpose: Purpose) -> Phone {
        let code = self.type_pin(phone, RIGHT, purpose).unwrap().accepted.code;
        let next = self.claim_as(phone.name.user(), &code.unwrap()).unwrap();
        self.sign_in(&next);
        next
    }

    /// Where `/authorize` sends the browser back to.
    pub(super) fn authorize(&self, browser: &Browser) -> Result<Secret> {
        let query = format!(
            "client_id=shop&redirect_uri={BACK}&response_type=code&scope=openid+profile+groups&prompt=none"
        );
        self.try_login()?
            .authorize(&Form::parse(query.as_bytes()), browser)
            .map(|response| response.url())
    }

    /// A new code for the browser's session, in the form that redeems it.
    pub(super) fn code(&self, browser: &Browser) -> Result<Form> {
        let back = self.authorize(browser)?;
        let form = format!(
            "grant_type=authorization_code&redirect_uri={BACK}&{}",
            &back.0[BACK.len() + 1..]
        );
        Ok(Form::parse(form.as_bytes()))
    }

    /// An access token for the browser's session.
    pub(super) fn token(&self, browser: &Browser) -> Result<String> {
        let form = self.code(browser)?;
        let reply = self.login().token(&self.settings.apps[0], &form)?;
        Ok(reply["access_token"].as_str().unwrap().to_owned())
    }

    pub(super) fn userinfo(&self, token: &str) -> Result<serde_json::Value> {
        self.try_login()?
            .userinfo(Some(&format!("Bearer {token}")), &Form::default())
    }

    pub(super) fn wait(&self, seconds: Seconds) {
        self.now.0.fetch_add(seconds, Ordering::Relaxed);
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
        code_in(
            &self
                .login()
                .invite(self.user(name).id, HOUR, false)
                .unwrap()
                .url,
        )
    }

    /// Enrols a device, stopping before its first login.
    pub(super) fn claim(&self, code: &Secret) -> Result<Phone> {
        self.claim_as(self.login().invited(code)?.user, code)
    }

    pub(super) fn claim_as(&self, user: UserId, code: &Secret) -> Result<Phone> {
        let key = new_key();
        let name = DeviceName::new(user, key.public_key().as_ref().to_vec());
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
            secret: Arc::clone(&self.secret),
        })
    }

    pub(super) fn enrol(&self, code: &Secret) -> Phone {
        let phone = self.claim(code).unwrap();
        self.type_pin(&phone, RIGHT, SIGN_IN).unwrap();
        phone
    }

    pub(super) fn answer(&self, phone: &Phone, pin: u32, purpose: Purpose) -> Result<Finish> {
        self.answer_at(&self.browser, phone, pin, purpose)
    }

    pub(super) fn answer_at(
        &self,
        browser: &Browser,
        phone: &Phone,
        pin: u32,
        purpose: Purpose,
    ) -> Result<Finish> {
        let day = self.login().today();
        let identity = phone.name.identity();
        let permit = Hex(*phone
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
            browser,
        )?;
        let proof = Some(Hex(pass.proof(begun.login.as_bytes()).to_bytes()));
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
            proof,
            signature: Hex(signature.as_ref().try_into().unwrap()),
        })
    }

    pub(super) fn finish(&self, answer: &Finish) -> Result<Finished> {
        let counted = self.login().count(answer, &self.browser)?;
        self.conclude(counted)
    }

    pub(super) fn conclude(&self, counted: crate::Counted) -> Result<Finished> {
        let tested = counted.test(&self.settings);
        self.login().conclude(&tested, &self.browser, false)
    }

    pub(super) fn type_pin(&self, phone: &Phone, pin: u32, purpose: Purpose) -> Result<Finished> {
        self.type_pin_at(&self.browser, phone, pin, purpose)
    }

    pub(super) fn type_pin_at(
        &self,
        browser: &Browser,
        phone: &Phone,
        pin: u32,
        purpose: Purpose,
    ) -> Result<Finished> {
        let answer = self.answer_at(browser, phone, pin, purpose)?;
        let tested = self.login().count(&answer, browser)?.test(&self.settings);
        self.login().conclude(&tested, browser, false)
    }

    /// Gives the world a new master key. The old one lasts two more days.
    pub(super) fn rotate(&mut self) {
        self.secret = Arc::new(MasterSecret::random().unwrap());
        let master = std::mem::replace(&mut self.settings.master, master_of(&self.secret));
        self.settings.previous = Some(Previous {
            master,
            until: self.now.get() + 2 * DAY,
            new_pin: false,
            old_key: None,
        });
    }

    pub(super) fn backup(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let (mut file, _) = self.login().backup().unwrap();
        file.read_to_end(&mut bytes).unwrap();
        bytes
    }

    /// Stops the verifier first.
    pub(super) fn restore(&mut self, bytes: &[u8], trust: Trust) -> Result<Restored> {
        self.store = None;
        fs::write(self.path("night.db"), bytes).unwrap();
        let before = self.postgres.take();
        self.postgres = before.as_ref().map(|_| empty_database());
        let file = self.path("night.db");
        let now = self.now.get();
        let restored = Database::restore(self.place(), &file, trust, &self.settings, now);
        if restored.is_err() {
            self.postgres = before;
        }
        restored
    }

    /// Another machine's verifier, and its state directory.
    pub(super) fn second_verifier(&self) -> (Database, tempfile::TempDir) {
        let directory = tempfile::tempdir().unwrap();
        let place = Place {
            directory: directory.path(),
            ..self.place()
        };
        let (database, found) = Database::open(place, &self.settings, 0, Past::None).unwrap();
        assert_eq!(found, Found::WithoutAnchor);
        (database, directory)
    }

    /// Opens the database as an outsider with write access to the file.
    pub(super) fn file(&self) -> rusqlite::Connection {
        rusqlite::Connection::open(self.directory.path().join("login.db")).unwrap()
    }
}

pub(super) fn master_of(secret: &MasterSecret) -> Master {
    Master::new(
        secret.server_share(),
        vec![("one".to_owned(), secret.commitment())],
        None,
        PermitPolicy::Required,
    )
    .unwrap()
}

/// A database in the shared cluster. It is dropped after use, or the long run would keep a thousand of them in memory.
pub(super) struct OwnDatabase {
    pub(super) name: String,
    server: sql::Server,
}

impl Drop for OwnDatabase {
    fn drop(&mut self) {
        let statement = format!("DROP DATABASE {} WITH (FORCE)", self.name);
        let dropped = Cluster::shared().try_sql("postgres", &statement);
        assert!(dropped.is_ok() || std::thread::panicking(), "{dropped:?}");
    }
}

pub(super) fn empty_database() -> OwnDatabase {
    let name = Cluster::shared().database();
    let server = Cluster::shared().server(&name);
    OwnDatabase { name, server }
}

pub(super) fn id_token_keys() -> IdTokenKeys {
    IdTokenKeys(vec![
        IdTokenKey::from_pem(IdTokenKey::generate(Algorithm::Es256).as_bytes()).unwrap(),
    ])
}

#[track_caller]
pub(super) fn says<T>(outcome: Result<T>, text: &str) {
    let said = outcome
        .err()
        .map(|error| error.to_string())
        .unwrap_or_default();
    assert!(said.contains(text), "{said:?} lacks {text:?}");
}

pub(super) fn text_of(mail: &Mail) -> Secret {
    mail.message(&Sender::at(&"https://login.example".parse().unwrap()), 0)
}

pub(super) fn new_key() -> EcdsaKeyPair {
    EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap()
}

pub(super) fn code_in(url: &Secret) -> Secret {
    Secret(url.0.split_once("code=").unwrap().1[..43].to_owned())
}

#[track_caller]
pub(super) fn refused<T>(outcome: Result<T>, why: Refusal) {
    assert_eq!(outcome.err().map(|error| error.refusal()), Some(why));
}
