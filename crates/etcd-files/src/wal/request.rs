//! The requests in etcd's log: its `InternalRaftRequest`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use prost::Message;
use quorate_kv_api::{
    Access, AuthAction, AuthStep, Command, Permission, Proposal, Secret, StoredUserOptions,
};

/// A request in the log that may change the database.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct LoggedRequest {
    /// The index of its entry.
    pub index: u64,
    /// The user that sent it; empty if there is none.
    pub user: String,
    /// The auth revision at which that user had logged in.
    pub auth_revision: u64,
    /// What it asks for.
    pub action: Action,
}

/// What a [`LoggedRequest`] asks for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// A change of keys, leases or alarms.
    Command(Command),
    /// A change of users and roles.
    Auth {
        /// The change.
        step: AuthStep,
        /// The password of the step, if it is not hashed yet. etcd 3.4 logs it in that form.
        plain_password: Option<Secret>,
    },
}

impl LoggedRequest {
    /// Decodes the data of an entry. Returns `None` for a request that the database does not
    /// record, such as a read, or one of the v2 API.
    pub(super) fn decode(index: u64, data: &Bytes) -> Result<Option<Self>, &'static str> {
        const MALFORMED: &str = "the entry has a request that cannot be decoded";
        let request = Request::decode(data.clone()).map_err(|_| MALFORMED)?;
        // Requests of the v2 API have no header.
        let Some(Header { user, auth_revision }) = request.header else { return Ok(None) };
        let action = match request.auth {
            Some(change) => change.into_action().ok_or(MALFORMED)?,
            None => match Proposal::from_payload(data).map_err(|_| MALFORMED)?.command {
                Some(command) => Action::Command(command),
                None => return Ok(None),
            },
        };
        Ok(Some(Self { index, user, auth_revision, action }))
    }
}

/// The fields that a [`Command`] does not have.
#[derive(Message)]
struct Request {
    #[prost(message, optional, tag = "100")]
    header: Option<Header>,
    #[prost(
        oneof = "Auth",
        tags = "1000, 1011, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204"
    )]
    auth: Option<Auth>,
}

#[derive(Message)]
struct Header {
    #[prost(string, tag = "2")]
    user: String,
    #[prost(uint64, tag = "3")]
    auth_revision: u64,
}

#[derive(prost::Oneof)]
enum Auth {
    #[prost(message, tag = "1000")]
    Enable(Arguments),
    #[prost(message, tag = "1011")]
    Disable(Arguments),
    #[prost(message, tag = "1100")]
    AddUser(Arguments),
    #[prost(message, tag = "1101")]
    DeleteUser(Arguments),
    #[prost(message, tag = "1103")]
    SetPassword(Arguments),
    #[prost(message, tag = "1104")]
    GrantRole(Arguments),
    #[prost(message, tag = "1105")]
    RevokeRole(Arguments),
    #[prost(message, tag = "1200")]
    AddRole(Arguments),
    #[prost(message, tag = "1201")]
    DeleteRole(Arguments),
    #[prost(message, tag = "1203")]
    GrantPermission(Arguments),
    #[prost(message, tag = "1204")]
    RevokePermission(Arguments),
}

/// Each of these requests has the name of a user or role, and up to three fields with a length.
#[derive(Message)]
struct Arguments {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "bytes", tag = "2")]
    second: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    third: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    fourth: Bytes,
}

impl Auth {
    fn into_action(self) -> Option<Action> {
        use AuthAction as A;
        let of_user = |action, it: &Arguments| AuthStep::new(action).user(&it.name);
        let of_role = |action, it: &Arguments| AuthStep::new(action).role(&it.name);
        let step = match self {
            Self::Enable(_) => AuthStep::new(A::Enable),
            Self::Disable(_) => AuthStep::new(A::Disable),
            Self::AddUser(it) if StoredUserOptions::decode(&it.third[..]).ok()?.no_password => {
                of_user(A::AddUser, &it)
            }
            Self::AddUser(it) => {
                return with_password(of_user(A::AddUser, &it), &it.second, &it.fourth);
            }
            Self::SetPassword(it) => {
                return with_password(of_user(A::SetPassword, &it), &it.second, &it.third);
            }
            Self::DeleteUser(it) => of_user(A::DeleteUser, &it),
            Self::GrantRole(it) => {
                of_user(A::GrantRole, &it).role(str::from_utf8(&it.second).ok()?)
            }
            Self::RevokeRole(it) => {
                of_user(A::RevokeRole, &it).role(str::from_utf8(&it.second).ok()?)
            }
            Self::AddRole(it) => of_role(A::AddRole, &it),
            Self::DeleteRole(it) => of_role(A::DeleteRole, &it),
            Self::GrantPermission(it) => {
                of_role(A::GrantPermission, &it).permission(Permission::decode(it.second).ok()?)
            }
            Self::RevokePermission(it) => {
                let step = of_role(A::RevokePermission, &it);
                step.permission(Permission::between(it.second, it.third, Access::Read))
            }
        };
        Some(Action::Auth { step, plain_password: None })
    }
}

fn with_password(step: AuthStep, plain: &[u8], hashed: &[u8]) -> Option<Action> {
    if hashed.is_empty() {
        return Some(Action::Auth { step, plain_password: Some(Secret::new(plain)) });
    }
    let step = step.password(Secret::new(STANDARD.decode(hashed).ok()?));
    Some(Action::Auth { step, plain_password: None })
}
