//! Model-checks the order in which a reshare writes to disk and tokens, with one HSM and with two. Between any two
//! steps the process can crash, an HSM can be lost, or the disk can be rolled back. These faults can repeat, and a
//! restart can use either HSM.
//!
//! The model follows `authority/src/change` step by step. It tracks the state of disk,
//! token and log, but not their bytes. The system tests kill the real process at the same steps.
use stateright::{Checker, Model, Property};

/// The number of attempts. Each one creates its own seal key for the next epoch.
const ATTEMPTS: u8 = 2;

/// A seal key: 0 is the old epoch's, and the others belong to the attempts.
type SealKeyNumber = u8;

/// The maximum number of HSMs. With only one, the other's state never changes.
const HSMS: usize = 2;

/// A token's contents, and what the log records about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct ModelToken {
    /// The seal keys on the token, one bit each.
    keys: u8,
    /// The key named in the token's note.
    noted: Option<SealKeyNumber>,
    /// The newest manifest that the token has seen.
    anchor: SealKeyNumber,
    /// The keys whose destruction on this token is logged, one bit each.
    logged: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct DurableState {
    /// Which seal key the manifest on the disk names: 0 the old one, or the attempt that was committed.
    disk: SealKeyNumber,
    tokens: [ModelToken; HSMS],
    /// The log contains the entry `reshared`. The log's end is also kept on another disk.
    witnessed: bool,
    /// The newest manifest ever committed, which should be the current one. Only the model knows it.
    newest: SealKeyNumber,
}

/// The state of the process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Process {
    Down,
    /// The process found that the disk is older than the token.
    Refused,
    Up,
    /// Preparing this attempt. Holds the next step; there are two for each HSM.
    Opening(SealKeyNumber, usize),
    /// Everything is prepared, and holders are answering.
    Open(SealKeyNumber),
    /// Switching over. Holds the next step after the transaction.
    Committed(u8),
    /// Destroying obsolete keys on this HSM, starting with the HSM in use.
    Retiring(usize),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    durable: DurableState,
    process: Process,
    /// The HSM that is in use.
    used: usize,
    attempts: u8,
    /// Holders were told that the reshare is done.
    told: bool,
    /// An older copy of the disk has been restored.
    backup_used: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    /// The next step of the current operation.
    Step,
    /// The HSM fails the next step, and the process handles the failure.
    HsmFails,
    /// The process is killed.
    Crash,
    /// The process starts with this HSM.
    Start(usize),
    /// An operator opens a reshare.
    Open,
    /// The holders have answered, and the reshare is committed.
    Commit,
    /// The reshare expires, or somebody cancels it.
    End,
    /// Somebody restores the original disk while the process is down.
    PutBack,
    /// Somebody puts the right disk back.
    Repair,
}

struct CommitOrderModel {
    hsms: usize,
}

impl CommitOrderModel {
    /// Whether a start with this HSM refuses the disk, because the token or the log has seen a later one.
    fn refuses(durable: &DurableState, used: usize) -> bool {
        Self::is_older(durable, used) || Self::is_contradicted(durable)
    }

    /// Whether the log has seen a later disk: it records `reshared`, or the destruction of a current key.
    fn is_contradicted(durable: &DurableState) -> bool {
        let mut tokens = durable.tokens.iter();
        durable.disk == 0 && (durable.witnessed || tokens.any(|token| token.logged & 1 == 1))
    }

    fn is_older(durable: &DurableState, hsm: usize) -> bool {
        let anchor = durable.tokens[hsm].anchor;
        anchor != 0 && durable.disk != anchor
    }

    /// What `ModelToken::retire` does next on an HSM; `None` when nothing is left to do there.
    fn retire(durable: &DurableState, hsm: usize) -> Option<DurableState> {
        let mut next = durable.clone();
        let token = &mut next.tokens[hsm];
        if token.anchor != durable.disk {
            token.anchor = durable.disk;
            return Some(next);
        }
        let left_behind = (durable.disk != 0).then_some(0);
        let uncommitted = token.noted.filter(|key| *key != durable.disk);
        for key in left_behind.into_iter().chain(uncommitted) {
            if token.keys >> key & 1 == 1 {
                token.keys &= !(1 << key);
                return Some(next);
            }
            // An entry is still owed for a destruction that the log lacks, and for a noted key.
            if token.logged >> key & 1 == 0 {
                token.logged |= 1 << key;
                return Some(next);
            }
        }
        token.noted.take()?;
        Some(next)
    }

