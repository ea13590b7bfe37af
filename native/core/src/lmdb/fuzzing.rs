//! Fuzz targets for the readers of LMDB and bbolt files. The input is the whole file.

use super::page::Meta;
use super::reads::{Read, Verification};
use super::*;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::LazyLock;

static PATH: LazyLock<PathBuf> =
    LazyLock::new(|| std::env::temp_dir().join(format!("fuzzed-{}", std::process::id())));
static FILE: LazyLock<File> = LazyLock::new(|| File::create_new(&*PATH).expect("a new file"));
/// Shared by all inputs, because dropping a mapping starts a thread.
static RECORD_FILE: LazyLock<RecordFile> = LazyLock::new(|| {
    let mut file = RecordFile::open(&PATH).expect("the file exists");
    file.cache_bytes = 0;
    file
});

const REVISIONS: [Revision; 3] = [(2, 0), (5, 0), (12, 0)];

fn write_file(input: &[u8]) {
    FILE.write_all_at(input, 0).expect("the disk has space");
    FILE.set_len(input.len() as u64).expect("the file shrinks");
}

/// Runs every reader even if the verification fails, because a file can become corrupt while it is open.
pub fn lmdb(input: &[u8]) {
    write_file(input);
    let (whole, partial) = (verify_file(&PATH), verify_without_records(&PATH));
    assert!(whole.is_err() || partial.is_ok(), "{partial:?}");
    for bucket in ["key", "lease"] {
        if let Ok(mut salvage) = BucketSalvage::open(&PATH, bucket) {
            while let Some(entries) = salvage.next_leaf() {
                assert!(whole.is_err() || entries.iter().all(|entry| entry.is_intact));
            }
        }
    }
    for revision in REVISIONS {
        RECORD_FILE.prefetch(vec![revision]).run();
    }
    // A mapped page beyond the end of the file raises SIGBUS, which a member's crash handler reports as corruption.
    let is_complete = |meta: Meta| meta.last_page < (input.len() / meta.page_bytes) as u64;
    if Meta::newest(&FILE).is_ok_and(is_complete)
        && let Ok(records) = RECORD_FILE.newest()
    {
        read_records(Arc::new(records));
    }
}

fn read_records(records: Arc<Records>) {
    if let Ok(found) = records.find(&mut LeafFinder::default(), &REVISIONS) {
        for record in &found[..REVISIONS.len()] {
            record.decode(&mut Vec::new());
        }
    }
    records.read_ahead(REVISIONS[0]);
    let _ = records.verify_pages(REVISIONS[0], REVISIONS[2]);
    let _ = hash(&records);
    let _ = BboltRecordTree::new(records.clone(), None).count_step(1000);
    let verification = Verification {
        records,
        from: REVISIONS[1],
        records_max: 1000,
        bytes_max: 1 << 20,
        is_background: true,
        output: Arc::default(),
    };
    let _ = verification.read();
}

fn hash(records: &Records) -> Result<(), LmdbError> {
    let (mut pending, mut digest) = (Vec::from_iter(records.root()), Digest::default());
    while let Some(part) = pending.pop() {
        let chunk = records.split_first_chunk(part, &mut pending)?;
        records.hash(&chunk, 0, &|_| true, &mut digest)?;
    }
    records.check_digest(&digest)
}

/// Reads each page as the root of a bucket, and as an inline bucket. The keys must ascend.
pub fn bbolt(input: &[u8]) {
    const PAGE_BYTES: usize = 4096;
    write_file(input);
    for (number, page) in (0..).zip(input.chunks(PAGE_BYTES)) {
        for (root, page) in [(number, None), (0, Some(page))] {
            let bucket = BboltBucket {
                path: &PATH,
                page_bytes: PAGE_BYTES,
                pages: input.len().div_ceil(PAGE_BYTES) as u64,
                root,
                page,
            };
            let mut reader = BboltReader::open(&bucket).expect("the file exists");
            let mut last = Vec::new();
            let mut visit = |key: &[u8], _: &[u8]| {
                assert!(*last < *key, "{key:?} follows {last:?}");
                last = key.to_vec();
                Ok(())
            };
            while reader.read(&mut visit).is_ok_and(|bytes| bytes > 0) {}
        }
    }
}
