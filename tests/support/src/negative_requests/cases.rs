//! The list of cases, and the two ways to make one.

use serde::{Deserialize, Serialize};

use super::draft::{Draft, Message, Target};
use super::{content, coverage, forgeries, later, shape};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Case {
    pub name: String,
    pub expect: String,
    /// A substring of the expected detail.
    pub detail: String,
    pub request: Message,
}

pub struct Cases {
    pub target: Target,
    cases: Vec<Case>,
}

impl Cases {
    pub fn add(&mut self, name: &str, expect: &str, detail: &str, request: Message) {
        self.cases.push(Case {
            name: name.into(),
            expect: expect.into(),
            detail: detail.into(),
            request,
        });
    }

    /// A change before signing: the signature is valid for what is sent.
    pub fn before(
        &mut self,
        name: &str,
        expect: &str,
        detail: &str,
        change: impl FnOnce(&mut Draft),
    ) {
        let mut draft = Draft::new(&self.target.authority_id);
        change(&mut draft);
        self.add(name, expect, detail, draft.sign());
    }

    /// A change after signing.
    pub fn after(
        &mut self,
        name: &str,
        expect: &str,
        detail: &str,
        change: impl FnOnce(&mut Message),
    ) {
        let mut message = Draft::new(&self.target.authority_id).sign();
        change(&mut message);
        self.add(name, expect, detail, message);
    }
}

/// The whole suite, made for this D-TA.
pub fn cases(target: Target) -> Vec<Case> {
    let mut cases = Cases {
        target,
        cases: Vec::new(),
    };
    shape::fields(&mut cases);
    coverage::coverage(&mut cases);
    coverage::parameters(&mut cases);
    content::content(&mut cases);
    content::target(&mut cases);
    forgeries::forgeries(&mut cases);
    later::later(&mut cases);
    cases.cases
}
