//! What holds for the whole instance: values in the SQL table "site", and a verifier's own copy of the applications.

use std::fs;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::Store;
use super::home::{APPLICATIONS, at};
use super::row_key::{guards, openers};
use crate::records::SiteValue;
use crate::secrets::Label;
use crate::settings::Settings;
use crate::{Error, Result};

impl SiteValue {
    pub(super) fn read<T: DeserializeOwned>(self) -> Result<T> {
        serde_json::from_str(&self.content)
            .map_err(|_| Error::Broken(format!("cannot read `{}` in the table `site`", self.name)))
    }
}

impl Store<'_> {
    pub(crate) fn site_value<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        self.one_with("name", &name)?
            .map(SiteValue::read)
            .transpose()
    }

    pub(crate) fn put_site_value(&self, name: &str, value: &impl Serialize) -> Result<()> {
        self.put(&SiteValue {
            name: name.to_owned(),
            content: json!(value).to_string(),
        })
    }

    /// What [`Self::remember_apps`] wrote. `None` if the file is missing, or if its MAC verifies under no key of
    /// `settings`.
    pub(crate) fn remembered_apps<T: DeserializeOwned>(&self, settings: &Settings) -> Option<T> {
        let text = fs::read_to_string(self.database.home().path(APPLICATIONS)).ok()?;
        let (content, tags) = text.split_once('\n')?;
        let is_ours =
            |tag| openers(settings).any(|key| key.vouches(tag, Label::Registry, &[content]));
        tags.lines().any(is_ours).then_some(())?;
        serde_json::from_str(content).ok()
    }

    /// The file lies beside `login.db`, so it needs a MAC as the rows do. It has one under each wrapping key, because a
    /// restore changes the key of the rows.
    pub(crate) fn remember_apps(&self, settings: &Settings, value: &impl Serialize) -> Result<()> {
        let home = self.database.home();
        let content = json!(value).to_string();
        let tags = guards(settings).map(|key| key.tag(Label::Registry, &[&content]) + "\n");
        let scratch = home.scratch()?;
        fs::write(&scratch, format!("{content}\n{}", String::from_iter(tags)))
            .map_err(at(&scratch))?;
        home.keep(scratch, APPLICATIONS)
    }
}
