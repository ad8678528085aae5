//! Creates a D-TA on a token, by running the real ceremony in the test's own process.
//!
//! This is separate from `test-support`, so that the tests of low crates do not depend on `ceremony`.
#![allow(clippy::unwrap_used)]

pub mod refusal;

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use ceremony::init::{self, InitInputs, InitPurpose};
use ceremony::keys::HolderSecrets;
use ceremony::keys::sharefile::{self, DecryptedShare};
use ceremony::terminal::ScriptedPrompter;
use ceremony::terminal::screens::wall_clock;
use hsm_client::HsmClient;
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::plan::{
    self, CeremonyPlan, PlanTemplateInput, PlannedHsmToken, TemplateHolderSet,
};

/// A new D-TA, whose `N` holders are all needed to unlock it.
pub struct TestDta<const N: usize> {
    pub holders: [HolderSecrets; N],
    /// The share of each holder, in the same order.
    pub shares: [DecryptedShare; N],
    /// Dora, the only holder of the recovery quorum.
    pub domain_holder: HolderSecrets,
    pub plan_text: String,
}

impl<const N: usize> TestDta<N> {
    pub fn create(names: [&str; N], hsm: &HsmClient, state_dir: &Path, out_dir: &Path) -> Self {
        let holders = names.map(holder);
        let domain_holder = holder("dora");
        let plan_text = plan::template(PlanTemplateInput {
            authority: &"Test".parse().unwrap(),
            m: N.try_into().unwrap(),
            holders: &holders.each_ref().map(|key| key.public().clone()),
            admin: None,
            domain: Some(TemplateHolderSet {
                m: 1,
                holders: std::slice::from_ref(domain_holder.public()),
            }),
            approvers: &[],
            token: &token_of(hsm),
        })
        .unwrap();

        let plan = plan::parse_plan(&plan_text).unwrap();
        let keys = holders
            .iter()
            .chain([&domain_holder])
            .map(HolderSecrets::duplicate);
        let mut prompter = ScriptedPrompter::new(keys.collect(), wall_clock, |_, _| {});
        init::run(init_inputs(&plan, hsm, state_dir, out_dir), &mut prompter).unwrap();

        let shares = holders.each_ref().map(|key| open_share(out_dir, key));
        Self {
            holders,
            shares,
            domain_holder,
            plan_text,
        }
    }
}

/// The inputs of the ceremony, without approvals or a security officer, for a test that runs the ceremony itself.
pub fn init_inputs<'a>(
    plan: &'a CeremonyPlan,
    hsm: &'a HsmClient,
    state_dir: &'a Path,
    out_dir: &'a Path,
) -> InitInputs<'a> {
    static NO_APPROVALS: LazyLock<VerifiedApprovals> = LazyLock::new(VerifiedApprovals::none);

    InitInputs {
        plan,
        approved: &NO_APPROVALS,
        purpose: InitPurpose::Initialise,
        hsm,
        state_dir,
        out_dir,
        tool: "dta test",
        officer: None,
    }
}

/// Generates the keys of a holder or an approver.
pub fn holder(name: &str) -> HolderSecrets {
    HolderSecrets::generate(&name.parse().unwrap()).unwrap()
}

/// The client's token, as a plan names it.
pub fn token_of(client: &HsmClient) -> PlannedHsmToken {
    let info = client.token_info().unwrap();
    PlannedHsmToken {
        label: info.label,
        serial: info.serial,
        seal: Default::default(),
    }
}

fn open_share(directory: &Path, holder: &HolderSecrets) -> DecryptedShare {
    fs::read_dir(directory)
        .unwrap()
        .find_map(|file| sharefile::open(&file.unwrap().path(), holder).ok())
        .unwrap()
}
