//! Encodes etcd requests as a kube-apiserver sends them (clientv3's kubernetes.Client).

use super::objects::Resource;
use etcd_core::protobuf::{put_bytes, put_number};

pub const TXN: &str = "/etcdserverpb.KV/Txn";
pub const RANGE: &str = "/etcdserverpb.KV/Range";
pub const COMPACT: &str = "/etcdserverpb.KV/Compact";
pub const GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
pub const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// Comparison targets, each with the number of the field that holds the value to compare with.
const VERSION: (u64, u8) = (0, 4);
const MOD_REVISION: (u64, u8) = (2, 6);

/// Returns the range end for all keys with this prefix.
fn end_of(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().expect("a prefix") += 1;
    end
}

/// Returns a transaction that puts `value`, or deletes the key if there is none, provided that the key's revision is
/// `revision` (0: it does not exist). If the check fails for an existing object, the transaction reads the object
/// instead.
pub fn optimistic(key: &[u8], value: Option<&[u8]>, revision: u64, lease: u64) -> Vec<u8> {
    let mut txn = Vec::new();
    compare(&mut txn, key, MOD_REVISION, revision);
    let mut operation = Vec::new();
    put_bytes(&mut operation, 1, key);
    if let Some(value) = value {
        put_bytes(&mut operation, 2, value);
        if lease != 0 {
            put_number(&mut operation, 3, lease);
        }
        then(&mut txn, 2, &operation);
    } else {
        then(&mut txn, 3, &operation);
    }
    if revision != 0 {
        otherwise_get(&mut txn, key);
    }
    txn
}

/// Returns the transaction that elects one apiserver to run the next compaction.
pub fn compaction_turn(key: &[u8], version: u64, revision: u64) -> Vec<u8> {
    let mut txn = Vec::new();
    compare(&mut txn, key, VERSION, version);
    let mut put = Vec::new();
    put_bytes(&mut put, 1, key);
    put_bytes(&mut put, 2, revision.to_string().as_bytes());
    then(&mut txn, 2, &put);
    otherwise_get(&mut txn, key);
    txn
}

fn compare(txn: &mut Vec<u8>, key: &[u8], (target, field): (u64, u8), with: u64) {
    let mut compare = Vec::new();
    if target != 0 {
        put_number(&mut compare, 2, target);
    }
    put_bytes(&mut compare, 3, key);
    put_number(&mut compare, field, with);
    put_bytes(txn, 1, &compare);
}

fn then(txn: &mut Vec<u8>, kind: u8, operation: &[u8]) {
    let mut request = Vec::new();
    put_bytes(&mut request, kind, operation);
    put_bytes(txn, 2, &request);
}

fn otherwise_get(txn: &mut Vec<u8>, key: &[u8]) {
    let (mut get, mut request) = (Vec::new(), Vec::new());
    put_bytes(&mut get, 1, key);
    put_bytes(&mut request, 1, &get);
    put_bytes(txn, 3, &request);
}

/// Returns a get for one key. The apiserver reads a resource's own key, which does not exist, to learn the current
/// revision.
pub fn get(key: &[u8]) -> Vec<u8> {
    let mut range = Vec::new();
    put_bytes(&mut range, 1, key);
    put_number(&mut range, 3, 1);
    range
}

/// Returns a request for the next page of a list, starting at key `from`, at the revision of the first page.
pub fn page(resource: Resource, from: &[u8], limit: u64, revision: u64) -> Vec<u8> {
    let mut range = Vec::new();
    put_bytes(&mut range, 1, from);
    put_bytes(&mut range, 2, &end_of(resource.prefix()));
    put_number(&mut range, 3, limit);
    if revision != 0 {
        put_number(&mut range, 4, revision);
    }
    range
}

pub fn count(prefix: &str) -> Vec<u8> {
    let mut range = Vec::new();
    put_bytes(&mut range, 1, prefix.as_bytes());
    put_bytes(&mut range, 2, &end_of(prefix));
    put_number(&mut range, 9, 1);
    range
}

pub fn grant(ttl: u64) -> Vec<u8> {
    let mut grant = Vec::new();
    put_number(&mut grant, 1, ttl);
    grant
}

pub fn compact(revision: u64) -> Vec<u8> {
    let mut compact = Vec::new();
    put_number(&mut compact, 1, revision);
    compact
}

/// Returns a request to watch a whole resource, with previous values and progress notifications.
pub fn watch(resource: Resource) -> Vec<u8> {
    let (mut create, mut request) = (Vec::new(), Vec::new());
    put_bytes(&mut create, 1, resource.prefix().as_bytes());
    put_bytes(&mut create, 2, &end_of(resource.prefix()));
    put_number(&mut create, 4, 1);
    put_number(&mut create, 6, 1);
    put_bytes(&mut request, 1, &create);
    request
}

pub fn progress() -> Vec<u8> {
    let mut request = Vec::new();
    put_bytes(&mut request, 3, &[]);
    request
}
