"""Episodes in which a pod returns to a log that was purged, or to another history."""

import base64
import json
import os
import shutil
import subprocess
from pathlib import Path

from common import HTTP_PORT, Failure, Response, paused, request
from load import Load
from pods import CONTINUE, DIVERGED, FIRST_PODS, Pods
from template import PEER_PORT, Template
from trial import Platform

COMMITTED = "etcd_server_proposals_committed_total"
FORKED = "has forked at log entry"
# The pods that get old copies. Pod 2 keeps its data.
COPIED_PODS = (0, 1)
# A snapshot then takes longer than a request may wait.
SLOW_RATE = "32mbit"
# The exit status of `member` when it cannot go on in its cluster.
REFUSED_STATUS = 5
# Calls to members are repeated. A connection to a pod that has just ended would hang for minutes.
CALL_SECONDS = 10


def roll_after_purge(platform: Platform) -> None:
    """Rolls pods, the first of which needs a slow snapshot. No request may fail."""
    trial, pods = platform.deploy(Template())
    leader = pods.find("leader")
    first, second = (it for it in FIRST_PODS if it != leader)
    with trial.checked("roll with a slow snapshot", is_orderly=True):
        pods.stop(first)
        purge_beyond(pods, trial.load, pods.metric(leader, COMMITTED))
        committed = pods.metric(leader, COMMITTED)
        pods.template.inbound_rate = SLOW_RATE
        pods.start(first)
        pods.template.inbound_rate = None
        pods.await_ready(first)
        if pods.metric(first, "etcd_server_proposals_applied_total") < committed:
            raise Failure(f"shop-{first} is ready before it has the data")
        pods.stop(second)
        trial.await_requests()
        if not pods.metric(first, "quorate_snapshots_installed_total"):
            raise Failure(f"shop-{first} has needed no snapshot")
        pods.start(second)
    # The last check reads all data from each pod.
    subprocess.run(["tc", "qdisc", "delete", "dev", pods.running[first].link, "root"], check=True)


def old_copies(platform: Platform, purges: bool = False) -> None:
    """Sets two volumes back. The third pod returns later, with the only copy of some orders."""
    trial, pods = platform.deploy(Template())
    with trial.checked("copying two volumes", is_orderly=False):
        copies = copy_volumes(pods)
    trial.check_orders()
    committed = pods.metric(2, COMMITTED)
    set_back(pods, copies)
    address = pods.running[0].address
    pods.until("the copies write", lambda: request(address, "POST", "/stock/rye", 1).status == 200)
    if request(address, "GET", f"/orders/{trial.load.orders[-1]}").status != 404:
        raise Failure("the copies do not lack the last order")
    if purges:
        # These orders end with their side of the fork.
        purge_beyond(pods, Load(pods.balancer, 0, "forked"), committed)
    pods.forbidden.remove(DIVERGED)
    pods.start(2)
    for ordinal in FIRST_PODS:
        pods.await_saying(ordinal, DIVERGED)
        pods.await_saying(ordinal, str(pods.volume(2) / CONTINUE))
    log = pods.running[2].log
    pods.until("the fork is logged", lambda: FORKED in log.read_text())
    # After the choice, a replica whose client was in use ends, and the platform restarts it.
    pods.restarts_after = "HistoryLost"
    (pods.volume(2) / CONTINUE).touch()
    pods.await_roles()
    for ordinal in copies:
        if not any(pods.volume(ordinal).glob("kept-*/*")):
            raise Failure(f"shop-{ordinal} has erased its side of the fork")


def old_copies_after_purge(platform: Platform) -> None:
    """Lets the copies purge their logs, so that they can offer the third pod only a snapshot."""
    old_copies(platform, purges=True)


def two_histories(platform: Platform) -> None:
    """Sets two fixed members back. They reach a later term and index before the third returns."""
    pods = start_fixed_members(platform)
    put_owner(pods, 0, b"none")
    copies = copy_volumes(pods)
    for _ in range(10):
        put_owner(pods, 2, b"alice")
    committed = pods.metric(2, COMMITTED)
    term = pods.metric(2, "quorate_term")
    set_back(pods, copies)
    check_owner(pods, 0, b"none")
    for _ in range(committed):
        put_owner(pods, 0, b"bob")
    term = max(term, pods.metric(0, "quorate_term"))
    while pods.metric(0, "quorate_term") <= term:
        for ordinal in COPIED_PODS:
            pods.kill(ordinal)
        pods.start_all(COPIED_PODS)
        put_owner(pods, 0, b"bob")
    pods.start(2)
    third = pods.running[2]
    third.is_stopping = True

    def has_ended() -> bool:
        if call(pods, 2, "range").status == 200:
            raise Failure(f"{third.name} serves a linearizable read after the fork")
        return third.process.poll() is not None

    pods.until(f"{third.name} has ended", has_ended)
    if third.process.returncode != REFUSED_STATUS or FORKED not in third.log.read_text():
        raise Failure(f"{third.name} ended with {third.process.returncode}, not for the fork")
    for ordinal in COPIED_PODS:
        check_owner(pods, ordinal, b"bob")
    for ordinal in FIRST_PODS:
        pods.kill(ordinal)
    pods.template.variables["ETCD_FORCE_NEW_CLUSTER"] = "true"
    pods.start(2)
    check_owner(pods, 2, b"alice")
    print("-- the third member has stopped, and both sides have kept their data")


