//! Describes the users and roles of a member as text. They exist from format 6 on.

use quorate::auth::PasswordHash;
use quorate::gateway::GatewayHost;
use quorate::{Error, Node};
use quorate_kv_api::Api;

use super::contents::line;

/// Describes all users and roles, and which users can log in with their [`password`].
pub(crate) fn users(node: &Node) -> Result<String, Error> {
    let mut text = String::new();
    let auth = node.auth();
    let is_enabled = auth.is_enabled().wait()?;
    let state = pollster::block_on(GatewayHost::from(node.operator()).users())?;
    let realm = state.realm(Api::V3);
    line(&mut text, format!("authentication {is_enabled} at revision {}", realm.revision()));
    for user in auth.users().wait()? {
        let roles = auth.roles_of(&user).wait()?.join(" ");
        let hash = realm.user(&user).and_then(|user| user.password.clone());
        let matches = hash.map(|hash| PasswordHash::from(hash).matches(password(&user)));
        line(&mut text, format!("user {user}, password matches {matches:?}: {roles}"));
    }
    for role in auth.roles().wait()? {
        line(&mut text, format!("role {role}"));
        for permission in auth.permissions_of(&role).wait()? {
            let start = permission.key.escape_ascii();
            let end = permission.range_end.escape_ascii();
            line(&mut text, format!("  access {} to [{start}, {end})", permission.access));
        }
    }
    Ok(text)
}

/// Returns the password that a user of the golden folders has.
pub(crate) fn password(user: &str) -> String {
    format!("password of {user}")
}
