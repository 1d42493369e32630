//! Holds back the responses to clients after a freeze, as `broker/src/response_gate.rs` does.

use super::Broker;
use crate::context::Output;
use crate::coverage::Event;
use crate::message::Node;

/// The responses that wait, in order; `None` while the gate is open.
#[derive(Default)]
pub(super) struct Gate(Option<Vec<Output>>);

impl Broker {
    pub(super) fn is_gate_open(&self) -> bool {
        self.cx.now() < self.lifecycle.responds_until()
    }

    /// Sends what the gate has held, once it has opened again.
    pub(super) fn release_responses(&mut self) {
        if self.is_gate_open()
            && let Some(held) = self.gate.0.take()
        {
            self.cx.outputs.borrow_mut().splice(..0, held);
            for stream in self.connections.keys().copied().collect::<Vec<_>>() {
                self.drive_connection(stream);
            }
        }
    }

    /// Takes this step's responses back if the gate is closed.
    pub(super) fn hold_responses(&mut self) {
        if self.is_gate_open() {
            return;
        }
        let held = self.gate.0.get_or_insert_default();
        let mut outputs = self.cx.outputs.borrow_mut();
        for response in outputs.extract_if(.., |it| matches!(it, Output::Send(Node::Client(_), _))) {
            self.cx.count(Event::ResponseHeld);
            held.push(response);
        }
    }
}