def purge_beyond(pods: Pods, load: Load, index: int) -> None:
    """Stores orders until no running pod has the entries just after `index` in its log."""
    # A stopped pod may have appended a few entries more than it was seen to commit.
    margin = 50

    def advance() -> bool:
        load.store(megabytes=2)
        return all(
            pods.metric(it, COMMITTED) - pods.metric(it, "quorate_log_entries") > index + margin
            for it in pods.running
        )

    pods.until(f"the logs are purged beyond entry {index}", advance)
    print(f"-- the logs are purged beyond entry {index} after {len(load.bulk_orders)} large orders")


def copy_volumes(pods: Pods) -> dict[int, Path]:
    copies = {ordinal: pods.folder / f"copy-{ordinal}" for ordinal in COPIED_PODS}
    for ordinal, copy in copies.items():
        with paused(pods.running[ordinal].process):
            shutil.copytree(pods.volume(ordinal), copy)
    return copies


def set_back(pods: Pods, copies: dict[int, Path]) -> None:
    """Kills all pods, and waits until those with copies serve from them."""
    for ordinal in FIRST_PODS:
        pods.kill(ordinal)
    for ordinal, copy in copies.items():
        pods.wipe(ordinal)
        copy.rename(pods.volume(ordinal))
        pods.start(ordinal)
    pods.await_ready(*copies)


class MemberTemplate(Template):
    """Runs the program `member` with a fixed list of members."""

    program_variable = "MEMBER"
    probe_path = "/readyz"
    probe_port = HTTP_PORT

    def environment(self, pod: str, volume: Path) -> dict[str, str]:
        names = [f"shop-{it}" for it in FIRST_PODS]
        urls = {it: f"http://{self.names(it)[0]}:{PEER_PORT}" for it in names}
        common = super().environment(pod, volume).items()
        return {name: it for name, it in common if not name.startswith("QUORATE_")} | {
            "ETCD_NAME": pod,
            "ETCD_DATA_DIR": str(volume),
            "ETCD_INITIAL_CLUSTER": ",".join(f"{it}={urls[it]}" for it in names),
            "ETCD_INITIAL_ADVERTISE_PEER_URLS": urls[pod],
            "ETCD_LISTEN_PEER_URLS": f"http://0.0.0.0:{PEER_PORT}",
            "ETCD_LISTEN_CLIENT_URLS": f"http://0.0.0.0:{HTTP_PORT}",
            "ETCD_ADVERTISE_CLIENT_URLS": f"http://{self.names(pod)[0]}:{HTTP_PORT}",
        }


def start_fixed_members(platform: Platform) -> Pods:
    program = os.environ["MEMBER"]
    if not os.access(program, os.X_OK):
        raise Failure(f"the program {program} is missing; build it: tests/run --no-run")
    folder = platform.folder / "members"
    folder.mkdir()
    pods = Pods(folder, platform.logs, MemberTemplate(), platform.dns)
    platform.servers.callback(pods.close)
    pods.start_all(FIRST_PODS)
    pods.await_ready(*FIRST_PODS)
    return pods


def call(pods: Pods, ordinal: int, method: str, **fields: bytes) -> Response:
    """Calls the JSON gateway of a member with the key `owner`."""
    fields["key"] = b"owner"
    body = {name: base64.b64encode(value).decode() for name, value in fields.items()}
    return request(pods.running[ordinal].address, "POST", f"/v3/kv/{method}", body, CALL_SECONDS)


def put_owner(pods: Pods, ordinal: int, owner: bytes) -> None:
    pods.until("a put succeeds", lambda: call(pods, ordinal, "put", value=owner).status == 200)


def check_owner(pods: Pods, ordinal: int, owner: bytes) -> None:
    def has_read() -> bool:
        response = call(pods, ordinal, "range")
        if response.status != 200:
            return False
        found = [base64.b64decode(it["value"]) for it in json.loads(response.body).get("kvs", [])]
        if found != [owner]:
            raise Failure(f"shop-{ordinal} reads {found}, not {owner!r}")
        return True

    pods.until("a read succeeds", has_read)
