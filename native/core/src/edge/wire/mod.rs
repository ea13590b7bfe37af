//! Wire formats: HTTP/2 frames, HPACK, and the headers and messages of gRPC. No file here knows about connections.

pub mod base64;
pub mod frame;
pub mod grpc;
pub mod header_field;
pub mod hpack;
mod huffman;
pub mod inflate;
pub mod request_headers;
