//! An application's own claims, which follow from the groups of a user or a service.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::name_normalisation::{contains_group, is_valid_name};
use crate::settings::RegisteredApp;

const MAX_RULES: usize = 200;

/// Names whose meaning a standard or this login has fixed. `roles` and `entitlements` are not here, because RFC 9068,
/// section 2.2.3.1, leaves their values to the operator.
const REGISTERED_CLAIMS: [&str; 5] = [
    // RFC 7519, section 4.1.
    "iss sub aud exp nbf iat jti",
    // OpenID Connect: the ID token, logout, and the standard claims.
    "auth_time nonce acr amr azp at_hash c_hash s_hash sub_jwk sid events verified_claims",
    "name given_name family_name middle_name nickname preferred_username profile picture website email email_verified \
     gender birthdate zoneinfo locale phone_number phone_number_verified address updated_at",
    // RFC 7662, 7800, 8693, 9068, 9396 and 9493.
    "active username token_type cnf act may_act scope client_id groups authorization_details sub_id",
    // This login's own, and what some libraries read in place of `scope` and `sub`.
    "dtas device_signature signer hash cat scp upn",
];

/// The members of `group` get `value` in the claim `name`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClaimRule {
    pub name: String,
    pub group: String,
    pub value: String,
}

impl ClaimRule {
    fn find_mistake(&self) -> Option<String> {
        let Self { name, group, value } = self;
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-:/".contains(&byte);
        if name.len() > 128
            || !name.starts_with(|c: char| c.is_ascii_alphabetic())
            || !name.bytes().all(is_plain)
        {
            return Some(format!(
                "the claim {name:?} must begin with a letter, and have at most 128 characters from a-z A-Z 0-9 . _ - : /"
            ));
        }

        // Some parsers of JSON ignore the case of a name.
        let mut registered = REGISTERED_CLAIMS.iter().flat_map(|line| line.split(' '));
        if registered.any(|one| one.eq_ignore_ascii_case(name)) {
            return Some(format!(
                "{name:?} is a registered claim, which a claim rule cannot set; choose another name"
            ));
        }

        let parts = [("group", group), ("value", value)];
        let (part, bad) = parts.into_iter().find(|(_, text)| !is_valid_name(text))?;
        Some(format!(
            "a rule for the claim {name:?} has the {part} {bad:?}; expected 1 to 254 bytes of visible text"
        ))
    }
}

impl RegisteredApp {
    pub(crate) fn find_claims_mistake(&self) -> Option<String> {
        if self.claims.len() + self.list_claims.len() > MAX_RULES {
            return Some(format!("its claims have more than {MAX_RULES} rules"));
        }

        let is_a_list =
            |rule: &&ClaimRule| self.list_claims.iter().any(|one| one.name == rule.name);
        if let Some(ClaimRule { name, .. }) = self.claims.iter().find(is_a_list) {
            return Some(format!(
                "{name:?} cannot be in both `claims` and `list_claims`"
            ));
        }

        let mut rules = self.claims.iter().chain(&self.list_claims);
        rules.find_map(ClaimRule::find_mistake)
    }

    pub(crate) fn sees_group(&self, group: &str) -> bool {
        let visible = self.visible_groups.as_ref();
        visible.is_none_or(|visible| contains_group(visible, group))
    }

    /// In `claims` the first rule that fits gives the value. In `list_claims` each adds its own.
    pub(crate) fn custom_claims(&self, groups: &[String]) -> Value {
        let mut own = json!({});
        let fits = |rule: &&ClaimRule| contains_group(groups, &rule.group);
        for rule in self.claims.iter().rev().filter(fits) {
            own[&rule.name] = json!(rule.value);
        }

        for rule in self.list_claims.iter().filter(fits) {
            match (&mut own[&rule.name], json!(rule.value)) {
                (Value::Array(values), value) if values.contains(&value) => {}
                (Value::Array(values), value) => values.push(value),
                (absent, value) => *absent = json!([value]),
            }
        }

        own
    }
}
