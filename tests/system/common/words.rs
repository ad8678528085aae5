//! People read out their words.

use holder::person::Person;
use operator_protocol::holder::HolderPublic;

use super::Dta;
use super::pty::Pty;

/// The prompt for one person's words.
pub const SIX_WORDS: &str = "Six words: ";

/// The label of the page's field for this person, and the words.
pub fn entry_for(person: &Person) -> (String, String) {
    (format!("The words of {person}"), person.words())
}

impl Dta {
    /// The true person of this name: as a holder, and as an approver.
    #[track_caller]
    pub fn roles_of(&self, name: &str) -> [Person; 2] {
        let places = [".", "holders", "new-holders", "domain"]
            .map(|folder| self.path(&format!("{folder}/{name}.holder.pub")));
        let file = places.iter().find(|file| file.exists());

        let bytes = std::fs::read(file.expect("a public file")).expect("a readable file");
        Person::roles_of(&HolderPublic::parse(&bytes).expect("a public file"))
    }

    /// What this person reads out as a holder.
    #[track_caller]
    pub fn words_of(&self, name: &str) -> String {
        self.roles_of(name)[0].words()
    }
}

impl Pty {
    /// Types the words of each new holder whom the tool asks for, until it shows the reshare.
    #[track_caller]
    pub fn hear(&mut self, dta: &Dta) -> &mut Self {
        const WHOSE: &str = "The words of ";
        while let Some((WHOSE, _)) = self.expect_any(&[WHOSE, "asks for: reshare"]) {
            let (_, name) = self.expect_any(&[" as a holder"]).expect("a name");
            self.answer(SIX_WORDS, &dta.words_of(&name));
        }
        self
    }
}
