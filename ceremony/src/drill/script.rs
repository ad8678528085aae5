//! The script for a drill of the unlock set or the recovery quorum. Its lines are the ones that the command shows.

use cli_support::fingerprint::BLANK;
use quorum::{HolderSet, Manifest, SetKind};

use super::{NOTHING_CHANGED, OPENED_WITH_HSM, OPENED_WITHOUT_HSM, RECORDED, WIPED, verdict_line};
use crate::script::common_sections::{self, AGREES, current_holders, screen};
use crate::script::render::{ScriptEntry, ScriptSection, task};
use crate::script::{CeremonyScript, CeremonyScriptError};
use crate::terminal::keyboard::next_holder;

impl CeremonyScript {
    /// The script for a drill of the unlock set or the recovery quorum.
    ///
    /// # Errors
    /// [`CeremonyScriptError::NoSet`] for a set that the D-TA does not have, or that has no drill.
    pub fn for_drill(kind: SetKind, in_force: &Manifest) -> Result<Self, CeremonyScriptError> {
        let set = match (kind, &in_force.domain) {
            (SetKind::Unlock, _) => &in_force.unlock,
            (SetKind::Domain, Some(domain)) => &domain.set,
            (SetKind::Domain | SetKind::Admin, _) => return Err(CeremonyScriptError::NoSet(kind)),
        };

        let title = match kind {
            SetKind::Domain => "Script for a drill of the recovery quorum",
            _ => "Script for a drill",
        };
        let sections = sections(kind, set, in_force);
        Ok(Self::without_plan(title, in_force, sections))
    }
}

fn sections(kind: SetKind, set: &HolderSet, in_force: &Manifest) -> Vec<ScriptSection> {
    vec![
        roles(kind, set),
        materials(kind),
        before(kind),
        match kind {
            SetKind::Domain => domain_steps(set),
            _ => unlock_steps(set, in_force),
        },
        after(kind),
        exceptions(kind),
    ]
}

fn roles(kind: SetKind, set: &HolderSet) -> ScriptSection {
    let attendance = format!(
        "Any {} of these {} holders must attend, and bring their shares and key files. Prefer different holders \
         from last time, because a drill tests only the shares that are brought. Nothing goes live.",
        set.threshold().m(),
        set.threshold().n()
    );
    let head = match kind {
        SetKind::Unlock => "holder",
        kind => kind.adjective(),
    };
    common_sections::roles(attendance, current_holders(head, set))
}

fn materials(kind: SetKind) -> ScriptSection {
    let machine = match kind {
        SetKind::Domain => {
            "an offline machine with dta, which the holders start from their own live medium and switch off afterwards"
        }
        _ => {
            "the authority's machine; the authority is running, sealed or unlocked, and can reach the HSM"
        }
    };

    let own = vec![
        task(machine),
        task("the latest backup, fetched from storage"),
        task(
            "each holder brings their share file or paper share, their key file and their passphrase",
        ),
        task("pens, and a copy of this script for each witness"),
    ];
    common_sections::materials(own, None)
}

fn before(kind: SetKind) -> ScriptSection {
    let mut entries = vec![
        task(
            "command: dta backup inspect FILE - it shows the expected holder set or, for an older backup, the expected authority id",
        ),
        ScriptEntry::WriteIn("backup: date, sha256"),
    ];
    if kind != SetKind::Domain {
        entries.push(task(
            "nobody is waiting to unlock; an unlock session would end the drill",
        ));
    }
    ScriptSection {
        title: "Before the drill",
        entries,
    }
}

fn unlock_steps(set: &HolderSet, in_force: &Manifest) -> ScriptSection {
    let m = set.threshold().m();
    let mut entries = vec![
        task("command: dta ceremony drill --backup FILE"),
        screen(format!("drill {BLANK}")),
    ];

    for number in 1..=m {
        entries.push(task(format!(
            "holder {number} of {m} comes to the keyboard alone and runs: dta ceremony drill --share FILE \
             --holder-key FILE; reads the request and any reported changes, and answers y only if they agree; name \
             ...................."
        )));
        entries.push(screen(format!("{} asks for: drill", in_force.authority)));
        entries.push(screen(verdict_line(
            (&BLANK, &BLANK, &"accepted"),
            (number, m),
        )));
    }

    entries.extend([OPENED_WITH_HSM, NOTHING_CHANGED].map(screen));
    ScriptSection {
        title: "Run the drill, and check its output",
        entries,
    }
}

fn domain_steps(set: &HolderSet) -> ScriptSection {
    let m = set.threshold().m();
    let mut entries = vec![
        task("command: date -u - it shows the right time in UTC"),
        task("command: dta ceremony drill --domain --backup FILE --out report.json"),
    ];

    for number in 1..=m {
        entries.push(screen(next_holder(
            &format!("The {}", SetKind::Domain.noun()),
            &(number - 1),
            m,
        )));
        entries.push(task(format!(
            "recovery holder {number} of {m} comes to the keyboard alone and enters their key file, passphrase and \
             share file; {AGREES}; name ...................."
        )));
        entries.push(screen(format!("share {BLANK} of {BLANK} is accepted")));
    }

    entries.extend([OPENED_WITHOUT_HSM, WIPED].map(screen));
    entries.push(task(
        "the share files are removed from this machine; each holder takes their own medium away",
    ));
    entries.push(task(
        "on the authority's machine, command: dta ceremony drill --record report.json",
    ));
    entries.push(screen(RECORDED));

    ScriptSection {
        title: "Run the drill, and check its output",
        entries,
    }
}

fn after(kind: SetKind) -> ScriptSection {
    let mut entries = vec![
        ScriptEntry::WriteIn("master keys, customers"),
        task(format!(
            "command: dta status - the drill line shows the {}, today's date, and when the next drill is due",
            kind.noun()
        )),
        task("each holder has their own share and key back, and nobody else's"),
    ];
    if kind == SetKind::Domain {
        entries.push(task("a copy of report.json is filed with the minutes"));
    }
    ScriptSection {
        title: "Afterwards",
        entries,
    }
}

fn exceptions(kind: SetKind) -> ScriptSection {
    let missing = match kind {
        SetKind::Domain => {
            "Without M good recovery shares, this D-TA cannot be recovered if the HSM is lost. If fewer are left, \
             plan a reshare with a new [domain] now."
        }
        _ => {
            "If fewer than M good shares are left, plan a reshare now, while the authority is unlocked."
        }
    };

    // The holders of a recovery quorum must meet.
    let elsewhere = (kind != SetKind::Domain).then(|| {
        common_sections::remote_holder_sheet(
            "Write the drill's request with --request FILE, and enter each answer with --submit FILE",
        )
    });
    let sheets = [
        (
            "A share is refused",
            format!(
                "The screen shows why. Accepted shares are kept. Let the holder try another copy, or call another holder. {missing}"
            ),
        ),
        (
            "The shares are accepted but the backup cannot be decrypted",
            "This backup is unusable. Write down what the screen shows. Drill an earlier backup, and create a new one immediately."
                .to_owned(),
        ),
        (
            "The drill ends before M holders have entered their shares",
            "The drill has expired, or somebody needs to unlock. The shares entered so far are wiped. Start section 4 again.".to_owned(),
        ),
    ];
    common_sections::exceptions(elsewhere.into_iter().chain(sheets))
}
