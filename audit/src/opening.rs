//! The first entry of a shard carries on what a start must know of those before. Until a checkpoint covers it, whoever writes the
//! disk can have written it: a made-up one would have any older state directory pass for the newest.

use std::path::Path;

use crate::carried::Carried;
use crate::reader::Step;
use crate::shards::{self, Shard, check_first};
use crate::{Checkpoint, Event, OpenError, Timestamp, VerifierKey};

/// Refuses the shard that is being written when its first entry is none of the `signed` ones, and does not say what the shard
/// before it, under the checkpoint that closed it, says.
pub(crate) fn check(directory: &Path, key: &VerifierKey, signed: u64) -> Result<(), OpenError> {
    let mut shards = shards::find(directory, &[]).map_err(OpenError::at)?;
    let open = shards.pop().expect("a log has a journal");
    if open.first == 0 || signed > open.first {
        return Ok(());
    }
    let (path, first, before) = (open.path(), open.first, open.before.clone());
    let made_up = || OpenError::UnsignedShard { index: first };

    let mut reader = open.read().map_err(OpenError::at)?;
    let Step::Entry(entry) = reader.step().map_err(OpenError::read(&path))? else {
        return Err(made_up());
    };
    let note = check_first(entry.bytes, &before).ok().flatten();
    let closing = note.and_then(|note| Checkpoint::open(&note, key).ok());
    let closing = closing.ok_or_else(made_up)?;
    let said = entry.event().map_err(|_| made_up())?;

    let closed = shards
        .pop()
        .ok_or(OpenError::ShardMissing { path, first })?;
    // Its time too: a start reads closed shards as far back as that tells it to.
    match carried_on(closed, &closing)? {
        Some((event, last)) if event == said && entry.time >= last => Ok(()),
        _ => Err(made_up()),
    }
}

/// What the next shard begins with after this one, and not before which time; none when it is not the one that the checkpoint closed.
fn carried_on(
    closed: Shard,
    closing: &Checkpoint,
) -> Result<Option<(Event, Timestamp)>, OpenError> {
    let (path, mut tree, mut carried) = (closed.path(), closed.before.clone(), Carried::default());
    let weights = Shard::open(&closed.directory)
        .and_then(Shard::outline)
        .map_err(OpenError::at)?
        .weights(closing.head().size);
    let mut reader = closed.read().map_err(OpenError::at)?;
    while let Step::Entry(entry) = reader.step().map_err(OpenError::read(&path))? {
        tree.push(entry.bytes);
        carried.note(&entry, weights.of(entry.index));
    }
    let last = reader.last_time();
    Ok((tree.head() == closing.head()).then(|| (carried.into_event(closing), last)))
}