    fn tokens<'s>(&self, state: &'s State) -> &'s [ModelToken] {
        &state.durable.tokens[..self.hsms]
    }

    /// Whether the HSMs can open this key's epoch. Normally all of them must.
    ///
    /// One is enough in a single case. Somebody rolls the disk back before the log records `reshared` or an old key's
    /// destruction, then starts with an HSM that has not seen the reshare either. Each HSM then has one epoch, and
    /// neither epoch is lost.
    fn opens(&self, state: &State, key: SealKeyNumber) -> bool {
        let mut tokens = self.tokens(state).iter();
        let has = |token: &ModelToken| token.keys >> key & 1 == 1;
        match state.backup_used {
            true => tokens.any(has),
            false => tokens.all(has),
        }
    }

    fn is_left(&self, durable: &DurableState) -> bool {
        (0..self.hsms).any(|hsm| Self::retire(durable, hsm).is_some())
    }

    /// The next HSM, counting from the one in use. `None` after the last.
    fn after(&self, state: &State, hsm: usize) -> Process {
        let next = (hsm + 1) % self.hsms;
        match next == state.used {
            true => Process::Up,
            false => Process::Retiring(next),
        }
    }

    /// Whether somebody rolled the disk back and no process has started from it yet.
    fn is_put_back(state: &State) -> bool {
        let stopped = matches!(state.process, Process::Down | Process::Refused);
        stopped && state.backup_used && state.durable.disk == 0
    }
}

