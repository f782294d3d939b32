"""The bridge between the pods, and the DNS server of their headless services."""

import contextlib
import ipaddress
import math
import os
import random
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from common import POLL_SECONDS, Failure, paused, spawn, timeline, until

BRIDGE = "pods"
SUBNET = ipaddress.IPv4Network("10.77.0.0/16")
# The address of the bridge, and so of the DNS server and the load.
BRIDGE_ADDRESS = str(SUBNET[1])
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
    """The addresses of a pod, and the times between which the server returns them."""

    # Its own full name, and those of the services that list it.
    names: tuple[str, ...]
    addresses: list[str]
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
        self.published: dict[tuple[str, ...], list[str]] = {}
        self.is_frozen = False
        self.log = log
        self.process = self.launch()
        self.thread = threading.Thread(target=self.publish, daemon=True)
        self.thread.start()

    def launch(self) -> subprocess.Popen[bytes]:
        self.log.write_text("")
        process = spawn(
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
            self.log,
        )
        # SIGHUP would end the server before that.
        until("dnsmasq has read its records", lambda: f"read {self.hosts}" in self.log.read_text())
        return process

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        """Keeps the present records during a block, as a cache does."""
        self.is_frozen = True
        yield
        self.is_frozen = False

    @contextlib.contextmanager
    def refusing(self) -> Iterator[None]:
        """Closes the port during a block, so that lookups fail at once."""
        timeline.info("DNS refuses queries")
        with self.frozen():
            self.process.kill()
            self.process.wait()
            yield
            self.process = self.launch()

    @contextlib.contextmanager
    def dropping(self) -> Iterator[None]:
        """Responds to no query during a block, so that lookups hang."""
        timeline.info("DNS drops queries")
        with self.frozen(), paused(self.process):
            yield

    def add(self, names: tuple[str, ...], addresses: list[str]) -> Record:
        record = Record(names, addresses, time.monotonic() + self.random.uniform(*LATE_SECONDS))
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
        while not self.closed.wait(POLL_SECONDS):
            now = time.monotonic()
            with self.lock:
                self.records = [it for it in self.records if now < it.end]
                # A new record of a pod replaces its stale one.
                due = {it.names: it.addresses for it in self.records if it.start <= now}
            if self.is_frozen or due == self.published:
                continue
            lines = [f"{it} {' '.join(names)}\n" for names in due for it in due[names]]
            draft = self.hosts.with_suffix(".new")
            draft.write_text("".join(lines))
            draft.replace(self.hosts)
            self.process.send_signal(signal.SIGHUP)
            listed = [f"{names[0].split('.')[0]}={due[names][0]}" for names in sorted(due)]
            timeline.info("DNS: %s", " ".join(listed))
            self.published = due
