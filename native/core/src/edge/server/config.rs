//! The configuration of the listeners.

use crate::edge::socket::Address;
use std::path::PathBuf;

/// Configuration of one client listener.
#[derive(Clone)]
pub struct ListenerConfig {
    pub address: Address,
    /// Whether other processes may listen on the same address (SO_REUSEPORT).
    pub shared: bool,
    pub tls: Tls,
    /// Whether this listener serves gRPC. If not, all requests go to the HTTP server.
    pub grpc: bool,
    /// The HTTP server's Unix socket, to which HTTP/1 connections are proxied. If `None`, they are closed.
    pub http_path: Option<PathBuf>,
    /// With TLS, whether a client's certificate must be valid for the address that it connects from.
    pub checks_hosts: bool,
    /// Whether this listener serves only metrics and health checks.
    pub is_metrics: bool,
}

/// A server that responds to health probes while the HTTP server is not listening.
#[derive(Clone)]
pub struct ProbeConfig {
    pub socket_path: PathBuf,
    /// It receives the GET requests for these paths and their subpaths.
    pub http_paths: Vec<String>,
}

/// Whether a listener uses TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tls {
    None,
    /// Accepts both TLS and plaintext connections.
    Optional,
    Required,
}
