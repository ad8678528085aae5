//! Syncs revocations with the D-TAs: reads their lists, and tells them what was revoked here.
//!
//! Each D-TA has its own loop, so one that hangs delays nothing at the others.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::error::causes;
use base::sync::lock;
use client::{AcceptedLog, Client, ClientError, Offer, PermitDate, Revocations, Source};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use login::ids::{DeviceId, Era, MasterId};
use login::settings::Master;
use login::{Error, Listing, Refusal, Result, Seconds};
use sql::block_in_place;
use tokio::sync::watch;
use tokio::time::timeout;

use super::chores::rest;
use super::dtas::{Permits, at_dta, here, permit_days};
use super::state::{Context, Verifier, now};
use super::troubles::{is_shut_out, offer_of, remedy_for};

/// How long a start waits for the lists, before it makes do with one.
const LISTS_WITHIN: Duration = Duration::from_secs(10);
/// How long an operator waits for the other members of a group, once a revocation is in force.
const FOR_THE_REST: Duration = Duration::from_secs(2);

/// What the D-TAs have said in one era of the database.
pub(super) struct Hearing {
    pub(super) era: Era,
    pub(super) records: Mutex<HashMap<(MasterId, String), Record>>,
    /// Whether a D-TA has reported its revocations, and after a restore every D-TA, or t parties of a group.
    is_known: AtomicBool,
    /// Whether the wait for more lists is over.
    has_waited: AtomicBool,
    /// Tells that wait that a D-TA has been asked for its list.
    asked: watch::Sender<()>,
}

impl Hearing {
    pub(super) fn new(era: Era) -> Self {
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

    pub(super) fn let_people_in(&self) {
        self.is_known.store(true, Ordering::Relaxed);
    }
}

/// What this process has learnt from one D-TA about one master key.
#[derive(Default)]
pub(super) struct Record {
    /// How the D-TA's last round went. `None` before the first.
    pub(super) outcome: Option<Result<(), String>>,
    /// What the operator can do about that round, if waiting does not help.
    pub(super) remedy: Option<String>,
    /// What it offered in that round, if it is a member of a group.
    pub(super) offer: Option<Offer>,
    /// Whether it refused the signing key or the customer in that round.
    is_shut_out: bool,
    /// The extent of the most complete list that the D-TA has given.
    listing: Option<Listing>,
    /// The revocations that the D-TA has. They are not sent again while another D-TA lacks them.
    confirmed: HashSet<DeviceId>,
    probe: Option<Probe>,
}

/// The last answer of a D-TA that has revocations without names.
#[derive(Clone)]
struct Probe {
    unnamed: u64,
    day: u32,
    refused: Vec<DeviceId>,
    /// Whether `refused` has every device of ours among them.
    listing: Listing,
}

/// One D-TA, for one master key.
#[derive(Clone, Copy)]
struct Contact<'a> {
    context: &'a Context,
    master: &'a Master,
    client: &'a Client,
    dta: &'a str,
}

/// Runs the loops of all D-TAs, and starts them anew after a reload and in a new era.
pub(super) async fn follow_all(verifier: Arc<Verifier>) {
    let mut wake = verifier.wake.subscribe();
    loop {
        let context = verifier.context("d-ta");
        let masters = context.loaded.masters().into_iter();
        let contacts = masters.flat_map(|(master, client)| context.contacts(master, client));
        let loops = Vec::from_iter(contacts.map(Contact::follow));

        let reloaded = async {
            while let latest = verifier.context("")
                && Arc::ptr_eq(&context.loaded, &latest.loaded)
                && Arc::ptr_eq(&context.hearing, &latest.hearing)
            {
                let _ = wake.changed().await;
            }
        };
        tokio::select! {
            _ = join_all(loops) => {}
            () = reloaded => {}
        }
    }
}

