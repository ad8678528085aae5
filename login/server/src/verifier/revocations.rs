//! Syncs revocations with the D-TAs: reads their lists, and tells them what was revoked here.
//!
//! Each D-TA has its own loop, so one that hangs delays nothing at the others.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::error::error_chain;
use base::sync::lock;
use client::{
    AcceptedLog, Client, ClientError, DtaCapabilities, DtaError, DtaRevocations, DtaSelection,
    PermitDate,
};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use login::ids::{DatabaseEra, DeviceId, MasterId};
use login::settings::LoginMasterKey;
use login::{Error, LoginRefusal, Result, RevocationListExtent, Seconds};
use sql::block_in_place;
use tokio::sync::watch;
use tokio::time::timeout;

use super::dta_health::{fetch_offer, is_shut_out, remedy_for};
use super::jobs::wait_for_next_round;
use super::permits_and_shares::{FetchedPermitChunk, permit_days, to_device_id, to_identity_hex};
use super::state::{VerifierContext, VerifierServer, now};

/// How long a start waits for the lists, before it makes do with one.
const LISTS_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an operator waits for the other members of a group, once a revocation is in force.
const REMAINING_MEMBERS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an operator's status waits for the D-TAs.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// What the D-TAs have said in one era of the database.
pub(super) struct RevocationSyncState {
    pub(super) era: DatabaseEra,
    pub(super) records: Mutex<HashMap<(MasterId, String), DtaSyncRecord>>,
    /// Whether a D-TA has reported its revocations, and after a restore every D-TA, or t parties of a group.
    is_known: AtomicBool,
    /// Whether the wait for more lists is over.
    has_waited: AtomicBool,
    /// Tells that wait that a D-TA has been asked for its list.
    asked: watch::Sender<()>,
}

impl RevocationSyncState {
    pub(super) fn new(era: DatabaseEra) -> Self {
        Self {
            era,
            records: Mutex::default(),
            is_known: AtomicBool::default(),
            has_waited: AtomicBool::default(),
            asked: watch::Sender::new(()),
        }
    }

    pub(super) fn knows_revocations(&self) -> bool {
        self.is_known.load(Ordering::Relaxed)
    }

    pub(super) fn allow_logins(&self) {
        self.is_known.store(true, Ordering::Relaxed);
    }
}

/// What this process has learnt from one D-TA about one master key.
#[derive(Default)]
pub(super) struct DtaSyncRecord {
    /// How the D-TA's last round went. `None` before the first.
    pub(super) outcome: Option<Result<(), String>>,
    /// What the operator can do about that round, if waiting does not help.
    pub(super) remedy: Option<String>,
    /// What it offered in that round, if it is a member of a group.
    pub(super) offer: Option<DtaCapabilities>,
    /// Whether it refused the signing key or the customer in that round.
    is_shut_out: bool,
    /// The extent of the most complete list that the D-TA has given.
    extent: Option<RevocationListExtent>,
    /// The revocations that the D-TA has. They are not sent again while another D-TA lacks them.
    confirmed: HashSet<DeviceId>,
    probe: Option<UnnamedRevocationProbe>,
}

/// The last answer of a D-TA that has revocations without names.
#[derive(Clone)]
struct UnnamedRevocationProbe {
    unnamed: u64,
    day: u32,
    refused: Vec<DeviceId>,
    /// Whether `refused` has every device of ours among them.
    extent: RevocationListExtent,
}

/// One D-TA, for one master key.
#[derive(Clone, Copy)]
struct DtaRevocationSyncer<'a> {
    context: &'a VerifierContext,
    master: &'a LoginMasterKey,
    client: &'a Client,
    dta: &'a str,
}

/// Runs the loops of all D-TAs, and starts them anew after a reload and in a new era.
pub(super) async fn sync_all(verifier: Arc<VerifierServer>) {
    let mut wake = verifier.wake.subscribe();
    loop {
        let context = verifier.context("d-ta");
        let masters = context.loaded.masters().into_iter();
        let syncers = masters.flat_map(|(master, client)| context.syncers(master, client));
        let loops = Vec::from_iter(syncers.map(DtaRevocationSyncer::run));

        let reloaded = async {
            while let latest = verifier.context("")
                && Arc::ptr_eq(&context.loaded, &latest.loaded)
                && Arc::ptr_eq(&context.revocation_sync, &latest.revocation_sync)
            {
                #[expect(
                    clippy::let_underscore_must_use,
                    reason = "the verifier holds the sender"
                )]
                let _ = wake.changed().await;
            }
        };
        tokio::select! {
            _ = join_all(loops) => {}
            () = reloaded => {}
        }
    }
}

