//! `dta login change`: adds or replaces a D-TA, or takes a D-TA's new address, CA or node key.
//!
//! The command keeps no record of its own. `customer.toml` shows what is left to do, and `dta request split` resumes by
//! itself. Answers to a request for new keys go to [`new_keys`].

use std::path::{Path, PathBuf};

use base::Result;
use base::error::{conflict, failed, usage, waiting};
use cli_support::confirmation::{Question, confirm};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{Instance, InstanceKind, settings};
use client::config::DtaPins;
use client::{CapabilitySurvey, Client, DtaSelection, SurveyWait, failure};
use login_server::verifier::operator::LoginOperatorRequest;
use login_server::verifier::{Config, LoginClusterStatus, VerifierStatus, call_verifier};
use server_support::process::run_blocking;

use super::answers::{self, ReceivedAnswer};
use super::{new_keys, suspect_devices};
use crate::certificate::read_ca_pem;
use crate::login_selector::LoginSelector;
use crate::steps::{print_heading, private_copy};
use crate::{backup, facts};

/// What an answer says about a D-TA itself, and not about the login's keys there.
const ENDPOINT_KEYS: [&str; 5] = [
    "url",
    "ca_file",
    "node_key",
    "node_key_p256",
    "more_node_keys",
];

/// Add or replace a D-TA, update a D-TA's address, CA or node key, or rotate the login service's keys.
///
/// Adding D-TAs forms a group, and --threshold sets how many of its members are required. Each member's operator runs
/// `dta customer join`, and this command waits for them. To replace all of the login service's keys, first run
/// `dta login request --new-keys`, and then pass the D-TAs' answer files to this command. Nobody has to enrol again. If
/// the command is interrupted, run it again: it resumes where it stopped.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  dta login change north.answer\n  \
    dta login change south.answer --remove north\n  \
    dta login change east.answer west.answer --stolen --since 2027-01-02")]
pub struct LoginChangeArgs {
    /// Files with the output of `dta customer accept` from each new or changed D-TA. Each may be a complete email.
    #[arg(value_name = "ANSWER")]
    pub(super) answers: Vec<PathBuf>,
    /// Remove this D-TA from the group; repeat for several.
    #[arg(long, value_name = "NAME")]
    pub(super) remove: Vec<String>,
    /// How many D-TAs are required, at least 2. That many D-TAs together can impersonate your users [default:
    /// unchanged, or a majority].
    #[arg(long, value_name = "NUMBER")]
    pub(super) threshold: Option<u8>,
    /// Trust the D-TAs' answer files, and make the change without asking for confirmation.
    #[arg(long)]
    pub(super) yes: bool,
    /// Exit with 6 instead of waiting for operators, holders or a backup. Run it again later.
    #[arg(long)]
    pub(super) no_wait: bool,
    /// When rotating keys: treat the old keys as compromised. Devices have 14 days to migrate, and need a new PIN. An
    /// unacknowledged alarm implies this flag.
    #[arg(long)]
    pub(super) stolen: bool,
    /// With --stolen: the earliest possible time of the compromise, as 2030-01-31 or 2030-01-31T06:00:00Z. Devices that
    /// were added or used since then are revoked, as by `dta login clean` [default: ask].
    #[arg(long, value_name = "TIME", value_parser = suspect_devices::parse_past_time, requires = "stolen", conflicts_with = "from")]
    pub(super) since: Option<login::Seconds>,
    /// With --stolen: only a copy of the keys has leaked, and no attacker was on a machine of the login service. Devices
    /// that were merely used since the compromise are then kept.
    #[arg(long, requires = "stolen", conflicts_with = "from")]
    pub(super) no_break_in: bool,
    /// When rotating keys: the file for a new recovery key [default after a compromise, or if no recovery key exists:
    /// NAME-NUMBER.recovery-key].
    #[arg(long, value_name = "FILE")]
    pub(super) recovery_key: Option<PathBuf>,
    /// On an additional machine: import the new keys from this copy of the first machine's directory.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["answers", "remove", "threshold", "recovery_key", "stolen", "no_wait"])]
    from: Option<PathBuf>,
    #[command(flatten)]
    which: LoginSelector,
}

