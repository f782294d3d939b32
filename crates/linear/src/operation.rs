//! One call of an object.

/// One call of an object and its outcome.
///
/// All callers must share one clock, with any unit; the numbers of the events in the order in which
/// they were observed will do. Operations that touch at one instant count as concurrent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Operation<Input, Output> {
    key: Option<String>,
    process: u64,
    called: u64,
    input: Input,
    /// `None` if the outcome is unknown.
    end: Option<(u64, Output)>,
}

impl<Input, Output> Operation<Input, Output> {
    /// Creates a call with an unknown outcome: it took effect at any time since, or never will.
    pub fn called(process: u64, time: u64, input: Input) -> Self {
        Self { key: None, process, called: time, input, end: None }
    }

    /// Returns the same call with its response.
    ///
    /// # Panics
    ///
    /// Panics if `time` is before the call.
    #[must_use]
    pub fn returned(self, time: u64, output: Output) -> Self {
        let called = self.called;
        assert!(called <= time, "called at {called}, so it cannot have returned at {time}");
        Self { end: Some((time, output)), ..self }
    }

    /// Returns the same call for the object with this key. Without keys, all calls are on one
    /// object.
    #[must_use]
    pub fn of(self, key: impl Into<String>) -> Self {
        Self { key: Some(key.into()), ..self }
    }

    /// Returns the key of the called object.
    pub fn key(&self) -> Option<&str> {
        self.key.as_deref()
    }

    /// Returns the process that made the call.
    pub fn process(&self) -> u64 {
        self.process
    }

    /// Returns the input of the call.
    pub fn input(&self) -> &Input {
        &self.input
    }

    /// Returns the response, if it is known.
    pub fn output(&self) -> Option<&Output> {
        self.end.as_ref().map(|(_, output)| output)
    }

    /// Returns the time of the call.
    pub fn call_time(&self) -> u64 {
        self.called
    }

    /// Returns the time of the response, if there was one.
    pub fn return_time(&self) -> Option<u64> {
        self.end.as_ref().map(|(time, _)| *time)
    }

    /// Returns whether the two operations overlap in time.
    pub fn is_concurrent_with(&self, other: &Self) -> bool {
        let begins_in_time = |left: &Self, right: &Self| {
            right.return_time().is_none_or(|returned| left.called <= returned)
        };
        begins_in_time(self, other) && begins_in_time(other, self)
    }
}
