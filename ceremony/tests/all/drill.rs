//! The domain drill: what it proves, what it refuses, and what makes a report valid.

use ceremony::drill::{DomainDrill, SignedReport};
use ceremony::found::Report;
use ceremony::keys::sharefile::{self, OpenedShare};
use ceremony::terminal::Judgement;
use ceremony::terminal::screens::wall_clock;
use ceremony::terminal::{Echo, Turn};
use mpin::Suite;
use quorum::{Collector, ManifestChain, SetDescription, SignedManifest};
use state::backup::{Backup, BackupFacts};
use state::{NewCustomer, Policy, SealContext, SealingKey, StateDir, open_k_hsm};

use crate::machine::Machine;

struct Founded {
    machine: Machine,
    report: Report,
    chain: ManifestChain,
    backup: Backup,
}

const UNLOCK: [&str; 2] = ["anna", "bert"];
const DOMAIN: [&str; 3] = ["dora", "emil", "fred"];

/// A D-TA with a domain set of 2 of 3 and one customer, backed up.
fn founded() -> Founded {
    let admin = ["carl", "gina"];
    let machine = Machine::with_sets((2, &UNLOCK), (2, &admin), (2, &DOMAIN));
    let report = machine.run("a").unwrap();
    let signed = SignedManifest::from_json(&std::fs::read(&report.manifest).unwrap()).unwrap();
    let chain = ManifestChain::verify(vec![signed]).unwrap();
    let mut collector = Collector::new(&chain);
    for name in UNLOCK {
        let share = share(&machine, &chain.current().unlock, name);
        collector.offer(share.share().index(), share.encoded());
    }
    let mut state = StateDir::open(&machine.path("a-state")).unwrap();
    let context = SealContext::of(&chain);
    let check = &chain.current().check_value;
    let k_hsm = open_k_hsm(&machine.hsm.client(), &state.wraps()[0], &context, check).unwrap();
    let k_quorum = collector.combine().unwrap().k_quorum(&context.set_id);
    let key = SealingKey::derive(&k_hsm, &k_quorum, context).unwrap();
    let acme = NewCustomer {
        id: "acme".parse().unwrap(),
        policy: Policy::default(),
        suite: Suite::Ro,
        signing_keys: Vec::new(),
        now: wall_clock(),
    };
    state.add_customer(&key, acme).unwrap();
    let node = &chain.current().node_keys[0].node;
    let facts = BackupFacts {
        node,
        tool: "dta test",
        checkpoint: "none",
        now: wall_clock(),
    };
    let client = machine.hsm.client();
    let backup = state.backup(&key, facts, |bytes| client.sign(node.as_str(), bytes));
    Founded {
        backup: backup.unwrap(),
        machine,
        report,
        chain,
    }
}

/// The share of a set that is sealed to this holder.
fn share(machine: &Machine, set: &SetDescription, name: &str) -> OpenedShare {
    let mut roster = set.roster().iter();
    let holder = roster.find(|holder| holder.name.as_str() == name).unwrap();
    let end = format!("{}-1-{}-1.share", set.set_id(), holder.index);
    let mut files = machine
        .path("a-out")
        .read_dir()
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let file = files
        .find(|path| path.to_string_lossy().ends_with(&end))
        .unwrap();
    sharefile::open(&file, machine.key(name)).unwrap()
}

const SCRIPTED: Turn = Turn::Scripted(Echo::Nowhere);

impl Founded {
    fn domain(&self) -> &SetDescription {
        &self.chain.current().domain.as_ref().unwrap().set
    }

    /// Runs a drill with these holders' shares of a set. Also returns the verdict on each share.
    fn held(&self, names: &[&str], set: &SetDescription) -> (DomainDrill<'_>, Vec<Judgement>) {
        let mut drill = DomainDrill::begin(&self.backup, wall_clock()).unwrap();
        let offer = |name: &&str| {
            let key = self.machine.key(name);
            drill
                .offer(SCRIPTED, key, &share(&self.machine, set, name))
                .unwrap()
        };
        let judgements = names.iter().map(offer).collect();
        (drill, judgements)
    }

