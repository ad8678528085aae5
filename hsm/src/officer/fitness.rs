//! Checks that a token's security officer can do what an admin set needs.

use hsm_client::fitness::{Finding, Fitness, Level};
use hsm_client::{HsmError, LastTry};

use super::Officer;
use crate::pin::Pin;

const NO_ADMIN_SET: &str =
    "leave the admin set out of the plan, or change the HSM's policy (docs/reference/hsm.md)";

impl Officer {
    /// Tests the operations that an admin set needs, for an SO PIN of `length` characters. Without `so_pin`, it runs
    /// only the checks that need no login.
    pub fn check_for_admin_set(
        &mut self,
        fitness: &mut Fitness,
        length: usize,
        so_pin: Option<(&Pin, LastTry)>,
    ) {
        const TOPIC: &str = "admin set";
        let info = match self.look() {
            Ok(info) => info,
            Err(error) => return fitness.fail(TOPIC, &error),
        };

        let mut lacks = Vec::new();
        if !fitness.keeps_data {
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

        if lacks.is_empty() {
            match so_pin.map(|(pin, last_try)| self.log_in(pin, last_try)?.try_duties()) {
                None => fitness.note(
                    Level::Info,
                    TOPIC,
                    "officer login not tested; pass --so-pin-file to test it",
                ),
                Some(Ok(())) => fitness.note(
                    Level::Ok,
                    TOPIC,
                    "the officer can set both PINs and write notes",
                ),
                Some(Err(HsmError::Unfit { lacks: refused })) => lacks = refused,
                Some(Err(error @ HsmError::Pkcs11 { .. })) => {
                    lacks.push(format!("the officer cannot log in ({error})"))
                }
                Some(Err(error)) => fitness.fail(TOPIC, &error),
            }
        }

        for what in lacks {
            fitness.findings.push(Finding {
                level: Level::Fail,
                topic: TOPIC,
                what,
                remedy: Some(NO_ADMIN_SET),
            });
        }
    }
}
