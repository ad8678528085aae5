//! Every flow against every reason to deny it, both for a flow that is under way and for one that begins afterwards.

use base::Hash;
use mpin::device::{Device, Factors};
use mpin::server::PermitPolicy;
use mpin::{Challenge, Encoding, IdentityPoint, MasterSecret, Pin, Suite, Token};
use serde_json::json;

use super::apis::{make_apis, resource_of};
use super::site::{app, new_browser, site};
use super::world::{Phone, RIGHT, SIGN_IN, World, master_of};
use crate::access::Flow;
use crate::api::DeviceName;
use crate::settings::{App, Master};
use crate::stock::Signature;
use crate::{Ending, Listing, Refusal, Result};

/// The last step of a flow, by which the application learns who it is.
type Rest = Box<dyn FnOnce(&World) -> Result<()>>;

type Denial = fn(&mut World, &Kim);
type Switch = fn(&mut App);

/// A flow that is missing here does not compile.
fn after(flow: Flow) -> Option<Flow> {
    match flow {
        Flow::Code => Some(Flow::Refresh),
        Flow::Refresh => Some(Flow::Phone),
        Flow::Phone => Some(Flow::Terminal),
        Flow::Terminal => Some(Flow::Sign),
        Flow::Sign => Some(Flow::Password),
        Flow::Password => Some(Flow::Stock),
        Flow::Stock => Some(Flow::StockSign),
        Flow::StockSign => Some(Flow::Api),
        Flow::Api => Some(Flow::Introspect),
        Flow::Introspect => None,
    }
}

fn flows() -> impl Iterator<Item = Flow> {
    std::iter::successors(Some(Flow::Code), |flow| after(*flow))
}

/// A user of the shop, with a device of each kind.
pub(super) struct Kim {
    phone: Phone,
    pub(super) stock: DeviceName,
    stock_token: Token,
}

impl Kim {
    pub(super) fn with_a_site() -> (World, Self) {
        let mut world = site();
        let secret = MasterSecret::random().unwrap();
        world.settings.stock = Some(stock_master_of(&secret));
        world.change_app("shop", |shop| shop.groups = vec!["staff".to_owned()]);
        make_apis(&mut world);
        let phone = world.person("kim", &["staff"]);

        // This client's own secret is 1, so its public key is the generator.
        let one = <MasterSecret>::from_be_bytes(&std::array::from_fn(|at| u8::from(at == 31)));
        let public_key = one
            .unwrap()
            .server_share()
            .encode(Encoding::Milagro)
            .to_vec();
        let code = world.invite("kim");
        let login = world.login();
        let token = login.stock_confirm("kim", &code).unwrap();
        let registered = login.stock_register("kim", &token, public_key.clone(), "app");
        drop(login);
        let stock = DeviceName {
            mpin_id: registered.unwrap().mpin_id,
            public_key,
        };
        let point = IdentityPoint::hash(Suite::Milagro, &stock.identity());
        let pin = Pin::new(RIGHT).unwrap();
        let stock_token = Token::extract(secret.client_share(&point), &point, &pin).unwrap();
        let kim = Self {
            phone,
            stock,
            stock_token,
        };
        kim.begin(Flow::Stock, &world).unwrap()(&world).unwrap();
        (world, kim)
    }

