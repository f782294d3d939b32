"""The API server of Kubernetes stores its objects in members that have the arguments of kubeadm.

The load is a day of one node, without the pauses: a renewal of its lease every ten seconds, and an object that is
created, listed and deleted every minute. DAYS=10 makes it ten times as long.

The API server also validates the manifest of the example `shop`.
"""

import http.client
import json
import os
import re
import ssl
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from site_under_test import PATIENCE_SECONDS, fetch, free_port, new_site, output, until

MINUTES = 1_440 * int(os.environ.get("DAYS", "1"))
WORKERS = 8
MAPS = "/api/v1/namespaces/default/configmaps"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
MANIFEST = Path(__file__).resolve().parents[2] / "examples/deploy/kubernetes.yaml"
COLLECTIONS = {
    "Service": "/api/v1/namespaces/default/services",
    "StatefulSet": "/apis/apps/v1/namespaces/default/statefulsets",
    "PodDisruptionBudget": "/apis/policy/v1/namespaces/default/poddisruptionbudgets",
}
# Those of the static pod of kubeadm 1.34, beside names and addresses.
KUBEADM = """
    --cert-file=server.crt --client-cert-auth=true --feature-gates=InitialCorruptCheck=true --key-file=server.key
    --peer-cert-file=peer.crt --peer-client-cert-auth=true --peer-key-file=peer.key --peer-trusted-ca-file=ca.crt
    --snapshot-count=10000 --trusted-ca-file=ca.crt --watch-progress-notify-interval=5s
""".split()
API_SERVER = """
    --etcd-cafile=ca.crt --etcd-certfile=client.crt --etcd-keyfile=client.key --etcd-compaction-interval=10s
    --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --cert-dir=.
    --tls-cert-file=server.crt --tls-private-key-file=server.key --token-auth-file=tokens.csv
    --service-account-issuer=test --service-account-key-file=peer.key --service-account-signing-key-file=peer.key
""".split()


def make_certificates() -> None:
    for name in ("ca", "server", "peer", "client"):
        command = f"openssl req -x509 -newkey rsa:2048 -nodes -keyout {name}.key -out {name}.crt -subj /CN={name}"
        if name != "ca":
            command += " -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1"
        output(*command.split(), cwd=site.folder)


class Api:
    def __init__(self) -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(site.folder / "ca.crt")
        self.connection = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=PATIENCE_SECONDS)

    def open(self, method: str, path: str, body: Any = None) -> http.client.HTTPResponse:
        """Sends a text as YAML, and any other body as JSON."""
        form = "yaml" if isinstance(body, str) else "json"
        text = body if form == "yaml" else body and json.dumps(body)
        headers = {"Authorization": "Bearer secret", "Content-Type": f"application/{form}"}
        self.connection.request(method, path, text and text.encode(), headers)
        response = self.connection.getresponse()
        if response.status >= 300:
            raise OSError(f"{method} {path}: {response.status} {response.read()!r}")
        return response

    def call(self, method: str, path: str, body: Any = None) -> Any:
        return json.load(self.open(method, path, body))

    def watch(self, version: str, seconds: int) -> Iterator[Any]:
        query = f"watch=1&allowWatchBookmarks=true&resourceVersion={version}&timeoutSeconds={seconds}"
        return map(json.loads, self.open("GET", f"{MAPS}?{query}"))


def version_of(item: Any) -> str:
    return item["metadata"]["resourceVersion"]


def work(worker: int) -> None:
    api = Api()
    lease = api.call("POST", LEASES, {"metadata": {"name": f"node-{worker}"}})
    for minute in range(worker, MINUTES, WORKERS):
        for renewal in range(6):
            lease["spec"] = {"holderIdentity": f"{minute}-{renewal}"}
            lease = api.call("PUT", f"{LEASES}/node-{worker}", lease)
        metadata = {"name": f"map-{minute}", "labels": {"worker": str(worker)}}
        api.call("POST", MAPS, {"metadata": metadata, "data": {"text": "x" * 1_000}})
        # A consistent list, for which the API server requests the progress of its watch.
        listed = api.call("GET", f"{MAPS}?labelSelector=worker={worker}")["items"]
        assert [item["metadata"]["name"] for item in listed] == [metadata["name"]], listed
        api.call("DELETE", f"{MAPS}/map-{minute}")


