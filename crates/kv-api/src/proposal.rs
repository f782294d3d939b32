//! The whole payload of a command in the log.

use bytes::Bytes;
use prost::Message;
use prost::encoding::message;

use crate::decode::for_each_message;
use crate::native::NativeField;
use crate::{AUTH_VERSION, AuthChange, Caller, Command, KvError, Limits, NativeCommand};

/// A command, a native command or a change of users and roles, with its caller.
///
/// It is encoded as a [`Command`] with further fields, which earlier versions skip.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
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
        if caller.is_application() {
            return command.to_payload();
        }
        let size = command.encoded_len() + message::encoded_len(CALLER, caller);
        let mut payload = Vec::with_capacity(size);
        command.encode_raw(&mut payload);
        message::encode(CALLER, caller, &mut payload);
        payload.into()
    }

    /// Encodes a change of users and roles by a caller.
    pub fn of_auth(change: &AuthChange, caller: &Caller) -> Bytes {
        let mut payload = Vec::new();
        message::encode(AUTH, change, &mut payload);
        payload.extend(Self::of_command(&Command { kind: None, since: AUTH_VERSION }, caller));
        payload.into()
    }

    /// Encodes a native command of a caller.
    pub fn of_native(command: &NativeCommand, caller: &Caller) -> Bytes {
        let mut payload = Vec::new();
        message::encode(NATIVE, &NativeField { command: Some(command.clone()) }, &mut payload);
        payload.extend(Self::of_command(&Command { kind: None, since: command.since() }, caller));
        payload.into()
    }

    /// Decodes the payload of a log entry.
    ///
    /// # Errors
    ///
    /// As [`Command::from_payload`].
    pub fn from_payload(payload: &Bytes) -> Result<Self, KvError> {
        let command = Command::from_payload(payload.clone())?;
        let mut auth = None;
        let mut native = None;
        let mut caller = Caller::default();
        let decoded = for_each_message(payload, |tag, field| {
            match tag {
                AUTH | CALLER if field.len() > Limits::AUTH_CHANGE_SIZE_MAX as usize => {
                    return None;
                }
                AUTH => auth = Some(AuthChange::decode(field).ok()?),
                NATIVE => native = NativeField::decode(field).ok().and_then(|it| it.command),
                CALLER => caller = Caller::decode(field).ok().filter(Caller::is_known)?,
                _ => {}
            }
            Some(())
        });
        let is_marked = |version| command.kind.is_none() && command.since >= version;
        // Earlier versions skip the field, so it counts only in a command that they refuse.
        let native = native.filter(|native| auth.is_none() && is_marked(native.since()));
        if decoded.is_none() || (auth.is_some() && !is_marked(AUTH_VERSION)) {
            return Err(KvError::MalformedCommand);
        }
        Ok(Self { command, auth, caller, native })
    }

    /// Returns the name for log lines and messages: `Put`, `Auth`.
    pub fn name(&self) -> &'static str {
        let other = self.native.as_ref().map_or("Auth", NativeCommand::name);
        self.command.kind.as_ref().map_or(other, |kind| kind.name())
    }
}

/// The field number of a change of users and roles.
pub(crate) const AUTH: u32 = 2009;

/// The field number of a native command.
const NATIVE: u32 = 2010;

/// The field number of the caller.
const CALLER: u32 = 3001;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Api, AuthAction, AuthStep, Constraint, PutRequest, Secret};

    fn user() -> Caller {
        Caller::application().narrowed(Constraint::User("billing".into()))
    }

    #[test]
    fn earlier_versions_read_the_command_without_its_caller() {
        let command = Command::from(PutRequest::new("k", "v"));
        let payload = Proposal::of_command(&command, &user());
        assert_eq!(Proposal::from_payload(&payload).unwrap().caller, user());
        assert_eq!(Command::from_payload(payload), Ok(command));
    }

    #[test]
    fn change_of_users_is_urgent_and_hides_its_password() {
        let step = AuthStep::new(AuthAction::AddUser).user("a").password(Secret::new([201; 4]));
        let change = AuthChange::new(Api::V3, [step]);
        let payload = Proposal::of_auth(&change, &user());
        assert!(Command::is_urgent(&payload));
        let read = Proposal::from_payload(&payload).unwrap();
        assert!(!format!("{read:?}").contains("201"));
        assert_eq!((read.auth, read.command.since), (Some(change), AUTH_VERSION));
    }

    #[test]
    fn unknown_constraint_is_not_taken_for_the_application() {
        let mut payload = Command::from(PutRequest::new("k", "v")).encode_to_vec();
        prost::encoding::bytes::encode(CALLER, &vec![0x0a, 2, 0x48, 1], &mut payload);
        assert_eq!(Proposal::from_payload(&payload.into()), Err(KvError::MalformedCommand));
    }
}
