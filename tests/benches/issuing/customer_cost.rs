//! What a bulk permit from two D-TAs costs the customer: all of `dta request time-permit --from-file`.

use std::path::Path;
use std::process::Command;
use std::{fmt, fs};

use serde::Serialize;

use crate::common::Dta;
use crate::common::customer::{TestCustomer, new_identity};
use crate::operation::MeasuredOperation;

/// Enough that starting the program hardly counts.
const PERMITS: usize = 10_000;

/// A customer and its two D-TAs, all of one program.
pub struct CustomerBench<'a> {
    program: &'a Path,
    customer: TestCustomer,
    _dtas: [Dta; 2],
}

/// The customer's cost for one combined permit.
#[derive(Clone, Copy, Serialize)]
pub struct CustomerCost {
    customer_us: f64,
    arithmetic_us: f64,
    pub ratio: f64,
}

impl<'a> CustomerBench<'a> {
    pub fn new(program: &'a Path) -> Self {
        let dtas = ["east", "west"].map(|name| Dta::unlocked_as_installed(name, program));
        let customer = TestCustomer::register(&dtas.each_ref(), "acme");
        dtas.iter().for_each(|dta| customer.lift_rate_limits(dta));
        let identities = String::from_iter((0..PERMITS).map(|_| new_identity() + "\n"));
        fs::write(customer.path("identities"), identities).unwrap();
        Self {
            program,
            customer,
            _dtas: dtas,
        }
    }

    pub fn measure(&self) -> CustomerCost {
        let before = children_us();
        let output = Command::new(self.program)
            .args([
                "request",
                "time-permit",
                "--from-file",
                "identities",
                "--out",
                "permits",
            ])
            .current_dir(self.customer.path(""))
            .output()
            .unwrap();
        let customer_us = (children_us() - before) / PERMITS as f64;
        assert!(output.status.success(), "{output:?}");
        fs::remove_file(self.customer.path("permits")).unwrap();
        let arithmetic_us = MeasuredOperation::BULK.arithmetic();
        CustomerCost {
            customer_us,
            arithmetic_us,
            ratio: customer_us / arithmetic_us,
        }
    }
}

/// User and system time of the children that have ended.
fn children_us() -> f64 {
    let stat = fs::read_to_string("/proc/self/stat").unwrap();
    let after_name = stat.rsplit_once(") ").unwrap().1.split(' ');
    let ticks = after_name
        .skip(13)
        .take(2)
        .map(|ticks| ticks.parse::<f64>().unwrap());
    // Linux counts these in hundredths of a second.
    ticks.sum::<f64>() * 1e4
}

impl fmt::Display for CustomerCost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:>23.0}{:>12.0}{:>6.2}",
            self.customer_us, self.arithmetic_us, self.ratio
        )
    }
}
