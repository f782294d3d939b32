"""Episodes that begin with an empty platform. It checks the orders of their services at the end."""

import json
import os
import secrets
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from common import Failure, paused, request
from episodes import restart, roll, roll_onto_empty_volumes
from histories import old_copies, old_copies_after_purge, roll_after_purge, two_histories
from pods import CONTINUE, FIRST_PODS, VOTER_COUNT, Pods
from template import PEER_PORT, SECRET, Template
from trial import Platform

PAUSE_SECONDS = 6
# Longer than a replica waits for a leader before it gives advice.
FAULT_SECONDS = 10
LATE_DNS_SECONDS = 3
LEADER_STOP_COUNT = 6
CROWD_COUNT = 30
IDLE_SECONDS = 10


def other_service(platform: Platform) -> None:
    """Starts empty pods while a stale record of their service leads to a pod of another one."""
    trial, pods = platform.deploy(Template("dns"))
    _, others = platform.deploy(Template("dns", service="cart-peers"))
    with trial.checked("stale record", is_orderly=True), platform.dns.frozen():
        address = pods.running[0].address
        pods.stop(0)
        others.start(3, address)
        others.await_ready(3)
        pods.start_all(range(3, 8))
        pods.await_ready(*pods.running)
        pods.start(0)
        pods.await_roles()


def other_namespace(platform: Platform) -> None:
    """Lets an empty pod reach only a service that has the same short name."""
    trial, pods = platform.deploy(Template("dns"))
    _, others = platform.deploy(Template("dns", namespace="staging"))
    with trial.checked("only stale records", is_orderly=False), platform.dns.frozen():
        address = pods.running[0].address
        pods.stop(*FIRST_PODS)
        others.start(3, address)
        others.await_ready(3)
        pods.start(3)
        pods.await_saying(3, others.template.full_name(others.template.service))
        pods.start_all(FIRST_PODS)


def rename(platform: Platform) -> None:
    trial, pods = platform.deploy(Template())
    with trial.checked("renaming one by one", is_orderly=True):
        pods.template.service = "store-peers"
        roll(pods, platform.choices)
    with trial.checked("renaming all at once", is_orderly=False):
        pods.stop(*FIRST_PODS)
        pods.template.service = "market-peers"
        pods.start_all(range(VOTER_COUNT + 1))


def rename_empty(platform: Platform) -> None:
    """Renames a service without volumes. Both names list all pods meanwhile."""
    old, new = "shop-peers", "store-peers"
    trial, pods = platform.deploy(Template("dns", old, aliases=(new,)))
    with trial.checked("with the former name", is_orderly=True):
        variables = {"QUORATE_REPLICAS_FORMER_NAME": pods.template.full_name(old)}
        pods.template = Template("dns", new, aliases=(old,), variables=variables)
        roll_onto_empty_volumes(pods, platform.choices)
    with trial.checked("without the former name", is_orderly=True):
        pods.template = Template("dns", new)
        roll_onto_empty_volumes(pods, platform.choices)


def pause(platform: Platform) -> None:
    """Pauses pods under load. Every wait checks that none reports a divergence."""
    trial, pods = platform.deploy(Template(), 4)
    for role in ["stand-by", "leader"]:
        pod = pods.running[pods.find(role)]
        with trial.checked(f"pausing the {role}", is_orderly=False):
            # Else the whole load would soon wait for this pod.
            pods.balancer.remove(pod.backend)
            with paused(pod.process):
                pods.watch(PAUSE_SECONDS)
            pod.backend = pods.balancer.add(pod.name, pod.address)


def blocked_client(platform: Platform) -> None:
    """Starts a pod without data whose reports reach the members, but whose requests do not."""
    trial, pods = platform.deploy(Template(), 4)
    pods.find("stand-by")
    pods.forbidden.add(CONTINUE)
    with trial.checked("one pod without client connections", is_orderly=True):
        pods.template.blocks_client_connections = True
        pods.start(4)
        pod = pods.running[4]
        control = ["nsenter", f"--net=/proc/{pod.process.pid}/ns/net", "tc", "-s", "-j", "qdisc"]

        def is_blocked() -> bool:
            queues = json.loads(subprocess.check_output(control))
            return any(it["kind"] == "pfifo" and it["drops"] for it in queues)

        pods.forbidden.add("ready: client")
        pods.await_saying(4, "waiting")
        pods.until("a client connection is blocked", is_blocked)
        pods.watch(FAULT_SECONDS)
        if request(pod.address, "GET", "/stock/rye").status == 200:
            raise Failure(f"{pod.name} serves a request, so it is not blocked")
        pods.await_saying(4, "waiting")
        print(f"-- {pod.name} says: {pod.backend.readiness}")
        pods.forbidden.remove("ready: client")
        subprocess.run([*control, "delete", "dev", "eth0", "root"], check=True)
        pods.await_saying(4, "ready: client")


