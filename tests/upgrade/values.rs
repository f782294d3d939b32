//! The rules for values of the present version, beside a member of the last release.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::error::KvError;
use quorate::recipes::RecipeError;
use quorate::{Client, Error, put, version};

use crate::Outcome;
use crate::replicas::eventually;

/// Writes through the present version, and reads what the last release has made of the commands.
pub(crate) fn check_beside_last(new: &Client, old: &v0_1_4::Client) -> Outcome {
    let lost = new.txn().fenced(version("none").equals(1)).then(put("refused", "")).run_once("a");
    assert!(matches!(lost.wait(), Err(Error::Recipe(RecipeError::RequirementFailed { .. }))));
    assert!(old.get("refused").wait()?.is_none());

    // Each uses the unique index that the other one has written.
    let old_mails = old.typed::<String>("mails/").indexed("by/")?.unique("mail", String::clone);
    old.put("mails/1", "\"a\"").wait()?;
    let mails = new.typed::<String>("mails/").indexed("by/")?.unique("mail", String::clone);
    assert!(mails.put("2", &"a".to_owned()).wait().is_err());
    old_mails.put("3", &"b".to_owned()).wait()?;
    assert!(mails.find_one("mail", "b").wait()?.is_some());

    let codes = new.typed::<BTreeMap<String, u32>>("codes/");
    for name in ["kept", "put back"] {
        codes.put_with_ttl(name, &BTreeMap::new(), Duration::from_secs(3)).wait()?;
    }
    let guessed = BTreeMap::from([("guesses".to_owned(), 1)]);
    let counting = new.transact(async |tx| match tx.get(&codes, "kept").await? {
        Some(_) => tx.put_keeping_expiry(&codes, "kept", &guessed).await,
        None => Ok(()),
    });
    counting.wait()?;
    if let Some(entry) = codes.get("put back").wait()? {
        _ = new
            .txn()
            .when(codes.unchanged(&entry))
            .then(codes.putting(&entry, &guessed)?)
            .commit()
            .wait()?;
    }
    eventually(|| match old.list(v0_1_4::Range::prefix("codes/")).wait()?.len() {
        0 => Ok(()),
        count => Err(format!("{count} codes outlive their time").into()),
    })?;
    assert!(!refuses_to_end_an_expiry(new)?, "the last release would ignore the option");
    Ok(())
}

/// Returns whether a plain put over an expiring value that it has read is refused.
pub(crate) fn refuses_to_end_an_expiry(db: &Client) -> Outcome<bool> {
    let guesses = db.typed::<u32>("guesses/");
    guesses.put_with_ttl("1", &0, Duration::from_hours(1)).wait()?;
    let counting = db.transact(async |tx| {
        tx.get(&guesses, "1").await?;
        tx.put(&guesses, "1", &1).await
    });
    match counting.wait() {
        Err(Error::Refused(KvError::WouldEndExpiry { .. })) => Ok(true),
        other => Ok(other.map(|_| false)?),
    }
}