impl Context {
    /// Waits, at the start of an era, until each D-TA has been asked for its list, or until t parties of a group have given theirs.
    pub(super) async fn await_lists(&self) {
        let mut asked = self.hearing.asked.subscribe();
        let is_done = |(master, client): (&Master, &Client)| match client.group() {
            Some(_) => self.are_enough(master, client, has_listed),
            None => self
                .contacts(master, client)
                .all(|one| one.record(|record| record.outcome.is_some())),
        };

        let all_done = asked.wait_for(|()| self.loaded.masters().into_iter().all(is_done));
        if timeout(LISTS_WITHIN, all_done).await.is_err() && self.lacks_lists() {
            tracing::warn!("too few members of the group have given their revocations");
        }

        self.hearing.has_waited.store(true, Ordering::SeqCst);
        // A failure is logged, and the next list tries again.
        let _ = self.let_people_in();
    }

    /// Whether fewer than t parties of a group have given a list since the start. A revocation may then be in force
    /// and still be unknown here.
    pub(super) fn lacks_lists(&self) -> bool {
        let lacks = |(master, client): (&Master, &Client)| {
            client.group().is_some() && !self.are_enough(master, client, has_listed)
        };
        self.loaded.masters().into_iter().any(lacks)
    }

    /// Sends each D-TA the revocations that it has not confirmed. In a group, a member that hangs is left to its loop.
    pub(super) async fn pay_revocations(&self) -> Result<()> {
        for (master, client) in self.loaded.masters() {
            let mut paying = FuturesUnordered::new();
            for contact in self.contacts(master, client) {
                paying.push(async move { (contact.dta, contact.pay().await) });
            }

            let mut lacking: Vec<_> = client.names().collect();
            while let Some((dta, is_paid)) = paying.next().await {
                if is_paid? {
                    lacking.retain(|other| *other != dta);
                }
                if client
                    .group()
                    .is_some_and(|group| group.spare(lacking.clone()) < 0)
                {
                    break;
                }
            }

            if timeout(FOR_THE_REST, paying.count()).await.is_err() {
                self.verifier.wake_up();
            }
        }
        Ok(())
    }