    fn begin(&self, flow: Flow, world: &World) -> Result<Rest> {
        let code = || {
            let mut browser = new_browser();
            world.sign_in_at(&mut browser, &self.phone)?;
            let code = world.silent_code(&browser, "shop", "openid");
            Result::<_>::Ok(code.ok_or(Refusal::NotAllowed)?)
        };
        let buy = |code: String| -> Rest {
            Box::new(move |world| world.login().buy("shop", &code).map(drop))
        };
        Ok(match flow {
            Flow::Code => buy(code()?),
            Flow::Refresh => {
                let tokens = world.login().buy("shop", &code()?)?;
                tokens.get("refresh_token").ok_or(Refusal::NotFound)?;
                Box::new(move |world| world.login().renew("shop", &tokens, "").map(drop))
            }
            Flow::Phone => buy(world
                .approve_a_screen(&self.phone, "shop")?
                .code(&world.login())?),
            Flow::Terminal => {
                let code = world.approve_a_terminal(&self.phone, "shop", "")?;
                Box::new(move |world| world.login().buy_at_terminal("shop", &code).map(drop))
            }
            Flow::Sign => buy(world.sign(&self.phone, "shop")?.code(&world.login())?),
            Flow::Password => {
                let password = world.password(&self.phone, "shop")?;
                Box::new(move |world| {
                    world
                        .login()
                        .redeem_password(app("shop", world), "kim", &password)
                })
            }
            // Here the shop is the API, and the wiki calls it.
            Flow::Api => {
                let mut browser = new_browser();
                world.sign_in_at(&mut browser, &self.phone)?;
                let tokens = world.tokens(&browser, "wiki", "openid");
                let shop = resource_of("shop");
                Box::new(move |world| world.login().renew_for("wiki", &tokens, &shop).map(drop))
            }
            Flow::Introspect => {
                let tokens = world.login().buy("shop", &code()?)?;
                Box::new(move |world| {
                    let answer = world.login().ask_about("shop", &tokens["access_token"])?;
                    Ok(answer.get("sub").map(drop).ok_or(Refusal::SignedOut)?)
                })
            }
            Flow::Stock => {
                let ticket = self.stock_ticket(world, RIGHT)?;
                Box::new(move |world| {
                    world
                        .login()
                        .stock_authenticate(app("shop", world), &ticket)
                        .map(drop)
                })
            }
            Flow::StockSign => {
                let time = u32::try_from(world.now.get()).unwrap();
                let signature = self.stock_signature(RIGHT, time);
                Box::new(move |world| {
                    world
                        .login()
                        .stock_verify(app("shop", world), signature, time)
                        .map(drop)
                })
            }
        })
    }

    pub(super) fn stock_signature(&self, pin: u32, time: u32) -> Signature {
        let signed = self.stock_device(pin).one_pass(time, &[7; 32]).unwrap();
        let [u, v] = [signed.u, signed.v].map(|point| hex::encode(point.encode(Encoding::Milagro)));
        let id = self.stock.mpin_id;
        let key = hex::encode(&self.stock.public_key);
        let sent =
            json!({ "mpinId": id, "publicKey": key, "hash": "07".repeat(32), "u": u, "v": v });
        serde_json::from_value(sent).unwrap()
    }

    fn stock_device(&self, pin: u32) -> Device {
        let factors = Factors {
            suite: Suite::Milagro,
            identity: &self.stock.identity(),
            token: &self.stock_token,
            pin: &Pin::new(pin).unwrap(),
        };
        Device::without_permit(&factors).unwrap()
    }

    pub(super) fn stock_ticket(&self, world: &World, pin: u32) -> Result<Hash> {
        let login = world.login();
        let device = self.stock_device(pin);
        let pass = device.begin().unwrap();
        let y = login.stock_pass1(
            self.stock.clone(),
            &pass.u().encode(Encoding::Milagro),
            false,
        )?;
        let y = Challenge::from_be_bytes(y[16..].try_into().unwrap()).unwrap();
        let v = pass.respond(&y).unwrap().encode(Encoding::Milagro);
        login.stock_pass2(&self.stock.mpin_id, v.to_vec())
    }

    fn revoke(&self, world: &World, ending: Ending) {
        let both = [self.phone.name.id(), self.stock.id()].map(|id| id.to_string());
        let login = world.login();
        login
            .revoke(&login.named("kim").unwrap(), &both, ending)
            .unwrap();
    }
}

fn stock_master_of(secret: &MasterSecret) -> Master {
    let pins = vec![("one".to_owned(), secret.commitment())];
    Master::new(secret.server_share(), pins, None, PermitPolicy::NotRequired).unwrap()
}

