//! The scopes of APIs: an API registers them, and the rules of a caller allow it some of them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::access::OFFLINE_ACCESS;
use crate::name_normalisation::{contains_group, is_valid_name};
use crate::settings::{RegisteredApp, SCOPES};

/// The limit on an API's scopes, on a caller's rules, and on a service's groups.
const MAX_ENTRIES: usize = 200;

/// The application may have `scope` at the API `resource`: for the members of `group`, or else for everybody.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScopeRule {
    pub resource: String,
    pub scope: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}

impl RegisteredApp {
    pub(crate) fn find_scopes_mistake(&self) -> Option<String> {
        let lengths = [
            ("api_scopes", self.api_scopes.len()),
            ("allowed_scopes", self.allowed_scopes.len()),
            ("service_groups", self.service_groups.len()),
        ];
        if let Some((key, _)) = lengths.iter().find(|(_, length)| *length > MAX_ENTRIES) {
            return Some(format!("`{key}` has more than {MAX_ENTRIES} entries"));
        }
        if !self.api_scopes.is_empty() && self.resource.is_none() {
            return Some("`api_scopes` needs `resource`, to name the API".to_owned());
        }

        let allowed = self.allowed_scopes.iter().map(|rule| &rule.scope);
        self.api_scopes.iter().chain(allowed).find_map(|scope| {
            // RFC 6749, section 3.3. It allows a comma, but whoever types one means two scopes.
            let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"\"\\,".contains(&byte);
            if !is_valid_name(scope) || !scope.bytes().all(is_plain) {
                return Some(format!(
                    "the scope {scope:?} must be one word of at most 254 ASCII characters, without a comma, \" or \\"
                ));
            }
            (scope == OFFLINE_ACCESS || SCOPES.contains(&&**scope)).then(|| {
                format!("{scope:?} is a scope of the login service itself; give the API's scope another name")
            })
        })
    }

    /// The scopes of `api` that a rule of this application allows, if `fits` accepts the rule's group.
    pub(crate) fn scopes_at<'a>(
        &'a self,
        api: &'a Self,
        fits: impl Fn(&str) -> bool + 'a,
    ) -> impl Iterator<Item = &'a String> {
        api.api_scopes.iter().filter(move |scope| {
            self.allowed_scopes.iter().any(|rule| {
                api.resource.as_ref() == Some(&rule.resource)
                    && rule.scope == **scope
                    && rule.group.as_deref().is_none_or(&fits)
            })
        })
    }

    /// Those of the scopes `asked` that this application may have at `api`, for a person or a service in `groups`.
    pub(crate) fn granted_scopes(
        &self,
        api: &Self,
        groups: &[String],
        asked: &[&str],
    ) -> Vec<String> {
        let allowed = self.scopes_at(api, |group| contains_group(groups, group));
        let granted = allowed.filter(|scope| asked.contains(&scope.as_str()));
        Vec::from_iter(BTreeSet::from_iter(granted.cloned()))
    }

    /// For each resource and scope that this application names in vain: the key that names it, and a warning.
    pub(crate) fn api_warnings(&self, apps: &[Self]) -> Vec<(&'static str, String)> {
        let api_of = |resource| {
            apps.iter()
                .find(|api| api.resource.as_ref() == Some(resource))
        };

        let unknown = self.may_call.iter().filter(|one| api_of(one).is_none());
        let mut warnings = Vec::from_iter(unknown.map(|resource| {
            let gist = |text: &str| text.trim_end_matches('/').to_lowercase();
            let mut all = apps.iter().filter_map(|api| api.resource.as_ref());
            let near = all.find(|other| strsim::osa_distance(&gist(other), &gist(resource)) <= 1);
            let advice = String::from_iter(near.map(|near| format!("; did you mean {near:?}?")));
            let warning = format!("no API has the resource {resource:?} yet{advice}");
            ("may_call", warning)
        }));

        for ScopeRule {
            resource, scope, ..
        } in &self.allowed_scopes
        {
            let warning = match api_of(resource) {
                _ if !self.may_call.contains(resource) => {
                    format!("the resource {resource:?} is not in `may_call`")
                }
                Some(api) if !api.api_scopes.contains(scope) => {
                    format!("the API {} has no scope {scope:?} yet", api.id)
                }
                _ => continue,
            };
            warnings.push(("allowed_scopes", warning));
        }

        warnings
    }
}
