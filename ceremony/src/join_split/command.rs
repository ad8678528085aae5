//! The flags and the steps of `dta customer join`.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::{refused, usage};
use cli_support::fingerprint::{self, TypedFingerprint};
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, RequiredInput, print_wrapped};
use holder::{RequestToHolder, ReviewLine, split_consent};
use operator_protocol::operator::{JoinedSplit, OperatorOp, SplitConsentReport, SplitReport};
use operator_protocol::split_consent::{SplitConsent, SplitConsentRequest};
use split::{AttestedMember, SplitOrder};

use super::fingerprint_check::{self, TYPED_WORDS};
use super::member_keys;
use crate::answers::directory::submit_answers;
use crate::answers::inbox::print_not_counted;
use crate::answers::keyboard::{HoldersAtKeyboard, print_still_open};
use crate::answers::{AwaitedHolder, OpenRequest};
use crate::cli::parse_name_and_fingerprint;
use crate::cli::share_args::HolderFiles;
use crate::terminal::screens;
use crate::unlock::fetch_request::{eprint_lines, read_text, write_request_file};
use crate::unlock::submit_answers::submit_several;

const CUSTOMER_FINGERPRINT: RequiredInput = RequiredInput {
    what: "the first 12 words of the split proposal's fingerprint",
    remedy: "pass them with --words",
};

/// Join a customer's key split, which makes this D-TA a member of a group.
///
/// The customer begins with `dta login change` or `dta request split`, and reads the proposal's fingerprint to you.
/// Each other member's operator reads that D-TA's fingerprint to you, or sends you its .vkey file. Never accept the
/// members' fingerprints or .vkey files from the customer. If this D-TA distributes shares of its key, M holders must
/// also sign: at this terminal, or elsewhere with `dta answer`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    dta customer join acme\n  \
    dta customer join acme --party east.vkey --party north.vkey --party west.vkey\n  \
    dta customer join acme --party east.vkey,east2.vkey --party north.vkey\n\n\
    Then, for remote holders:\n  \
    dta customer join acme --request --out request.txt\n  \
    dta answer request.txt --holder-key alice.holder --out alice.txt\n  \
    dta customer join acme --submit alice.txt bob.txt")]
#[command(group = clap::ArgGroup::new("step").args(["parties", "heard", "request", "submit", "show", "abort"]))]
pub struct JoinSplitArgs {
    /// The customer's name.
    pub name: String,
    /// The verifier key files (from `dta audit vkey`) of one party's machines, separated by commas. Repeat for every
    /// party, including your own.
    #[arg(long = "party", value_name = "FILES")]
    parties: Vec<String>,
    /// Another party's name, and the first 12 words of its fingerprint, as read to you by its operator; repeat for
    /// each. Without this flag or
    /// --party, the tool prompts for the fingerprints. --show prints your own fingerprint.
    #[arg(long = "fingerprint", alias = "heard", value_name = "NAME=WORDS", value_parser = parse_name_and_fingerprint)]
    heard: Vec<(String, String)>,
    /// The first 12 words of the split proposal's fingerprint, as read to you by the customer. By default the tool
    /// prompts for them.
    #[arg(long, value_name = "WORDS", conflicts_with_all = ["request", "submit", "show", "abort"])]
    words: Option<String>,
    /// How long the holders' signatures remain valid, 1 to 1440 minutes. Every other member must have joined by then
    /// [default: 1440].
    #[arg(long, conflicts_with_all = ["request", "submit", "show", "abort"], value_parser = clap::value_parser!(u16).range(1..=1440))]
    minutes: Option<u16>,
    /// The key file of a holder who signs here; repeat for each. By default the tool offers to prompt each holder in
    /// turn at this terminal.
    #[arg(long = "holder-key", value_name = "FILE", conflicts_with_all = ["request", "submit", "show", "abort"])]
    holder_keys: Vec<PathBuf>,
    /// The passphrase file for each --holder-key, in the same order. By default the tool prompts for each passphrase.
    #[arg(
        long = "passphrase-file",
        value_name = "FILE",
        requires = "holder_keys", conflicts_with_all = ["request", "submit", "show", "abort"])]
    passphrase_files: Vec<PathBuf>,
    /// Write a public request for remote holders.
    #[arg(long, requires = "out")]
    request: bool,
    /// With --request: the new file for the request.
    #[arg(long, value_name = "FILE", requires = "request", conflicts_with_all = ["parties", "heard", "words", "minutes", "holder_keys", "passphrase_files", "submit", "show", "abort"])]
    out: Option<PathBuf>,
    /// Submit one or more answer files from remote holders (`-`: standard input).
    #[arg(long, value_name = "FILE")]
    submit: Vec<PathBuf>,
    // These are no values of `--submit`, which would then swallow the name in `--submit FILE NAME`.
    #[arg(
        value_name = "FILE",
        hide = true,
        requires = "submit",
        conflicts_with_all = ["parties", "heard", "words", "minutes", "holder_keys", "request", "show", "abort"]
    )]
    further_answers: Vec<PathBuf>,
    /// Show the progress of the key split, and who has signed.
    #[arg(long)]
    show: bool,
    /// Leave the key split. Threshold shares that were already distributed are not recalled.
    #[arg(long)]
    abort: bool,
    #[command(flatten)]
    pub socket: OperatorSocketArgs,
}

