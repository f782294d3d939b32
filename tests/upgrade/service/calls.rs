// The code of the service. It is included once for each version, as which `quorate` is known.

use std::path::Path;
use std::time::Duration;

use quorate::error::KvError;
use quorate::recipes::{Jobs, Mutex, Session};
use quorate::{
    Client, ClientCredentials, Config, Connector, Error, RemoteClients, Replica, Replicas,
    Security, Watch, add, put,
};

use super::{CLIENT_SECRET, MEMBER_SECRET, Outcome, Pod, Shop, TIMEOUT};

pub(super) fn start(
    folder: &Path,
    pod: usize,
    all: &[String],
    adapt: impl FnOnce(Config, Replicas) -> (Config, Replicas),
) -> Outcome<Box<dyn Pod>> {
    let config = Config::new(folder).named(format!("shop-{pod}")).at(&all[pod]);
    let config = config.request_timeout(TIMEOUT).over_tcp(Security::shared_secret(MEMBER_SECRET));
    let config = config.remote_clients(RemoteClients::secret(CLIENT_SECRET));
    let (config, replicas) = adapt(config, Replicas::list(all));
    Ok(Box::new(Replica::start(config, replicas)?))
}

pub(super) fn connect(addresses: &[String]) -> Outcome<Box<dyn Shop>> {
    let connector = Connector::new(addresses, ClientCredentials::secret(CLIENT_SECRET));
    Ok(Box::new(connector.timeout(TIMEOUT).connect().wait()?))
}

impl Pod for Replica {
    fn shop(&self) -> Box<dyn Shop> {
        Box::new(self.client())
    }

    fn state(&self) -> String {
        format!("{:?}", self.readiness())
    }

    fn cluster_version(&self) -> Outcome<u32> {
        Ok(self.client().members().wait()?.version)
    }

    fn stop(&self) -> Outcome {
        Ok(self.shutdown().wait()?)
    }

    fn crash(&self) {
        self.kill();
    }
}

impl Shop for Client {
    fn count(&self, counter: &str) -> Outcome<i64> {
        Ok(self.add(counter.to_owned(), 1).wait()?)
    }

    fn follow(&self, counter: &str) -> Outcome<Box<dyn Iterator<Item = Outcome<i64>>>> {
        let mut watcher = self.watch(Watch::key(counter.to_owned())).wait()?;
        let events = std::iter::from_fn(move || watcher.events().next());
        Ok(Box::new(events.map(|event| Ok(str::from_utf8(&event?.kv.value)?.parse()?))))
    }

    fn hold(&self, lock: &str) -> Outcome<Box<dyn Fn() -> Outcome<bool>>> {
        let session = Session::start(self, Duration::from_mins(1)).wait()?;
        let guard = Mutex::new(&session, lock.to_owned()).lock().wait()?;
        Ok(Box::new(move || passes_fence(session.client(), &guard)))
    }

    fn order(&self, name: &str) -> Outcome<[i64; 2]> {
        let order = self.txn().then(add("orders", 1));
        let order = order.then_enqueue(&Jobs::new(self, "jobs"), &name.to_owned().into())?;
        let order = order.run_once(name).wait()?;
        let key = format!("invoice of {name}");
        let invoices = self.typed::<String>("invoice/").indexed("invoice-by/")?;
        let invoices = invoices.unique("order", String::clone);
        // Its canonical form lacks the note.
        let request = std::collections::BTreeMap::from([("name", Some(name)), ("note", None)]);
        let invoice = self.transact_once(key, request, async |tx| {
            let number = tx.read_and_add(add("invoices", 1)).await?;
            let text = format!("{name} {number}");
            tx.put(&invoices, &number.to_string(), &text).await.map(|()| number)
        });
        let invoice = invoice.wait()?.value;
        let found = invoices.find_one("order", &format!("{name} {invoice}")).wait()?;
        found.filter(|it| it.name == invoice.to_string()).ok_or("the index lacks an invoice")?;
        Ok([order.number(0).ok_or("the order has no number")?, invoice])
    }

    fn ship(&self) -> Outcome<String> {
        let job = Jobs::new(self, "jobs").claim_within(TIMEOUT).wait()?.ok_or("a job is lost")?;
        let name = String::from_utf8(job.payload().to_vec())?;
        job.acknowledge().wait()?;
        Ok(name)
    }

    fn sees_refusals(&self) -> bool {
        let result = self.txn().then(put("leased", "").lease(7)).commit().wait();
        matches!(result, Err(Error::Refused(KvError::LeaseNotFound { .. })))
    }
}
