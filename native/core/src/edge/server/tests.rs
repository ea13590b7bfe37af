//! Support for the tests of the server, and tests of what its threads do together.

use super::config::{ListenerConfig, Tls};
use super::state::Server;
use crate::edge::batch::{REPLY_HEADER_BYTES, call_kind, id_base, reply_kind, seal_reply};
use crate::edge::calls::context::Context;
use crate::edge::doorbell::Doorbell;
use crate::edge::http2::tests::context;
use crate::edge::inbox::{Lane, Notice};
use crate::edge::shared::Shared;
use crate::edge::socket::{Address, Socket};
use crate::tls::Admitted;
use mio::net::UnixStream;
use mio::{Events, Poll};
use std::io::Read;
use std::sync::Arc;

/// Returns a server without open listeners, and the state that it shares with JavaScript threads.
pub fn server() -> (Server, Arc<Shared>) {
    let ([server], shared) = servers();
    (server, shared)
}

fn servers<const N: usize>() -> ([Server; N], Arc<Shared>) {
    let shared = Arc::new(Shared::new(
        (0..N).map(|_| Doorbell::new(|| {})).collect(),
        100,
        0,
    ));
    let config = ListenerConfig {
        address: Address::Unix("unused".into()),
        shared: false,
        tls: Tls::None,
        grpc: true,
        http_path: None,
        checks_hosts: false,
        is_metrics: false,
    };
    let servers = std::array::from_fn(|thread| {
        let registry = Poll::new()
            .and_then(|poll| poll.registry().try_clone())
            .expect("registry");
        let Context {
            limits, methods, ..
        } = context(|_| {});
        let context = Context::new(limits, methods, &shared, thread);
        Server::new(
            registry,
            vec![],
            vec![config.clone()],
            vec![],
            context,
            shared.clone(),
            thread,
        )
    });
    (servers, shared)
}

/// Gives the accepting server a new connection, and returns the client's end.
pub fn connect(server: &mut Server) -> UnixStream {
    let (client, socket) = UnixStream::pair().expect("a pair");
    server.assign(Admitted {
        socket: Socket::Unix(socket),
        remote: "@".into(),
        listener: 0,
        common_name: String::new(),
    });
    client
}

fn iterate(servers: &mut [Server]) {
    for server in servers {
        server.iterate(&Events::with_capacity(1));
    }
}

#[test]
fn a_connection_goes_to_the_thread_with_the_fewest() {
    let (mut servers, _) = servers::<3>();
    let _clients = [(); 6].map(|()| connect(&mut servers[0]));
    iterate(&mut servers);
    servers[2].drop_client(0);
    servers[2].drop_client(1);
    iterate(&mut servers);
    assert_eq!(servers[0].assigned, [2, 2, 0]);
    let _more = [(); 2].map(|()| connect(&mut servers[0]));
    iterate(&mut servers);
    assert_eq!(servers.each_ref().map(Server::live_clients), [2, 2, 2]);
}

#[test]
fn a_burst_of_connections_is_spread_evenly_next_to_an_older_one() {
    let (mut servers, _) = servers::<3>();
    let _older = [(); 2].map(|()| connect(&mut servers[0]));
    iterate(&mut servers);
    servers[2].drop_client(0);
    iterate(&mut servers);
    assert_eq!(servers[0].assigned, [0, 1, 0]);
    let _burst = [(); 3].map(|()| connect(&mut servers[0]));
    assert_eq!(servers[0].assigned, [1, 2, 1]);
}

#[test]
fn going_offline_or_shutting_down_closes_a_connection_that_is_between_threads() {
    for is_shutdown in [false, true] {
        let (mut servers, shared) = servers::<2>();
        let mut client = connect(&mut servers[0]);
        assert_eq!(servers.each_ref().map(Server::live_clients), [0, 0]);
        if is_shutdown {
            let request = crate::edge::Shutdown {
                grace_ms: 1000,
                stream_grace_ms: 1000,
                stream_paths: Vec::new(),
            };
            shared.notify(0, Notice::Shutdown(request.into()));
        } else {
            servers[0].go_offline();
        }
        iterate(&mut servers);
        assert_eq!(client.read(&mut [0]).expect("end of stream"), 0);
    }
}

#[test]
fn unsent_replies_count_across_threads() {
    let (mut servers, shared) = servers::<3>();
    let limit = servers[0].context.limits.pending_bytes_total_max;
    let mut records = Vec::new();
    for thread in [1, 2, 2] {
        let start = records.len();
        records.resize(start + REPLY_HEADER_BYTES, 0);
        seal_reply(&mut records, start, id_base(thread), reply_kind::END);
    }
    shared.push_replies(Lane::Priority, records);
    servers[0].context.pending_bytes = limit / 2;
    servers[1].context.pending_bytes = limit / 2;
    iterate(&mut servers[..2]);
    assert_eq!(shared.pending_reply_bytes(), limit + 2 * REPLY_HEADER_BYTES);
    iterate(&mut servers);
    assert!(servers[2].context.is_under_pressure());
    servers[0].context.pending_bytes = 0;
    iterate(&mut servers);
    assert!(!servers[2].context.is_under_pressure());
    assert_eq!(shared.pending_reply_bytes(), limit / 2);
}

#[test]
fn clients_of_all_threads_take_turns_with_large_requests() {
    let mut budgets = servers::<2>().0.map(|server| server.context.large_requests);
    let first = budgets[1].take(1, 150).expect("one request always fits");
    for slot in [1, 2, 1, 3, 4] {
        assert!(budgets[slot as usize % 2].take(slot, 10).is_none());
    }
    budgets[1].forget(3);
    assert_eq!(budgets[1].next_turn(), None);
    drop(first);
    let (mut order, mut shares) = (Vec::new(), Vec::new());
    while let Some(slot) = budgets.iter_mut().find_map(|budget| budget.next_turn()) {
        let budget = &mut budgets[slot as usize % 2];
        order.push(slot);
        shares.push(budget.take(slot, 30).expect("its turn"));
        assert!(budget.take(slot, 30).is_none());
    }
    assert_eq!(order, [1, 2, 4, 1]);
}

#[test]
fn a_thread_that_always_wakes_first_reads_only_its_share_of_a_full_queue() {
    let (mut servers, shared) = servers::<2>();
    let mut record = vec![0; shared.calls.records.capacity() / 2];
    let length = record.len() as u32;
    record[..4].copy_from_slice(&length.to_le_bytes());
    shared.calls.submit(&mut record.repeat(2));
    let mut order = Vec::new();
    for _ in 0..9 {
        for (server, clients) in servers.iter_mut().zip([1, 3]) {
            while server.read_gate.try_read(clients) {
                order.push(server.thread);
                shared.calls.submit(&mut record.clone());
            }
        }
        shared.calls.drain(&mut record).expect("one record");
    }
    assert_eq!(order, [0, 1, 1, 1, 0, 1, 1, 1]);
}

#[test]
fn a_new_connection_wakes_javascript_only_with_a_later_record_or_after_a_delay() {
    let (mut server, shared) = server();
    let (sender, wakes) = std::sync::mpsc::channel();
    shared
        .calls
        .records
        .set_wake(Box::new(move || sender.send(()).expect("the test waits")));
    for (kind, is_urgent) in [(call_kind::CONNECT, false), (call_kind::HTTP_WANTED, true)] {
        server.context.put_connection_record(1, kind, &[]);
        server.flush_records();
        assert_eq!(wakes.try_recv().is_ok(), is_urgent);
        assert_eq!(server.wake_at.is_none(), is_urgent);
    }
}