/// `dta request split`, which the program has beside its other commands for customers. `config` is a `customer.toml`.
pub trait KeySplitter {
    /// Begins or resumes a split, and replaces the configuration.
    fn split(&self, config: &Path, change: GuidedSplit, no_wait: bool) -> Result;
    /// Has the members wipe their old keys, without asking.
    fn finish(&self, config: &Path, no_wait: bool) -> Result;
    /// Whether the journal of the last split says that it is finished.
    fn is_finished(&self, config: &Path) -> Result<bool>;
}

/// How a login service's group is to change.
pub struct GuidedSplit {
    pub threshold: u8,
    /// The answer files of the new members.
    pub answers: Vec<PathBuf>,
    pub leaving: Vec<String>,
    pub server_share: PathBuf,
}

pub(super) fn change(args: &LoginChangeArgs, splitter: &dyn KeySplitter) -> Result {
    let instance = args.which.for_change()?;
    if let Some(first) = &args.from {
        return new_keys::take_from(&instance, first, args.yes);
    }
    if new_keys::is_meant(&instance, args)? {
        return new_keys::change(&instance, args, splitter);
    }
    if args.stolen || args.recovery_key.is_some() {
        return Err(
            usage("--stolen and --recovery-key apply only to a key rotation, which requires new answer files from the D-TAs")
                .remedy_is("send the output of `dta login request --new-keys` to the D-TAs' operators"),
        );
    }

    let change = MembershipChange::new(&instance, splitter, args.no_wait)?;
    let pinned = change.load_pins()?;
    let answers = answers::read(&instance, &args.answers)?;
    let (old, new): (Vec<_>, Vec<_>) =
        (answers.iter()).partition(|one| one.find_member(&pinned).is_some());
    let mut moved = Vec::new();
    for one in old {
        moved.extend(has_endpoint_changed(&change.config.customer, one)?.then_some(one));
    }
    let leaving = change.leaving_members(&pinned, &args.remove, &answers)?;

    let group = pinned.together.group();
    let in_force = group.map(|group| group.threshold());
    let parties = group.map_or(pinned.dtas.len(), |group| group.parties().into());
    let parties = (parties + new.len()).saturating_sub(leaving.len());
    let threshold = args.threshold.or(in_force).unwrap_or(majority(parties));
    let splits = !new.is_empty()
        || !leaving.is_empty()
        || args.threshold.is_some_and(|it| Some(it) != in_force);

    if splits || !moved.is_empty() {
        terminal_io::mirror_until_prompt(!args.yes);
        print_heading(1, 4, "the D-TAs");
        for one in &moved {
            print_wrapped("", "This D-TA has a new address, CA or node key:");
            one.print();
        }
        for one in &new {
            print_wrapped("", "This D-TA is new:");
            one.print();
        }
        leaving
            .iter()
            .for_each(|name| terminal_io::print_line(&format!("{name} will be removed.")));

        if splits {
            print_wrapped(
                "",
                &format!(
                    "{} At the end, all D-TAs wipe their current keys.",
                    describe_threshold(threshold)
                ),
            );
        }

        let question = match moved.is_empty() && new.is_empty() {
            true => Question::ChangeGroup,
            false => Question::TrustChangedDtas,
        };
        confirm(
            args.yes,
            question,
            "nothing was changed; if the fingerprints differ, ask that operator to resend the answer file",
        )?;
    }

    moved.iter().try_for_each(|one| change.repin(one))?;
    if splits {
        print_heading(2, 4, "the key split");
        change.split(&new, &leaving, threshold)?;
    }

    if !splits && moved.is_empty() && in_force.is_none() && args.answers.is_empty() {
        return Err(usage("there is nothing to change")
            .remedy_is("pass the answer file from an additional D-TA; to replace the keys, start with `dta login request --new-keys`"));
    }

    print_heading(3, 4, "the login service");
    change.activate()?;

    if splits || moved.is_empty() && in_force.is_some() && !change.is_finished()? {
        print_heading(4, 4, "finishing the split");
        // This run has not shown the split, and `dta request split` may have made it.
        if !splits {
            MembershipChange::confirm_finish(args.yes)?;
        }
        change.finish()?;
    }

    change.print_summary()
}