def follow(version: str, count: int) -> list[tuple[str, str]]:
    """Returns the next changes, and resumes the watch as an informer does."""
    changes: list[tuple[str, str]] = []
    known = -1
    while len(changes) > known:
        known = len(changes)
        for event in Api().watch(version, 60):
            assert event["type"] != "ERROR", event
            version = version_of(event["object"])
            if event["type"] != "BOOKMARK":
                changes.append((event["type"], event["object"]["metadata"]["name"]))
            if len(changes) == count:
                return changes
    return changes


def total(series: str) -> float:
    page = Api().open("GET", "/metrics").read().decode()
    return sum(map(float, re.findall(f"^{series}.* (\\S+)$", page, re.MULTILINE)))


def run_load() -> None:
    errors = total("etcd_request_errors_total")
    with ThreadPoolExecutor(WORKERS + 1) as pool:
        changes = pool.submit(follow, version_of(Api().call("GET", MAPS)), 2 * MINUTES)
        list(pool.map(work, range(WORKERS)))
        expected = [(kind, f"map-{minute}") for kind in ("ADDED", "DELETED") for minute in range(MINUTES)]
        assert sorted(changes.result()) == sorted(expected)
    assert total("etcd_request_errors_total") == errors
    from_cache = total('apiserver_watch_cache_consistent_read_total{fallback="false".*"configmaps",success="true"')
    assert from_cache >= 0.99 * MINUTES, from_cache
    print(f"{9 * MINUTES} requests without an error; {from_cache:.0f} consistent lists from the cache")


def check_bookmarks() -> None:
    version = version_of(Api().call("GET", MAPS))
    later = int(version_of(Api().call("POST", LEASES, {"metadata": {"name": "other"}})))
    until("a bookmark advances", lambda: any(int(version_of(it["object"])) >= later for it in Api().watch(version, 4)))


def validate(document: str) -> Any:
    """Returns the object that the API server would store. Unknown fields and warnings are errors."""
    (kind,) = re.findall(r"^kind: (\w+)$", document, re.MULTILINE)
    response = Api().open("POST", f"{COLLECTIONS[kind]}?dryRun=All&fieldValidation=Strict", document)
    assert not response.getheader("Warning"), response.getheader("Warning")
    return json.load(response)


def check_manifest() -> None:
    documents = MANIFEST.read_text().split("\n---\n")
    specs = {(it["kind"], it["metadata"]["name"]): it["spec"] for it in map(validate, documents)}
    replicas = specs["StatefulSet", "shop"]
    peers = specs["Service", replicas["serviceName"]]
    assert replicas["podManagementPolicy"] == "Parallel", replicas
    assert peers["clusterIP"] == "None" and peers["publishNotReadyAddresses"], peers
    labels = replicas["template"]["metadata"]["labels"]
    assert peers["selector"] == specs["PodDisruptionBudget", "shop"]["selector"]["matchLabels"] == labels
    try:
        validate(documents[0].replace("publishNotReadyAddresses", "publishUnreadyAddresses"))
    except OSError as error:
        assert "unknown field" in str(error), error
    else:
        raise AssertionError("a misspelled field was accepted")
    print(f"the {len(documents)} objects of {MANIFEST.name} are valid")


with new_site() as site:
    make_certificates()
    site.start_members(*KUBEADM, scheme="https")
    port = free_port()
    site.write("tokens.csv", "secret,admin,1,system:masters\n")
    servers = ",".join(f"https://{client}" for client in site.clients)
    site.start("apiserver", "kube-apiserver", f"--etcd-servers={servers}", f"--secure-port={port}", *API_SERVER)
    until("the API server is ready", lambda: Api().open("GET", "/readyz") and Api().call("GET", "/api/v1/namespaces/default"))
    check_manifest()
    run_load()
    check_bookmarks()
    until("it compacts", lambda: re.search("compact_revision [1-9]", fetch(f"http://{site.monitors[0]}/metrics")))
    for index in range(3):
        with site.without_member(index):
            made = until("a write succeeds", lambda: Api().call("POST", MAPS, {"metadata": {"generateName": "kept-"}}))
            until("it is listed", lambda: version_of(made) in map(version_of, Api().call("GET", MAPS)["items"]))
