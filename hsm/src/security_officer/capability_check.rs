//! Checks that a token's security officer can do what an admin set needs.

use hsm_client::capability_check::{CapabilityFinding, CapabilityVerdict, HsmCapabilityReport};
use hsm_client::{HsmError, LastPinAttemptPolicy};

use super::SecurityOfficer;
use crate::pin::HsmPin;

const NO_ADMIN_SET_REMEDY: &str =
    "remove [admin] from the plan, or change the HSM's policy (docs/reference/hsm.md)";

impl SecurityOfficer {
    /// Tests the operations that an admin set needs, for an SO PIN of `length` characters. Without `so_pin`, it runs
    /// only the checks that need no login.
    pub fn check_for_admin_set(
        &mut self,
        report: &mut HsmCapabilityReport,
        length: usize,
        so_pin: Option<(&HsmPin, LastPinAttemptPolicy)>,
    ) {
        const TOPIC: &str = "admin set";
        let info = match self.pin_info() {
            Ok(info) => info,
            Err(error) => return report.add_failure(TOPIC, &error),
        };

        let mut lacks = Vec::new();
        if !report.has_data_objects {
            lacks.push("it needs data objects".to_owned());
        }
        if info.takes_pins_itself {
            lacks.push(
                "the token accepts the security officer's PIN only from its PIN pad".to_owned(),
            );
        }
        lacks.extend(
            info.check_length(length, "security officer's")
                .err()
                .map(|error| error.to_string()),
        );

        // A login may cost one of the SO PIN's attempts, so skip it if the token is already known to be unfit.
        if lacks.is_empty() {
            match so_pin
                .map(|(pin, last_attempt)| self.log_in(pin, last_attempt)?.test_admin_operations())
            {
                None => report.add_finding(
                    CapabilityVerdict::Info,
                    TOPIC,
                    "officer login not tested; pass --so-pin-file to test it",
                ),
                Some(Ok(())) => report.add_finding(
                    CapabilityVerdict::Ok,
                    TOPIC,
                    "the security officer can set both PINs and write data objects",
                ),
                Some(Err(HsmError::Unfit { lacks: refused })) => lacks = refused,
                Some(Err(error @ HsmError::Pkcs11 { .. })) => {
                    lacks.push(format!("the security officer cannot log in ({error})"))
                }
                Some(Err(error)) => report.add_failure(TOPIC, &error),
            }
        }

        for what in lacks {
            report.findings.push(CapabilityFinding {
                level: CapabilityVerdict::Fail,
                topic: TOPIC,
                what,
                remedy: Some(NO_ADMIN_SET_REMEDY.to_owned()),
            });
        }
    }
}