/// Runs `dta customer join`.
pub fn run_join(args: &JoinSplitArgs) -> Result {
    let name = args.name.clone();
    let answers = [args.submit.as_slice(), args.further_answers.as_slice()].concat();
    let mut report: SplitReport = match answers.as_slice() {
        [] if args.abort => args.socket.call(OperatorOp::SplitAbort { name })?,
        [] => args.socket.call(OperatorOp::SplitGet { name })?,
        [file] => args.submit_file(file)?,
        several => return args.submit_files(several),
    };

    if let Some(out) = &args.out {
        let request = args.consent_request(&report)?;
        let until = request.session.session.expires;
        return write_request_file(out, (&request.to_armour(), until));
    }

    let signs = answers.is_empty() && !args.show && !args.abort;
    let joins = signs && args.should_join(&report)?;
    if joins {
        report = args.join(&report)?;
    }
    if signs {
        args.sign(&mut report)
            .inspect_err(|_| args.print_still_open(&report))?;
    }

    // An order with false keys for this D-TA has no such fingerprint. An attempt to join it reports that.
    let own = current_order(&report)
        .filter(|_| args.show)
        .and_then(|(order, _)| {
            fingerprint_check::own_hash(
                order,
                &member_keys::own_member(&manifest_chain(&args.socket).ok()?).ok()?,
            )
            .ok()
        });

    if is_json() {
        let mut all = serde_json::json!(report);
        if let Some(own) = own {
            all["own_words"] = fingerprint::from_hash(&own.0).into();
        }
        return print_json(&all);
    }

    args.print(&report, joins);
    own.map_or(Ok(()), |own| print_own_fingerprint(&own.0))
}

/// The order that waits for the operator, or else the one that was joined, with the order of today's group.
fn current_order(report: &SplitReport) -> Option<(&SplitOrder, Option<&SplitOrder>)> {
    let joined = report.joined.as_ref().map(|it| (&it.order, &it.before));
    let offered = report.offered.as_ref().map(|order| (order, &report.before));
    offered
        .or(joined)
        .map(|(order, before)| (order, before.as_deref()))
}

fn print_own_fingerprint(hash: &[u8; 32]) -> Result {
    let mut lines = vec!["Read your D-TA's fingerprint to each of the other operators:".to_owned()];
    lines.extend(
        fingerprint::lines_from_hash(hash)
            .iter()
            .take(2)
            .map(|line| format!("       {line}")),
    );
    eprint_lines(&lines)
}

impl JoinSplitArgs {
    /// Whether this run joins. Otherwise it only calls the holders to a split that was joined before.
    fn should_join(&self, report: &SplitReport) -> Result<bool> {
        let has_flags = self.words.is_some() || self.minutes.is_some();
        if has_flags || !self.parties.is_empty() || !self.heard.is_empty() {
            return Ok(true);
        }

        match &report.joined {
            None if !terminal_io::can_ask() => Err(usage("--party is needed").remedy_is(
                "pass --party with the .vkey files of each party, or --fingerprint with the fingerprint of each other party",
            )),
            None => Ok(true),
            Some(joined) => {
                let has_lapsed = joined.must_deal && joined.consent.is_none();
                Ok(terminal_io::can_ask() && (has_lapsed || report.offered.is_some()))
            }
        }
    }

