//! For any plan file, `check` reports mistakes and never panics. An accepted plan has a sound threshold, or names one
//! HSM to add or remove.
#![no_main]

use libfuzzer_sys::fuzz_target;
use operator_protocol::plan::{AnyPlan, parse_any_plan};

fuzz_target!(|text: &str| match parse_any_plan(text) {
    Ok(AnyPlan::Hsm(plan)) => {
        assert!(!plan.token.serial.is_empty() && !plan.token.label.is_empty());
        let _ = plan.notices();
    }
    Ok(AnyPlan::Ceremony(plan)) => {
        let threshold = plan.unlock.threshold;
        assert_eq!(plan.unlock.holders.len(), usize::from(threshold.n()));
        assert!(threshold.m() <= threshold.n());
        assert!(!plan.suites.is_empty());
        let _ = plan.notices();
    }
    Err(mistakes) => {
        assert!(!mistakes.0.is_empty());
        let lines = text.lines().count().max(1) + 1;
        assert!(
            mistakes
                .0
                .iter()
                .all(|mistake| (1..=lines).contains(&mistake.line))
        );
        dta_fuzz::format_error(&mistakes);
    }
});
