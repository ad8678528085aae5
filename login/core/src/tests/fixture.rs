//! The shared fixture: a login service with one D-TA, and devices for it.

use std::fs;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base::Hex;
use mpin::server::PermitPolicy;
use mpin::{
    ChallengeScalar, Day, DeviceToken, IdentityPoint, MasterSecret, PermitPoint, Pin, Suite,
};
use sql::harness::{self, TestPostgresCluster};

use crate::api::{BeginLoginRequest, DeviceName, FinishLoginRequest, PinPurpose, signed_text};
use crate::applications::FormParams;
use crate::email::{EmailMessage, Sender};
use crate::id_tokens::{IdTokenKey, IdTokenKeys, JwtAlgorithm};
use crate::ids::UserId;
use crate::settings::{LoginMasterKey, LoginSettings, PreviousMasterKey, RegisteredApp};
use crate::translations::Words;
use crate::users::UserUpdate;
use crate::{
    BackupTrust, BrowserCookies, DAY, DatabaseLocation, DatabaseStartupState, HOUR, LoginContext,
    LoginDatabase, LoginRefusal, LoginRestoreReport, MacKey, NewerRestrictions, Result, Seconds,
    SecretText, StateDirHistory, SuccessfulLogin, User,
};

pub(super) const RIGHT_PIN: u32 = 471_108;
pub(super) const REDIRECT_URI: &str = "https://shop.example/";
pub(super) const SIGN_IN: PinPurpose = PinPurpose::SignIn { request: None };

pub(super) const PASSWORD: PinPurpose = PinPurpose::GetPassword {
    application: None,
    state: None,
};

pub(super) struct LoginFixture {
    /// `None` while the verifier is stopped.
    pub(super) store: Option<LoginDatabase>,
    pub(super) postgres: Option<TempPostgresDatabase>,
    pub(super) settings: LoginSettings,
    pub(super) now: FixtureClock,
    pub(super) secret: Arc<MasterSecret>,
    /// Where PINs are typed.
    pub(super) browser: BrowserCookies,
    pub(super) directory: tempfile::TempDir,
}

pub(super) struct FixtureClock(AtomicI64);

impl FixtureClock {
    pub(super) fn get(&self) -> Seconds {
        self.0.load(Ordering::Relaxed)
    }
}

pub(super) struct TestPhone {
    pub(super) name: DeviceName,
    pub(super) key: EcdsaKeyPair,
    pub(super) token: DeviceToken,
    /// The master key that gave its token, and gives its permits.
    pub(super) secret: Arc<MasterSecret>,
}

impl LoginFixture {
    pub(super) fn new() -> Self {
        Self::with(harness::is_postgres_run())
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
        let settings = LoginSettings {
            issuer: origin(),
            page: origin(),
            key: MacKey::derive(b"signing key"),
            id_tokens: id_token_keys(),
            master: master_of(&secret),
            previous: None,
            miracl: None,
            apps: vec![RegisteredApp {
                id: "shop".to_owned(),
                redirect: vec![REDIRECT_URI.to_owned()],
                algorithm: JwtAlgorithm::Es256,
                may_enrol: true,
                radius: true,
                ..RegisteredApp::default()
            }],
            help_desk: None,
            pin_digits: 6,
            session_idle: HOUR,
            session_lifetime: 12 * HOUR,
            refresh_lifetime: 30 * DAY,
            refresh_idle: 14 * DAY,
            site_name: None,
            translations: Words::default(),
            event_retention: 90 * DAY,
            event_log: None,
            sends_email: true,
            mail_recovery: false,
            mails_per_hour: 8,
            require_proof: false,
        };
        let mut fixture = Self {
            store: None,
            postgres: is_shared.then(empty_database),
            settings,
            now: FixtureClock(AtomicI64::new(20_000 * DAY)),
            secret,
            browser: BrowserCookies::default(),
            directory,
        };
        fixture.store = Some(fixture.open(StateDirHistory::None).unwrap().0);
        fixture
    }