def wrong_secret(platform: Platform) -> None:
    trial, pods = platform.deploy(Template())
    pods.forbidden.add(CONTINUE)
    with trial.checked("one pod with another secret", is_orderly=True):
        pods.stop(2)
        pods.template.variables = {"QUORATE_SECRET": secrets.token_hex(32)}
        pods.start(2)
        pods.watch(FAULT_SECONDS)
        pods.await_saying(2, "secret")
        pods.template.variables = {}
        restart(pods, 2)


def change_secret(platform: Platform) -> None:
    trial, pods = platform.deploy(Template(), 5)
    new = secrets.token_hex(32)
    updates = {"accepting": (SECRET, new), "using": (new, SECRET), "requiring": (new, "")}
    for name, (secret, accepted) in updates.items():
        with trial.checked(f"{name} the new secret", is_orderly=True):
            pods.template.variables = {"QUORATE_SECRET": secret, "QUORATE_ACCEPTED_SECRET": accepted}
            roll(pods, platform.choices)


def stop_leader(platform: Platform) -> None:
    """Stops the leader, which must give its vote to the stand-by before it ends."""
    trial, pods = platform.deploy(Template(), 4)
    for _ in range(LEADER_STOP_COUNT):
        with trial.checked("stopping the leader", is_orderly=False):
            await_lowest_voters(pods)
            pods.find("stand-by")
            leader = pods.find("leader")
            pods.stop(leader)
            follower = next(it for it in FIRST_PODS if it != leader and not pods.leads(it))
            # A kept vote would move later, too. With a second voter paused, no quorum can move it.
            with paused(pods.running[follower].process):
                pods.await_saying(3, "ready: voter")
            pods.start(leader)


def zero_and_back(platform: Platform) -> None:
    """Evicts the first three pods of six, and later scales to zero and back to three."""
    trial, pods = platform.deploy(Template(), 6)
    with trial.checked("evicting the voters", is_orderly=True):
        pods.stop(*FIRST_PODS)
        pods.start_all(FIRST_PODS)
        await_lowest_voters(pods)
    with trial.checked("returning with fewer", is_orderly=False):
        pods.stop(*pods.running)
        pods.start_all(FIRST_PODS)


def first_ordinal(platform: Platform) -> None:
    """Uses the ordinals 8 to 11, whose names sort in another order."""
    trial, pods = platform.deploy(Template(first_ordinal=8), 4)
    with trial.checked("roll", is_orderly=True):
        roll(pods, platform.choices)
        await_lowest_voters(pods)


def dns_refuses(platform: Platform) -> None:
    trial, pods = platform.deploy(Template(), 6)
    await_noted_addresses(pods)
    pods.forbidden.add(CONTINUE)
    with platform.dns.refusing(), trial.checked("killing the leader", is_orderly=False):
        leader = pods.find("leader")
        pods.kill(leader)
        pods.watch(FAULT_SECONDS)
        pods.await_ready(*pods.running)
        trial.await_requests()
        pods.start(leader)


def dns_drops(platform: Platform) -> None:
    trial, pods = platform.deploy(Template(), 6)
    await_noted_addresses(pods)
    pods.forbidden.add(CONTINUE)
    with platform.dns.dropping(), trial.checked("restarting a client", is_orderly=True):
        restart(pods, pods.find("client"))
        pods.watch(FAULT_SECONDS)


def roll_without_dns(platform: Platform) -> None:
    trial, pods = platform.deploy(Template())
    await_noted_addresses(pods)
    with platform.dns.refusing(), trial.checked("roll onto new addresses", is_orderly=True):
        for ordinal in FIRST_PODS:
            pods.stop(ordinal)
            pods.start(ordinal)
            pods.await_saying(ordinal, "ready: voter")


def cloned_volumes(platform: Platform) -> None:
    """Starts a service in another namespace on copies of all volumes."""
    trial, pods = platform.deploy(Template())
    await_noted_addresses(pods)
    clones = platform.add(Template(namespace="staging")).pods
    with trial.checked("cloning", is_orderly=False):
        for ordinal in FIRST_PODS:
            with paused(pods.running[ordinal].process):
                shutil.copytree(pods.volume(ordinal), clones.volume(ordinal))
        clones.start_all(FIRST_PODS)
        clones.await_ready(*FIRST_PODS)
        original, clone = (it.running[0].address for it in (pods, clones))
        before = request(original, "GET", "/stock/rye")
        clones.until("it writes", lambda: request(clone, "POST", "/stock/rye", 1).status == 200)
        assert request(original, "GET", "/stock/rye") == before, "a clone writes to the original"
        clones.stop(*FIRST_PODS)


