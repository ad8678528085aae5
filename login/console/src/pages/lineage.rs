//! What the console shows of the devices in the line of a lost one.

use login::api::DeviceView;
use login::email::format_time;
use login_server::verifier::operator::UserView;
use maud::{Html, html};
use server_support::http::BufferedResponse;

use super::{
    BadgeColour, PageContext, badge, device_name, hidden, hidden_user_fields, inviter_label,
    short_id, table, user_link,
};

pub(crate) const TO_REVIEW_PATH: &str = "/to-review";

impl PageContext<'_> {
    /// The part of the revocation's form that lists what ends with `lost`, and offers to keep each.
    pub(super) fn line_of(&self, user_view: &UserView, lost: &DeviceView) -> Html {
        let line = user_view.ending_with.get(&lost.identity);
        let is_in_line = |one: &&DeviceView| line.is_some_and(|line| line.contains(&one.identity));
        html! {
            @if line.is_some_and(|line| !line.is_empty()) {
                p {
                    "If it is lost or stolen, these devices are revoked too. Each goes back to it, or to a device that "
                    "has ended and that it came from. A thief may have ended that one to hide it. "
                    "Keep one only if its owner has it."
                    @if user_view.user.name == self.name { " The device that you are using stays." }
                }
            }
            @for device in user_view.devices.iter().filter(is_in_line) {
                label.tick {
                    input type="checkbox" name={ "keep-" (device.identity.to_string()) } value=(device.identity.to_string());
                    span { "Keep “" (device.label) "”" small { (origin(device, user_view)) } }
                }
            }
            @if self.is_admin && line.is_some() {
                p { "If this user has invited others in the console, their devices may then need review, and so may yours." }
            }
        }
    }

    /// The warning beside a device that needs review, with a button if the member `may_keep` it.
    pub(super) fn review_notice(
        &self,
        user_view: &UserView,
        device: &DeviceView,
        may_keep: bool,
    ) -> Html {
        let fields = html! {
            (hidden_user_fields(&user_view.user))
            (hidden("device", &device.identity.to_string()))
            button aria-label={ "Keep: " (device_name(device)) } { "Keep" }
        };
        html! {
            @if device.needs_review {
                div { (badge(BadgeColour::Notice, "Goes back to a revoked device. Revoke it unless its owner has it.")) }
                @if may_keep { (self.form("/keep", fields)) }
            }
        }
    }

    pub(crate) fn devices_to_review(&self, owners: &[UserView]) -> BufferedResponse {
        let mut rows = Vec::new();
        for owner in owners {
            for device in owner.devices.iter().filter(|one| one.needs_review) {
                rows.push(vec![
                    user_link(&owner.user.name),
                    html! { (device.label) },
                    html! { (origin(device, owner)) },
                ]);
            }
        }

        let content = html! {
            p {
                "These devices were added or invited from one that is now revoked, so they may be an attacker's. "
                "Ask each owner, and then keep or revoke the device on the user's page."
            }
            (table("Devices", &["User", "Device", "Origin"], rows.into_iter(), "No device needs review."))
        };
        self.page(200, "Devices to review", content)
    }
}

fn origin(device: &DeviceView, owner: &UserView) -> String {
    let id = device.identity.to_string();
    let time = format_time(device.enrolled_at);
    let parent = inviter_label(device, &owner.devices);
    format!("{}, added {time} from {parent}", short_id(&id))
}