    pub(super) fn database_location(&self) -> DatabaseLocation<'_> {
        DatabaseLocation {
            directory: self.directory.path(),
            server: self.postgres.as_ref().map(|own| &own.server),
        }
    }

    pub(super) fn open(
        &self,
        past: StateDirHistory,
    ) -> Result<(LoginDatabase, DatabaseStartupState)> {
        LoginDatabase::open(
            self.database_location(),
            &self.settings,
            self.now.get(),
            past,
            "one",
        )
    }

    pub(super) fn database(&self) -> &LoginDatabase {
        self.store.as_ref().unwrap()
    }

    pub(super) fn login(&self) -> LoginContext<'_> {
        self.try_login().unwrap()
    }

    pub(super) fn try_login(&self) -> Result<LoginContext<'_>> {
        self.login_from("192.0.2.77")
    }

    pub(super) fn login_from<'a>(&'a self, address: &'a str) -> Result<LoginContext<'a>> {
        let mut login = LoginContext::new(self.database(), &self.settings, address)?;
        login.now = self.now.get();
        self.database().confirm_time(login.now);
        Ok(login)
    }

    pub(super) fn restart(&mut self) -> Result<DatabaseStartupState> {
        self.store = None;
        let (store, found) = self.open(StateDirHistory::Used)?;
        self.store = Some(store);
        self.try_login()?.adopt_keys()?;
        Ok(found)
    }

    pub(super) fn path(&self, name: &str) -> std::path::PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn count_rows(&self, rows: &str) -> u32 {
        match self
            .sql(&format!("SELECT count(*) FROM {rows}"), &[])
            .unwrap()[..]
        {
            [sql::SqlValue::Integer(count)] => count.try_into().unwrap(),
            ref other => panic!("{other:?}"),
        }
    }

    /// One statement of an outsider with write access. Returns its first column.
    pub(super) fn sql(
        &self,
        text: &str,
        values: &[sql::SqlValue],
    ) -> sql::Result<Vec<sql::SqlValue>> {
        let database = match &self.postgres {
            Some(own) => sql::SqlDatabase::Postgres(sql::PostgresDatabase::new(own.server.clone())),
            None => sql::SqlDatabase::Sqlite(sql::SqliteDatabase::open(&self.path("login.db"))?),
        };
        let mut column = Vec::new();
        database.session()?.for_each_row(text, values, |row| {
            column.extend(row.into_iter().next());
            Ok::<_, sql::Error>(())
        })?;
        Ok(column)
    }

    #[track_caller]
    pub(super) fn execute_sql(&self, statements: &str) {
        for text in statements.split(';') {
            self.sql(text, &[]).unwrap();
        }
    }

    /// A copy made with the database's own means.
    pub(super) fn dump(&self) -> Vec<u8> {
        let Some(TempPostgresDatabase { name, .. }) = &self.postgres else {
            self.database().truncate_wal().unwrap();
            return fs::read(self.path("login.db")).unwrap();
        };
        let mut dump = TestPostgresCluster::shared().client("pg_dump");
        dump.args(["--data-only", name]).output().unwrap().stdout
    }

    pub(super) fn load_dump(&self, dump: &[u8]) {
        let Some(TempPostgresDatabase { name, .. }) = &self.postgres else {
            return fs::write(self.path("login.db"), dump).unwrap();
        };
        let tables = "meta row_key news permit invitation outbox device \"user\" spent session code event answered pending import verifier lease visit errand site";
        let empty = String::from_iter(
            tables
                .split(' ')
                .map(|table| format!("DELETE FROM {table};\n")),
        );
        fs::write(self.path("dump"), [empty.as_bytes(), dump].concat()).unwrap();
        let mut psql = TestPostgresCluster::shared().client("psql");
        let output = psql
            .args(["-X1", "-v", "ON_ERROR_STOP=1", name, "-f"])
            .arg(self.path("dump"))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    pub(super) fn count_events(&self, what: &str) -> u32 {
        self.count_rows(&format!("event WHERE what = '{what}'"))
    }

    pub(super) fn sign_in(&self, phone: &TestPhone) -> BrowserCookies {
        BrowserCookies {
            session: self.type_pin(phone, RIGHT_PIN, SIGN_IN).unwrap().session,
            ..BrowserCookies::default()
        }
    }

    /// A new device of the same user.
    pub(super) fn add_device(&self, phone: &TestPhone) -> TestPhone {
        self.enrol(
            &self
                .type_pin(phone, RIGHT_PIN, PinPurpose::AddDevice)
                .unwrap()
                .accepted
                .code
                .unwrap(),
        )
    }

    /// The device's successor, after its first login.
    pub(super) fn replace_device(&self, phone: &TestPhone, purpose: PinPurpose) -> TestPhone {
        let code = self
            .type_pin(phone, RIGHT_PIN, purpose)
            .unwrap()
            .accepted
            .code;
        let next = self.claim_as(phone.name.user(), &code.unwrap()).unwrap();
        self.sign_in(&next);
        next
    }

    /// Where `/authorize` sends the browser back to.
    pub(super) fn authorize(&self, browser: &BrowserCookies) -> Result<SecretText> {
        let query = format!(
            "client_id=shop&redirect_uri={REDIRECT_URI}&response_type=code&scope=openid+profile+groups&prompt=none"
        );
        self.try_login()?
            .authorize(&FormParams::parse(query.as_bytes()), browser)
            .map(|response| response.url())
    }

    /// A new code for the browser's session, in the form that redeems it.
    pub(super) fn code(&self, browser: &BrowserCookies) -> Result<FormParams> {
        let back = self.authorize(browser)?;
        let form = format!(
            "grant_type=authorization_code&redirect_uri={REDIRECT_URI}&{}",
            &back.0[REDIRECT_URI.len() + 1..]
        );
        Ok(FormParams::parse(form.as_bytes()))
    }

    /// An access token for the browser's session.
    pub(super) fn token(&self, browser: &BrowserCookies) -> Result<String> {
        let form = self.code(browser)?;
        let reply = self
            .login()
            .handle_token_request(&self.settings.apps[0], &form)?;
        Ok(reply["access_token"].as_str().unwrap().to_owned())
    }

    pub(super) fn userinfo(&self, token: &str) -> Result<serde_json::Value> {
        self.try_login()?
            .userinfo(Some(&format!("Bearer {token}")), &FormParams::default())
    }

    pub(super) fn advance_clock(&self, seconds: Seconds) {
        self.now.0.fetch_add(seconds, Ordering::Relaxed);
    }

    pub(super) fn user(&self, name: &str) -> User {
        self.login()
            .save_user(&UserUpdate {
                name: name.to_owned(),
                email: Some(format!("{name}@example.com")),
                ..UserUpdate::default()
            })
            .unwrap()
    }

    pub(super) fn invite(&self, name: &str) -> SecretText {
        code_in(
            &self
                .login()
                .invite(self.user(name).id, HOUR, false)
                .unwrap()
                .url,
        )
    }

    /// Enrols a device, stopping before its first login.
    pub(super) fn claim(&self, code: &SecretText) -> Result<TestPhone> {
        self.claim_as(self.login().read_invitation(code)?.user, code)
    }

    pub(super) fn claim_as(&self, user: UserId, code: &SecretText) -> Result<TestPhone> {
        self.claim_with_label(user, code, "phone")
    }

    pub(super) fn claim_with_label(
        &self,
        user: UserId,
        code: &SecretText,
        label: &str,
    ) -> Result<TestPhone> {
        let key = new_key();
        let name = DeviceName::new(user, key.public_key().as_ref().to_vec());
        self.login().enrol(code, &name, label)?;
        let point = IdentityPoint::hash(Suite::Ro, &name.identity());
        Ok(TestPhone {
            token: DeviceToken::extract(
                self.secret.client_share(&point),
                &point,
                &Pin::new(RIGHT_PIN).unwrap(),
            )
            .unwrap(),
            name,
            key,
            secret: Arc::clone(&self.secret),
        })
    }

    pub(super) fn enrol(&self, code: &SecretText) -> TestPhone {
        let phone = self.claim(code).unwrap();
        self.type_pin(&phone, RIGHT_PIN, SIGN_IN).unwrap();
        phone
    }

    pub(super) fn answer(
        &self,
        phone: &TestPhone,
        pin: u32,
        purpose: PinPurpose,
    ) -> Result<FinishLoginRequest> {
        self.answer_at(&self.browser, phone, pin, purpose)
    }

    pub(super) fn answer_at(
        &self,
        browser: &BrowserCookies,
        phone: &TestPhone,
        pin: u32,
        purpose: PinPurpose,
    ) -> Result<FinishLoginRequest> {
        let day = self.login().today();
        let identity = phone.name.identity();
        let permit = Hex(*phone
            .secret
            .time_permit(&PermitPoint::hash(Suite::Ro, Day::new(day), &identity))
            .to_compressed());
        let device = page::build_device(
            &identity,
            &phone.token,
            &Pin::new(pin).unwrap(),
            Some(page::DailyTimePermit { day, permit }),
        )
        .unwrap();
        let pass = device.begin().unwrap();
        let u = Hex(pass.u().to_compressed());
        let begun = self.login().begin_login(
            BeginLoginRequest {
                device: phone.name.clone(),
                purpose,
                day: Some(day),
                u,
            },
            browser,
        )?;
        let proof = Some(Hex(pass.proof(begun.login.as_bytes()).to_bytes()));
        let v = Hex(pass
            .respond(&ChallengeScalar::from_be_bytes(&begun.y.0).unwrap())
            .unwrap()
            .to_compressed());
        let signature = phone
            .key
            .sign(
                &SystemRandom::new(),
                signed_text(&begun.login, &identity, &u, &begun.y, &v).as_bytes(),
            )
            .unwrap();
        Ok(FinishLoginRequest {
            login: begun.login,
            v,
            proof,
            signature: Hex(signature.as_ref().try_into().unwrap()),
        })
    }

    pub(super) fn finish(&self, answer: &FinishLoginRequest) -> Result<SuccessfulLogin> {
        let counted = self.login().count_answer(answer, &self.browser)?;
        self.conclude(counted)
    }

    pub(super) fn conclude(&self, counted: crate::CountedPinAnswer) -> Result<SuccessfulLogin> {
        let tested = counted.test_pin(&self.settings);
        self.login().conclude_login(&tested, &self.browser, false)
    }

    pub(super) fn type_pin(
        &self,
        phone: &TestPhone,
        pin: u32,
        purpose: PinPurpose,
    ) -> Result<SuccessfulLogin> {
        self.type_pin_at(&self.browser, phone, pin, purpose)
    }

    pub(super) fn type_pin_at(
        &self,
        browser: &BrowserCookies,
        phone: &TestPhone,
        pin: u32,
        purpose: PinPurpose,
    ) -> Result<SuccessfulLogin> {
        let answer = self.answer_at(browser, phone, pin, purpose)?;
        let tested = self
            .login()
            .count_answer(&answer, browser)?
            .test_pin(&self.settings);
        self.login().conclude_login(&tested, browser, false)
    }

    /// Gives the fixture a new master key. The old one lasts two more days.
    pub(super) fn rotate(&mut self) {
        self.secret = Arc::new(MasterSecret::random().unwrap());
        let master = std::mem::replace(&mut self.settings.master, master_of(&self.secret));
        self.settings.previous = Some(PreviousMasterKey {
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
    pub(super) fn restore(
        &mut self,
        bytes: &[u8],
        trust: BackupTrust,
    ) -> Result<LoginRestoreReport> {
        self.restore_with(bytes, trust, NewerRestrictions::Keep)
    }

    pub(super) fn restore_with(
        &mut self,
        bytes: &[u8],
        trust: BackupTrust,
        restrictions: NewerRestrictions,
    ) -> Result<LoginRestoreReport> {
        self.store = None;
        fs::write(self.path("night.db"), bytes).unwrap();
        let before = self.postgres.take();
        self.postgres = before.as_ref().map(|_| empty_database());
        let file = self.path("night.db");
        let now = self.now.get();
        let restored = LoginDatabase::restore(
            self.database_location(),
            &file,
            trust,
            restrictions,
            &self.settings,
            now,
            "one",
        );
        if restored.is_err() {
            self.postgres = before;
        }
        restored
    }

    /// Another machine's verifier, and its state directory.
    pub(super) fn second_verifier(&self) -> (LoginDatabase, tempfile::TempDir) {
        let directory = tempfile::tempdir().unwrap();
        let place = DatabaseLocation {
            directory: directory.path(),
            ..self.database_location()
        };
        let (database, found) =
            LoginDatabase::open(place, &self.settings, 0, StateDirHistory::None, "two").unwrap();
        assert_eq!(found, DatabaseStartupState::Unchanged);
        (database, directory)
    }

    /// Opens the database as an outsider with write access to the file.
    pub(super) fn open_sqlite_file(&self) -> rusqlite::Connection {
        rusqlite::Connection::open(self.directory.path().join("login.db")).unwrap()
    }
}

pub(super) fn master_of(secret: &MasterSecret) -> LoginMasterKey {
    LoginMasterKey::new(
        secret.server_share(),
        vec![("one".to_owned(), secret.commitment())],
        None,
        PermitPolicy::Required,
    )
    .unwrap()
}

/// A database in the shared cluster. It is dropped after use, or the long run would keep a thousand of them in memory.
pub(super) struct TempPostgresDatabase {
    pub(super) name: String,
    server: sql::PostgresConnectOptions,
}

impl Drop for TempPostgresDatabase {
    fn drop(&mut self) {
        let statement = format!("DROP DATABASE {} WITH (FORCE)", self.name);
        let dropped = TestPostgresCluster::shared().try_sql("postgres", &statement);
        assert!(dropped.is_ok() || std::thread::panicking(), "{dropped:?}");
    }
}

pub(super) fn empty_database() -> TempPostgresDatabase {
    let name = TestPostgresCluster::shared().create_database();
    let server = TestPostgresCluster::shared().server(&name);
    TempPostgresDatabase { name, server }
}

pub(super) fn id_token_keys() -> IdTokenKeys {
    IdTokenKeys(vec![
        IdTokenKey::from_pem(IdTokenKey::generate(JwtAlgorithm::Es256).as_bytes()).unwrap(),
    ])
}

#[track_caller]
pub(super) fn assert_error_contains<T>(outcome: Result<T>, text: &str) {
    let message = outcome
        .err()
        .map(|error| error.to_string())
        .unwrap_or_default();
    assert!(message.contains(text), "{message:?} lacks {text:?}");
}

pub(super) fn text_of(mail: &EmailMessage) -> SecretText {
    mail.render(
        &Sender::default_for(&"https://login.example".parse().unwrap()),
        0,
    )
}

pub(super) fn new_key() -> EcdsaKeyPair {
    EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap()
}

pub(super) fn code_in(url: &SecretText) -> SecretText {
    SecretText(url.0.split_once("code=").unwrap().1[..43].to_owned())
}

#[track_caller]
pub(super) fn assert_refusal<T>(outcome: Result<T>, why: LoginRefusal) {
    assert_eq!(outcome.err().map(|error| error.refusal()), Some(why));
}
