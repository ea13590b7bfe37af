//! Tests of compression round trips through a transaction, and of corrupt records.

use super::*;
use crate::xorshift::xorshift;
use std::sync::OnceLock;

const DATABASE: u32 = 7;

fn noise(state: &mut u64, length: usize) -> Vec<u8> {
    (0..length).map(|_| xorshift(state) as u8).collect()
}

/// Returns a pod-like object. All results are as similar as Kubernetes objects of one kind.
fn object(state: &mut u64) -> Vec<u8> {
    let (name, port, zone) = (xorshift(state), xorshift(state) % 9999, xorshift(state) % 5);
    let labels = format!("\"labels\":{{\"app\":\"{name:x}\",\"zone\":\"{zone}\"}}");
    let spec = format!("\"spec\":{{\"restartPolicy\":\"Always\",\"containerPort\":{port}}}");
    format!("{{\"kind\":\"Pod\",\"metadata\":{{\"name\":\"{name:x}\",{labels}}},{spec}}}").into()
}

fn dictionary() -> &'static [u8] {
    static MADE: OnceLock<Vec<u8>> = OnceLock::new();
    MADE.get_or_init(|| {
        let mut state = 17;
        let samples: Vec<Vec<u8>> = (0..2000).map(|_| object(&mut state)).collect();
        let lengths: Vec<usize> = samples.iter().map(Vec::len).collect();
        dictionary::train(&samples.concat(), &lengths).expect("the samples are similar")
    })
}

fn new_compressor() -> Compressor {
    let compressor = Compressor::default();
    assert!(compressor.set_dictionary(dictionary(), 1));
    compressor
}

/// A transaction's instructions in two blocks, including deletes and puts into another database.
struct Transaction {
    blocks: [Vec<u64>; 2],
    values: Vec<Vec<u8>>,
}

fn key_of(i: usize) -> Vec<u8> {
    // Covers both lengths of a record key: put and tombstone.
    let mut key = format!("{i:017}").into_bytes();
    key.extend(i.is_multiple_of(3).then_some(b't'));
    key
}

fn put(block: &mut Vec<u64>, kind: u32, database: u32, key: &[u8], value: &[u8]) {
    let start = block.len();
    let words = (12 + key.len() + 16) / 8;
    block.resize(start + words, 0);
    let mut bytes: Vec<u8> = [kind, database, key.len() as u32]
        .iter()
        .flat_map(|word| word.to_le_bytes())
        .collect();
    bytes.extend_from_slice(key);
    bytes.resize(words * 8, 0);
    if kind == 15 {
        let length_at = words * 8 - 4;
        bytes[length_at..].copy_from_slice(&(value.len() as u32).to_le_bytes());
    }
    for (word, bytes) in block[start..].iter_mut().zip(bytes.chunks_exact(8)) {
        *word = u64::from_le_bytes(bytes.try_into().expect("8 bytes"));
    }
    if kind == 15 {
        block.push((value.as_ptr() as usize as f64).to_bits());
    }
}

impl Transaction {
    fn of(records: &[Vec<u8>]) -> Self {
        let store = |(i, value): (usize, &Vec<u8>)| {
            let checksum = entry_checksum(&key_of(i), value).to_le_bytes();
            [value, &checksum[..]].concat()
        };
        let values: Vec<Vec<u8>> = records.iter().enumerate().map(store).collect();
        let mut blocks = [Vec::new(), Vec::new()];
        for (i, value) in values.iter().enumerate() {
            let block = &mut blocks[usize::from(2 * i >= values.len())];
            put(block, 13, DATABASE, b"gone", &[]);
            put(block, 15, DATABASE + 1, b"other", value);
            put(block, 15, DATABASE, &key_of(i), value);
        }
        blocks[1].push(0);
        let second = (blocks[1].as_mut_ptr() as usize as f64).to_bits();
        blocks[0].extend([3, second]);
        Self { blocks, values }
    }

