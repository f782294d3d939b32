//! The released form of payloads, and of the commands from cluster version 5 on.

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::message;

use super::Command;
use crate::delivery::{DeliveryRequest, ReleaseRequest};
use crate::proposal::CALLER;
use crate::{
    AuthChange, Caller, GuardedRestoreRequest, HoldRequest, KeyVisitor, KvError, Limits,
    RestoreRequest, SetLimitsRequest, TimeMark, protocol,
};

/// A command, a native command or a change of users and roles, with its caller.
///
/// It is encoded as a [`Command`] with further fields, which earlier versions skip.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use the methods of `quorate::Client`")]
pub struct Proposal {
    /// The command. It has no kind if `auth` or `native` is set.
    pub command: Command,
    /// A change of users and roles.
    pub auth: Option<AuthChange>,
    /// The caller.
    pub caller: Caller,
    /// A native command.
    pub native: Option<NativeCommand>,
}

impl Proposal {
    /// Encodes a command of a caller.
    pub fn of_command(command: &Command, caller: &Caller) -> Bytes {
        let mut payload = command.encode_to_vec();
        if !caller.is_application() {
            message::encode(CALLER, caller, &mut payload);
        }
        payload.into()
    }

    /// Encodes a change of users and roles by a caller.
    pub fn of_auth(change: &AuthChange, caller: &Caller) -> Bytes {
        protocol::Command::from(change.clone()).to_payload_of(caller)
    }

    /// Encodes a native command of a caller.
    pub fn of_native(command: &NativeCommand, caller: &Caller) -> Bytes {
        protocol::Command::from(command.clone()).to_payload_of(caller)
    }

    /// Decodes the payload of a log entry.
    ///
    /// # Errors
    ///
    /// As [`Command::from_payload`].
    pub fn from_payload(payload: &Bytes) -> Result<Self, KvError> {
        let protocol::Proposal { command, since, caller, .. } =
            protocol::Proposal::from_payload(payload)?;
        let kind = command.clone().and_then(|command| command.try_into().ok());
        let (auth, native) = match command {
            Some(protocol::Command::Auth(change)) => (Some(change), None),
            other => (None, other.and_then(|command| command.try_into().ok())),
        };
        Ok(Self { command: Command { kind, since }, auth, caller, native })
    }

    /// Returns the name for log lines and messages: `Put`, `Auth`.
    pub fn name(&self) -> &'static str {
        let other = self.native.as_ref().map_or("Auth", NativeCommand::name);
        self.command.kind.as_ref().map_or(other, |kind| kind.name())
    }
}

/// A command that only Quorate has.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
#[non_exhaustive]
#[doc(hidden)]
#[deprecated(since = "0.1.2", note = "use the methods of `quorate::Client`")]
pub enum NativeCommand {
    /// Puts keys back to an earlier revision.
    #[prost(message, tag = "1")]
    Restore(RestoreRequest),
    /// Records the time of a revision.
    #[prost(message, tag = "2")]
    MarkTime(TimeMark),
    /// Sets or removes the limits of a prefix.
    #[prost(message, tag = "3")]
    SetLimits(SetLimitsRequest),
    /// Keeps compactions behind the position of a consumer.
    #[prost(message, tag = "4")]
    HoldHistory(HoldRequest),
    /// Puts keys back to an earlier revision, with options.
    #[doc(hidden)]
    #[prost(message, tag = "5")]
    GuardedRestore(GuardedRestoreRequest),
    /// Changes the state of a delivery.
    #[doc(hidden)]
    #[prost(message, tag = "6")]
    Delivery(DeliveryRequest),
    /// Bounds the history that holds keep.
    #[doc(hidden)]
    #[prost(message, tag = "7")]
    ReleaseHistory(ReleaseRequest),
}

