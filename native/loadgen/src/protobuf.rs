//! Decodes the parts of response messages that the load generator needs.

use etcd_core::protobuf::{Field, Fields};

/// Iterates over the fields of a message. Panics on a malformed message.
fn fields(message: &[u8]) -> impl Iterator<Item = Field<'_>> {
    let mut rest = Fields(message);
    std::iter::from_fn(move || {
        (!rest.0.is_empty()).then(|| rest.next().expect("a well-formed field"))
    })
}

/// The fields of a WatchResponse other than its events.
#[derive(Default)]
pub struct WatchHead {
    pub revision: u64,
    pub watch_id: u64,
    pub created: bool,
    pub canceled: bool,
}

/// The fields of an event that the checks need.
#[derive(Default)]
pub struct Event<'a> {
    pub delete: bool,
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub mod_revision: u64,
    pub version: u64,
}

/// Decodes a WatchResponse and calls `event` for each of its events, which follow the other fields.
pub fn watch_response(message: &[u8], mut event: impl FnMut(&WatchHead, Event<'_>)) -> WatchHead {
    let mut head = WatchHead::default();
    for field in fields(message) {
        match field.number() {
            1 => head.revision = number(field.bytes, 3),
            2 => head.watch_id = field.value,
            3 => head.created = field.value != 0,
            4 => head.canceled = field.value != 0,
            11 => event(&head, event_of(field.bytes)),
            _ => {}
        }
    }
    head
}

fn event_of(bytes: &[u8]) -> Event<'_> {
    let mut event = Event::default();
    for field in fields(bytes) {
        match field.number() {
            1 => event.delete = field.value == 1,
            2 => {
                for field in fields(field.bytes) {
                    match field.number() {
                        1 => event.key = field.bytes,
                        3 => event.mod_revision = field.value,
                        4 => event.version = field.value,
                        5 => event.value = field.bytes,
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }
    event
}

/// Returns a varint field, or 0 if it is absent.
pub fn number(message: &[u8], wanted: u64) -> u64 {
    last_field(message, wanted << 3).map_or(0, |field| field.value)
}

/// Returns the last occurrence of a bytes field, or an empty slice if it is absent.
pub fn bytes(message: &[u8], wanted: u64) -> &[u8] {
    last_field(message, wanted << 3 | 2).map_or(&[], |field| field.bytes)
}

fn last_field(message: &[u8], tag: u64) -> Option<Field<'_>> {
    fields(message).filter(|field| field.tag == tag).last()
}
