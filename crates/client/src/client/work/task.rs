//! Background work of the application, whose failure is reported.

use std::pin::pin;

use crate::client::Client;
use crate::client::base::work_report::WorkFault;
use crate::client::work::runner::failure::failure_of;
use crate::client::work::stop::WorkStop;

impl Client {
    /// Awaits a task, and reports its error or panic as a problem. Applications must not use it.
    #[doc(hidden)]
    pub async fn supervise<E>(self, name: String, task: impl Future<Output = Result<(), E>>)
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        if let Some(failure) = failure_of(pin!(task)).await {
            self.report_task(&name, failure.reason);
        }
    }

    fn report_task(&self, name: &str, reason: String) {
        let is_reported = self.work_report().problems().into_iter().any(|problem| {
            matches!(problem.cause, WorkFault::Ended(error) if reason.contains(&error.to_string()))
        });
        // A task that ends with its replica has no fault of its own.
        if !is_reported && !WorkStop::new(self).has_begun() {
            self.work_entry("task", name).set_hindrance(Some(WorkFault::TaskFailed(reason)));
        }
    }
}