impl VerifierContext {
    /// Waits, at the start of an era, until each D-TA has been asked for its list, or until t parties of a group have given theirs.
    pub(super) async fn await_lists(&self) {
        let mut asked = self.revocation_sync.asked.subscribe();
        let is_done = |(master, client): (&LoginMasterKey, &Client)| match client.group() {
            Some(_) => self.meets_threshold(master, client, has_listed),
            None => self
                .syncers(master, client)
                .all(|one| one.with_record(|record| record.outcome.is_some())),
        };

        let all_done = asked.wait_for(|()| self.loaded.masters().into_iter().all(is_done));
        if timeout(LISTS_TIMEOUT, all_done).await.is_err() && self.lacks_lists() {
            tracing::warn!("too few D-TAs in the group have sent their revocation lists");
        }

        self.revocation_sync
            .has_waited
            .store(true, Ordering::SeqCst);
        #[expect(
            clippy::let_underscore_must_use,
            reason = "sign-ins stay refused, and the next list tries again"
        )]
        let _ = self.allow_logins_if_ready();
    }

    /// Asks every D-TA now, because its loop may have last asked it a minute ago.
    pub(super) async fn refresh_dta_records(&self) {
        let masters = self.loaded.masters().into_iter();
        let syncers = masters.flat_map(|(master, client)| self.syncers(master, client));
        let refreshes = Vec::from_iter(syncers.map(DtaRevocationSyncer::refresh_record));
        join_all(refreshes).await;
    }

    /// Whether fewer than t parties of a group have given a list since the start. A revocation may then be in force
    /// and still be unknown here.
    pub(super) fn lacks_lists(&self) -> bool {
        let lacks = |(master, client): (&LoginMasterKey, &Client)| {
            client.group().is_some() && !self.meets_threshold(master, client, has_listed)
        };
        self.loaded.masters().into_iter().any(lacks)
    }

    /// Sends each D-TA the revocations that it has not confirmed. In a group, a member that hangs is left to its loop.
    pub(super) async fn send_pending_revocations(&self) -> Result<()> {
        for (master, client) in self.loaded.masters() {
            let mut sending = FuturesUnordered::new();
            for syncer in self.syncers(master, client) {
                sending.push(async move { (syncer.dta, syncer.send_pending().await) });
            }

            let mut lacking: Vec<_> = client.names().collect();
            while let Some((dta, is_sent)) = sending.next().await {
                if is_sent? {
                    lacking.retain(|other| *other != dta);
                }
                if client
                    .group()
                    .is_some_and(|group| group.spare(lacking.clone()) < 0)
                {
                    break;
                }
            }

            if timeout(REMAINING_MEMBERS_TIMEOUT, sending.count())
                .await
                .is_err()
            {
                self.verifier.wake_up();
            }
        }
        Ok(())
    }

    /// Queues again the revocations that the D-TA's list lacks, since it has come back from a backup.
    pub(super) async fn requeue_lost_revocations(&self, dta: &str) -> Result<()> {
        for (master, client) in self.loaded.masters() {
            for syncer in self.syncers(master, client).filter(|one| one.dta == dta) {
                if syncer.sync_list(true).await?.is_none() {
                    let why = syncer.with_record(|record| record.outcome.clone()?.err());
                    return Err(Error::Broken(why.unwrap_or_default()));
                }
            }
        }

        self.verifier.wake_up();
        Ok(())
    }

    /// One list is enough, since what the others said before is stored. After a restore it is not.
    ///
    /// If every D-TA has shut the login out, as after a theft, no list can come before the login has new keys. People
    /// then log in with the stored permits, as they would if this verifier had kept running.
    fn allow_logins_if_ready(&self) -> Result<()> {
        let has_heard_enough = |(master, client): (&LoginMasterKey, &Client)| {
            let syncers = || self.syncers(master, client);
            syncers().any(|one| one.with_record(|record| has_listed(record)))
                || syncers().all(|one| one.with_record(|record| record.is_shut_out))
        };

        let is_known = self.revocation_sync.has_waited.load(Ordering::SeqCst)
            && self.loaded.masters().into_iter().all(has_heard_enough)
            && self.run_blocking(|login| login.awaited_dtas())?.is_empty();
        if is_known {
            self.revocation_sync.allow_logins();
        }
        Ok(())
    }

    /// Whether these D-TAs are a group, of which t parties have a record that `counts`.
    fn meets_threshold(
        &self,
        master: &LoginMasterKey,
        client: &Client,
        counts: fn(&DtaSyncRecord) -> bool,
    ) -> bool {
        let counted = self
            .syncers(master, client)
            .filter(|one| one.with_record(|record| counts(record)));
        client
            .group()
            .is_some_and(|group| group.spare(counted.map(|one| one.dta)) >= 0)
    }

    fn syncers<'a>(
        &'a self,
        master: &'a LoginMasterKey,
        client: &'a Client,
    ) -> std::vec::IntoIter<DtaRevocationSyncer<'a>> {
        let syncer = |dta| DtaRevocationSyncer {
            context: self,
            master,
            client,
            dta,
        };
        Vec::from_iter(client.names().map(syncer)).into_iter()
    }
}

