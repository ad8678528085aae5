//! How a browser carries an answer back to an application.

use serde::{Deserialize, Serialize};
use url::form_urlencoded;

use crate::Secret;

/// The `response_mode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Mode {
    #[default]
    Query,
    Fragment,
    FormPost,
}

#[derive(Debug)]
pub struct Response {
    address: Secret,
    mode: Mode,
    fields: Vec<(&'static str, Secret)>,
}

impl Mode {
    pub(crate) fn named(name: &str) -> Option<Self> {
        serde_json::from_value(name.into()).ok()
    }
}

impl Response {
    /// Leaves out the fields without a value.
    pub(crate) fn new(address: &str, mode: Mode, fields: &[(&'static str, Option<&str>)]) -> Self {
        let given = |(name, value): &(_, Option<&str>)| Some((*name, Secret((*value)?.to_owned())));
        Self {
            address: Secret(address.to_owned()),
            mode,
            fields: fields.iter().filter_map(given).collect(),
        }
    }

    /// The address and the fields, if the application wants them by POST.
    pub fn form(&self) -> Option<(&str, impl Iterator<Item = (&str, &str)>)> {
        (self.mode == Mode::FormPost).then(|| (self.address.0.as_str(), self.pairs()))
    }

    /// For a caller that cannot post, the fields of a form go into the query.
    pub fn url(&self) -> Secret {
        let encoded = Secret(
            form_urlencoded::Serializer::new(String::new())
                .extend_pairs(self.pairs())
                .finish(),
        );

        let joint = match self.mode {
            _ if self.fields.is_empty() => "",
            Mode::Fragment => "#",
            _ if self.address.0.contains('?') => "&",
            _ => "?",
        };
        Secret([&self.address.0, joint, &encoded.0].concat())
    }

    fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.fields
            .iter()
            .map(|(name, value)| (*name, value.0.as_str()))
    }
}
