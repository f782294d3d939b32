//! The flags about tokens and passwords.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use quorate_gateway::{AuthSettings, Jwt};
use tracing::warn;

use crate::given::{BadValue, FlagValues};

pub(crate) fn settings(given: &FlagValues) -> Result<AuthSettings, BadValue> {
    // As in etcd, an invalid cost does not prevent the start.
    let with_cost = AuthSettings::default().bcrypt_cost(given.parse("bcrypt-cost")?);
    let mut settings =
        with_cost.inspect_err(|cause| warn!("{cause}: using 10")).unwrap_or_default();
    if given.parse("client-cert-auth")? {
        settings = settings.users_by_certificate();
    }
    match given.list("auth-token").split_first() {
        Some((kind, options)) if kind == "jwt" => {
            with_jwt(settings, options).map_err(|cause| given.wrong("auth-token", cause))
        }
        Some((kind, _)) if kind != "simple" => {
            Err(given.wrong("auth-token", "expected simple or jwt"))
        }
        _ => match given.time("auth-token-ttl", Duration::from_secs(1))? {
            Duration::ZERO => Ok(settings),
            ttl => settings.token_ttl(ttl).map_err(|cause| given.wrong("auth-token-ttl", cause)),
        },
    }
}

fn with_jwt(
    mut settings: AuthSettings,
    options: &[String],
) -> Result<AuthSettings, Box<dyn Error>> {
    let options: Option<BTreeMap<&str, &str>> =
        options.iter().map(|it| it.split_once('=')).collect();
    let mut options = options.ok_or("options must be NAME=VALUE")?;
    options.retain(|_, value| !value.is_empty());
    let read = |path| std::fs::read(path).map_err(|cause| format!("cannot read {path}: {cause}"));
    let private = options.remove("priv-key").map(read).transpose()?;
    let public = options.remove("pub-key").map(read).transpose()?;
    let method = options.remove("sign-method").ok_or("sign-method is missing")?;
    if let Some(ttl) = options.remove("ttl") {
        settings = settings.token_ttl(quorate_types::parse_duration(ttl)?)?;
    }
    options.keys().for_each(|option| warn!(option, "unknown option of --auth-token is ignored"));
    Ok(settings.jwt(Jwt::new(method, private.as_deref(), public.as_deref())?))
}