/// The usual threshold for so many parties.
pub(super) fn majority(parties: usize) -> u8 {
    u8::try_from(parties / 2 + 1).unwrap_or(u8::MAX).max(2)
}

pub(super) fn check_threshold(given: Option<u8>, answers: &[ReceivedAnswer]) -> Result {
    let what = "--threshold must be at least 2, and at most the number of answer files";
    match given {
        Some(threshold) if !(2..=answers.len()).contains(&threshold.into()) => Err(usage(what)),
        _ => Ok(()),
    }
}

pub(super) fn describe_threshold(threshold: u8) -> String {
    format!(
        "Any {threshold} of the D-TAs will be enough to serve the login service, and to impersonate its users."
    )
}

/// Whether a member's answer has another address, CA or node key than the file `customer`.
pub(super) fn has_endpoint_changed(customer: &Path, answer: &ReceivedAnswer) -> Result<bool> {
    let pins = read_table(customer)?;
    let mut sections = pins["dta"].as_array().into_iter().flatten();
    let Some(old) = sections
        .find(|it| is_section_of(it.get("authority").and_then(|id| id.as_str()), &answer.dta))
    else {
        return Ok(true);
    };

    let new = answer.answer.table()?;
    let ca_file = old.get("ca_file").and_then(|file| file.as_str());
    let ca = ca_file.map(|file| read_ca_pem(&customer.with_file_name("").join(file)));

    let mut keys = ENDPOINT_KEYS.into_iter().filter(|key| *key != "ca_file");
    Ok(ca.transpose()? != answer.answer.ca || keys.any(|key| old.get(key) != new.get(key)))
}

pub(super) fn read_table(file: &Path) -> Result<toml::Table> {
    settings::read(file)?.to_string().parse().map_err(failed)
}

fn is_section_of(authority: Option<&str>, dta: &DtaPins) -> bool {
    authority.is_some_and(|id| id.eq_ignore_ascii_case(&dta.authority.to_string()))
}

/// The steps of a change, which `dta login start` takes too.
pub(super) struct MembershipChange<'a> {
    instance: &'a Instance,
    splitter: &'a dyn KeySplitter,
    pub(super) config: Config,
    no_wait: bool,
}

impl<'a> MembershipChange<'a> {
    pub(super) fn new(
        instance: &'a Instance,
        splitter: &'a dyn KeySplitter,
        no_wait: bool,
    ) -> Result<Self> {
        let config = facts::verifier_config(instance)?;
        call_verifier::<VerifierStatus>(&config, &LoginOperatorRequest::Status)?;
        Ok(Self {
            instance,
            splitter,
            config,
            no_wait,
        })
    }

    pub(super) fn load_pins(&self) -> Result<client::Config> {
        facts::pins(&self.config.customer)
    }

    /// Those of `names` that are still members. An earlier run may have removed one, and given its name to a new member.
    fn leaving_members(
        &self,
        pinned: &client::Config,
        names: &[String],
        answers: &[ReceivedAnswer],
    ) -> Result<Vec<String>> {
        let before = client::Config::load(&self.config.customer.with_added_extension("old"));
        let named = |config: &client::Config, name: &str| {
            (config.dtas.iter())
                .find(|dta| dta.name == name)
                .map(|dta| dta.authority)
        };

        let mut leaving = Vec::new();
        for name in names {
            let was = before.as_ref().ok().and_then(|before| named(before, name));
            let is_answered = |id| answers.iter().any(|one| one.dta.authority == id);
            match named(pinned, name) {
                Some(id) if !is_answered(id) => leaving.push(name.clone()),
                now if was.is_some() && was != now => {}
                _ => {
                    let all = Vec::from_iter(pinned.dtas.iter().map(|dta| dta.name.as_str()));
                    return Err(usage(format!(
                        "--remove: {name:?} is not a member that can be removed"
                    ))
                    .remedy_is(format!(
                        "the members are {}; do not pass an answer file from the D-TA that you remove",
                        all.join(", ")
                    )));
                }
            }
        }

        Ok(leaving)
    }