impl Model for CommitOrderModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let token = ModelToken {
            keys: 1,
            noted: None,
            anchor: 0,
            logged: 0,
        };
        vec![State {
            durable: DurableState {
                disk: 0,
                tokens: [token; HSMS],
                witnessed: false,
                newest: 0,
            },
            process: Process::Up,
            used: 0,
            attempts: 0,
            told: false,
            backup_used: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        match &state.process {
            Process::Down => {
                actions.extend((0..self.hsms).map(Action::Start));
                if state.durable.disk != 0 && !state.backup_used {
                    actions.push(Action::PutBack);
                }
            }
            Process::Refused => actions.push(Action::Repair),
            Process::Up => {
                actions.push(Action::Crash);
                // Leftovers on every HSM are cleaned up before another reshare opens.
                if self.is_left(&state.durable) {
                    actions.push(Action::Step);
                } else if state.durable.disk == 0 && state.attempts < ATTEMPTS {
                    actions.push(Action::Open);
                }
            }
            Process::Open(_) => actions.extend([Action::Commit, Action::End, Action::Crash]),
            Process::Opening(..) | Process::Committed(_) | Process::Retiring(_) => {
                actions.extend([Action::Step, Action::HsmFails, Action::Crash]);
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut next = last.clone();
        match (&last.process, action) {
            (_, Action::Crash) => next.process = Process::Down,
            (Process::Down, Action::PutBack) => {
                next.durable.disk = 0;
                next.backup_used = true;
            }
            (Process::Down, Action::Start(used)) => {
                next.used = used;
                next.process = match CommitOrderModel::refuses(&last.durable, used) {
                    true => Process::Refused,
                    false => Process::Retiring(used),
                };
                if next.process != Process::Refused {
                    next.durable.newest = last.durable.disk;
                }
            }
            (Process::Refused, Action::Repair) => {
                next.durable.disk = last.durable.newest;
                next.process = Process::Down;
            }
            (Process::Up, Action::Open) => {
                next.attempts += 1;
                next.process = Process::Opening(next.attempts, 0);
            }
            (Process::Up, Action::Step) => next.process = Process::Retiring(last.used),
            (Process::Opening(key, step), Action::Step) => {
                let token = &mut next.durable.tokens[step / 2];
                match step % 2 {
                    0 => token.noted = Some(*key),
                    _ => token.keys |= 1 << key,
                }
                next.process = match step + 1 == 2 * self.hsms {
                    true => Process::Open(*key),
                    false => Process::Opening(*key, step + 1),
                };
            }
            (Process::Opening(..), _) => next.process = Process::Retiring(last.used),
            // Every HSM is checked again before the commit.
            (Process::Open(key), Action::Commit) => {
                next.durable.disk = *key;
                next.durable.newest = *key;
                next.process = Process::Committed(0);
            }
            (Process::Open(_), _) => next.process = Process::Retiring(last.used),
            (Process::Committed(0), Action::Step) => {
                next.durable.witnessed = true;
                next.process = Process::Committed(1);
            }
            // The log needs no HSM.
            (Process::Committed(0), _) => return None,
            // Update the anchor on the HSM in use. If it is unreachable, still go on to the others.
            (Process::Committed(_), _) => {
                if action == Action::Step {
                    next.durable.tokens[last.used].anchor = last.durable.disk;
                }
                next.told = true;
                next.process = Process::Retiring(last.used);
            }
            (Process::Retiring(hsm), Action::Step)
                if !CommitOrderModel::is_older(&last.durable, *hsm) =>
            {
                match CommitOrderModel::retire(&last.durable, *hsm) {
                    Some(durable) => next.durable = durable,
                    None => next.process = self.after(last, *hsm),
                }
            }
            // An HSM that is unreachable, or has seen a later disk, does not stop destruction on another.
            (Process::Retiring(hsm), _) => next.process = self.after(last, *hsm),
            _ => return None,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(
                "the epoch on the disk opens, with each HSM",
                |model: &Self, state: &State| {
                    CommitOrderModel::is_put_back(state) || model.opens(state, state.durable.disk)
                },
            ),
            Property::always(
                "a disk that was put back destroys nothing that is in force",
                |model: &Self, state: &State| model.opens(state, state.durable.newest),
            ),
            Property::always(
                "no disk runs that the log contradicts",
                |_: &Self, state: &State| {
                    let stopped = matches!(state.process, Process::Down | Process::Refused);
                    stopped || !CommitOrderModel::is_contradicted(&state.durable)
                },
            ),
            Property::sometimes(
                "an older disk is refused by the log alone, before it has the entry",
                |model: &Self, state: &State| {
                    let durable = &state.durable;
                    let by_the_log_alone = state.process == Process::Refused
                        && !durable.witnessed
                        && !CommitOrderModel::is_older(durable, state.used);
                    // With a single HSM, the token detects it too.
                    by_the_log_alone || model.hsms == 1
                },
            ),
            Property::always(
                "what was said to be done is done",
                |_: &Self, state: &State| {
                    !state.told || state.durable.disk != 0 || CommitOrderModel::is_put_back(state)
                },
            ),
            Property::always(
                "at rest one seal key is left on each HSM, and the log says where the others went",
                |model: &Self, state: &State| {
                    let durable = &state.durable;
                    let at_rest = state.process == Process::Up && !model.is_left(durable);
                    let one = |token: &ModelToken| {
                        // It is unknown whether an attempt created a key, but the old key certainly existed.
                        let old_gone = token.keys & 1 == 0;
                        token.keys == 1 << durable.disk && (!old_gone || token.logged & 1 == 1)
                    };
                    !at_rest || model.tokens(state).iter().all(one)
                },
            ),
            Property::always(
                "an old key that is still there is owed: neither chain nor log forgets it",
                |model: &Self, state: &State| {
                    let durable = &state.durable;
                    let owed = |token: &ModelToken| token.keys & 1 == 0 || token.logged & 1 == 0;
                    durable.disk == 0 || model.tokens(state).iter().all(owed)
                },
            ),
            Property::sometimes("it is done", |model: &Self, state: &State| {
                let done = |token: &ModelToken| token.keys == 1 << state.durable.disk;
                state.durable.disk != 0 && model.tokens(state).iter().all(done)
            }),
            Property::sometimes("one HSM has missed it", |model: &Self, state: &State| {
                let missed = |token: &&ModelToken| token.keys & 1 == 1;
                let missed = model.tokens(state).iter().filter(missed).count();
                state.process == Process::Up && state.durable.disk != 0 && missed == 1
            }),
            Property::sometimes("an older disk is refused", |_: &Self, state: &State| {
                state.process == Process::Refused
            }),
            Property::sometimes(
                "a second attempt is committed",
                |_: &Self, state: &State| state.durable.disk == ATTEMPTS,
            ),
        ]
    }
}

#[test]
fn whatever_stops_a_reshare_one_epoch_opens_and_one_key_is_left_on_each_hsm() {
    for hsms in 1..=HSMS {
        let checked = CommitOrderModel { hsms }
            .checker()
            .threads(2)
            .spawn_bfs()
            .join();
        checked.assert_properties();
        let states = checked.unique_state_count();
        assert!(states > 50, "{states}");
    }
}
