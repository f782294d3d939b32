//! Alarm requests.

use quorate_kv_api::{AlarmAction, AlarmRequest, AlarmResponse, AlarmType};
use quorate_types::MemberId;

use crate::client::Client;
use crate::client::base::pending::Pending;

impl Client {
    /// Returns the active alarms, sorted by member and kind.
    ///
    /// If there has been no leader for two election timeouts, the response comes from this member's
    /// own state, which may be stale. Use [`Self::known_alarms`] to find out whether it is current.
    ///
    /// ```
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// assert!(node.alarms().wait()?.alarms.is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn alarms(&self) -> Pending<AlarmResponse> {
        self.known_alarms().then(|known| Ok(known.value))
    }

    /// Raises an alarm for `member`. While it is active, all members reject puts and lease grants
    /// ([`AlarmType::NoSpace`]) or all writes ([`AlarmType::Corrupt`]). An alarm that is already
    /// active stays as it is. The response contains the alarm.
    ///
    /// A member that has room clears its alarm `NoSpace` again, unless it is a `Node` with
    /// `compact_when_full(false)`.
    ///
    /// ```
    /// use quorate::api::AlarmType;
    /// # let config = quorate::Config::in_memory(&quorate::MemoryData::new());
    /// let node = quorate::Node::open(config.compact_when_full(false))?;
    /// node.raise_alarm(node.member_id(), AlarmType::NoSpace).wait()?;
    /// assert!(node.put("k", "v").wait().is_err());
    /// node.clear_alarm(node.member_id(), AlarmType::NoSpace).wait()?;
    /// node.put("k", "v").wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn raise_alarm(&self, member: MemberId, alarm: AlarmType) -> Pending<AlarmResponse> {
        self.alarm(AlarmAction::Activate, member, alarm)
    }

    /// Clears an alarm. The response contains the alarm, or nothing if it was not active.
    ///
    /// ```
    /// # use quorate::api::AlarmType;
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// node.raise_alarm(node.member_id(), AlarmType::NoSpace).wait()?;
    /// node.clear_alarm(node.member_id(), AlarmType::NoSpace).wait()?;
    /// node.put("k", "v").wait()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The [errors of every request](crate::Client#errors).
    pub fn clear_alarm(&self, member: MemberId, alarm: AlarmType) -> Pending<AlarmResponse> {
        self.alarm(AlarmAction::Deactivate, member, alarm)
    }

    /// Raises or clears an alarm of any member id. The id 0 stands for an unknown member.
    ///
    /// ```
    /// use quorate::api::{AlarmAction, AlarmRequest, AlarmType};
    /// # let node = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let (action, alarm) = (AlarmAction::Activate.into(), AlarmType::Corrupt.into());
    /// let request = AlarmRequest { action, member_id: 0, alarm };
    /// assert_eq!(node.alarm_with(request).wait()?.alarms.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`KvError::InvalidAlarm`](crate::error::KvError::InvalidAlarm) for an unknown action or
    /// kind, and the [errors of every request](crate::Client#errors).
    pub fn alarm_with(&self, request: AlarmRequest) -> Pending<AlarmResponse> {
        self.write(request)
    }

    fn alarm(
        &self,
        action: AlarmAction,
        member: MemberId,
        alarm: AlarmType,
    ) -> Pending<AlarmResponse> {
        let request =
            AlarmRequest { action: action.into(), member_id: member.get(), alarm: alarm.into() };
        self.alarm_with(request)
    }
}