/// The flows that still work after `change`. Those under way and those that begin later must be the same.
fn working_after(change: impl FnOnce(&mut World, &Kim)) -> Vec<Flow> {
    let (mut world, kim) = Kim::with_a_site();
    let begun = Vec::from_iter(flows().map(|flow| (flow, kim.begin(flow, &world).unwrap())));
    change(&mut world, &kim);
    let worked = |flow: Flow, outcome: Result<()>| match outcome {
        Err(error) if error.is_failure() => panic!("{flow:?}: {error}"),
        outcome => outcome.is_ok().then_some(flow),
    };
    let finished = Vec::from_iter(
        begun
            .into_iter()
            .filter_map(|(flow, rest)| worked(flow, rest(&world))),
    );
    let whole = |flow| worked(flow, kim.begin(flow, &world).and_then(|rest| rest(&world)));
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
        Flow::Phone,
        Flow::Terminal,
        Flow::Sign,
        Flow::Password,
        Flow::StockSign,
    ] {
        let (world, kim) = Kim::with_a_site();
        world.put_into(kim.stock.user(), &["guests"]);
        let logins = world.events("login");
        let refused = kim.begin(flow, &world).and_then(|rest| rest(&world));
        assert_eq!(
            refused.unwrap_err().refusal(),
            Refusal::NotAllowed,
            "{flow:?}"
        );
        let events = ["not-allowed", "signed", "login"].map(|what| world.events(what));
        assert_eq!(events, [1, 0, logins], "{flow:?}");
    }
}

mod slow {
    use super::*;

    #[test]
    fn no_flow_works_after_any_denial() {
        let denials: [(&str, Denial); 9] = [
            ("the user is disabled", |world, kim| {
                world.login().disable(kim.stock.user()).unwrap()
            }),
            ("the user is removed", |world, kim| {
                world.login().remove(kim.stock.user()).unwrap()
            }),
            ("the user leaves the group", |world, kim| {
                world.put_into(kim.stock.user(), &["guests"])
            }),
            ("the application takes another group", |world, _| {
                world.change_app("shop", |shop| shop.groups = vec!["board".to_owned()])
            }),
            ("the device is lost", |world, kim| {
                kim.revoke(world, Ending::Lost)
            }),
            ("the device is replaced", |world, kim| {
                kim.revoke(world, Ending::Replaced)
            }),
            ("the device is locked", |world, kim| {
                for _ in 0..3 {
                    assert!(world.type_pin(&kim.phone, RIGHT + 1, SIGN_IN).is_err());
                    let ticket = kim.stock_ticket(world, RIGHT + 1).unwrap();
                    assert!(
                        world
                            .login()
                            .stock_authenticate(app("shop", world), &ticket)
                            .is_err()
                    );
                }
            }),
            ("a D-TA lists the device", |world, kim| {
                let login = world.login();
                let settings = &world.settings;
                let masters = [&settings.master, settings.stock.as_ref().unwrap()];
                for (master, device) in masters
                    .into_iter()
                    .zip([kim.phone.name.id(), kim.stock.id()])
                {
                    login
                        .heed_list(master, "one", &[device], Listing::Part)
                        .unwrap();
                }
            }),
            ("the master key is retired", |world, _| {
                world.settings.master = master_of(&MasterSecret::random().unwrap());
                world.settings.stock = Some(stock_master_of(&MasterSecret::random().unwrap()));
            }),
        ];
        for (denial, deny) in denials {
            assert_eq!(working_after(deny), [], "{denial}");
        }
    }

    #[test]
    fn each_switch_of_an_application_stops_its_flows_and_no_other() {
        let switches: [(Switch, &[Flow]); 8] = [
            (|shop| shop.resource = None, &[Flow::Api]),
            (|shop| shop.introspect = false, &[Flow::Introspect]),
            (|shop| shop.refresh_tokens = false, &[Flow::Refresh]),
            (|shop| shop.phone = false, &[Flow::Phone]),
            (|shop| shop.device_grant = false, &[Flow::Terminal]),
            (|shop| shop.may_sign = false, &[Flow::Sign, Flow::StockSign]),
            (|shop| shop.radius = false, &[Flow::Password]),
            (|shop| shop.stock = false, &[Flow::Stock, Flow::StockSign]),
        ];
        for (switch, stopped) in switches {
            let others = Vec::from_iter(flows().filter(|flow| !stopped.contains(flow)));
            assert_eq!(
                working_after(|world, _| world.change_app("shop", switch)),
                others
            );
        }
    }
}
