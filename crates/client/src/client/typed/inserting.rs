//! New values in a transaction without a closure; see "Inserts" in `docs/state_machine.md`.
//!
//! What an insert writes follows from its value alone. Whether it may write depends on the store,
//! so the command has *conditions*. Usually they are known without a read.

mod sending;

use std::any::Any;
use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_kv_api::extended::ExtendedRequest;
use quorate_kv_api::{CommandResponse, PutRequest};

use self::sending::InsertingTxn;
use super::index::writing::TermChange;
use super::index::{OpenIndex, ValueTerms};
use super::storing::{PutExpiry, terms_of};
use super::untyped::{CollectionParts, UntypedCollection};
use super::{Collection, malformed};
use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::pending::Pending;
use crate::client::base::recipe_error::RecipeError;
use crate::client::keys::request::put;
use crate::client::keys::txn::{InsertSender, Txn};
use crate::client::transactions::transact::AsyncTransaction;

impl<Kind> Txn<Kind> {
    /// Adds a new value, with its entries in the indexes, to the branch of [`Self::then`]. It
    /// counts as one operation. If its name or one of its unique terms is taken, the whole
    /// transaction is refused.
    ///
    /// ```
    /// # let db = quorate::Node::open(quorate::Config::in_memory(&quorate::MemoryData::new()))?;
    /// let mails = db.typed::<String>("users/mail/").indexed("users/by/")?;
    /// let mails = mails.sorted_unique("address", |mail| mail.to_lowercase());
    /// let sign_up = |user: &str, mail: &str| {
    ///     let txn = db.txn().then(quorate::add("users/count", 1));
    ///     txn.then_insert(&mails, user, &mail.to_owned()).run_once(user).wait()
    /// };
    /// assert_eq!(sign_up("7", "a@example.com")?.number(0), Some(1));
    /// assert!(sign_up("8", "A@example.com").is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// The transaction is usually one command, without a read before it. But it may take further
    /// requests, so await it before you rely on its order with later ones. It needs the permissions
    /// of [`AsyncTransaction::get`] and [`AsyncTransaction::put`], and must not be
    /// [nested](crate::nested).
    ///
    /// The call that sends it fails with [`RecipeError::AlreadyExists`] or another error of
    /// [`AsyncTransaction::put`]. These leave an idempotency key unused. A failed comparison and a
    /// refused addition come before them.
    pub fn then_insert<C: Collection>(self, collection: &C, name: &str, value: &C::Value) -> Self {
        self.insert_encoded(
            &CollectionParts::of(collection),
            collection.values().encode(name, value),
        )
    }

    fn insert_encoded(
        mut self,
        collection: &dyn UntypedCollection,
        encoded: Result<PutRequest, Error>,
    ) -> Self {
        let position = self.request.success.len() as u32;
        let insert = encoded.and_then(|put| Insert::new(&self.client, collection, put, position));
        if let Ok(insert) = &insert {
            self = self.then(insert.put.clone());
        }
        let sender = self.inserts.get_or_insert_with(|| Box::<InsertList>::default());
        let list: &mut dyn Any = &mut **sender;
        list.downcast_mut::<InsertList>().expect("there is no other sender").0.push(insert);
        self
    }
}

/// The inserts of a transaction, or why they cannot be made.
#[derive(Default)]
struct InsertList(Vec<Result<Insert, Error>>);

impl InsertSender for InsertList {
    fn send(self: Box<Self>, client: Client, request: ExtendedRequest) -> Pending<CommandResponse> {
        let inserts: Vec<Insert> = match self.0.into_iter().collect() {
            Ok(inserts) => inserts,
            Err(error) => return Pending::ready(Err(error)),
        };
        let mut keys = BTreeSet::new();
        if let Some(second) = inserts.iter().find(|insert| !keys.insert(&insert.put.key)) {
            return Pending::ready(Err(second.already_exists()));
        }
        InsertingTxn { client, request, inserts }.send()
    }
}

struct Insert {
    /// The put of the value, and its position in the branch for success.
    put: PutRequest,
    position: u32,
    name: Bytes,
    /// Each index of its collection, with the terms of the value.
    indexes: Vec<(OpenIndex, ValueTerms)>,
}

impl Insert {
    fn new(
        client: &Client,
        collection: &dyn UntypedCollection,
        put: PutRequest,
        position: u32,
    ) -> Result<Self, Error> {
        client.check_same_namespace(collection.client())?;
        let terms = terms_of(collection, Some(&put.value))
            .map_err(|cause| malformed(put.key.clone(), 0, cause))?;
        let opened = (0..collection.index_count()).map(|it| collection.open_index(it, client));
        let name = put.key.slice(collection.prefix().len()..);
        Ok(Self { put, position, name, indexes: opened.zip(terms).collect() })
    }

    /// Returns the indexes in which the value has entries.
    fn used_indexes(&self) -> impl Iterator<Item = &OpenIndex> {
        self.indexes.iter().filter(|(_, terms)| !terms.is_empty()).map(|(index, _)| index)
    }

    fn unique_entries(&self) -> impl Iterator<Item = Bytes> {
        let unique = self.indexes.iter().filter(|(index, _)| index.keys.is_unique);
        unique.flat_map(|(index, terms)| terms.keys().map(|it| index.keys.entry(it, &self.name)))
    }

    fn already_exists(&self) -> Error {
        RecipeError::AlreadyExists { key: String::from_utf8_lossy(&self.put.key).into() }.into()
    }

    /// Checks the name and the terms as a closure does that puts the value.
    async fn rehearse(&self, tx: &mut AsyncTransaction) -> Result<(), Error> {
        if tx.read_uncounted(self.put.key.clone()).await?.is_some() {
            return Err(self.already_exists());
        }
        let old = ValueTerms::new();
        for (index, new) in &self.indexes {
            let change =
                TermChange { name: &self.name, old: &old, new, expiry: PutExpiry::Permanent };
            // Later inserts of the transaction must see them.
            for entry in index.entry_writes(tx, change).await?.put {
                tx.write(put(entry, self.name.clone()));
            }
        }
        for index in self.used_indexes() {
            index.note_completeness(tx).await?;
        }
        tx.write(self.put.clone());
        Ok(())
    }
}