    fn instructions(&mut self) -> Instructions {
        // SAFETY: the instructions are complete, and no other code has access to them.
        unsafe { Instructions::at(self.blocks[0].as_mut_ptr() as usize) }
    }

    /// Returns the values that LMDB would store.
    fn stored(&mut self, database: u32) -> Vec<Vec<u8>> {
        let mut stored = Vec::new();
        self.instructions()
            .replace_values(database, &mut |_, value| {
                stored.push(value.to_vec());
                None
            });
        stored
    }
}

#[test]
fn records_survive_a_round_trip() {
    let mut state = 88_172_645_463_325_252;
    let compressor = new_compressor();
    let mut buffer = Vec::new();
    for round in 0..20 {
        let mut records: Vec<Vec<u8>> = (0..50).map(|_| object(&mut state)).collect();
        records.push(Vec::new());
        records.push(noise(&mut state, round * 50));
        records.push([noise(&mut state, 800_000), vec![b'a'; 800_000]].concat());
        let mut transaction = Transaction::of(&records);
        compressor.compress_transaction(&mut transaction.instructions(), DATABASE);
        let stored = transaction.stored(DATABASE);
        for (i, (stored, record)) in stored.iter().zip(&records).enumerate() {
            let key = key_of(i);
            assert_eq!(decode(&key, stored, &mut buffer), Some(&record[..]), "{i}");
            let (value, checksum) = split_checked(&key, stored).expect("the checksum is valid");
            let plain = entry_checksum(&key, record);
            assert_eq!(plain_checksum(value, checksum), plain);
            assert_eq!(is_compressed(stored), i < 50 || i == 52);
            assert!(stored.len() <= record.len() + CHECKSUM_BYTES);
        }
        assert_eq!(stored.len(), records.len());
        assert!(stored[..50].concat().len() * 2 < records[..50].concat().len());
        assert_eq!(transaction.stored(DATABASE + 1), transaction.values);
    }
}

/// Returns the stored form of one record.
fn stored_form(compressor: &Compressor, record: &[u8]) -> Vec<u8> {
    let mut transaction = Transaction::of(&[record.to_vec()]);
    compressor.compress_transaction(&mut transaction.instructions(), DATABASE);
    transaction.stored(DATABASE).remove(0)
}

#[test]
fn decodes_records_of_many_dictionaries_in_any_order() {
    let mut state = 1_234_567;
    let compressor = Compressor::default();
    let pack = |id: u32| {
        let mut bytes = dictionary().to_vec();
        bytes[4..8].copy_from_slice(&id.to_le_bytes());
        // Vary the contents too, so that the wrong dictionary would yield a different record.
        let end = bytes.len() - 1 - id as usize % 100;
        bytes.truncate(end);
        assert!(compressor.set_dictionary(&bytes, 1));
        let record = object(&mut state);
        let stored = stored_form(&compressor, &record);
        assert_eq!(dictionary_of(&stored), Some(id));
        (stored, record)
    };
    let ids = 100_000..100_000 + 2 * compressor::DICTIONARIES_MAX;
    let all: Vec<_> = ids.map(pack).collect();
    let mut buffer = Vec::new();
    for _ in 0..200 {
        let (stored, record) = &all[xorshift(&mut state) as usize % all.len()];
        assert_eq!(decode(&key_of(0), stored, &mut buffer), Some(&record[..]));
    }
}

#[test]
fn rejects_a_different_dictionary_with_the_same_id() {
    let mut other = dictionary().to_vec();
    *other.last_mut().expect("the dictionary is not empty") ^= 1;
    assert!(!Compressor::default().set_dictionary(&other, 1));
    assert!(register(dictionary()));
}

