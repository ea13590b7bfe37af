//! Tests of the state that records and segment heads describe.

use super::model::{Model, options};
use super::random::Random;
use crate::testing::save_fuzz_input;
use crate::wal::codec::{Malformed, for_each_record};
use crate::wal::state::LogState;

#[test]
fn a_segment_head_repeats_the_state_after_random_appends() -> Result<(), Malformed> {
    for seed in 0..30 {
        let (mut model, mut random) = (Model::default(), Random::new(seed));
        let (mut state, mut all) = (LogState::default(), Vec::new());
        for _ in 0..3 {
            let (mut head, mut records) = (Vec::new(), Vec::new());
            state.put_head(&mut head, options().segment_bytes);
            for_each_record::<Malformed>(&head, |record| {
                records.push(record);
                Ok(())
            })?;
            assert!(
                state.matches_head(&LogState::from_head(&records)?),
                "seed {seed}"
            );
            let mut appended = model.append_one(1);
            for _ in 0..3 {
                appended
                    .extend(model.random_append(&mut random, if seed == 0 { 2000 } else { 20 }));
            }
            for_each_record(&appended, |record| state.apply(&record).map(drop))?;
            all.extend([head, appended].concat());
            save_fuzz_input("wal", &all);
        }
    }
    Ok(())
}
