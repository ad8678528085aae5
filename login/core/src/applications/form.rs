//! The parameters of a query or a form, by the rules of RFC 6749, section 3.1.

use std::collections::HashMap;

use url::form_urlencoded;

use crate::{OAuthErrorCode, Result, SecretText};

/// A parameter without a value counts as absent. A repeated parameter has no value and is an error.
#[derive(Clone, Debug, Default)]
pub struct FormParams(HashMap<String, Option<SecretText>>);

impl FormParams {
    pub fn parse(encoded: &[u8]) -> Self {
        let mut all = HashMap::new();
        for (name, value) in form_urlencoded::parse(encoded).filter(|(_, value)| !value.is_empty())
        {
            all.entry(name.into_owned())
                .and_modify(|first| *first = None)
                .or_insert_with(|| Some(SecretText(value.into_owned())));
        }
        Self(all)
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        Some(&self.0.get(name)?.as_ref()?.0)
    }

    /// The values of the parameters whose names begin with `prefix`, sorted.
    pub fn values_with_prefix(&self, prefix: &str) -> Vec<String> {
        let names = self.0.keys().filter(|name| name.starts_with(prefix));
        let mut values = Vec::from_iter(names.filter_map(|name| self.get_owned(name)));
        values.sort();
        values
    }

    /// A required parameter. `missing` is the error's description if it is absent.
    pub(crate) fn required(&self, name: &str, missing: &'static str) -> Result<&str> {
        self.get(name)
            .ok_or(OAuthErrorCode::InvalidRequest.because(missing))
    }

    pub(crate) fn is_repeated(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(Option::is_none)
    }

    /// The parameters with these names, as the request of this application.
    pub(crate) fn encoded_for(&self, client: &str, names: &[&str]) -> String {
        let pairs = names
            .iter()
            .filter_map(|name| Some((name, self.get(name)?)));
        form_urlencoded::Serializer::new(String::new())
            .append_pair("client_id", client)
            .extend_pairs(pairs)
            .finish()
    }

    pub(crate) fn get_owned(&self, name: &str) -> Option<String> {
        self.get(name).map(str::to_owned)
    }

    /// The words of a list such as `scope`.
    pub(crate) fn get_list(&self, name: &str) -> Vec<&str> {
        self.get(name)
            .unwrap_or_default()
            .split_whitespace()
            .collect()
    }

    pub(crate) fn ensure_no_duplicates(&self) -> Result<()> {
        if self.is_repeated("resource") {
            return Err(OAuthErrorCode::InvalidTarget
                .because("a token can be requested for only one resource"));
        }
        match self.0.values().all(Option::is_some) {
            true => Ok(()),
            false => {
                Err(OAuthErrorCode::InvalidRequest.because("a parameter appears more than once"))
            }
        }
    }
}
