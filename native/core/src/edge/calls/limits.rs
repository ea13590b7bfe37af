//! The resource limits and timeouts of the edge, and their defaults.

/// Smallest receive window. A client may send HTTP/2's default of 65,535 bytes before it has seen our settings.
const WINDOW_MIN: u32 = 64 << 10;

/// Resource limits and timeouts. All times are in microseconds.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum size of one request message.
    pub receive_bytes_max: usize,
    /// Maximum number of concurrent streams per connection. With `u32::MAX`, no limit is advertised.
    pub concurrent_streams_max: u32,
    /// Size of a stream's receive window.
    pub stream_window: u32,
    /// Size of a connection's receive window. It is replenished as bytes are read from the socket. Memory is bounded
    /// instead by not reading sockets while JavaScript is falling behind.
    pub connection_window: u32,
    /// Maximum total window beyond `stream_window` that a connection grants to its large messages.
    pub granted_bytes_max: usize,
    /// Total size of the large requests that the server works on at a time. See `large_requests.rs`.
    pub large_request_bytes_max: usize,
    /// Total size of buffered HTTP/1.1 requests above which a request head must fit in one read.
    pub http_bytes_max: usize,
    /// Maximum bytes per connection in incomplete messages, and in server-streaming requests that are waiting for the
    /// client to half-close. Beyond it, calls fail.
    pub assembly_bytes_max: usize,
    /// Maximum bytes per connection in deferred unary requests. Beyond it, the connection's receive window is not
    /// replenished.
    pub deferred_bytes_max: usize,
    /// Maximum memory of a connection's calls, excluding messages. Beyond it, new streams are reset with
    /// REFUSED_STREAM.
    pub overhead_bytes_max: usize,
    /// Maximum number of unary calls per connection that are waiting for a reply. Further calls are deferred in the
    /// edge. A call that was reset or timed out still counts until its reply arrives or `orphan_time` passes, because
    /// the server is still working on it. Otherwise a client could cause unbounded work by resetting its calls.
    pub in_flight_max: usize,
    pub orphan_time: u64,
    /// Maximum unsent bytes of a connection's unary responses, each counted up to `LARGE_RESPONSE_BYTES`. Beyond it,
    /// further calls are deferred in the edge. Streamed responses do not count, because a client may need to make
    /// another call before it continues reading a stream.
    pub pending_bytes_max: usize,
    /// Replaces `pending_bytes_max` while the client is reading its responses, so that its small calls are not deferred
    /// behind a few large responses.
    pub reading_pending_bytes_max: usize,
    /// Maximum unsent reply bytes across all connections. Beyond it, unary calls are deferred on connections that have
    /// responses waiting, and stalled connections are closed.
    pub pending_bytes_total_max: usize,
    /// While `pending_bytes_total_max` is exceeded, a connection is stalled if it reads less than `stall_bytes_min`
    /// within this time.
    pub stall_time: u64,
    pub stall_bytes_min: usize,
    /// Maximum number of framed bytes that a connection prepares for its socket at a time.
    pub out_bytes_max: usize,
    /// A stream is writable when it has fewer unsent reply bytes than this.
    pub writable_bytes: usize,
    /// Minimum interval between client pings. More frequent pings count as strikes.
    pub ping_interval_min: u64,
    pub ping_without_stream: bool,
    /// Idle time after which the edge pings a connection. It closes the connection if nothing arrives within
    /// `probe_timeout`.
    pub probe_after: u64,
    pub probe_timeout: u64,
    /// A unary call that takes at least this long is reported to JavaScript as slow when it completes.
    pub slow_after: u64,
    /// Applies until `Edge::set_handshake_delay` is called, also to connections that wait when the edge starts.
    pub initial_handshake_delay: u64,
    /// Number of unary calls per million to trace when the client makes no sampling decision. `None` disables tracing.
    pub traced_per_million: Option<u32>,
    /// Whether responses are sampled for load accounting.
    pub samples_load: bool,
    /// Maximum number of file descriptors for all clients together. See `server/admission.rs`.
    pub descriptors_max: usize,
}

impl Limits {
    /// Returns the default limits, given the maximum size of a request message.
    pub fn new(receive_bytes_max: usize) -> Limits {
        let (stream_window, granted_bytes_max, in_flight_max) = (256 << 10, 16 << 20, 1024);
        Limits {
            receive_bytes_max,
            concurrent_streams_max: u32::MAX,
            stream_window,
            connection_window: 16 << 20,
            granted_bytes_max,
            large_request_bytes_max: 64 << 20,
            http_bytes_max: 64 << 20,
            // Clients interleave their messages, so every call that may be in flight can have a nearly complete message
            // buffered at the same time.
            assembly_bytes_max: in_flight_max * stream_window as usize
                + granted_bytes_max
                + receive_bytes_max,
            deferred_bytes_max: 16 << 20,
            overhead_bytes_max: 64 << 20,
            in_flight_max,
            orphan_time: 1_000_000,
            pending_bytes_max: 4 << 20,
            reading_pending_bytes_max: 64 << 20,
            pending_bytes_total_max: 256 << 20,
            stall_time: 30_000_000,
            stall_bytes_min: 1 << 20,
            out_bytes_max: 256 << 10,
            writable_bytes: 64 << 10,
            ping_interval_min: 5_000_000,
            ping_without_stream: false,
            probe_after: 7_200_000_000,
            probe_timeout: 20_000_000,
            slow_after: u64::MAX,
            initial_handshake_delay: 0,
            traced_per_million: None,
            samples_load: false,
            descriptors_max: usize::MAX,
        }
    }

    /// Reduces the limits on buffered requests and responses to `share` of their size, for a member with little memory.
    pub fn scale_buffers(&mut self, share: f64) {
        let scaled = |bytes: usize| (bytes as f64 * share) as usize;
        self.stream_window = WINDOW_MIN.max(scaled(self.stream_window as usize) as u32);
        self.connection_window = WINDOW_MIN.max(scaled(self.connection_window as usize) as u32);
        for limit in [
            &mut self.granted_bytes_max,
            &mut self.large_request_bytes_max,
            &mut self.http_bytes_max,
            &mut self.deferred_bytes_max,
            &mut self.overhead_bytes_max,
            &mut self.reading_pending_bytes_max,
            &mut self.pending_bytes_total_max,
        ] {
            *limit = scaled(*limit);
        }
        self.assembly_bytes_max = self.in_flight_max * self.stream_window as usize
            + self.granted_bytes_max
            + self.receive_bytes_max;
    }
}