    /// Queues again the revocations that the D-TA's list lacks, since it has come back from a backup.
    pub(super) async fn mend_revocations(&self, dta: &str) -> Result<()> {
        for (master, client) in self.loaded.masters() {
            for contact in self.contacts(master, client).filter(|one| one.dta == dta) {
                if contact.read(true).await?.is_none() {
                    let why = contact.record(|record| record.outcome.clone()?.err());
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
    fn let_people_in(&self) -> Result<()> {
        let has_heard_enough = |(master, client): (&Master, &Client)| {
            let contacts = || self.contacts(master, client);
            contacts().any(|one| one.record(|record| has_listed(record)))
                || contacts().all(|one| one.record(|record| record.is_shut_out))
        };

        let is_known = self.hearing.has_waited.load(Ordering::SeqCst)
            && self.loaded.masters().into_iter().all(has_heard_enough)
            && self.on_store(|login| login.waiting_for())?.is_empty();
        if is_known {
            self.hearing.let_people_in();
        }
        Ok(())
    }

    /// Whether these D-TAs are a group, of which t parties have a record that `counts`.
    fn are_enough(&self, master: &Master, client: &Client, counts: fn(&Record) -> bool) -> bool {
        let counted = self
            .contacts(master, client)
            .filter(|one| one.record(|record| counts(record)));
        client
            .group()
            .is_some_and(|group| group.spare(counted.map(|one| one.dta)) >= 0)
    }

    fn contacts<'a>(
        &'a self,
        master: &'a Master,
        client: &'a Client,
    ) -> std::vec::IntoIter<Contact<'a>> {
        let contact = |dta| Contact {
            context: self,
            master,
            client,
            dta,
        };
        Vec::from_iter(client.names().map(contact)).into_iter()
    }
}

impl Contact<'_> {
    async fn follow(self) {
        let Self { context, .. } = self;
        let mut wake = context.verifier.wake.subscribe();
        loop {
            // Each step logs its own failure, and is retried in the next round.
            let list = self.read(self.client.group().is_some()).await;
            let _ = self.pay().await;
            context.troubles().await;
            if let Ok(Some((list, asked_at))) = list {
                let _ = self.find_unnamed(&list, asked_at).await;
            }

            let is_missed = context.lacks_lists() && !self.record(|record| has_listed(record));
            let is_known = context.hearing.knows_revocations();
            rest(&mut wake, is_known && !is_missed).await;
        }
    }

    /// Fetches and imports the D-TA's list, and returns it with the time at which it was asked for. `None` if it gives
    /// none. With `requeues`, the revocations that were made here and that the list lacks are sent once more.
    async fn read(self, owes_again: bool) -> Result<Option<(Revocations, Seconds)>> {
        let Self {
            context,
            master,
            client,
            dta,
        } = self;

        // The list need not have what is confirmed while it is on its way.
        let confirmed = self.record(|record| record.confirmed.clone());
        let before = context.on_store(|login| match owes_again {
            true => Ok((login.now(), login.settled(master)?)),
            false => Ok((login.now(), Vec::new())),
        });
        self.follow_accepted_logs();

        let is_current = master.id == context.loaded.settings.master.id;
        let (list, offered) = tokio::join!(self.fetch_list(), offer_of(client, dta, is_current));
        let remedy = match &list {
            Err(error) => remedy_for(dta, error),
            Ok(_) => offered.remedy,
        };
        let is_shut_out = list.as_ref().is_err_and(is_shut_out);
        let list = list.map_err(|error| causes(&error));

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
        self.record(|record| {
            record.outcome = Some(trouble.map_or(Ok(()), Err));
            record.remedy = remedy;
            record.offer = offered.offer;
            record.is_shut_out = is_shut_out;
        });
        context.hearing.asked.send_replace(());

        if is_shut_out {
            context.let_people_in()?;
        }
        imported.map(|asked_at| list.ok().map(|list| (list, asked_at)))
    }

    /// An operator may have accepted a new log at any verifier. If this fails, the client goes on refusing that log.
    fn follow_accepted_logs(self) {
        let accepted = (self.context).on_store(|login| login.accepted_logs::<AcceptedLog>());
        for log in accepted.unwrap_or_default().values() {
            if let Err(error) = block_in_place(|| self.client.accept_log(log)) {
                tracing::warn!(error = causes(&error), "cannot accept a D-TA's new log");
            }
        }
    }

    async fn fetch_list(self) -> Result<Revocations, ClientError> {
        let mut answers = self.client.revocations(Source::One(self.dta)).await?;
        answers.remove(0).1
    }

    /// Applies the list. What it lacks of the `confirmed` revocations is sent again, and what it lacks of the `settled`
    /// ones is queued again.
    fn import(
        self,
        list: &Revocations,
        asked_at: Seconds,
        confirmed: &HashSet<DeviceId>,
        mut settled: Vec<DeviceId>,
    ) -> Result<()> {
        let today = self.context.on_store(|login| Ok(login.today()))?;
        let today = PermitDate::from_day_number(today);
        let named = named(list);
        let listed = HashSet::from_iter(named.iter().copied());

        self.record(|record| {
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
                .extend(begun.map(|one| here(&one.identity)));
        });

        settled.retain(|device| !listed.contains(device));
        if !settled.is_empty() {
            self.context.on_store(|login| login.owe_again(&settled))?;
        }

        let listing = match list.unnamed {
            0 => Listing::Whole(asked_at),
            _ => Listing::Part,
        };
        self.heed(&named, listing)
    }

    fn heed(self, named: &[DeviceId], listing: Listing) -> Result<()> {
        let Self {
            context,
            master,
            client,
            dta,
        } = self;

        let is_whole = |record: &Record| matches!(record.listing, Some(Listing::Whole(_)));
        context.on_store(|login| match login.era() == context.hearing.era {
            true => login.heed_list(master, dta, named, listing),
            // What this era's loops have heard says nothing about that database.
            false => Err(Refusal::Unavailable.into()),
        })?;

        self.record(|record| {
            if !is_whole(record) {
                record.listing = Some(listing);
            }
        });

        if context.are_enough(master, client, is_whole) {
            context.on_store(|login| login.has_enough_lists(master))?;
        }
        context.let_people_in()
    }

    /// Sends the revocations that this D-TA has not confirmed, until it fails. Returns whether it has them all.
    async fn pay(self) -> Result<bool> {
        let Self {
            context,
            master,
            client,
            dta,
        } = self;

        let mut owed = context.on_store(|login| login.owed(master))?;
        let mut left = owed.len();
        for device in &owed {
            if !self.has(device) {
                let answers = client
                    .revoke(&at_dta(*device), None, Source::One(dta))
                    .await;
                if let Err(error) = answers.and_then(|mut answers| answers.remove(0).1) {
                    tracing::warn!(
                        error = causes(&error),
                        owed = left,
                        "revocations are still unconfirmed"
                    );
                    break;
                }
                self.record(|record| record.confirmed.insert(*device));
            }
            left -= 1;
        }

        let settle = context.on_store(|login| {
            owed.retain(|device| context.contacts(master, client).all(|one| one.has(device)));
            login.settle(&owed)
        });
        settle.map(|()| left == 0)
    }

    /// Finds the revocations that the D-TA cannot name, which can take long. After a failure the list counts as
    /// partial.
    async fn find_unnamed(self, list: &Revocations, asked_at: Seconds) -> Result<()> {
        if list.unnamed == 0 {
            return Ok(());
        }
        let mut named = named(list);
        let found = self.probe(&named, list.unnamed, asked_at).await?;
        named.extend(found.refused);
        self.heed(&named, found.listing)
    }

    /// A restored D-TA enforces revocations that it cannot name. So ask it, once a day, for every device's furthest
    /// permit, and see which it refuses. Today's revocations may begin only after that permit, so the first day's
    /// answer is whole only if it accounts for all of them.
    async fn probe(self, named: &[DeviceId], unnamed: u64, asked_at: Seconds) -> Result<Probe> {
        let Self {
            context,
            master,
            client,
            dta,
        } = self;

        let before = self.record(|record| record.probe.clone());
        let before = before.filter(|probe| probe.unnamed == unnamed);
        let day = context.on_store(|login| Ok(login.today()))?;
        if let Some(probe) = before.as_ref().filter(|probe| probe.day == day) {
            return Ok(probe.clone());
        }

        let mut devices = context.on_store(|login| login.active_devices(master))?;
        let named = HashSet::<_>::from_iter(named);
        devices.retain(|device| !named.contains(device));

        let furthest = day + permit_days(client, Source::One(dta)).await? - 1;
        let mut refused = Vec::new();
        Permits::fetch(
            client,
            &devices,
            furthest,
            Source::One(dta),
            &mut |chunk: Permits| {
                refused.extend(chunk.refused.into_iter().map(|(_, device)| device));
                Ok(())
            },
        )
        .await?;

        tracing::warn!(
            dta,
            unnamed,
            found = refused.len(),
            "a D-TA has revocations that it cannot name"
        );

        let is_whole = before.is_some() || refused.len() as u64 >= unnamed;
        let listing = if is_whole {
            Listing::Whole(asked_at)
        } else {
            Listing::Part
        };
        let probe = Probe {
            unnamed,
            day,
            refused,
            listing,
        };

        self.record(|record| record.probe = Some(probe.clone()));
        Ok(probe)
    }

    fn has(self, device: &DeviceId) -> bool {
        self.record(|record| record.confirmed.contains(device))
    }

    fn record<T>(self, work: impl FnOnce(&mut Record) -> T) -> T {
        let key = (self.master.id, self.dta.to_owned());
        work(lock(&self.context.hearing.records).entry(key).or_default())
    }
}

fn has_listed(record: &Record) -> bool {
    record.listing.is_some()
}

fn named(list: &Revocations) -> Vec<DeviceId> {
    list.named.iter().map(|one| here(&one.identity)).collect()
}