def listed_when_ready(platform: Platform) -> None:
    """Rolls pods whose names resolve only once they are ready, as by default on Kubernetes."""
    trial, pods = platform.deploy(Template())
    with trial.checked("roll", is_orderly=True):
        for ordinal in FIRST_PODS:
            pods.stop(ordinal)
            pods.until("its record is gone", lambda: len(platform.dns.published) < VOTER_COUNT)
            with platform.dns.frozen():
                pods.start(ordinal)
                pods.await_saying(ordinal, "ready: voter")
            pods.until("it is listed", lambda: len(platform.dns.published) == VOTER_COUNT)


def dual_stack(platform: Platform) -> None:
    trial = platform.add(Template("dns", is_dual_stack=True))
    with trial.checked("first start with late records", is_orderly=True):
        with platform.dns.frozen():
            trial.pods.start_all(FIRST_PODS)
            for ordinal in FIRST_PODS:
                trial.pods.await_saying(ordinal, "waiting")
            trial.pods.watch(LATE_DNS_SECONDS)
        trial.pods.await_roles()
        trial.load.start()


def loopback_name(platform: Platform) -> None:
    platform.deploy(listing_first_pods(Template(has_loopback_name=True)))


def nonlocal_bind(platform: Platform) -> None:
    platform.deploy(Template("dns", has_nonlocal_bind=True))
    platform.deploy(listing_first_pods(Template(service="listed", has_nonlocal_bind=True)))


def crowd(platform: Platform) -> None:
    variables = {"SHOP_REPORT_CRON": "0 0 1 1 *"}
    trial = platform.add(Template("dns", variables=variables, probe_seconds=1))
    pods = trial.pods
    with trial.checked(f"starting {CROWD_COUNT} pods", is_orderly=True):
        started = time.monotonic()
        pods.start_all(range(CROWD_COUNT))
        pods.await_roles()
        print(f"-- all are ready after {time.monotonic() - started:.1f} s")
        # Replicas report more often after their start.
        pods.watch(IDLE_SECONDS)
        leader = pods.running[pods.find("leader")].process.pid
        started, used = time.monotonic(), processor_seconds(leader)
        pods.watch(IDLE_SECONDS)
        share = (processor_seconds(leader) - used) / (time.monotonic() - started)
        print(f"-- the idle leader takes {share:.1%} of a core")
        # The check of the orders needs the reports, which would have kept the leader busy.
        pods.template.variables = {}
        pods.start(CROWD_COUNT)
        trial.load.start()


def listing_first_pods(template: Template) -> Template:
    addresses = [f"{template.names(f'shop-{it}')[0]}:{PEER_PORT}" for it in FIRST_PODS]
    template.listed = ",".join(addresses)
    return template


def await_lowest_voters(pods: Pods) -> None:
    lowest = sorted(pods.running)[:VOTER_COUNT]
    pods.until(f"the pods {lowest} vote", lambda: pods.having("voter") == lowest)


def await_noted_addresses(pods: Pods) -> None:
    """Waits until each pod has written down the addresses of the other members."""
    await_lowest_voters(pods)
    members = set(FIRST_PODS)
    if len(pods.running) > VOTER_COUNT:
        members.add(pods.find("stand-by"))

    def has_noted(ordinal: int) -> bool:
        note = (pods.volume(ordinal) / "replica").read_bytes()
        return all(f"{pods.running[it].address}:".encode() in note for it in members - {ordinal})

    pods.until("the addresses are noted", lambda: all(map(has_noted, pods.running)))


def processor_seconds(process_id: int) -> float:
    user, system = Path(f"/proc/{process_id}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


SITUATIONS: dict[str, Callable[[Platform], None]] = {
    it.__name__.replace("_", "-"): it
    for group in [
        [other_service, other_namespace, rename, rename_empty],
        [pause, old_copies, old_copies_after_purge, two_histories, cloned_volumes],
        [roll_after_purge, blocked_client],
        [wrong_secret, change_secret, stop_leader, zero_and_back, first_ordinal],
        [dns_refuses, dns_drops, roll_without_dns, listed_when_ready],
        [dual_stack, loopback_name, nonlocal_bind],
        [crowd],
    ]
    for it in group
}
