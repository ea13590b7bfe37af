//! Tests of checksums, digests and corrupt pages. The TypeScript tests in `src/storage/backend/` corrupt whole files.

use super::page::{Meta, Page, ValueLocation};
use super::*;
use crate::xorshift::xorshift;
use std::os::unix::fs::FileExt;

#[test]
fn checksum_detects_a_flipped_bit_or_a_different_key() {
    let keys = b"..key.";
    let mut values = *b"value....";
    assert_eq!(
        write_checksums(keys, &mut values, &[2, 3 | 1 << 31, 0, 5]),
        Some(entry_checksum(b"key", b"value").into())
    );
    assert_eq!(
        split_checked(b"key", &values).map(|(value, _)| value),
        Some(&b"value"[..])
    );
    for bit in 0..values.len() * 8 {
        let mut other = values;
        other[bit / 8] ^= 1 << (bit % 8);
        assert!(split_checked(b"key", &other).is_none());
    }
    assert!(split_checked(b"kez", &values).is_none());
    assert!(split_checked(b"key", b"abc").is_none());
}

#[test]
fn rejects_a_table_with_out_of_bounds_offsets() {
    assert_eq!(write_checksums(b"key", &mut [0; 8], &[0, 4, 0, 4]), None);
    assert_eq!(write_checksums(b"key", &mut [0; 8], &[0, 3, 0, 5]), None);
    assert_eq!(write_checksums(b"key", &mut [0; 8], &[0, 3, 4, 3]), None);
}

#[test]
fn parses_random_pages_without_panicking() {
    let mut state = 88_172_645_463_325_252;
    for round in 0..20_000 {
        let mut bytes = vec![0; 512];
        for byte in &mut bytes {
            *byte = xorshift(&mut state).to_le_bytes()[0];
        }
        let number = xorshift(&mut state);
        bytes[..8].copy_from_slice(&number.to_le_bytes());
        bytes[18..20].copy_from_slice(&[1 << (round % 2), 0]);
        let lower = 2 * (xorshift(&mut state) % 60) as u16;
        bytes[20..22].copy_from_slice(&lower.to_le_bytes());
        bytes[22..24].copy_from_slice(&(lower + 40).to_le_bytes());
        let page = Page::parse(&bytes, number).expect("the header is valid");
        for i in 0..page.node_count() {
            let Ok(node) = page.node(i) else { continue };
            if let Some(ValueLocation::Inline(value)) = node.value_location() {
                assert!(node.key.len() + value.len() <= bytes.len());
            }
        }
    }
}

#[test]
fn rejects_truncated_digests() {
    let mut bytes = 7_u64.to_le_bytes().to_vec();
    bytes.push(3);
    bytes.extend(b"key");
    bytes.extend(2_u64.to_le_bytes());
    bytes.extend(5_u64.to_le_bytes());
    let expected = StoredDigests::decode(Some(&bytes)).expect("the digests are complete");
    assert_eq!(expected.consistent_index, 7);
    assert!(
        expected
            .check(b"key", "key", &Digest { count: 2, sum: 5 })
            .is_ok()
    );
    assert!(
        expected
            .check(b"key", "key", &Digest { count: 1, sum: 5 })
            .is_err()
    );
    assert!(
        expected
            .check(b"lease", "lease", &Digest::default())
            .is_ok()
    );
    for cut in (1..bytes.len()).filter(|&cut| cut != 8) {
        assert!(StoredDigests::decode(Some(&bytes[..cut])).is_err());
    }
}

/// Returns a meta page of an empty environment.
fn meta_page(transaction: u64, last_page: u64, is_flushed: bool) -> [u8; 160] {
    let mut bytes = [0; 160];
    bytes[18] = 0x08;
    bytes[24..28].copy_from_slice(&0xbeef_c0de_u32.to_le_bytes());
    bytes[28] = 2;
    bytes[48..52].copy_from_slice(&4096_u32.to_le_bytes());
    bytes[53] = if is_flushed { 0 } else { 0x10 };
    bytes[88..96].fill(0xff);
    bytes[136..144].fill(0xff);
    bytes[144..152].copy_from_slice(&last_page.to_le_bytes());
    bytes[152..160].copy_from_slice(&transaction.to_le_bytes());
    bytes
}

#[test]
fn accepts_a_meta_page_persisted_before_the_new_file_length_but_no_huge_transaction() {
    let path = std::env::temp_dir().join(format!("meta-pages-{}", std::process::id()));
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(&path)
        .expect("a new file");
    std::fs::remove_file(&path).expect("the file exists");
    file.set_len(10 * 4096).expect("the disk has space");
    let pages = [
        (0, meta_page(8, 200_009, false)),
        (2048, meta_page(7, 9, true)),
        (4096, meta_page(7, 9, false)),
    ];
    for (at, page) in pages {
        file.write_all_at(&page, at).expect("the disk has space");
    }
    let chosen = Meta::choose(&file).expect("the last flushed state is valid");
    assert_eq!((chosen.transaction, chosen.last_page), (7, 9));

    file.write_all_at(&meta_page(1 << 53, 9, true), 2048)
        .expect("the disk has space");
    Meta::choose(&file).expect_err("JavaScript cannot count on from this transaction");
}

/// Returns the error from opening the records of a file with these meta pages, whose page 2 is its own only child.
fn error_of_records(name: &str, meta: &[u8]) -> String {
    let mut bytes = vec![0; 3 * 4096];
    for at in [0, 4096] {
        bytes[at..at + meta.len()].copy_from_slice(meta);
    }
    // The page's number, kind and free space bounds, the offset of its node, and the node's child.
    for (at, byte) in [(0, 2), (18, 1), (20, 2), (22, 8), (24, 8), (32, 2)] {
        bytes[2 * 4096 + at] = byte;
    }
    let path = std::env::temp_dir().join(format!("{name}-{}", std::process::id()));
    std::fs::write(&path, bytes).expect("the disk has space");
    let file = RecordFile::open(&path).expect("the file exists");
    std::fs::remove_file(&path).expect("the file exists");
    file.newest().err().expect("an error").to_string()
}

#[test]
fn a_cycle_in_a_tree_with_a_corrupt_depth_does_not_overflow_the_stack() {
    let mut meta = meta_page(1, 2, true);
    meta[102..104].fill(0xff);
    meta[136..144].copy_from_slice(&2_u64.to_le_bytes());
    assert_eq!(
        error_of_records("cycle", &meta),
        "file is corrupt: a tree has the invalid depth 65535"
    );
}

#[test]
fn a_last_page_whose_mapping_size_overflows_is_corrupt() {
    assert_eq!(
        error_of_records("last-page", &meta_page(1, 1 << 51, true)),
        "file is corrupt: invalid last page number 2251799813685248"
    );
}