    /// Pins the address, CA and node keys from the answer, once a call to the D-TA has succeeded with them.
    fn repin(&self, received: &ReceivedAnswer) -> Result {
        let file = &self.config.customer;
        let directory = self.config.customer.with_file_name("");
        let new = received.answer.install_section(&directory, &[])?;
        let new = settings::parse_document(&new.to_string())?;

        let mut document = settings::read(file)?;
        let sections = document["dta"].as_array_of_tables_mut();
        let section = sections
            .into_iter()
            .flat_map(|all| all.iter_mut())
            .find(|it| {
                let authority = it.get("authority").and_then(|id| id.as_str());
                is_section_of(authority, &received.dta)
            });
        let Some(section) = section else {
            let what = format!("{} has no [[dta]] table for that D-TA", file.display());
            return Err(failed(what));
        };

        for key in ENDPOINT_KEYS {
            match new.get(key) {
                Some(value) => section[key] = value.clone(),
                None => drop(section.remove(key)),
            }
        }

        let text = document.to_string();
        let mut trial =
            client::Config::parse(&text, &directory).map_err(failure::from_config_error)?;
        let name = received
            .find_member(&trial)
            .map_or_default(|dta| dta.name.clone());

        // Whether the D-TA's log is still the old one is a separate question, for `dta login accept-log`.
        let scratch = tempfile::tempdir().map_err(failed)?;
        trial.seen_dir = scratch.path().to_owned();
        let client = Client::new(trial).map_err(failure::from_client_error)?;
        let survey = run_blocking(client.survey(DtaSelection::One(&name), &[], SurveyWait::No))?;
        survey
            .and_then(CapabilitySurvey::answered)
            .map_err(|error| answers::with_guided_remedy(failure::from_client_error(error)))?;

        Ok(base::files::replace_like(file, text.as_bytes(), file)?)
    }

    pub(super) fn split(
        &self,
        added: &[&ReceivedAnswer],
        leaving: &[String],
        threshold: u8,
    ) -> Result {
        let added = added
            .iter()
            .map(|one| private_copy(&one.answer.to_armour()));
        let added = added.collect::<Result<Vec<_>>>()?;
        let change = GuidedSplit {
            threshold,
            answers: added.iter().map(|copy| copy.path().to_owned()).collect(),
            leaving: leaving.to_vec(),
            server_share: self.config.server_share.clone(),
        };
        (self.splitter).split(&self.config.customer, change, self.no_wait)
    }

    /// Reloads the verifier and creates a backup, because earlier backups pin keys that the finish wipes.
    pub(super) fn activate(&self) -> Result {
        call_verifier::<()>(&self.config, &LoginOperatorRequest::Reload)?;
        terminal_io::print_line("The verifier has reloaded its configuration.");
        backup::create(self.instance, InstanceKind::Login)?;

        let status: VerifierStatus = call_verifier(&self.config, &LoginOperatorRequest::Status)?;
        self.ensure_machines_agree(status.cluster.as_ref())
    }

    /// Refuses to go on while another verifier pins the old keys, which the finish wipes.
    fn ensure_machines_agree(&self, cluster: Option<&LoginClusterStatus>) -> Result {
        if cluster.is_some_and(|cluster| !cluster.agrees()) {
            return Err(waiting("other machines of this login service still have the old configuration").remedy_is(format!(
                "copy {} and the ca-*.pem files in the same directory to each machine, reload their verifiers, and \
                 run the same command again",
                self.config.customer.display()
            )));
        }
        Ok(())
    }

    /// Fails if the off-site backup is outdated. A login service restored from it would pin keys that the finish has
    /// wiped.
    pub(super) fn ensure_off_site_backup(&self) -> Result {
        match backup::are_keys_off_site(self.instance) {
            Some(true) => {}
            None => print_wrapped(
                "note: ",
                "copy the backup folder off this machine now. Earlier copies pin the old keys.",
            ),
            Some(false) => {
                return Err(conflict(
                    "no backup with the new configuration has been copied off-site",
                )
                .remedy_is(format!(
                    "{}. Then run the same command again",
                    backup::off_site::remedy(self.instance, InstanceKind::Login)
                )));
            }
        }
        Ok(())
    }

