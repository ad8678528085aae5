//! Every flow against every reason to deny it, both for a flow that is under way and for one that begins afterwards.

use base::Hash;
use mpin::device::{Device, LoginFactors};
use mpin::server::PermitPolicy;
use mpin::{ChallengeScalar, DeviceToken, Encoding, IdentityPoint, MasterSecret, Pin, Suite};
use serde_json::json;

use super::api_tokens::{enable_apis, resource_of};
use super::fixture::{LoginFixture, RIGHT_PIN, SIGN_IN, TestPhone, master_of};
use super::flow_helpers::{app, full_instance, new_browser};
use crate::access::AccessFlow;
use crate::api::DeviceName;
use crate::miracl::MiraclSignature;
use crate::settings::{LoginMasterKey, RegisteredApp};
use crate::{DeviceEndReason, LoginRefusal, Result, RevocationListExtent};

/// The last step of a flow, by which the application learns who it is.
type FinalStep = Box<dyn FnOnce(&LoginFixture) -> Result<()>>;

type Denial = fn(&mut LoginFixture, &ShopUser);
type AppSwitch = fn(&mut RegisteredApp);

/// A flow that is missing here does not compile.
fn after(flow: AccessFlow) -> Option<AccessFlow> {
    match flow {
        AccessFlow::Code => Some(AccessFlow::Refresh),
        AccessFlow::Refresh => Some(AccessFlow::Phone),
        AccessFlow::Phone => Some(AccessFlow::Terminal),
        AccessFlow::Terminal => Some(AccessFlow::Sign),
        AccessFlow::Sign => Some(AccessFlow::Password),
        AccessFlow::Password => Some(AccessFlow::Miracl),
        AccessFlow::Miracl => Some(AccessFlow::MiraclSign),
        AccessFlow::MiraclSign => Some(AccessFlow::Api),
        AccessFlow::Api => Some(AccessFlow::Introspect),
        AccessFlow::Introspect => None,
    }
}

fn flows() -> impl Iterator<Item = AccessFlow> {
    std::iter::successors(Some(AccessFlow::Code), |flow| after(*flow))
}

/// A user of the shop, with a device of each kind.
pub(super) struct ShopUser {
    phone: TestPhone,
    pub(super) miracl: DeviceName,
    miracl_token: DeviceToken,
}

impl ShopUser {
    pub(super) fn with_instance() -> (LoginFixture, Self) {
        let mut fixture = full_instance();
        let secret = MasterSecret::random().unwrap();
        fixture.settings.miracl = Some(miracl_master_of(&secret));
        fixture.change_app("shop", |shop| shop.groups = vec!["staff".to_owned()]);
        enable_apis(&mut fixture);
        let phone = fixture.enrol_user("kim", &["staff"]);

        // This client's own secret is 1, so its public key is the generator.
        let one = <MasterSecret>::from_be_bytes(&std::array::from_fn(|at| u8::from(at == 31)));
        let public_key = one
            .unwrap()
            .server_share()
            .encode(Encoding::Milagro)
            .to_vec();
        let code = fixture.invite("kim");
        let login = fixture.login();
        let token = login.miracl_confirm("kim", &code).unwrap();
        let registered = login.miracl_register("kim", &token, public_key.clone(), "app");
        drop(login);
        let miracl = DeviceName {
            mpin_id: registered.unwrap().mpin_id,
            public_key,
        };
        let point = IdentityPoint::hash(Suite::Milagro, &miracl.identity());
        let pin = Pin::new(RIGHT_PIN).unwrap();
        let stock_token = DeviceToken::extract(secret.client_share(&point), &point, &pin).unwrap();
        let kim = Self {
            phone,
            miracl,
            miracl_token: stock_token,
        };
        kim.begin(AccessFlow::Miracl, &fixture).unwrap()(&fixture).unwrap();
        (fixture, kim)
    }

