//! The requests that wait until the [check of folders](crate::peers::outdated_folders) has checked data folders, in the order of their arrival.

use alloc::collections::VecDeque;

use super::access::Call;
use crate::io::outbox::Outbox;
use crate::model::error::Unavailable;
use crate::model::id::RequestId;
use crate::model::request::Request;

#[derive(Clone, Debug, Default)]
pub(super) struct EarlyRequests(VecDeque<Call>);

impl EarlyRequests {
    pub(super) fn push(&mut self, request: Call) {
        self.0.push_back(request);
    }

    pub(super) fn next_ready(&mut self, must_wait: impl Fn(&Request) -> bool) -> Option<Call> {
        let at = self.0.iter().position(|call| !must_wait(&call.request))?;
        self.0.remove(at)
    }

    pub(super) fn cancel(&mut self, id: RequestId) {
        self.0.retain(|call| call.id != id);
    }

    pub(super) fn on_halt(&mut self, reason: &str, out: &mut Outbox) {
        for Call { id, .. } in core::mem::take(&mut self.0) {
            let error = Unavailable::Halted { reason: reason.into() };
            out.refuse(id, error);
        }
    }
}
