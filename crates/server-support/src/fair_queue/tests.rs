//! Tests who gets a place, and the order of turns.
use futures_util::FutureExt;
use futures_util::stream::{FuturesUnordered, StreamExt};
use proptest::prelude::*;

use super::*;

fn limits(places: u32, turns: usize) -> FairQueueLimits {
    FairQueueLimits {
        capacity: places,
        capacity_per_party: u32::MAX,
        turns,
    }
}

fn fair(places: u32, turns: usize) -> Arc<FairQueue<&'static str>> {
    FairQueue::new(limits(places, turns))
}

/// Takes as many one-unit places as `party` can get.
fn all(fair: &Arc<FairQueue<&'static str>>, party: &'static str) -> Vec<Reservation<&'static str>> {
    std::iter::from_fn(|| fair.try_reserve(party, 1).ok()).collect()
}

#[test]
fn one_party_gets_half_and_leaves_room_for_the_next() {
    let fair = fair(512, 1);
    let flood = all(&fair, "flood");
    assert_eq!(flood.len(), 256);
    assert_eq!(all(&fair, "other").len(), 128);
    assert!(fair.try_reserve("third", 1).is_ok());
    assert_eq!(
        fair.try_reserve("flood", 1).unwrap_err().to_string(),
        "too many requests are in progress"
    );
}

#[test]
fn a_party_has_its_own_limit_too_and_a_place_may_be_large() {
    let fair = FairQueue::new(FairQueueLimits {
        capacity: 100,
        capacity_per_party: 10,
        turns: 1,
    });
    let large = fair.try_reserve("one", 8).unwrap();
    assert_eq!(fair.try_reserve("one", 3).unwrap_err(), NoCapacity);
    assert!(fair.try_reserve("one", 2).is_ok());
    drop(large);
    assert!(fair.try_reserve("one", 10).is_ok());
    assert_eq!(fair.try_reserve("two", u32::MAX).unwrap_err(), NoCapacity);
}

#[test]
fn who_left_is_forgotten() {
    let fair = fair(8, 1);
    drop(all(&fair, "gone"));
    assert!(fair.tracker().parties.is_empty());
    assert_eq!(fair.tracker().reserved, 0);
}

#[tokio::test]
async fn turns_go_round_whatever_one_party_has_waiting() {
    let fair = fair(1_000, 1);
    let before = fair.try_reserve("before", 1).unwrap();
    let turn = before.turn().await;
    let flood = all(&fair, "flood");
    let late = [
        fair.try_reserve("a", 1).unwrap(),
        fair.try_reserve("a", 1).unwrap(),
        fair.try_reserve("b", 1).unwrap(),
    ];
    let mut waiting = FuturesUnordered::new();
    for place in flood.iter().chain(&late) {
        waiting.push(place.turn().map(move |turn| (*place.party(), turn)));
    }
    assert!(waiting.next().now_or_never().is_none());
    drop(turn);
    let mut order = Vec::new();
    for _ in 0..5 {
        let (party, turn) = waiting.next().await.unwrap();
        order.push(party);
        drop(turn);
    }
    assert_eq!(order, ["flood", "a", "b", "flood", "a"]);
}

#[tokio::test]
async fn work_that_goes_on_keeps_its_turn_and_its_place() {
    let fair = fair(10, 1);
    let gone = fair.try_reserve("gone", 1).unwrap();
    let turn = gone.turn().await;
    drop(gone);
    assert_eq!(fair.tracker().reserved, 1);
    let other = fair.try_reserve("other", 1).unwrap();
    assert!(other.turn().now_or_never().is_none());
    drop(turn);
    assert!(other.turn().now_or_never().is_some());
    assert_eq!(fair.tracker().reserved, 1);
}

#[tokio::test]
async fn who_stops_waiting_holds_nobody_up() {
    let fair = fair(10, 1);
    let one = fair.try_reserve("one", 1).unwrap();
    let two = fair.try_reserve("two", 1).unwrap();
    let turn = one.turn().await;
    let again = fair.try_reserve("one", 1).unwrap();
    {
        let mut waits = Box::pin(again.turn());
        assert!(waits.as_mut().now_or_never().is_none());
    }
    assert!(two.turn().now_or_never().is_none());
    drop(turn);
    assert!(two.turn().now_or_never().is_some());
    assert!(again.turn().now_or_never().is_some());
}

#[tokio::test]
async fn one_party_gets_a_second_core_before_it_computes_on_the_first() {
    let fair = FairQueue::for_cores(limits(10, 2));
    let before = fair.try_reserve("one", 1).unwrap();
    let both = [before.turn().await, before.turn().await];
    let requests = [(); 2].map(|()| {
        let place = fair.try_reserve("one", 1).unwrap();
        let fair = Arc::clone(&fair);
        tokio::spawn(async move { (place.turn().await, fair.has_others()) })
    });
    tokio::task::yield_now().await;
    drop(both);
    for request in futures_util::future::join_all(requests).await {
        assert!(request.unwrap().1, "the other request had no core yet");
    }
    let alone = before.turn().await;
    assert!(!fair.has_others() && !fair.is_idle());
    drop(alone);
    assert!(fair.is_idle());
}

#[tokio::test]
async fn a_turn_yields_unless_it_has_the_only_place_and_its_thread_has_just_woken() {
    let fair = FairQueue::for_cores(limits(10, 2));
    let place = fair.try_reserve("one", 2).unwrap();
    let yields = || place.turn().now_or_never().is_none();
    record_unpark();
    assert_eq!([yields(), yields()], [false, true]);
    for party in ["one", "two"] {
        let _other = fair.try_reserve(party, 1).unwrap();
        record_unpark();
        assert!(yields());
    }
    assert!(fair.is_in_use());
    drop(place);
    assert!(!fair.is_in_use());
}