#[test]
fn training_on_any_samples_yields_a_usable_dictionary_or_none() {
    let mut state = 99;
    for (length, count) in [
        (0, 0),
        (64 << 10, 2),
        (0, 100),
        (1, 100),
        (3, 200_000),
        (64 << 10, 9),
    ] {
        for samples in [vec![7; length * count], noise(&mut state, length * count)] {
            let Some(made) = dictionary::train(&samples, &vec![length; count]) else {
                continue;
            };
            let compressor = Compressor::default();
            assert!(compressor.set_dictionary(&made, 1));
            let record = [&samples[..samples.len().min(5000)], &[0; 500]].concat();
            let (stored, mut buffer) = (stored_form(&compressor, &record), Vec::new());
            assert!(is_compressed(&stored));
            assert_eq!(decode(&key_of(0), &stored, &mut buffer), Some(&record[..]));
        }
    }
}

#[test]
fn stores_literals_raw_but_also_reads_huffman_coded_ones() {
    let mut state = 815;
    let digits = noise(&mut state, 500).into_iter();
    let literals: Vec<u8> = digits.map(|byte| b'0' + byte % 10).collect();
    let record = [object(&mut state), literals.clone(), object(&mut state)].concat();
    let has_literals = |stored: &[u8]| stored.windows(8).any(|bytes| bytes == &literals[..8]);
    let stored = stored_form(&new_compressor(), &record);
    assert!(is_compressed(&stored) && has_literals(&stored));

    // Compress with zstd's defaults, as earlier releases did.
    let mut stored = Vec::with_capacity(record.len());
    let result =
        zstd_safe::CCtx::create().compress_using_dict(&mut stored, &record, dictionary(), 1);
    assert!(result.is_ok() && !has_literals(&stored));
    stored.extend(entry_checksum(&key_of(0), &record).to_le_bytes());
    stored.extend(entry_checksum(&key_of(0), &stored).to_le_bytes());
    let mut buffer = Vec::new();
    assert_eq!(decode(&key_of(0), &stored, &mut buffer), Some(&record[..]));
}

#[test]
fn detects_any_flipped_bit_or_truncation() {
    let mut state = 4711;
    let record = object(&mut state);
    let stored = stored_form(&new_compressor(), &record);
    let mut buffer = Vec::new();
    for bit in 0..stored.len() * 8 {
        let mut other = stored.clone();
        other[bit / 8] ^= 1 << (bit % 8);
        assert!(split_checked(&key_of(0), &other).is_none());
        let opened = decode(&key_of(0), &other, &mut buffer);
        assert!(opened.is_none_or(|value| value == record), "bit {bit}");
        assert!(buffer.capacity() <= 2 * PLAIN_BYTES_MAX);
    }
    assert!(decode(&key_of(1), &stored, &mut buffer).is_none());
    for length in 0..stored.len() {
        assert!(decode(&key_of(0), &stored[..length], &mut buffer).is_none());
    }
}

#[test]
fn rejects_an_oversized_frame_without_allocating() {
    let plain = vec![0; PLAIN_BYTES_MAX + 1];
    let mut frame = Vec::with_capacity(1 << 20);
    zstd_safe::compress(&mut frame, &plain, 1).expect("the buffer is large enough");
    frame.extend(entry_checksum(b"key", &plain).to_le_bytes());
    let sealed = entry_checksum(b"key", &frame);
    frame.extend(sealed.to_le_bytes());
    let mut buffer = Vec::new();
    assert!(decode(b"key", &frame, &mut buffer).is_none());
    assert_eq!(buffer.capacity(), 0);
}

#[test]
fn leaves_records_unchanged_without_a_dictionary() {
    let compressor = Compressor::default();
    assert!(compressor.set_dictionary(&[], 0));
    assert!(!compressor.set_dictionary(b"no dictionary", 1));
    assert!(compressor.set_dictionary(&[], 0));
    let mut transaction = Transaction::of(&[object(&mut 5)]);
    compressor.compress_transaction(&mut transaction.instructions(), DATABASE);
    assert_eq!(transaction.stored(DATABASE), transaction.values);
}
