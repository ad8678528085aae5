//! Converts a token's description of itself to this crate's types.

use hsm_client::types::{HsmPinState, HsmTokenId, SecurityOfficerInfo, normalise_token_name};

pub(super) struct Pkcs11TokenDescription(pub(super) cryptoki::slot::TokenInfo);

impl Pkcs11TokenDescription {
    pub(super) fn id(&self) -> HsmTokenId {
        let serial =
            Some(normalise_token_name(self.0.serial_number())).filter(|serial| !serial.is_empty());
        HsmTokenId {
            label: normalise_token_name(self.0.label()),
            serial: serial.unwrap_or_else(|| "0".repeat(16)),
        }
    }

    pub(super) fn manufacturer(&self) -> String {
        normalise_token_name(self.0.manufacturer_id())
    }

    pub(super) fn model(&self) -> String {
        normalise_token_name(self.0.model())
    }

    pub(super) fn firmware(&self) -> String {
        self.0.firmware_version().to_string()
    }

    pub(super) fn is_initialised(&self) -> bool {
        self.0.token_initialized()
    }

    pub(super) fn has_pin_pad(&self) -> bool {
        self.0.protected_authentication_path()
    }

    pub(super) fn pin_state(&self) -> HsmPinState {
        worst_pin_state([
            self.0.user_pin_locked(),
            self.0.user_pin_final_try(),
            self.0.user_pin_count_low(),
        ])
    }

    pub(super) fn officer_info(&self) -> SecurityOfficerInfo {
        SecurityOfficerInfo {
            token: self.id(),
            so_pin: worst_pin_state([
                self.0.so_pin_locked(),
                self.0.so_pin_final_try(),
                self.0.so_pin_count_low(),
            ]),
            user_pin: self.pin_state(),
            shortest_pin: plausible_length(self.0.min_pin_length()),
            longest_pin: plausible_length(self.0.max_pin_length()),
            takes_pins_itself: self.has_pin_pad(),
        }
    }
}

fn worst_pin_state(flags: [bool; 3]) -> HsmPinState {
    match flags {
        [true, _, _] => HsmPinState::Locked,
        [_, true, _] => HsmPinState::FinalTry,
        [_, _, true] => HsmPinState::CountLow,
        _ => HsmPinState::Normal,
    }
}

/// A missing or absurd value means no limit.
fn plausible_length(reported: usize) -> Option<usize> {
    Some(reported).filter(|length| (1..=1_024).contains(length))
}

#[cfg(test)]
mod tests {
    use cryptoki_sys::*;

    use super::*;

    fn facts(flags: CK_FLAGS) -> Pkcs11TokenDescription {
        let mut info = CK_TOKEN_INFO {
            flags,
            ..Default::default()
        };
        info.label = [b' '; 32];
        info.label[..4].copy_from_slice(b"acme");
        info.serialNumber[..2].copy_from_slice(b"42");
        info.utcTime = [b' '; 16];
        Pkcs11TokenDescription(super::super::raw_token_info::without_clock(info).unwrap())
    }

    #[test]
    fn a_token_with_a_clock_and_a_blank_time_is_read() {
        let id = facts(CKF_CLOCK_ON_TOKEN | CKF_TOKEN_INITIALIZED).id();
        assert_eq!(id.to_string(), "\"acme\" (serial 42)");
    }

    #[test]
    fn the_worst_pin_flag_counts() {
        let all = CKF_USER_PIN_LOCKED | CKF_USER_PIN_FINAL_TRY | CKF_USER_PIN_COUNT_LOW;
        assert_eq!(facts(all).pin_state(), HsmPinState::Locked);
        assert_eq!(
            facts(all & !CKF_USER_PIN_LOCKED).pin_state(),
            HsmPinState::FinalTry
        );
        assert_eq!(
            facts(CKF_USER_PIN_COUNT_LOW).pin_state(),
            HsmPinState::CountLow
        );
        assert_eq!(facts(0).pin_state(), HsmPinState::Normal);
    }

    #[test]
    fn the_flags_of_the_officer_are_not_taken_for_those_of_the_user() {
        let info = facts(CKF_SO_PIN_FINAL_TRY | CKF_SO_PIN_COUNT_LOW | CKF_USER_PIN_LOCKED);
        let info = info.officer_info();
        assert_eq!(info.so_pin, HsmPinState::FinalTry);
        assert_eq!(info.user_pin, HsmPinState::Locked);
        assert_eq!(
            facts(CKF_SO_PIN_LOCKED).officer_info().so_pin,
            HsmPinState::Locked
        );
        assert!(!info.takes_pins_itself);
        assert!(
            facts(CKF_PROTECTED_AUTHENTICATION_PATH)
                .officer_info()
                .takes_pins_itself
        );
    }

    #[test]
    fn a_length_that_no_pin_has_limits_nothing() {
        assert_eq!(plausible_length(4), Some(4));
        assert_eq!(plausible_length(0), None);
        assert_eq!(plausible_length(usize::MAX), None);
    }
}
