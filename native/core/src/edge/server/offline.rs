//! Takes the client listeners offline and brings them back, while the metrics listeners keep serving.

use super::state::{ClientState, Server};
use crate::edge::inbox::Notice;
use crate::edge::socket::{ListenError, Listener};
use mio::Token;

impl Server {
    /// Asks this thread's HTTP/2 clients to make their next calls on a new connection.
    pub(super) fn redirect_clients(&mut self) {
        for slot in 0..self.clients.len() {
            if let Some(client) = &mut self.clients[slot]
                && !self.listener_configs[client.listener].is_metrics
                && let ClientState::Http2(connection) = &mut client.state
            {
                connection.start_shutdown(&self.context);
                self.mark_dirty(slot as u32);
            }
        }
    }

    /// Closes the client listeners and their connections at once, as the exit of the process would.
    pub fn go_offline(&mut self) {
        for (listener, config) in self.listeners.iter_mut().zip(&mut self.listener_configs) {
            if let Some(closed) = listener.take_if(|_| !config.is_metrics)
                && let Some(address) = closed.bound_tcp_address()
            {
                // The listener must return to the same port, and without a DNS lookup.
                config.address = address;
            }
        }
        for thread in 0..self.shared.threads() {
            self.notify(thread, Notice::Offline);
        }
    }

    pub(super) fn drop_offline_clients(&mut self) {
        for slot in 0..self.clients.len() {
            if let Some(client) = &self.clients[slot]
                && !self.listener_configs[client.listener].is_metrics
            {
                self.drop_client(slot as u32);
            }
        }
    }

    /// Opens the listeners that `go_offline` has closed. After an error, it can be called again for the remaining ones.
    pub fn go_online(&mut self) -> Result<(), ListenError> {
        let mut result = Ok(());
        for (index, config) in self.listener_configs.iter().enumerate() {
            if let Some(listener @ None) = self.listeners.get_mut(index) {
                let token = Token(1 + index);
                match Listener::open_registered(
                    &config.address,
                    config.shared,
                    &self.registry,
                    token,
                ) {
                    Ok(opened) => *listener = Some(opened),
                    Err(error) => result = Err(error),
                }
            }
        }
        result
    }

    /// Returns false if the listener is offline, or has been closed for a shutdown.
    pub(super) fn is_listening(&self, listener: usize) -> bool {
        matches!(self.listeners.get(listener), Some(Some(_)))
    }
}