    fn begin(&self, flow: AccessFlow, fixture: &LoginFixture) -> Result<FinalStep> {
        let code = || {
            let mut browser = new_browser();
            fixture.sign_in_at(&mut browser, &self.phone)?;
            let code = fixture.silent_code(&browser, "shop", "openid");
            Result::<_>::Ok(code.ok_or(LoginRefusal::NotAllowed)?)
        };
        let buy = |code: String| -> FinalStep {
            Box::new(move |fixture| fixture.login().exchange_code_as("shop", &code).map(drop))
        };
        Ok(match flow {
            AccessFlow::Code => buy(code()?),
            AccessFlow::Refresh => {
                let tokens = fixture.login().exchange_code_as("shop", &code()?)?;
                tokens.get("refresh_token").ok_or(LoginRefusal::NotFound)?;
                Box::new(move |fixture| {
                    fixture
                        .login()
                        .request_refresh("shop", &tokens, "")
                        .map(drop)
                })
            }
            AccessFlow::Phone => buy(fixture
                .approve_a_screen(&self.phone, "shop")?
                .code(&fixture.login())?),
            AccessFlow::Terminal => {
                let code = fixture.approve_a_terminal(&self.phone, "shop", "")?;
                Box::new(move |fixture| {
                    fixture
                        .login()
                        .exchange_device_code_as("shop", &code)
                        .map(drop)
                })
            }
            AccessFlow::Sign => buy(fixture.sign(&self.phone, "shop")?.code(&fixture.login())?),
            AccessFlow::Password => {
                let password = fixture.password(&self.phone, "shop")?;
                Box::new(move |fixture| {
                    fixture
                        .login()
                        .redeem_password(app("shop", fixture), "kim", &password)
                })
            }
            // Here the shop is the API, and the wiki calls it.
            AccessFlow::Api => {
                let mut browser = new_browser();
                fixture.sign_in_at(&mut browser, &self.phone)?;
                let tokens = fixture.tokens(&browser, "wiki", "openid");
                let shop = resource_of("shop");
                Box::new(move |fixture| {
                    fixture
                        .login()
                        .request_refresh_for("wiki", &tokens, &shop)
                        .map(drop)
                })
            }
            AccessFlow::Introspect => {
                let tokens = fixture.login().exchange_code_as("shop", &code()?)?;
                Box::new(move |fixture| {
                    let answer = fixture
                        .login()
                        .introspect_as("shop", &tokens["access_token"])?;
                    Ok(answer.get("sub").map(drop).ok_or(LoginRefusal::SignedOut)?)
                })
            }
            AccessFlow::Miracl => {
                let ticket = self.miracl_ticket(fixture, RIGHT_PIN)?;
                Box::new(move |fixture| {
                    fixture
                        .login()
                        .miracl_authenticate(app("shop", fixture), &ticket)
                        .map(drop)
                })
            }
            AccessFlow::MiraclSign => {
                let time = u32::try_from(fixture.now.get()).unwrap();
                let signature = self.miracl_signature(RIGHT_PIN, time);
                Box::new(move |fixture| {
                    fixture
                        .login()
                        .miracl_verify(app("shop", fixture), signature, time)
                        .map(drop)
                })
            }
        })
    }

    pub(super) fn miracl_signature(&self, pin: u32, time: u32) -> MiraclSignature {
        let signed = self.miracl_device(pin).one_pass(time, &[7; 32]).unwrap();
        let [u, v] = [signed.u, signed.v].map(|point| hex::encode(point.encode(Encoding::Milagro)));
        let id = self.miracl.mpin_id;
        let key = hex::encode(&self.miracl.public_key);
        let sent =
            json!({ "mpinId": id, "publicKey": key, "hash": "07".repeat(32), "u": u, "v": v });
        serde_json::from_value(sent).unwrap()
    }

    fn miracl_device(&self, pin: u32) -> Device {
        let factors = LoginFactors {
            suite: Suite::Milagro,
            identity: &self.miracl.identity(),
            token: &self.miracl_token,
            pin: &Pin::new(pin).unwrap(),
        };
        Device::without_permit(&factors).unwrap()
    }

    pub(super) fn miracl_ticket(&self, fixture: &LoginFixture, pin: u32) -> Result<Hash> {
        let login = fixture.login();
        let device = self.miracl_device(pin);
        let pass = device.begin().unwrap();
        let y = login.miracl_pass1(
            self.miracl.clone(),
            &pass.u().encode(Encoding::Milagro),
            false,
        )?;
        let y = ChallengeScalar::from_be_bytes(y[16..].try_into().unwrap()).unwrap();
        let v = pass.respond(&y).unwrap().encode(Encoding::Milagro);
        login.miracl_pass2(&self.miracl.mpin_id, v.to_vec())
    }

    fn revoke(&self, fixture: &LoginFixture, ending: DeviceEndReason) {
        let both = [self.phone.name.id(), self.miracl.id()].map(|id| id.to_string());
        let login = fixture.login();
        login
            .revoke(&login.require_user("kim").unwrap(), &both, ending)
            .unwrap();
    }
}

fn miracl_master_of(secret: &MasterSecret) -> LoginMasterKey {
    let pins = vec![("one".to_owned(), secret.commitment())];
    LoginMasterKey::new(secret.server_share(), pins, None, PermitPolicy::NotRequired).unwrap()
}

/// The flows that still work after `change`. Those under way and those that begin later must be the same.
fn working_after(change: impl FnOnce(&mut LoginFixture, &ShopUser)) -> Vec<AccessFlow> {
    let (mut fixture, kim) = ShopUser::with_instance();
    let begun = Vec::from_iter(flows().map(|flow| (flow, kim.begin(flow, &fixture).unwrap())));
    change(&mut fixture, &kim);
    let worked = |flow: AccessFlow, outcome: Result<()>| match outcome {
        Err(error) if error.is_failure() => panic!("{flow:?}: {error}"),
        outcome => outcome.is_ok().then_some(flow),
    };
    let finished = Vec::from_iter(
        begun
            .into_iter()
            .filter_map(|(flow, rest)| worked(flow, rest(&fixture))),
    );
    let whole = |flow| {
        worked(
            flow,
            kim.begin(flow, &fixture).and_then(|rest| rest(&fixture)),
        )
    };
    assert_eq!(finished, Vec::from_iter(flows().filter_map(whole)));
    finished
}

