//! Handles the SETTINGS and WINDOW_UPDATE frames that a client sends.
//!
//! A wider window is not used until the next write. Filling `out` here would pause the processing of the requests that
//! follow, and put large responses ahead of the small ones that are delivered in this loop iteration.

use super::connection::{Connection, Encoder};
use crate::edge::calls::call_table::SendState;
use crate::edge::calls::context::Context;
use crate::edge::wire::frame::{self, Fatal, Header, Reason, flag, setting};
use crate::edge::wire::hpack::TABLE_BYTES_MAX;

/// Maximum number of SETTINGS frames per second before the client is disconnected. Each one can touch every stream.
const SETTINGS_MAX: u32 = 1000;

impl Connection {
    /// Handles a SETTINGS frame.
    pub(super) fn handle_settings(
        &mut self,
        header: Header,
        payload: &[u8],
        context: &mut Context,
    ) -> Result<(), Fatal> {
        if header.stream != 0 {
            return Err(Fatal::new(Reason::Protocol, "SETTINGS on a stream"));
        }
        if header.has(flag::ACK) {
            if !payload.is_empty() {
                return Err(Fatal::new(Reason::FrameSize, "SETTINGS ACK with a payload"));
            }
            return if self.settings_seen {
                Ok(())
            } else {
                Err(Fatal::new(
                    Reason::Protocol,
                    "the first frame is not SETTINGS",
                ))
            };
        }
        if !payload.len().is_multiple_of(6) {
            return Err(Fatal::new(Reason::FrameSize, "invalid SETTINGS frame size"));
        }
        self.settings_count += 1;
        if self.settings_count > SETTINGS_MAX {
            return Err(Fatal::new(Reason::EnhanceYourCalm, "too_many_settings"));
        }
        self.settings_seen = true;
        for entry in payload.chunks_exact(6) {
            let id = u16::from_be_bytes([entry[0], entry[1]]);
            self.apply_setting(id, frame::read_u32(&entry[2..]), context)?;
        }
        frame::put_settings_ack(&mut self.out.bytes);
        Ok(())
    }

    fn apply_setting(&mut self, id: u16, value: u32, context: &mut Context) -> Result<(), Fatal> {
        match id {
            setting::HEADER_TABLE_SIZE
                if (value as usize) < TABLE_BYTES_MAX && self.encoder != Encoder::Disabled =>
            {
                self.encoder = Encoder::Disabling;
            }
            setting::ENABLE_PUSH if value > 1 => {
                return Err(Fatal::new(
                    Reason::Protocol,
                    "ENABLE_PUSH is neither 0 nor 1",
                ));
            }
            setting::INITIAL_WINDOW_SIZE => {
                if i64::from(value) > frame::WINDOW_MAX {
                    return Err(Fatal::new(
                        Reason::FlowControl,
                        "INITIAL_WINDOW_SIZE too large",
                    ));
                }
                let wider = i64::from(value) > self.peer_initial_window;
                self.peer_initial_window = i64::from(value);
                if wider {
                    self.unblock(context);
                }
            }
            setting::MAX_FRAME_SIZE if !(16_384..=16_777_215).contains(&value) => {
                return Err(Fatal::new(Reason::Protocol, "MAX_FRAME_SIZE out of range"));
            }
            _ => {}
        }
        Ok(())
    }

    /// Handles a WINDOW_UPDATE frame.
    pub(super) fn handle_window_update(
        &mut self,
        header: Header,
        payload: &[u8],
        context: &mut Context,
    ) -> Result<(), Fatal> {
        if payload.len() != 4 {
            return Err(Fatal::new(
                Reason::FrameSize,
                "invalid WINDOW_UPDATE frame size",
            ));
        }
        let increment = i64::from(frame::read_u32(payload) & 0x7fff_ffff);
        if header.stream == 0 {
            self.send_window += increment;
            if increment == 0 {
                return Err(Fatal::new(Reason::Protocol, "WINDOW_UPDATE of 0"));
            }
            if self.send_window > frame::WINDOW_MAX {
                return Err(Fatal::new(Reason::FlowControl, "window too large"));
            }
            return Ok(());
        }
        if header.stream > self.last_stream {
            return Err(Fatal::new(
                Reason::Protocol,
                "WINDOW_UPDATE on an idle stream",
            ));
        }
        let Some(&id) = self.streams.get(&header.stream) else {
            return Ok(());
        };
        let call = context.calls.at(id);
        call.send_offset += increment;
        if increment == 0 {
            self.reset(header.stream, Reason::Protocol, context);
        } else if self.peer_initial_window + call.send_offset > frame::WINDOW_MAX {
            self.reset(header.stream, Reason::FlowControl, context);
        } else if call.send_state == SendState::Blocked {
            self.queue(id, context);
        }
        Ok(())
    }
}