    /// If signatures are missing, takes those in the current directory, and gives the holders who are here their turns.
    /// Keeps `report` up to date.
    fn sign(&self, report: &mut SplitReport) -> Result {
        if open_consent(report).is_none_or(|consent| consent.progress.missing == 0) {
            return Ok(());
        }

        let mut open = OpenSplit {
            args: self,
            request: self.consent_request(report)?,
            report,
        };
        print_not_counted(&submit_answers(&mut open)?);
        if open.awaited().is_empty() {
            return Ok(());
        }

        let given = HolderFiles {
            holder_keys: &self.holder_keys,
            passphrase_files: &self.passphrase_files,
            ..HolderFiles::default()
        };
        if given.is_empty()
            && !(given.is_interactive() && terminal_io::ask_yes("Are the holders here to sign?")?)
        {
            return Ok(());
        }

        let mut holders = HoldersAtKeyboard::new(&given)?;
        let further = holders.others_if_none_is_named();
        holders.answer(&mut open, further)
    }

    /// A failure does not take this D-TA out of the split. If the authority does not answer, its `last` report is shown.
    fn print_still_open(&self, last: &SplitReport) {
        let name = self.name.clone();
        let now: Result<SplitReport> = self.socket.call(OperatorOp::SplitGet { name });
        if let Some(consent) = open_consent(now.as_ref().unwrap_or(last)) {
            print_still_open(
                "split",
                &format!("dta customer join {}", self.name),
                &consent.progress.signed,
                consent.session.session.expires,
            );
        }
    }

    fn join(&self, report: &SplitReport) -> Result<SplitReport> {
        let files = self
            .parties
            .iter()
            .map(|list| member_keys::read_party(list));
        let files = files.collect::<Result<Vec<_>>>()?;
        let (order, before) = current_order(report).ok_or_else(|| {
            refused(format!("customer {} has not proposed a key split", self.name))
                .remedy_is("the customer begins with `dta request split`; if this D-TA has restarted since, the customer must \
                    send the proposal again")
        })?;

        let parties = match files.is_empty() {
            true => self.confirm_parties(order)?,
            false => files,
        };

        // The customer wrote the proposal, and could have listed its own keys as the other members'.
        let names = order.verify_parties(&parties).map_err(|refusal| {
            refused(refusal).remedy_is(
                "pass one --party for each party, and name each file after its D-TA. If the files are right, do \
                 not join, and tell the other operators",
            )
        })?;
        eprint_lines(&screens::rows(&split_consent::describe(
            order, &names, before,
        )))?;

        // The fingerprint is not on the screen yet, so it can only come from the customer.
        match &self.words {
            Some(typed) => verify_fingerprint(typed, order)?,
            None => verify_fingerprint(
                &terminal_io::ask(
                    "Fingerprint from the customer (first 12 words): ",
                    CUSTOMER_FINGERPRINT,
                )?,
                order,
            )?,
        }

        self.socket.call(OperatorOp::SplitJoin {
            name: self.name.clone(),
            split: order.hash(),
            parties,
            minutes: self.minutes,
        })
    }

    fn confirm_parties(&self, order: &SplitOrder) -> Result<Vec<Vec<AttestedMember>>> {
        let own = member_keys::own_member(&manifest_chain(&self.socket)?)?;
        print_own_fingerprint(&fingerprint_check::own_hash(order, &own)?.0)?;
        fingerprint_check::confirm_parties(order, own, &self.heard)
    }

    fn submit_files(&self, files: &[PathBuf]) -> Result {
        submit_several(
            files,
            |file| self.submit_file(file),
            |report: &SplitReport| open_consent(report).is_none_or(|it| it.progress.missing == 0),
            |reports: &[SplitReport]| {
                if let Some(last) = reports.last() {
                    self.print(last, false);
                }
                Ok(())
            },
        )
    }

    fn submit_file(&self, file: &Path) -> Result<SplitReport> {
        self.submit(&read_text(file)?)
    }

    fn submit(&self, answer: &[u8]) -> Result<SplitReport> {
        let consent = SplitConsent::from_armour(answer)?;
        self.socket.call(OperatorOp::SplitSign {
            name: self.name.clone(),
            session: consent.session.to_string(),
            signature: consent.signature,
        })
    }

