//! A nonblocking loopback connection that carries messages of a fixed size.

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::ops::Range;
use std::os::fd::AsRawFd;

const READ_BYTES: usize = 256 << 10;

pub struct Link {
    stream: TcpStream,
    input: Vec<u8>,
    /// The part of `input` that holds an incomplete message.
    partial: Range<usize>,
    unsent: VecDeque<u8>,
}

impl Link {
    /// Returns the two ends of a new connection, each registered with its poll.
    pub fn pair(first: &Poll, second: &Poll) -> (Link, Link) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("listen");
        let address = listener.local_addr().expect("address");
        let dialed = std::net::TcpStream::connect(address).expect("connect");
        let (accepted, _) = listener.accept().expect("accept");
        (Link::new(dialed, first), Link::new(accepted, second))
    }

    fn new(stream: std::net::TcpStream, poll: &Poll) -> Link {
        stream.set_nodelay(true).expect("TCP_NODELAY");
        stream.set_nonblocking(true).expect("O_NONBLOCK");
        let mut stream = TcpStream::from_std(stream);
        let (token, interest) = (token_of(&stream), Interest::READABLE | Interest::WRITABLE);
        poll.registry()
            .register(&mut stream, token, interest)
            .expect("register");
        Link {
            stream,
            input: Vec::new(),
            partial: 0..0,
            unsent: VecDeque::new(),
        }
    }

    pub fn send(&mut self, mut bytes: &[u8]) {
        if self.unsent.is_empty() && !bytes.is_empty() {
            bytes = &bytes[transferred(self.stream.write(bytes))..];
        }
        self.unsent.extend(bytes);
    }

    /// Continues a blocked write, and returns the complete messages that have arrived.
    pub fn receive(&mut self, events: &Events, message_bytes: usize) -> &[u8] {
        if events
            .iter()
            .all(|event| event.token() != token_of(&self.stream))
        {
            return &[];
        }
        while !self.unsent.is_empty() {
            match transferred(self.stream.write(self.unsent.as_slices().0)) {
                0 => break,
                count => drop(self.unsent.drain(..count)),
            }
        }
        self.input.copy_within(self.partial.clone(), 0);
        let (mut end, mut count) = (self.partial.len(), READ_BYTES);
        while count == READ_BYTES {
            self.input.resize(self.input.len().max(end + READ_BYTES), 0);
            count = transferred(self.stream.read(&mut self.input[end..end + READ_BYTES]));
            end += count;
        }
        self.partial = end - end % message_bytes..end;
        &self.input[..self.partial.start]
    }
}

fn token_of(stream: &TcpStream) -> Token {
    Token(stream.as_raw_fd() as usize)
}

fn transferred(result: io::Result<usize>) -> usize {
    match result {
        Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
        result => result.expect("loopback I/O"),
    }
}
