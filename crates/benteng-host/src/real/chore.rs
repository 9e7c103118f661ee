//! A thread that does one thing again and again, for as long as its owner lives.

use std::io;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Dropping it ends the pause, joins the thread, and so drops all that its turns hold.
pub(super) struct Chore {
    running: Option<(Sender<()>, JoinHandle<()>)>,
}

impl Chore {
    /// Each `turn` returns the pause before the next. Errors: the machine gives no thread.
    pub(super) fn start(
        name: &str,
        mut turn: impl FnMut() -> Duration + Send + 'static,
    ) -> io::Result<Chore> {
        let (stop, stopped) = channel();
        let goes_on_after = move |pause| stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout);
        let thread =
            thread::Builder::new().name(name.to_owned()).spawn(move || while goes_on_after(turn()) {})?;
        Ok(Chore { running: Some((stop, thread)) })
    }
}

impl Drop for Chore {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            // If it has panicked the hook has said so, and what it held is dropped.
            let _ = thread.join();
        }
    }
}
