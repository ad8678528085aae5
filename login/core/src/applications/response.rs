//! How a browser carries an answer back to an application.

use serde::{Deserialize, Serialize};
use url::form_urlencoded;

use crate::SecretText;

/// The `response_mode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ResponseMode {
    #[default]
    Query,
    Fragment,
    FormPost,
}

#[derive(Debug)]
pub struct AuthorizationResponse {
    address: SecretText,
    mode: ResponseMode,
    fields: Vec<(&'static str, SecretText)>,
}

impl ResponseMode {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        serde_json::from_value(name.into()).ok()
    }
}

impl AuthorizationResponse {
    /// Leaves out the fields without a value.
    pub(crate) fn new(
        address: &str,
        mode: ResponseMode,
        fields: &[(&'static str, Option<&str>)],
    ) -> Self {
        let given =
            |(name, value): &(_, Option<&str>)| Some((*name, SecretText((*value)?.to_owned())));
        Self {
            address: SecretText(address.to_owned()),
            mode,
            fields: fields.iter().filter_map(given).collect(),
        }
    }

    /// The address and the fields, if the application wants them by POST.
    pub fn form(&self) -> Option<(&str, impl Iterator<Item = (&str, &str)>)> {
        (self.mode == ResponseMode::FormPost).then(|| (self.address.0.as_str(), self.pairs()))
    }

    /// For a caller that cannot post, the fields of a form go into the query.
    pub fn url(&self) -> SecretText {
        let encoded = SecretText(
            form_urlencoded::Serializer::new(String::new())
                .extend_pairs(self.pairs())
                .finish(),
        );

        let joint = match self.mode {
            _ if self.fields.is_empty() => "",
            ResponseMode::Fragment => "#",
            _ if self.address.0.contains('?') => "&",
            _ => "?",
        };
        SecretText([&self.address.0, joint, &encoded.0].concat())
    }

    fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.fields
            .iter()
            .map(|(name, value)| (*name, value.0.as_str()))
    }
}
