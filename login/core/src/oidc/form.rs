//! The parameters of a query or a form, by the rules of RFC 6749, section 3.1.

use std::collections::HashMap;

use url::form_urlencoded;

use crate::{Result, Secret};

/// A parameter without a value counts as absent. A repeated parameter has no value and is an error.
#[derive(Clone, Debug, Default)]
pub struct Form(HashMap<String, Option<Secret>>);

impl Form {
    pub fn parse(encoded: &[u8]) -> Self {
        let mut all = HashMap::new();
        for (name, value) in form_urlencoded::parse(encoded).filter(|(_, value)| !value.is_empty())
        {
            all.entry(name.into_owned())
                .and_modify(|first| *first = None)
                .or_insert_with(|| Some(Secret(value.into_owned())));
        }
        Self(all)
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        Some(&self.0.get(name)?.as_ref()?.0)
    }

    /// As the request of this application, without its secret.
    pub(super) fn encoded_for(&self, client: &str) -> String {
        let names = self
            .0
            .keys()
            .filter(|name| !["client_id", "client_secret"].contains(&name.as_str()));
        let pairs = names.filter_map(|name| Some((name.as_str(), self.get(name)?)));
        form_urlencoded::Serializer::new(String::new())
            .append_pair("client_id", client)
            .extend_pairs(pairs)
            .finish()
    }

    pub(super) fn owned(&self, name: &str) -> Option<String> {
        self.get(name).map(str::to_owned)
    }

    /// The words of a list such as `scope`.
    pub(super) fn words(&self, name: &str) -> Vec<&str> {
        self.get(name)
            .unwrap_or_default()
            .split_whitespace()
            .collect()
    }

    pub(super) fn refuse_doubles(&self) -> Result<()> {
        match self.0.values().all(Option::is_some) {
            true => Ok(()),
            false => Err(super::invalid("a parameter appears more than once")),
        }
    }
}