    fn drill(&self, names: &[&str], set: &SetDescription) -> Result<SignedReport, String> {
        let (drill, _) = self.held(names, set);
        drill.finish().map_err(|error| error.to_string())
    }
}

#[test]
fn a_report_counts_with_the_signatures_of_m_domain_holders_over_what_they_proved() {
    let world = founded();
    assert_eq!(world.report.authority_id, world.chain.authority_id());
    let signed = world.drill(&["fred", "dora"], world.domain()).unwrap();
    assert_eq!(signed.report.keys.len(), 1);
    assert_eq!(signed.report.backup.0, world.backup.sha256());
    let read = SignedReport::parse(&signed.to_bytes()).unwrap();
    assert_eq!(read, signed);
    let names: Vec<_> = read.check(&world.chain).unwrap();
    let names: Vec<_> = names.iter().map(|holder| holder.name.as_str()).collect();
    assert_eq!(names, ["fred", "dora"]);

    let refused = |change: fn(&mut SignedReport)| {
        let mut changed = signed.clone();
        change(&mut changed);
        changed.check(&world.chain).unwrap_err().to_string()
    };
    assert_eq!(
        refused(|signed| signed.report.generation += 1),
        "the signature of fred on the report is invalid or repeated"
    );
    assert_eq!(
        refused(|signed| signed.signatures[1] = signed.signatures[0].clone()),
        "the signature of fred on the report is invalid or repeated"
    );
    assert_eq!(
        refused(|signed| signed.signatures.truncate(1)),
        "the report has 1 signature from domain holders but needs 2"
    );
    assert_eq!(
        refused(|signed| signed.signatures[0].name = "emil".parse().unwrap()),
        "the signature of emil on the report is invalid or repeated"
    );
    assert!(
        refused(|signed| signed.report.domain_set = "00".repeat(16).parse().unwrap())
            .contains("is not the current one")
    );
    let other = founded();
    let error = signed.check(&other.chain).unwrap_err().to_string();
    assert_eq!(
        error,
        format!(
            "the report is for a different authority, {}",
            world.chain.authority_id()
        )
    );
    for bytes in ["", "{}", "[]", r#"{"report":{},"signatures":[]}"#] {
        let error = SignedReport::parse(bytes.as_bytes()).unwrap_err();
        assert!(error.to_string().starts_with("not a drill report: "));
        assert!(error.remedy().is_some());
    }
}

#[test]
fn too_few_shares_of_another_set_or_twice_the_same_prove_nothing() {
    let world = founded();
    assert_eq!(
        world.drill(&["dora"], world.domain()).unwrap_err(),
        "1 of the 2 shares needed have been entered"
    );
    let (drill, said) = world.held(&["dora", "dora"], world.domain());
    assert_eq!(
        said[1].to_string(),
        "share 1 of dora was already entered and counts only once"
    );
    assert!(drill.finish().is_err());
    let unlock = &world.chain.current().unlock;
    let (drill, said) = world.held(&["anna", "bert"], unlock);
    assert_eq!(
        said[0].to_string(),
        "the key of anna does not belong to any holder of this domain set"
    );
    assert_eq!(drill.have(), 0);
}

#[test]
fn a_share_that_is_refused_is_forgotten_and_those_accepted_stay() {
    let world = founded();
    let (mut drill, said) = world.held(&["dora"], world.domain());
    assert!(said[0].is_accepted());
    // A colleague's share, under their own key.
    let wrong = share(&world.machine, world.domain(), "emil");
    let refused = drill
        .offer(SCRIPTED, world.machine.key("fred"), &wrong)
        .unwrap();
    assert_eq!(
        refused.to_string(),
        "share 2 belongs to emil, not to the holder who entered it"
    );
    assert!(!drill.is_complete());
    let right = share(&world.machine, world.domain(), "fred");
    assert!(
        drill
            .offer(SCRIPTED, world.machine.key("fred"), &right)
            .unwrap()
            .is_accepted()
    );
    let signed = drill.finish().unwrap();
    assert_eq!(signed.check(&world.chain).unwrap().len(), 2);
}
