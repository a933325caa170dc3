//! The requests that wait until the [witness](crate::outdated_detection) has checked data folders, in the order of their arrival.

use alloc::collections::VecDeque;

use crate::model::error::Unavailable;
use crate::model::id::RequestId;
use crate::model::request::admin::AdminRequest;
use crate::model::request::{ReplyLimit, Request};
use crate::outbox::Outbox;

type Early = (RequestId, Request, ReplyLimit);

#[derive(Clone, Debug, Default)]
pub(super) struct EarlyRequests(VecDeque<Early>);

impl EarlyRequests {
    pub(super) fn push(&mut self, request: Early) {
        self.0.push_back(request);
    }

    pub(super) fn next_ready(&mut self, must_wait: impl Fn(&Request) -> bool) -> Option<Early> {
        let at = self.0.iter().position(|(_, request, _)| !must_wait(request))?;
        self.0.remove(at)
    }

    pub(super) fn cancel(&mut self, id: RequestId) {
        self.0.retain(|(early, ..)| *early != id);
    }

    /// Refuses the requests, so that the shell checks their rights again.
    pub(super) fn recall(&mut self, out: &mut Outbox) {
        self.0.retain(|(id, request, _)| {
            let stays = matches!(request, Request::Admin(AdminRequest::CheckUsers(_)));
            if !stays {
                out.refuse(*id, Unavailable::UsersOutdated);
            }
            stays
        });
    }

    pub(super) fn on_halt(&mut self, reason: &str, out: &mut Outbox) {
        for (id, ..) in core::mem::take(&mut self.0) {
            let error = Unavailable::Halted { reason: reason.into() };
            out.refuse(id, error);
        }
    }
}