    pub(super) fn is_finished(&self) -> Result<bool> {
        self.splitter.is_finished(&self.config.customer)
    }

    /// Asks before the finish of a split that this run has not shown.
    pub(super) fn confirm_finish(is_given: bool) -> Result {
        confirm(
            is_given,
            Question::FinishSplit,
            "nothing was wiped; run the same command again once all your servers have the new customer.toml",
        )
    }

    /// Finishes the split without asking: the reload has taken the old keys out of use, and the operator has agreed to
    /// wipe them.
    pub(super) fn finish(&self) -> Result {
        self.ensure_off_site_backup()?;
        self.splitter.finish(&self.config.customer, self.no_wait)
    }

    fn print_summary(&self) -> Result {
        let pinned = self.load_pins()?;
        let names = Vec::from_iter(pinned.dtas.iter().map(|dta| dta.name.as_str()));
        let threshold = pinned.together.group().map(|group| group.threshold());
        if is_json() {
            return print_json(&serde_json::json!({ "dtas": names, "threshold": threshold }));
        }

        let needed = threshold.map_or("all".to_owned(), |threshold| format!("any {threshold}"));
        print_wrapped(
            "",
            &format!(
                "\nThe login service's D-TAs are {}, and it needs {needed} of them.",
                names.join(", ")
            ),
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use cli_support::ServerRole;

    use super::*;
    use crate::backup::testing::add_login_set;
    use crate::testing::{NoSplit, TestMachine, assert_refused};

    fn membership_change(instance: &Instance) -> MembershipChange<'_> {
        MembershipChange {
            instance,
            config: Config::read(&instance.config_file(ServerRole::Verifier)).unwrap(),
            splitter: &NoSplit,
            no_wait: true,
        }
    }

    #[test]
    fn old_keys_are_not_wiped_before_the_new_pins_are_off_site() {
        let machine = TestMachine::with_login_files();
        let login = machine.instance("login");
        backup::recovery_key::configure(&login, &machine.path("key")).unwrap();
        add_login_set(&login);
        backup::run_copied(&machine.args("")).unwrap();
        let change = membership_change(&login);
        change.ensure_off_site_backup().unwrap();

        machine.edit(login.etc("customer.toml"), "dta-1", "renamed");
        add_login_set(&login);
        machine.assert_refuses(
            "no backup with the new configuration has been copied",
            || change.finish(),
        );
    }

    #[test]
    fn old_keys_are_not_wiped_while_another_machine_pins_them() {
        let machine = TestMachine::with_login_files();
        let login = machine.instance("login");
        let check = |settings: [&str; 2]| {
            let verifiers = settings.map(|it| serde_json::json!({ "name": "", "release": "1", "settings": it, "seen_at": 0 }));
            let cluster = serde_json::json!({ "fsync": true, "synchronous": true, "standbys": 0, "verifiers": verifiers });
            membership_change(&login)
                .ensure_machines_agree(Some(&serde_json::from_value(cluster).unwrap()))
        };

        check(["new", "new"]).unwrap();
        assert_refused(check(["new", "old"]), "still have the old configuration");
    }

    #[test]
    fn a_theft_is_not_taken_for_an_ordinary_change() {
        let machine = TestMachine::with_login_files();
        for flag in ["--stolen", "--recovery-key ~/key"] {
            machine.assert_refuses("apply only to a key rotation", || {
                change(&machine.args(flag), &NoSplit)
            });
        }
    }

    #[test]
    fn only_a_member_can_be_removed() {
        let machine = TestMachine::with_login_files();
        let login = machine.instance("login");
        let change = membership_change(&login);
        let leaving =
            |name: &str| change.leaving_members(&change.load_pins()?, &[name.to_owned()], &[]);

        assert_eq!(leaving("dta-1").unwrap(), ["dta-1"]);
        assert_refused(leaving("dta-2"), "is not a member that can be removed");
    }
}
