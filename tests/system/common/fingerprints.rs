//! People read out their fingerprints.

use std::path::Path;

use holder::key_fingerprint::ClaimedKeyOwner;
use holder::plan_approval::decode_plan_text;
use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::plan::parse_plan;

use super::Dta;
use super::pty::Pty;

/// The prompt for one person's fingerprint.
pub const FINGERPRINT_PROMPT: &str = "Six words: ";

/// The label of the page's field for this person, and the person's fingerprint.
pub fn entry_for(person: &ClaimedKeyOwner) -> (String, String) {
    (format!("The fingerprint of {person}"), person.fingerprint())
}

/// The flags for the fingerprints of everybody in a plan whose keys are true.
pub fn fingerprint_flags(plan: &Path) -> Vec<String> {
    let text = std::fs::read(plan)
        .ok()
        .and_then(|bytes| decode_plan_text(&bytes).ok());
    let plan = text.and_then(|text| parse_plan(&text).ok());
    let people = plan.iter().flat_map(ClaimedKeyOwner::all_in);
    people
        .map(|person| {
            format!(
                "--fingerprint={}={}",
                person.name,
                person.fingerprint().replace(' ', "-")
            )
        })
        .collect()
}

impl Dta {
    /// The true person of this name: as a holder, and as an approver.
    #[track_caller]
    pub fn roles_of(&self, name: &str) -> [ClaimedKeyOwner; 2] {
        let places = [".", "holders", "new-holders", "domain"]
            .map(|folder| self.path(&format!("{folder}/{name}.holder.pub")));
        let file = places.iter().find(|file| file.exists());

        let bytes = std::fs::read(file.expect("a public file")).expect("a readable file");
        ClaimedKeyOwner::roles_of(&HolderPublicKeys::parse(&bytes).expect("a public file"))
    }

    /// What this person reads out as a holder.
    #[track_caller]
    pub fn fingerprint_of(&self, name: &str) -> String {
        self.roles_of(name)[0].fingerprint()
    }
}

impl Pty {
    /// Types the fingerprint of each new holder whom the tool asks for, until it shows the reshare.
    #[track_caller]
    pub fn confirm_fingerprints(&mut self, dta: &Dta) -> &mut Self {
        const WHOSE: &str = "The fingerprint of ";
        while let Some((WHOSE, _)) = self.expect_any(&[WHOSE, "asks for: reshare"]) {
            let (_, name) = self.expect_any(&[" as a holder"]).expect("a name");
            self.answer(FINGERPRINT_PROMPT, &dta.fingerprint_of(&name));
        }
        self
    }
}
