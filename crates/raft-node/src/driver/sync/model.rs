//! Threads and channels with the production interface, built on `shuttle`.

pub(in crate::driver) type JoinHandle = shuttle::thread::JoinHandle<()>;

pub(in crate::driver) fn spawn(
    name: &str,
    body: impl FnOnce() + Send + 'static,
) -> std::io::Result<JoinHandle> {
    shuttle::thread::Builder::new().name(name.to_owned()).spawn(body)
}

/// Unbounded channels.
pub(in crate::driver) mod channel {
    use std::collections::VecDeque;
    use std::sync::Arc;

    pub(in crate::driver) use crossbeam::channel::{RecvError, SendError, TryRecvError};

    use crate::driver::sync::{Condvar, Mutex};

    struct Shared<T> {
        state: Mutex<State<T>>,
        changed: Condvar,
    }

    struct State<T> {
        queue: VecDeque<T>,
        senders: usize,
        /// Whether the receiver still exists.
        is_open: bool,
    }

    pub(in crate::driver) struct Sender<T>(Arc<Shared<T>>);

    pub(in crate::driver) struct Receiver<T>(Arc<Shared<T>>);

    pub(in crate::driver) fn unbounded<T>() -> (Sender<T>, Receiver<T>) {
        let state = State { queue: VecDeque::new(), senders: 1, is_open: true };
        let shared = Arc::new(Shared { state: Mutex::new(state), changed: Condvar::new() });
        (Sender(shared.clone()), Receiver(shared))
    }

    impl<T> Sender<T> {
        pub(in crate::driver) fn send(&self, value: T) -> Result<(), SendError<T>> {
            let mut state = self.0.state.lock();
            if !state.is_open {
                drop(state);
                return Err(SendError(value));
            }
            state.queue.push_back(value);
            drop(state);
            self.0.changed.notify_one();
            Ok(())
        }
    }

    impl<T> Clone for Sender<T> {
        fn clone(&self) -> Self {
            self.0.state.lock().senders += 1;
            Self(self.0.clone())
        }
    }

    impl<T> Drop for Sender<T> {
        fn drop(&mut self) {
            self.0.state.lock().senders -= 1;
            self.0.changed.notify_one();
        }
    }

    impl<T> Receiver<T> {
        pub(in crate::driver) fn try_recv(&self) -> Result<T, TryRecvError> {
            let mut state = self.0.state.lock();
            match state.queue.pop_front() {
                Some(value) => Ok(value),
                None if state.senders == 0 => Err(TryRecvError::Disconnected),
                None => Err(TryRecvError::Empty),
            }
        }

        pub(in crate::driver) fn recv(&self) -> Result<T, RecvError> {
            let mut state = self.0.state.lock();
            loop {
                if let Some(value) = state.queue.pop_front() {
                    return Ok(value);
                }
                if state.senders == 0 {
                    return Err(RecvError);
                }
                self.0.changed.wait(&mut state);
            }
        }

        pub(in crate::driver) fn is_empty(&self) -> bool {
            self.0.state.lock().queue.is_empty()
        }

        pub(in crate::driver) fn try_iter(&self) -> impl Iterator<Item = T> {
            std::iter::from_fn(|| self.try_recv().ok())
        }
    }

    impl<T> Drop for Receiver<T> {
        fn drop(&mut self) {
            let mut state = self.0.state.lock();
            state.is_open = false;
            let left = std::mem::take(&mut state.queue);
            drop(state);
            drop(left);
        }
    }
}
