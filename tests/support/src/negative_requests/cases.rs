//! The list of cases, and the two ways to make one.

use serde::{Deserialize, Serialize};

use super::draft::{TargetDta, VectorRequest, VectorRequestDraft};
use super::{appended_cases, content, coverage, forgeries, malformed_fields};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RequestCase {
    pub name: String,
    pub expect: String,
    /// A substring of the expected detail.
    pub detail: String,
    pub request: VectorRequest,
}

pub struct RequestSuite {
    pub target: TargetDta,
    cases: Vec<RequestCase>,
}

impl RequestSuite {
    pub fn add(&mut self, name: &str, expect: &str, detail: &str, request: VectorRequest) {
        self.cases.push(RequestCase {
            name: name.into(),
            expect: expect.into(),
            detail: detail.into(),
            request,
        });
    }

    /// A change before signing: the signature is valid for what is sent.
    pub fn before_signing(
        &mut self,
        name: &str,
        expect: &str,
        detail: &str,
        change: impl FnOnce(&mut VectorRequestDraft),
    ) {
        let mut draft = VectorRequestDraft::new(&self.target.authority_id);
        change(&mut draft);
        self.add(name, expect, detail, draft.sign());
    }

    /// A change after signing.
    pub fn after_signing(
        &mut self,
        name: &str,
        expect: &str,
        detail: &str,
        change: impl FnOnce(&mut VectorRequest),
    ) {
        let mut message = VectorRequestDraft::new(&self.target.authority_id).sign();
        change(&mut message);
        self.add(name, expect, detail, message);
    }
}

/// The whole suite, made for this D-TA.
pub fn cases(target: TargetDta) -> Vec<RequestCase> {
    let mut cases = RequestSuite {
        target,
        cases: Vec::new(),
    };
    malformed_fields::fields(&mut cases);
    coverage::coverage(&mut cases);
    coverage::parameters(&mut cases);
    content::content(&mut cases);
    content::target(&mut cases);
    forgeries::forgeries(&mut cases);
    appended_cases::appended_cases(&mut cases);
    cases.cases
}
