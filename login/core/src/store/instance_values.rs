//! What holds for the whole instance: values in the SQL table "site", and a verifier's own copy of the applications.

use std::fs;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::LoginStore;
use super::row_key::{unwrapping_keys, wrapping_keys};
use super::state_dir::{APPLICATIONS_FILE, io_error_at};
use crate::records::InstanceValue;
use crate::secrets::MacLabel;
use crate::settings::LoginSettings;
use crate::{Error, Result};

impl InstanceValue {
    pub(super) fn parse<T: DeserializeOwned>(self) -> Result<T> {
        serde_json::from_str(&self.content)
            .map_err(|_| Error::Broken(format!("cannot read `{}` in the table `site`", self.name)))
    }
}

impl LoginStore<'_> {
    pub(crate) fn instance_value<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        self.select_one_by("name", &name)?
            .map(InstanceValue::parse)
            .transpose()
    }

    pub(crate) fn put_instance_value(&self, name: &str, value: &impl Serialize) -> Result<()> {
        self.put(&InstanceValue {
            name: name.to_owned(),
            content: json!(value).to_string(),
        })
    }

    /// What [`Self::remember_apps`] wrote. `None` if the file is missing, or if its MAC verifies under no key of
    /// `settings`.
    pub(crate) fn remembered_apps<T: DeserializeOwned>(
        &self,
        settings: &LoginSettings,
    ) -> Option<T> {
        let text = fs::read_to_string(self.database.state_dir().path(APPLICATIONS_FILE)).ok()?;
        let (content, tags) = text.split_once('\n')?;
        let is_ours = |tag| {
            unwrapping_keys(settings).any(|key| key.verify_tag(tag, MacLabel::Registry, &[content]))
        };
        tags.lines().any(is_ours).then_some(())?;
        serde_json::from_str(content).ok()
    }

    /// The file lies beside `login.db`, so it needs a MAC as the rows do. It has one under each wrapping key, because a
    /// restore changes the key of the rows.
    pub(crate) fn remember_apps(
        &self,
        settings: &LoginSettings,
        value: &impl Serialize,
    ) -> Result<()> {
        let state_dir = self.database.state_dir();
        let content = json!(value).to_string();
        let tags =
            wrapping_keys(settings).map(|key| key.tag(MacLabel::Registry, &[&content]) + "\n");
        let scratch = state_dir.scratch()?;
        fs::write(&scratch, format!("{content}\n{}", String::from_iter(tags)))
            .map_err(io_error_at(&scratch))?;
        state_dir.persist(scratch, APPLICATIONS_FILE)
    }
}
