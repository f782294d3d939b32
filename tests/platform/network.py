"""The bridge between the pods, and the DNS server of their headless service."""

import ipaddress
import math
import os
import random
import signal
import subprocess
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from common import POLL_SECONDS, Failure, spawn, timeline, until

BRIDGE = "pods"
SUBNET = ipaddress.IPv4Network("10.77.0.0/16")
# The address of the bridge, and so of the DNS server and the load.
BRIDGE_ADDRESS = str(SUBNET[1])
SERVICE = "shop-peers"
SERVICE_DOMAIN = f"{SERVICE}.default.svc.cluster.local"
# As Kubernetes writes it.
RESOLV_CONF = f"""nameserver {BRIDGE_ADDRESS}
search default.svc.cluster.local svc.cluster.local cluster.local
options ndots:5
"""
# The ranges of the time from the start of a pod to its records, and from its end to their removal.
LATE_SECONDS = (0.1, 0.6)
STALE_SECONDS = (0.5, 2.0)


def create_bridge() -> None:
    if os.environ.get("OUTER_NETWORK") in (None, os.readlink("/proc/self/ns/net")):
        raise Failure("the test needs a network namespace of its own; start it with `run`")
    # Without a fixed hardware address, a bridge changes it as pods come and go.
    commands = f"""link set lo up
        link add {BRIDGE} address 02:00:00:00:00:01 type bridge
        address add {BRIDGE_ADDRESS}/{SUBNET.prefixlen} dev {BRIDGE}
        link set {BRIDGE} up
    """
    subprocess.run(["ip", "-batch", "-"], input=commands.rstrip(), text=True, check=True)


@dataclass
class Record:
    """The address of a pod, and the times between which the server returns it."""

    name: str
    address: str
    start: float
    end: float = math.inf


class DnsServer:
    """A dnsmasq that lists all pods, as a service with `publishNotReadyAddresses` does."""

    def __init__(self, folder: Path, log: Path, seed: int) -> None:
        self.random = random.Random(seed)
        self.hosts = folder / "dns.hosts"
        self.hosts.touch()
        self.records: list[Record] = []
        self.lock = threading.Lock()
        self.closed = threading.Event()
        self.process = spawn(
            [
                "dnsmasq",
                "--no-daemon",
                "--conf-file=/dev/null",
                "--no-resolv",
                "--no-hosts",
                "--local=/#/",
                "--bind-interfaces",
                f"--listen-address={BRIDGE_ADDRESS}",
                f"--addn-hosts={self.hosts}",
            ],
            log,
        )
        # SIGHUP would end the server before that.
        until("dnsmasq has read its records", lambda: f"read {self.hosts}" in log.read_text())
        self.thread = threading.Thread(target=self.publish, daemon=True)
        self.thread.start()

    def add(self, name: str, address: str) -> Record:
        record = Record(name, address, time.monotonic() + self.random.uniform(*LATE_SECONDS))
        with self.lock:
            self.records.append(record)
        return record

    def remove(self, record: Record) -> None:
        record.end = time.monotonic() + self.random.uniform(*STALE_SECONDS)

    def close(self) -> None:
        self.closed.set()
        self.thread.join()
        self.process.kill()
        self.process.wait()

    def publish(self) -> None:
        published: dict[str, str] = {}
        while not self.closed.wait(POLL_SECONDS):
            now = time.monotonic()
            with self.lock:
                self.records = [it for it in self.records if now < it.end]
                # A new record of a pod replaces its stale one.
                due = {it.name: it.address for it in self.records if it.start <= now}
            if due == published:
                continue
            lines = [f"{due[name]} {name}.{SERVICE_DOMAIN} {SERVICE_DOMAIN}\n" for name in due]
            draft = self.hosts.with_suffix(".new")
            draft.write_text("".join(lines))
            draft.replace(self.hosts)
            self.process.send_signal(signal.SIGHUP)
            timeline.info("DNS: %s", " ".join(f"{name}={due[name]}" for name in sorted(due)))
            published = due
