//! Counts the frames of the web page's animation, and decides how much simulated time passes in each: the *pace*.
//!
//! While the page draws a message between nodes, the pace drops to slow motion, so that eyes can follow the message.

use kv_core::model::time::Micros;

use super::setup::FRAME;

/// For how many frames slow motion outlasts its last message. Time then stays slow while a node syncs before it
/// answers.
const LINGER_FRAMES: u32 = 12;

#[derive(Clone)]
pub(crate) struct Pace {
    /// The number of frames since the step began.
    frame: u32,
    /// The simulated time that passes in one frame.
    current: Micros,
    /// For how many more frames the pace stays slow.
    slow_frames_left: u32,
}

impl Pace {
    pub(crate) const REAL_TIME: Self = Self { frame: 0, current: FRAME, slow_frames_left: 0 };

    pub(crate) fn frame(&self) -> u32 {
        self.frame
    }

    pub(crate) fn set_frame(&mut self, frame: u32) {
        self.frame = frame;
    }

    pub(crate) fn current(&self) -> Micros {
        self.current
    }

    pub(crate) fn lingers(&self) -> bool {
        self.slow_frames_left > 0
    }

    /// Chooses the pace of the next frame. `slow_motion` is the pace that the messages under way need, and `normal` the
    /// pace without such messages.
    pub(crate) fn adapt(&mut self, slow_motion: Option<Micros>, normal: Micros) {
        match slow_motion {
            Some(pace) => {
                self.current = pace;
                self.slow_frames_left = LINGER_FRAMES;
            }
            None if self.lingers() => self.slow_frames_left -= 1,
            None => self.current = normal,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_motion_outlasts_its_last_message() {
        let mut pace = Pace::REAL_TIME;
        let slow = Micros(5);
        let no_messages = None;
        pace.adapt(Some(slow), FRAME);
        for _ in 0..LINGER_FRAMES {
            pace.adapt(no_messages, FRAME);
        }
        assert_eq!(pace.current(), slow);
        pace.adapt(no_messages, FRAME);
        assert_eq!(pace.current(), FRAME);
    }
}
