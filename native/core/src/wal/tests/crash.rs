//! Simulates a power failure at arbitrary operations. Every acknowledged append must survive, and the recovered WAL
//! must equal one of its earlier states.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::mem_disk::{Faults, MemDisk};
use super::model::{
    Model, TestWal, create, model_of, normalized, open, options, with_large_batches,
    with_writer_filling,
};
use super::random::{Random, seed};
use crate::wal::error::WalError;
use crate::wal::shared::Options;

/// Appends random records until a disk image has been captured. Returns the model after each append.
fn write(log: &TestWal, random: &mut Random, start: Model, captured: &AtomicU64) -> Vec<Model> {
    let mut models = vec![start];
    while captured.load(Ordering::SeqCst) == u64::MAX && models.len() < 300 {
        let mut model = models.last().unwrap().clone();
        let token = models.len() as u64;
        log.wal.append(&model.random_append(random, 4000), token);
        if random.below(3) == 0 {
            log.tracker.wait_durable(token);
        }
        if random.below(10) == 0 {
            log.wal
                .release(model.mark.as_ref().map_or(0, |mark| mark.index));
        }
        models.push(model);
    }
    models
}

/// Runs the WAL until a power failure at operation `at`. Returns the surviving disk, the model after each append, and
/// the number of acknowledged appends.
fn run_until_crash(
    disk: &MemDisk,
    log: &TestWal,
    start: Model,
    at: u64,
    random: &mut Random,
) -> (MemDisk, Vec<Model>, usize) {
    let acknowledged = Arc::new(AtomicU64::new(u64::MAX));
    let (follower, seen) = (log.tracker.clone(), acknowledged.clone());
    disk.on_capture(Box::new(move || {
        seen.store(
            follower.acknowledged.load(Ordering::SeqCst),
            Ordering::SeqCst,
        );
    }));
    disk.set_faults(Faults {
        capture: Some(disk.operations() + at),
        ..Faults::default()
    });
    let models = write(log, random, start, &acknowledged);
    log.wal.close();
    assert!(log.wal.failure().is_none(), "{:?}", log.wal.failure());
    match disk.captured(random) {
        Some(image) => (image, models, acknowledged.load(Ordering::SeqCst) as usize),
        None => {
            let all = models.len() - 1;
            (disk.crashed(random), models, all)
        }
    }
}

#[test]
fn loses_no_acknowledged_data_across_many_power_failures() {
    let seed = seed(20_261_121);
    println!("SEED={seed}");
    let mut random = Random::new(seed);
    let mut with_stale_data = 0;
    for round in 0..120 {
        let options = || Options {
            direct: round % 2 == 0,
            ..[options, with_large_batches, with_writer_filling][round % 3]()
        };
        let mut disk = MemDisk::default();
        let mut log = create(&disk, options()).unwrap();
        let mut model = Model::default();
        for run in 0..6 {
            let at = random.below(400);
            let (image, models, acknowledged) =
                run_until_crash(&disk, &log, model, at, &mut random);
            drop(log);
            with_stale_data += u32::from(image.names().iter().any(|name| name.ends_with(".stale")));
            let (next, recovered, mut replay) = open(&image, options())
                .unwrap_or_else(|e| panic!("seed {seed} round {round} run {run}: {e}"));
            let found = normalized(&model_of(&recovered, &mut replay).unwrap());
            let which = models[acknowledged..]
                .iter()
                .position(|model| normalized(model) == found);
            assert!(
                which.is_some(),
                "seed {seed} round {round} run {run}: acknowledged data was lost"
            );
            assert_eq!(recovered.metadata, b"member 1");
            (disk, log, model) = (image, next, found);
        }
    }
    assert!(
        with_stale_data > 0,
        "no segment was recycled without zeroing"
    );
}

#[test]
fn a_power_failure_during_creation_leaves_no_wal_or_a_complete_one() {
    let mut random = Random::new(5);
    let mut whole = 0;
    for at in 0..12 {
        for _ in 0..20 {
            let disk = MemDisk::default();
            disk.set_faults(Faults {
                capture: Some(at),
                ..Faults::default()
            });
            create(&disk, options()).unwrap().wal.close();
            let Some(image) = disk.captured(&mut random) else {
                continue;
            };
            match open(&image, options()) {
                Ok((_, recovered, _)) => {
                    assert_eq!(recovered.metadata, b"member 1");
                    whole += 1;
                }
                Err(WalError::Absent { .. }) => create(&image, options()).unwrap().wal.close(),
                Err(error) => panic!("power failure at {at}: {error}"),
            }
        }
    }
    assert!(whole > 0);
}