impl DtaRevocationSyncer<'_> {
    async fn run(self) {
        let Self { context, .. } = self;
        let mut wake = context.verifier.wake.subscribe();
        loop {
            // Each step logs its own failure, and is retried in the next round.
            let list = self.sync_list(self.client.group().is_some()).await;
            #[expect(
                clippy::let_underscore_must_use,
                reason = "the status counts the revocations that are pending"
            )]
            let _ = self.send_pending().await;
            context.dta_health().await;
            if let Ok(Some((list, asked_at))) = list {
                #[expect(clippy::let_underscore_must_use, reason = "the next round asks again")]
                let _ = self.find_unnamed(&list, asked_at).await;
            }

            let is_missed = context.lacks_lists() && !self.with_record(|record| has_listed(record));
            let is_known = context.revocation_sync.knows_revocations();
            wait_for_next_round(&mut wake, is_known && !is_missed).await;
        }
    }

    /// Brings the outcome of the last round up to date, within [`STATUS_TIMEOUT`].
    async fn refresh_record(self) {
        // Without an outcome, the first round is still asking.
        let Some(last) = self.with_record(|record| record.outcome.clone()) else {
            return;
        };

        let is_current = self.master.id == self.context.loaded.settings.master.id;
        let ask = async {
            // A list may be long, so it is fetched only if the D-TA's state seems to have changed.
            if last.is_ok() {
                let offered = fetch_offer(self.client, self.dta, is_current).await;
                if offered.has_answered && offered.trouble.is_none() {
                    self.with_record(|record| record.offer = offered.offer);
                    return;
                }
            }
            #[expect(
                clippy::let_underscore_must_use,
                reason = "a failure of the database becomes the state"
            )]
            let _ = self.sync_list(false).await;
        };

        // An earlier failure keeps its reason, which says more than a timeout.
        if timeout(STATUS_TIMEOUT, ask).await.is_err() && last.is_ok() {
            let why = format!("D-TA {}: {}", self.dta, DtaError::Timeout(STATUS_TIMEOUT));
            self.with_record(|record| record.outcome = Some(Err(why)));
        }
    }

    /// Fetches and imports the D-TA's list, and returns it with the time at which it was asked for. `None` if it gives
    /// none. With `requeues`, the revocations that were made here and that the list lacks are sent once more.
    async fn sync_list(self, requeues: bool) -> Result<Option<(DtaRevocations, Seconds)>> {
        let Self {
            context,
            master,
            client,
            dta,
        } = self;

        // The list need not have what is confirmed while it is on its way.
        let confirmed = self.with_record(|record| record.confirmed.clone());
        let before = context.run_blocking(|login| match requeues {
            true => Ok((login.now(), login.confirmed_revocations(master)?)),
            false => Ok((login.now(), Vec::new())),
        });
        self.apply_accepted_logs();

        let is_current = master.id == context.loaded.settings.master.id;
        let (list, offered) = tokio::join!(self.fetch_list(), fetch_offer(client, dta, is_current));
        let remedy = match &list {
            Err(error) => remedy_for(dta, error),
            Ok(_) => offered.remedy,
        };
        let is_shut_out = list.as_ref().is_err_and(is_shut_out);
        let list = list.map_err(|error| client::failure::describe(&error));

        let imported = before.and_then(|(asked_at, settled)| {
            if let Ok(list) = &list {
                // A D-TA serves only requests whose time fits its own clock. It has not seen PostgreSQL's time, and ours
                // may have been set meanwhile, so the earlier of the two counts.
                context.verifier.database.confirm_time(asked_at.min(now()));
                self.import(list, asked_at, &confirmed, settled)?;
            }
            Ok(asked_at)
        });

        let trouble = list.as_ref().err().cloned().or(offered.trouble);
        self.with_record(|record| {
            record.outcome = Some(trouble.map_or(Ok(()), Err));
            record.remedy = remedy;
            record.offer = offered.offer;
            record.is_shut_out = is_shut_out;
        });
        context.revocation_sync.asked.send_replace(());

        if is_shut_out {
            context.allow_logins_if_ready()?;
        }
        imported.map(|asked_at| list.ok().map(|list| (list, asked_at)))
    }

    /// An operator may have accepted a new log at any verifier. If this fails, the client goes on refusing that log.
    fn apply_accepted_logs(self) {
        let accepted = (self.context).run_blocking(|login| login.accepted_logs::<AcceptedLog>());
        for log in accepted.unwrap_or_default().values() {
            if let Err(error) = block_in_place(|| self.client.accept_log(log)) {
                tracing::warn!(
                    error = error_chain(&error),
                    "cannot accept a D-TA's new log"
                );
            }
        }
    }

    async fn fetch_list(self) -> Result<DtaRevocations, ClientError> {
        let mut answers = self.client.revocations(DtaSelection::One(self.dta)).await?;
        answers.remove(0).1
    }

    /// Applies the list. What it lacks of the `confirmed` revocations is sent again, and what it lacks of the `settled`
    /// ones is queued again.
    fn import(
        self,
        list: &DtaRevocations,
        asked_at: Seconds,
        confirmed: &HashSet<DeviceId>,
        mut settled: Vec<DeviceId>,
    ) -> Result<()> {
        let today = self.context.run_blocking(|login| Ok(login.today()))?;
        let today = PermitDate::from_day_number(today);
        let named = named_devices(list);
        let listed = HashSet::from_iter(named.iter().copied());

        self.with_record(|record| {
            for lost in confirmed.difference(&listed) {
                record.confirmed.remove(lost);
            }
            // Without a group nothing is queued again, so each revocation is sent even if the list has it already.
            if self.client.group().is_none() {
                return;
            }

            // One that begins later may have been made elsewhere, and for a later day than ours would be.
            let begun = list
                .named
                .iter()
                .filter(|one| Some(one.effective_from) <= today);
            record
                .confirmed
                .extend(begun.map(|one| to_device_id(&one.identity)));
        });

        settled.retain(|device| !listed.contains(device));
        if !settled.is_empty() {
            self.context
                .run_blocking(|login| login.requeue_revocations(&settled))?;
        }

        let extent = match list.unnamed {
            0 => RevocationListExtent::Complete(asked_at),
            _ => RevocationListExtent::Partial,
        };
        self.apply_list(&named, extent)
    }

    fn apply_list(self, named: &[DeviceId], extent: RevocationListExtent) -> Result<()> {
        let Self {
            context,
            master,
            client,
            dta,
        } = self;

        let is_whole = |record: &DtaSyncRecord| {
            matches!(record.extent, Some(RevocationListExtent::Complete(_)))
        };
        context.run_blocking(|login| match login.era() == context.revocation_sync.era {
            true => login.apply_revocation_list(master, dta, named, extent),
            // What this era's loops have heard says nothing about that database.
            false => Err(LoginRefusal::Unavailable.into()),
        })?;

        self.with_record(|record| {
            if !is_whole(record) {
                record.extent = Some(extent);
            }
        });

        if context.meets_threshold(master, client, is_whole) {
            context.run_blocking(|login| login.stop_awaiting_group(master))?;
        }
        context.allow_logins_if_ready()
    }

    /// Sends the revocations that this D-TA has not confirmed, until it fails. Returns whether it has them all.
    async fn send_pending(self) -> Result<bool> {
        let Self {
            context,
            master,
            client,
            dta,
        } = self;

        let mut owed = context.run_blocking(|login| login.pending_revocations(master))?;
        let mut left = owed.len();
        for device in &owed {
            if !self.has_confirmed(device) {
                let answers = client
                    .revoke(&to_identity_hex(*device), None, DtaSelection::One(dta))
                    .await;
                if let Err(error) = answers.and_then(|mut answers| answers.remove(0).1) {
                    tracing::warn!(
                        error = client::failure::describe(&error),
                        owed = left,
                        "revocations are still unconfirmed"
                    );
                    break;
                }
                self.with_record(|record| record.confirmed.insert(*device));
            }
            left -= 1;
        }

        let settle = context.run_blocking(|login| {
            owed.retain(|device| {
                context
                    .syncers(master, client)
                    .all(|one| one.has_confirmed(device))
            });
            login.confirm_revocations(&owed)
        });
        settle.map(|()| left == 0)
    }

    /// Finds the revocations that the D-TA cannot name, which can take long. After a failure the list counts as
    /// partial.
    async fn find_unnamed(self, list: &DtaRevocations, asked_at: Seconds) -> Result<()> {
        if list.unnamed == 0 {
            return Ok(());
        }
        let mut named = named_devices(list);
        let found = self.probe(&named, list.unnamed, asked_at).await?;
        named.extend(found.refused);
        self.apply_list(&named, found.extent)
    }

    /// A restored D-TA enforces revocations that it cannot name. So ask it, once a day, for every device's furthest
    /// permit, and see which it refuses. Today's revocations may begin only after that permit, so the first day's
    /// answer is whole only if it accounts for all of them.
    async fn probe(
        self,
        named: &[DeviceId],
        unnamed: u64,
        asked_at: Seconds,
    ) -> Result<UnnamedRevocationProbe> {
        let Self {
            context,
            master,
            client,
            dta,
        } = self;

        let before = self.with_record(|record| record.probe.clone());
        let before = before.filter(|probe| probe.unnamed == unnamed);
        let day = context.run_blocking(|login| Ok(login.today()))?;
        if let Some(probe) = before.as_ref().filter(|probe| probe.day == day) {
            return Ok(probe.clone());
        }

        let mut devices = context.run_blocking(|login| login.active_devices(master))?;
        let named = HashSet::<_>::from_iter(named);
        devices.retain(|device| !named.contains(device));

        let furthest = day + permit_days(client, DtaSelection::One(dta)).await? - 1;
        let mut refused = Vec::new();
        FetchedPermitChunk::fetch(
            client,
            &devices,
            furthest,
            DtaSelection::One(dta),
            &mut |chunk: FetchedPermitChunk| {
                refused.extend(chunk.refused.into_iter().map(|(_, device)| device));
                Ok(())
            },
        )
        .await?;

        tracing::warn!(
            dta,
            unnamed,
            found = refused.len(),
            "a D-TA cannot list the identities of some of its revocations"
        );

        let is_whole = before.is_some() || refused.len() as u64 >= unnamed;
        let extent = if is_whole {
            RevocationListExtent::Complete(asked_at)
        } else {
            RevocationListExtent::Partial
        };
        let probe = UnnamedRevocationProbe {
            unnamed,
            day,
            refused,
            extent,
        };

        self.with_record(|record| record.probe = Some(probe.clone()));
        Ok(probe)
    }

    fn has_confirmed(self, device: &DeviceId) -> bool {
        self.with_record(|record| record.confirmed.contains(device))
    }

    fn with_record<T>(self, work: impl FnOnce(&mut DtaSyncRecord) -> T) -> T {
        let key = (self.master.id, self.dta.to_owned());
        work(
            lock(&self.context.revocation_sync.records)
                .entry(key)
                .or_default(),
        )
    }
}

fn has_listed(record: &DtaSyncRecord) -> bool {
    record.extent.is_some()
}

fn named_devices(list: &DtaRevocations) -> Vec<DeviceId> {
    list.named
        .iter()
        .map(|one| to_device_id(&one.identity))
        .collect()
}