#[test]
fn without_a_denial_every_flow_works() {
    assert_eq!(working_after(|_, _| ()), Vec::from_iter(flows()));
}

#[test]
fn somebody_outside_the_groups_is_refused_before_the_pin_with_an_event() {
    for flow in [
        AccessFlow::Phone,
        AccessFlow::Terminal,
        AccessFlow::Sign,
        AccessFlow::Password,
        AccessFlow::MiraclSign,
    ] {
        let (fixture, kim) = ShopUser::with_instance();
        fixture.set_groups(kim.miracl.user(), &["guests"]);
        let logins = fixture.count_events("login");
        let refused = kim.begin(flow, &fixture).and_then(|rest| rest(&fixture));
        assert_eq!(
            refused.unwrap_err().refusal(),
            LoginRefusal::NotAllowed,
            "{flow:?}"
        );
        let events = ["not-allowed", "signed", "login"].map(|what| fixture.count_events(what));
        assert_eq!(events, [1, 0, logins], "{flow:?}");
    }
}

mod slow {
    use super::*;

    #[test]
    fn no_flow_works_after_any_denial() {
        let denials: [(&str, Denial); 9] = [
            ("the user is disabled", |fixture, kim| {
                fixture.login().disable_user(kim.miracl.user()).unwrap()
            }),
            ("the user is removed", |fixture, kim| {
                fixture.login().remove_user(kim.miracl.user()).unwrap()
            }),
            ("the user leaves the group", |fixture, kim| {
                fixture.set_groups(kim.miracl.user(), &["guests"])
            }),
            ("the application takes another group", |fixture, _| {
                fixture.change_app("shop", |shop| shop.groups = vec!["board".to_owned()])
            }),
            ("the device is lost", |fixture, kim| {
                kim.revoke(fixture, DeviceEndReason::Lost)
            }),
            ("the device is replaced", |fixture, kim| {
                kim.revoke(fixture, DeviceEndReason::Replaced)
            }),
            ("the device is locked", |fixture, kim| {
                for _ in 0..3 {
                    assert!(
                        fixture
                            .type_pin(&kim.phone, RIGHT_PIN + 1, SIGN_IN)
                            .is_err()
                    );
                    let ticket = kim.miracl_ticket(fixture, RIGHT_PIN + 1).unwrap();
                    assert!(
                        fixture
                            .login()
                            .miracl_authenticate(app("shop", fixture), &ticket)
                            .is_err()
                    );
                }
            }),
            ("a D-TA lists the device", |fixture, kim| {
                let login = fixture.login();
                let settings = &fixture.settings;
                let masters = [&settings.master, settings.miracl.as_ref().unwrap()];
                for (master, device) in masters
                    .into_iter()
                    .zip([kim.phone.name.id(), kim.miracl.id()])
                {
                    login
                        .apply_revocation_list(
                            master,
                            "one",
                            &[device],
                            RevocationListExtent::Partial,
                        )
                        .unwrap();
                }
            }),
            ("the master key is retired", |fixture, _| {
                fixture.settings.master = master_of(&MasterSecret::random().unwrap());
                fixture.settings.miracl = Some(miracl_master_of(&MasterSecret::random().unwrap()));
            }),
        ];
        for (denial, deny) in denials {
            assert_eq!(working_after(deny), [], "{denial}");
        }
    }

    #[test]
    fn each_switch_of_an_application_stops_its_flows_and_no_other() {
        let switches: [(AppSwitch, &[AccessFlow]); 8] = [
            (|shop| shop.resource = None, &[AccessFlow::Api]),
            (|shop| shop.introspect = false, &[AccessFlow::Introspect]),
            (|shop| shop.refresh_tokens = false, &[AccessFlow::Refresh]),
            (|shop| shop.phone = false, &[AccessFlow::Phone]),
            (|shop| shop.device_grant = false, &[AccessFlow::Terminal]),
            (
                |shop| shop.may_sign = false,
                &[AccessFlow::Sign, AccessFlow::MiraclSign],
            ),
            (|shop| shop.radius = false, &[AccessFlow::Password]),
            (
                |shop| shop.stock = false,
                &[AccessFlow::Miracl, AccessFlow::MiraclSign],
            ),
        ];
        for (switch, stopped) in switches {
            let others = Vec::from_iter(flows().filter(|flow| !stopped.contains(flow)));
            assert_eq!(
                working_after(|fixture, _| fixture.change_app("shop", switch)),
                others
            );
        }
    }
}
