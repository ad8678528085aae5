//! The steps of a history, and their generator.
//!
//! Any step may follow any other: one that makes no sense is refused by the program, or does nothing. But steps that are
//! drawn independently would rarely reach a commit, so the generator draws whole tasks, and then disturbs them.

use crate::reshares::reshare_faults::SeededRng;

const TASKS: usize = 3;
/// About how many writes a copy makes off-site.
const WRITES_OF_A_COPY: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Step {
    /// The operator runs a command.
    Run(Operation, Luck),
    /// The holders answer the last request of a reshare.
    Answer,
    /// The authority is killed, its disk is repaired, and the holders unlock it again.
    Restart,
    /// Like `Restart`, with the spare HSM as the active one.
    SwitchHsms,
    /// The off-site disk is missing from now on.
    Unmount,
    Mount,
    /// The destination reports success from now on, whatever it keeps.
    BeginLie(Lie),
    EndLie,
    /// An off-site backup is restored on another machine.
    Restore,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Lie {
    /// The operator's own program copies nothing.
    KeepsNothing,
    /// A write cache takes the copy and reads it back, and then loses it.
    KeepsOldState,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Operation {
    AddCustomer,
    /// A backup, and its off-site copy.
    Backup,
    /// `dta reshare`, which continues a reshare or else renews the shares.
    Reshare,
    /// `dta reshare`, with flags that replace the holder at this place in the set.
    ReplaceHolder(usize),
    /// `dta reshare --forget-earlier-backups`
    Forget,
    Cancel,
    /// M holders decrypt a new backup with their current shares.
    Drill,
    AddHsm,
    RemoveHsm,
}

/// What happens during one command.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Luck {
    Good,
    /// The command and the authority count their writes and syncs together. The one that reaches this number is killed.
    KillAt(usize),
    /// From this write on, the off-site disk is full.
    FullAt(usize),
    /// The state's disk takes writes but fails every sync, until the next restart.
    FailedSync,
}

pub(super) fn generate(seed: u64) -> Vec<Step> {
    let mut generator = StepGenerator {
        rng: SeededRng::from_seed(seed),
        steps: Vec::new(),
    };
    for _ in 0..TASKS {
        generator.task();
    }
    generator.steps
}

struct StepGenerator {
    rng: SeededRng,
    steps: Vec<Step>,
}

impl StepGenerator {
    fn task(&mut self) {
        // A lie goes unnoticed, so it may outlast its task.
        match self.below(6) {
            0 => self.steps.push(Step::BeginLie(Lie::KeepsNothing)),
            1 => self.steps.push(Step::BeginLie(Lie::KeepsOldState)),
            2 | 3 if self.is_lying() => self.steps.push(Step::EndLie),
            _ => {}
        }

        match self.below(10) {
            0 => self.run(Operation::AddCustomer),
            1 => {
                self.push(Operation::AddCustomer);
                self.run(Operation::Backup);
            }
            2..=4 => self.change_hsms(),
            5 => self.forget(),
            _ => {
                let opening = self.pick_reshare();
                self.reshare(opening);
            }
        }

        // Without systemd, nothing else copies the backup of a reshare or of a change of HSMs.
        if self.below(2) == 0 {
            self.push(Operation::Backup);
        }
    }

    fn is_lying(&self) -> bool {
        let mut latest_first = self.steps.iter().rev();
        let last = latest_first.find(|step| matches!(step, Step::BeginLie(_) | Step::EndLie));
        matches!(last, Some(Step::BeginLie(_)))
    }

    fn reshare(&mut self, opening: Operation) {
        // An earlier attempt may still be open, with or without answers.
        if self.below(4) == 0 {
            let place = self.below(3);
            self.run(Operation::ReplaceHolder(place));
            self.steps.push(Step::Answer);
            self.react();
        }

        self.push(opening);
        self.steps.push(Step::Answer);
        self.run(Operation::Reshare);
        if self.below(3) == 0 {
            self.push(Operation::Drill);
        }
    }

    /// Only the second reshare has anything to forget.
    fn forget(&mut self) {
        if !self.steps.contains(&Step::Answer) {
            self.push(Operation::Reshare);
            self.steps.push(Step::Answer);
            self.push(Operation::Reshare);
            self.push(Operation::Backup);
        }
        self.reshare(Operation::Forget);
    }

    fn change_hsms(&mut self) {
        self.run(Operation::AddHsm);
        if self.below(2) == 0 {
            self.steps.push(Step::SwitchHsms);
        }
        if self.below(3) != 0 {
            self.run(Operation::RemoveHsm);
        }
    }

    /// Runs a command, more often than not with bad luck. The operator then tries a few things, and repairs the fault.
    fn run(&mut self, operation: Operation) {
        let copies = matches!(operation, Operation::AddCustomer | Operation::Backup);
        let (luck, repair) = match self.below(if copies { 11 } else { 7 }) {
            0 | 1 => return self.push(operation),
            2..=4 => {
                let write = 1 + self.below(operation.writes());
                (Luck::KillAt(write), Some(Step::Restart))
            }
            5 | 6 => (Luck::FailedSync, Some(Step::Restart)),
            7 | 8 => (Luck::FullAt(1 + self.below(WRITES_OF_A_COPY)), None),
            _ => {
                self.steps.push(Step::Unmount);
                (Luck::Good, Some(Step::Mount))
            }
        };

        self.steps.push(Step::Run(operation, luck));
        for _ in 0..self.below(3) {
            self.react();
        }
        self.steps.extend(repair);
        if self.below(2) == 0 {
            self.react();
        }
    }

    /// What an operator may try after a surprise.
    fn react(&mut self) {
        match self.below(12) {
            0..=2 => self.push(Operation::Cancel),
            3..=5 => {
                let operation = self.pick_reshare();
                self.push(operation);
            }
            6 => self.push(Operation::Backup),
            7 => self.push(Operation::AddCustomer),
            8 => self.push(Operation::Drill),
            9 | 10 => self.steps.push(Step::Restore),
            _ => self.steps.push(Step::Restart),
        }
    }

    fn pick_reshare(&mut self) -> Operation {
        match self.below(2) {
            0 => Operation::Reshare,
            _ => Operation::ReplaceHolder(self.below(3)),
        }
    }

    fn push(&mut self, operation: Operation) {
        self.steps.push(Step::Run(operation, Luck::Good));
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.rng.below(bound as u64)).unwrap()
    }
}

impl Operation {
    /// About how many writes and syncs this makes, as the command log shows. Bad luck that is due after the last one never comes.
    fn writes(self) -> usize {
        match self {
            Self::Cancel | Self::Drill | Self::Forget | Self::ReplaceHolder(_) => 16,
            Self::Backup => 70,
            Self::AddCustomer => 100,
            Self::AddHsm => 125,
            Self::Reshare | Self::RemoveHsm => 150,
        }
    }
}