    fn consent_request(&self, report: &SplitReport) -> Result<SplitConsentRequest> {
        let Some(JoinedSplit {
            order,
            members,
            before,
            consent: Some(consent),
            ..
        }) = report.joined.clone()
        else {
            let remedy = format!(
                "`dta customer join {} --show` shows the progress of the key split",
                self.name
            );
            return Err(refused(
                "no key split of this customer is waiting for holders' signatures",
            )
            .remedy_is(remedy));
        };

        Ok(SplitConsentRequest::new(
            consent.session,
            manifest_chain(&self.socket)?,
            order,
            members,
            before.map(|order| *order),
        )?)
    }

    fn print(&self, report: &SplitReport, has_just_joined: bool) {
        let name = &self.name;
        let print_line = |text: String| print_wrapped("", &text);

        if let Some(joined) = &report.joined {
            // Whoever has just joined has seen the group.
            if !has_just_joined {
                let before = joined.before.as_deref();
                screens::print(&split_consent::describe(
                    &joined.order,
                    &joined.members,
                    before,
                ));
            }
            screens::print(&[ReviewLine::hash("split ", &joined.order.hash().0)]);
            for signed in joined
                .consent
                .iter()
                .flat_map(|consent| &consent.progress.signed)
            {
                println!("signed {}", signed.holder);
            }
            print_line(self.next_step(joined));
        }

        match (&report.joined, &report.offered) {
            _ if self.abort => print_line(format!("This D-TA has left the split of {name}.")),
            (_, Some(_)) => print_line(format!(
                "The customer {name} has proposed a key split, which this D-TA has not joined."
            )),
            (None, None) => print_line(format!(
                "No key split is in progress for {name}. `dta customer show {name}` lists its threshold shares."
            )),
            (Some(_), None) => {}
        }
    }

    fn next_step(&self, joined: &JoinedSplit) -> String {
        let Some(consent) = &joined.consent else {
            return match joined.must_deal {
                true => "The signing session for the holders has ended. Join the split again to open a new session.".to_owned(),
                false => "Joined. Once this D-TA has its threshold share, run `dta backup`."
                    .to_owned(),
            };
        };

        let until = consent.session.session.expires;
        let next = match consent.progress.describe_missing() {
            Some(missing) => format!(
                "Joined, but {missing} by {until}. To sign here: `dta customer join {0} --holder-key FILE`. For \
                 remote holders: `dta customer join {0} --request --out FILE`.",
                self.name
            ),
            None => format!(
                "Joined and signed. The threshold shares are distributed if all members have joined by {until}. \
                 Once this D-TA has its threshold share, run `dta backup`."
            ),
        };

        format!(
            "{next} To withdraw the split, run `dta customer join {} --abort`.",
            self.name
        )
    }
}

/// A split that waits for its holders' signatures.
struct OpenSplit<'a> {
    args: &'a JoinSplitArgs,
    request: SplitConsentRequest,
    report: &'a mut SplitReport,
}

impl OpenRequest for OpenSplit<'_> {
    fn request(&self) -> RequestToHolder {
        RequestToHolder::Split(self.request.clone())
    }

    fn awaited(&self) -> Vec<AwaitedHolder> {
        let set = &self.request.chain.current().unlock;
        open_consent(self.report)
            .map(|consent| AwaitedHolder::signers(set, &consent.progress.signed))
            .unwrap_or_default()
    }

    fn submit(&mut self, answer: &[u8]) -> Result {
        *self.report = self.args.submit(answer)?;
        Ok(())
    }
}

/// The holders' session, while it is open.
fn open_consent(report: &SplitReport) -> Option<&SplitConsentReport> {
    report.joined.as_ref()?.consent.as_ref()
}

fn verify_fingerprint(typed: &str, order: &SplitOrder) -> Result {
    match TypedFingerprint::parse(typed, TYPED_WORDS, "the customer")?.is_prefix_of(&order.hash()) {
        true => Ok(()),
        false => Err(refused("the check `words` failed: the split proposal that this D-TA received has a different fingerprint").remedy_is(
            "have the customer read the fingerprint again; if it still differs, somebody else has sent a split \
             proposal with the customer's signing key",
        )),
    }
}
