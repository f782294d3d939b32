//! Applies the requests that an etcd has logged, but not written to its database.

use bytes::Bytes;
use quorate_etcd_files::{Action, LogTail, LoggedRequest};
use quorate_kv_api::{Api, AuthChange, Caller, Command, Constraint, Credentials};
use quorate_mvcc::{Realm, Store, StoreError};
use quorate_types::{CommandId, CommittedEntry, LogPosition, LoggedCommand, MemberId};

use quorate_client::auth::PasswordHash;

/// Applies each request as etcd would at its next start. One that etcd refuses has no effect.
pub(super) fn apply(store: &mut Store, tail: &LogTail) -> Result<(), StoreError> {
    for (sequence, request) in (1..).zip(&tail.requests) {
        let payload = payload(request, store.reader().auth().realm(Api::V3))?;
        let id = CommandId { origin: MemberId::new(1), incarnation: 1, sequence };
        let commands = vec![LoggedCommand { id, floor: sequence, payload }];
        let position = LogPosition::new(store.applied().term, store.applied().index.next());
        store.apply_entries(
            &[CommittedEntry { position, commands, membership: None }],
            &mut Vec::new(),
        )?;
    }
    Ok(())
}

fn payload(request: &LoggedRequest, realm: &Realm) -> Result<Bytes, StoreError> {
    let client = |credentials| Caller::application().narrowed(Constraint::Client(credentials));
    let user = client(Credentials::certificate(Api::V3, &request.user));
    match &request.action {
        Action::Command(command) => {
            use Command::{DeleteRange, LeaseRevoke, Put, Txn};
            let caller = match command {
                // etcd grants no key to a user that logged in before the last change of any user.
                Put(_) | DeleteRange(_) | Txn(_) | LeaseRevoke(_) => {
                    let is_current = request.auth_revision >= realm.revision();
                    if is_current { user } else { client(Credentials::anonymous(Api::V3)) }
                }
                _ => Caller::application().clone(),
            };
            Ok(command.to_payload_of(&caller))
        }
        Action::Auth { step, plain_password } => {
            let mut step = step.clone();
            if let Some(password) = plain_password {
                let password = password.expose();
                let hash = PasswordHash::new(&password[..password.len().min(HASHED_SIZE_MAX)]);
                step = step.password(hash.map_err(|_| StoreError::InvalidImport {
                    what: format!("entry {} of the log", request.index),
                    detail: "its password cannot be hashed",
                })?);
            }
            Ok(Command::from(AuthChange::new(Api::V3, [step])).to_payload_of(&user))
        }
    }
}

/// bcrypt ignores the rest of a password.
const HASHED_SIZE_MAX: usize = 72;