#[tokio::test]
async fn a_party_with_cheap_turns_gets_more_of_them() {
    let fair = fair(100, 1);
    let before = fair.try_reserve("before", 1).unwrap();
    let turn = before.turn().await;
    let mut places = Vec::new();
    for (party, cost) in [("dear", 30), ("cheap", 10)] {
        places.extend([(); 6].map(|()| fair.try_reserve(party, 1).unwrap()));
        fair.tracker().parties[party]
            .party_queue
            .cost
            .store(cost, Ordering::Relaxed);
    }
    let turns = places
        .iter()
        .map(|place| place.turn().map(move |turn| (*place.party(), turn)));
    let mut waiting = FuturesUnordered::from_iter(turns);
    assert!(waiting.next().now_or_never().is_none());
    drop(turn);
    let mut order = Vec::new();
    for _ in 0..8 {
        let (party, _turn) = waiting.next().await.unwrap();
        order.push(&party[..1]);
        // The next of that party joins the queue during this turn.
        assert!(waiting.next().now_or_never().is_none());
    }
    assert_eq!(order.concat(), "dcccdccc");
}

#[tokio::test]
async fn a_stream_of_newcomers_starves_no_party_that_has_had_a_turn() {
    let fair = fair(100, 1);
    let before = fair.try_reserve("before", 1).unwrap();
    let turn = before.turn().await;
    let ask = |party| {
        let place = fair.try_reserve(party, 1).unwrap();
        async move { (party, place.turn().await) }
    };
    let mut waiting = FuturesUnordered::from_iter(["busy", "busy", "a", "b", "c"].map(ask));
    assert!(waiting.next().now_or_never().is_none());
    drop(turn);
    let mut turns_of_busy = 0;
    for _ in 0..400 {
        let (party, turn) = waiting.next().await.unwrap();
        assert!(waiting.next().now_or_never().is_none());
        // With its last place goes all that is known of a party.
        drop(turn);
        turns_of_busy += usize::from(party == "busy");
        waiting.push(ask(party));
    }
    assert!((90..=110).contains(&turns_of_busy), "{turns_of_busy}");
}

#[tokio::test]
async fn a_turn_that_nobody_collects_is_passed_on() {
    let fair = fair(10, 1);
    let [one, two, three] =
        ["one", "two", "three"].map(|party| fair.try_reserve(party, 1).unwrap());
    let turn = one.turn().await;
    let mut gives_up = Box::pin(two.turn());
    let mut waits = Box::pin(three.turn());
    assert!(gives_up.as_mut().now_or_never().is_none());
    assert!(waits.as_mut().now_or_never().is_none());
    drop(turn);
    assert!(waits.as_mut().now_or_never().is_none());
    drop(gives_up);
    assert!(waits.now_or_never().is_some());
}

#[tokio::test]
async fn only_a_party_without_a_backlog_causes_a_pause() {
    let fair = FairQueue::for_cores(limits(10, 1));
    let place = fair.try_reserve("one", 1).unwrap();
    let turn = place.turn().await;
    let mut waiting = FuturesUnordered::from_iter([place.turn(), place.turn()]);
    assert!(waiting.next().now_or_never().is_none());
    drop(turn);
    assert!(fair.tracker().pause.is_none());
    drop(waiting);
    let elsewhere = fair.try_reserve("one", BACKLOG_THRESHOLD).unwrap();
    drop(place.turn().await);
    assert!(fair.tracker().pause.is_none());
    let other = fair.try_reserve("other", 1).unwrap();
    assert!(other.other_party_has_backlog() && !place.other_party_has_backlog());
    drop(elsewhere);
    assert!(!other.other_party_has_backlog());
    // A flood that has run dry leaves the next pause to the others.
    drop(place.turn().await);
    assert!(fair.tracker().pause.is_none());
    drop(other.turn().await);
    assert!(fair.tracker().pause.is_some());
}

#[tokio::test]
async fn a_newcomer_overtakes_a_flood_that_reached_the_only_thread_before_it() {
    let fair = FairQueue::for_cores(limits(100, 1));
    let order = Arc::new(Mutex::new(Vec::new()));
    let parties = std::iter::repeat_n("flood", 20).chain(["other"]);
    let requests = Vec::from_iter(parties.map(|party| {
        let place = fair.try_reserve(party, 1).unwrap();
        let order = Arc::clone(&order);
        tokio::spawn(async move {
            let _turn = place.turn().await;
            order.lock().unwrap().push(party);
        })
    }));
    futures_util::future::try_join_all(requests).await.unwrap();
    assert_eq!(order.lock().unwrap()[..3], ["flood", "other", "flood"]);
}

proptest! {
    #[test]
    fn places_add_up_and_nobody_has_more_than_half(
        steps in prop::collection::vec((0_usize..5, 1_u32..20, any::<bool>()), 1..200),
    ) {
        const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
        let fair = fair(200, 1);
        let mut held: Vec<Reservation<&'static str>> = Vec::new();
        for (who, size, leave) in steps {
            if leave && !held.is_empty() {
                held.swap_remove(who % held.len());
            } else {
                held.extend(fair.try_reserve(NAMES[who], size));
            }
            let taken: u32 = held.iter().map(|place| place.0.size).sum();
            prop_assert_eq!(fair.tracker().reserved, taken);
            prop_assert!(taken <= 200);
            prop_assert!(fair.tracker().parties.values().all(|party| party.held <= 100));
        }
    }
}
