//! Searches sequences of disturbances for an eviction that makes things worse, and for a pod that is never mended.
//! The watchdog, stranded sidecars and old roots run together. `PROPTEST_CASES` sets the number of sequences.

mod world;

use std::sync::Arc;
use std::time::Duration;

use operator::args::WatchdogPeriod;
use operator::core::eviction::stranded::Evicted;
use operator::core::eviction::watchdog::Labelling;
use operator::old_roots::OldRoots;
use operator::reconcile::watchdog::Watchdog;
use operator::stranded_sidecars::StrandedSidecars;
use parking_lot::Mutex;
use proptest::prelude::*;
use proptest::sample::select;
use tokio::time::sleep;

use self::world::{APPS, Event, Kind, Shape, TICK, Trouble, World};
use crate::cluster::{Running, gate};

fn operator(world: &Arc<Mutex<World>>) -> Running {
    let (cluster, world) = (world.lock().cluster.clone(), Arc::clone(world));
    cluster.run(|client, metrics, events, stop| async move {
        let (gate, before) = (gate(client, &[]), Duration::from_hours(45 * 24));
        let watchdog = Watchdog::new(gate.clone(), Labelling::Off, 20, events.clone());
        let stranded = StrandedSidecars {
            gate: gate.clone(),
            evicted: Evicted::All,
            events: events.clone(),
            metric: metrics.stranded_pods,
        };
        let roots = OldRoots { gate, anchors_key: "ca.crt".into(), before, events, metrics: metrics.root_evictions };
        // No event falls between the reads and the eviction, which nothing could make atomic.
        sleep(Duration::from_millis(500)).await;
        tokio::join!(
            watchdog.run(WatchdogPeriod::Every(Duration::from_mins(2)), stop.clone()),
            stranded.run(|request| std::future::ready(Some(world.lock().absences(request))), stop.clone()),
            roots.run(stop),
        );
    })
}

/// Ends early when `is_done`.
async fn pass(world: &Mutex<World>, seconds: u32, is_done: impl Fn(&World) -> bool) -> Result<(), String> {
    for _ in 0..seconds / TICK {
        sleep(Duration::from_secs(TICK.into())).await;
        let mut world = world.lock();
        world.tick()?;
        if is_done(&world) {
            break;
        }
    }
    Ok(())
}

async fn play(shapes: [Shape; APPS], events: Vec<(Event, u32)>) -> Result<(), String> {
    let world = Arc::new(Mutex::new(World::new(shapes)));
    let mut running = operator(&world);
    let calm = [Event::Injector(true), Event::Sentry(true), Event::Placement(true), Event::ApiServer(true)]
        .map(|event| (event, 0));
    for (event, seconds) in events.into_iter().chain(calm) {
        world.lock().apply(event);
        if let Event::NewLeader = event {
            running.end().await;
            running = operator(&world);
        }
        pass(&world, seconds, |_| false).await?;
    }
    // The sound apps are mended beside the broken ones, and these when their trouble ends.
    for _ in 0..2 {
        pass(&world, 2 * 3600, |world| world.unmended().is_none()).await?;
        world.lock().unmended().map_or(Ok(()), Err)?;
        (0..APPS).for_each(|app| world.lock().apply(Event::App(app, None)));
    }
    running.end().await;
    Ok(())
}

fn shape() -> impl Strategy<Value = Shape> {
    let kinds = select(&[Kind::ReplicaSet, Kind::ReplicaSet, Kind::StatefulSet, Kind::Job][..]);
    (kinds, 1..=3_usize, any::<bool>()).prop_map(|(kind, replicas, has_actors)| Shape { kind, replicas, has_actors })
}

fn event() -> impl Strategy<Value = (Event, u32)> {
    let troubles = select(&[Trouble::NotAdmitted, Trouble::NeverReady, Trouble::HeldBack, Trouble::OptedOut][..]);
    let event = prop_oneof![
        2 => select(&[30, 2][..]).prop_map(Event::RootEndsInDays),
        2 => any::<bool>().prop_map(Event::Placement),
        1 => any::<bool>().prop_map(Event::Injector),
        1 => any::<bool>().prop_map(Event::Sentry),
        1 => any::<bool>().prop_map(Event::ApiServer),
        2 => (0..APPS, 1..=3_usize).prop_map(|(app, pods)| Event::Stranded(app, pods)),
        1 => (0..APPS).prop_map(Event::MissedByInjector),
        1 => (0..APPS).prop_map(Event::PodDies),
        3 => (0..APPS, prop::option::weighted(0.8, troubles)).prop_map(|(app, trouble)| Event::App(app, trouble)),
        1 => Just(Event::NewLeader),
    ];
    (event, select(&[0, 10, 100, 400][..]))
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(testkit::few_or_all(12, 48)) })]

    #[test]
    fn no_eviction_makes_a_disturbance_worse_and_all_is_mended_after_it(
        shapes in prop::array::uniform3(shape()),
        events in prop::collection::vec(event(), 1..10),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(play(shapes, events)).map_err(TestCaseError::fail)?;
    }
}