impl NativeCommand {
    /// Returns the name for log lines and messages: `Restore`, `SetLimits`.
    pub fn name(&self) -> &'static str {
        protocol::Command::from(self.clone()).name()
    }

    /// Checks the fields against the limits that are equal on all members.
    ///
    /// # Errors
    ///
    /// [`KvError::EmptyKey`], [`KvError::KeyTooLarge`], [`KvError::HoldTooLong`],
    /// [`KvError::LeaseTtlTooLarge`].
    pub fn validate(&self) -> Result<(), KvError> {
        protocol::Command::from(self.clone()).request().check(&Limits::default())
    }

    /// Returns the first key that the command may write, if it writes any. For a delivery that is
    /// the start of its keys.
    pub fn written_key(&self) -> Option<&Bytes> {
        match self {
            Self::Restore(RestoreRequest { key, .. })
            | Self::HoldHistory(HoldRequest { key, .. }) => Some(key),
            Self::GuardedRestore(request) => Some(&request.restore.key),
            Self::Delivery(request) => Some(&request.folder),
            Self::MarkTime(_) | Self::SetLimits(_) | Self::ReleaseHistory(_) => None,
        }
    }

    /// Calls `visit` with each key or prefix of the command, and with the end of its range if it
    /// can have one.
    pub fn visit_keys(&mut self, visit: &mut KeyVisitor<'_>) {
        let mut command = protocol::Command::from(self.clone());
        command.visit_keys(visit);
        *self = command.try_into().expect("the variant is the same");
    }
}

impl From<NativeCommand> for protocol::Command {
    fn from(command: NativeCommand) -> Self {
        match command {
            NativeCommand::Restore(request) => request.into(),
            NativeCommand::MarkTime(request) => request.into(),
            NativeCommand::SetLimits(request) => request.into(),
            NativeCommand::HoldHistory(request) => request.into(),
            NativeCommand::GuardedRestore(request) => request.into(),
            NativeCommand::Delivery(request) => request.into(),
            NativeCommand::ReleaseHistory(request) => request.into(),
        }
    }
}

/// Returns the command unchanged as the error if it is not native.
impl TryFrom<protocol::Command> for NativeCommand {
    type Error = protocol::Command;

    fn try_from(command: protocol::Command) -> Result<Self, protocol::Command> {
        match command {
            protocol::Command::Restore(request) => Ok(Self::Restore(request)),
            protocol::Command::MarkTime(request) => Ok(Self::MarkTime(request)),
            protocol::Command::SetLimits(request) => Ok(Self::SetLimits(request)),
            protocol::Command::HoldHistory(request) => Ok(Self::HoldHistory(request)),
            protocol::Command::GuardedRestore(request) => Ok(Self::GuardedRestore(request)),
            protocol::Command::Delivery(request) => Ok(Self::Delivery(request)),
            protocol::Command::ReleaseHistory(request) => Ok(Self::ReleaseHistory(request)),
            other => Err(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Constraint;

    #[test]
    fn empty_command_is_malformed() {
        assert_eq!(Command::default().validate(&Limits::default()), Err(KvError::MalformedCommand));
    }

    /// The released messages are encoded and decoded by derived code, and the table is not.
    #[test]
    fn released_messages_read_every_row_as_before() {
        let user = Caller::application().narrowed(Constraint::User("billing".into()));
        for command in protocol::Command::of_each_row() {
            let payload = command.to_payload_of(&user);
            let released = Command::from(command.clone());
            assert_eq!(Command::from_payload(payload.clone()).as_ref(), Ok(&released));
            let read = Proposal::from_payload(&payload).unwrap();
            assert_eq!((&read.command, &read.caller), (&released, &user));
            if released.kind.is_some() {
                assert_eq!(Proposal::of_command(&released, &user), payload);
            } else if let Some(native) = read.native {
                let mut field = Vec::new();
                native.encode(&mut field);
                assert_eq!(
                    (&payload[3..][..field.len()], native.name()),
                    (&*field, command.name())
                );
            }
        }
    }
}
