"""The pods: processes in namespaces of their own, with one configuration."""

import itertools
import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

from balancer import Backend, Balancer
from common import Failure, request, spawn, timeline, until
from network import BRIDGE, SUBNET, DnsServer, Record
from template import Template

VOTER_COUNT = 3
# The file that makes a replica continue alone, and give up the data of the others.
CONTINUE = "CONTINUE"
FIRST_PODS = range(VOTER_COUNT)
DIVERGED = "a quorum was set back"
# Numbers the addresses and links of all services. The bridge has the first address.
START_NUMBERS = itertools.count(2)
ENTER_POD = Path(__file__).with_name("enter_pod.sh")


@dataclass
class Pod:
    name: str
    address: str
    # Its link at the bridge.
    link: str
    log: Path
    process: subprocess.Popen[bytes]
    record: Record
    backend: Backend
    is_stopping: bool = False


class Pods:
    """The running pods by their ordinals. Only the main thread uses them."""

    def __init__(self, folder: Path, logs: Path, template: Template, dns: DnsServer) -> None:
        self.template = template
        self.folder = folder
        self.logs = logs
        self.dns = dns
        self.balancer = Balancer(template.probe_seconds, template.probe_port, template.probe_path)
        self.running: dict[int, Pod] = {}
        # What the readiness of no pod may contain.
        self.forbidden = {DIVERGED}
        # The error with which a pod may end. It is started again then.
        self.restarts_after: str | None = None
        # Every wait calls it, so that a failure ends the test while its cause is in the tails.
        self.check: Callable[[], None] = lambda: None

    def start(self, ordinal: int, address: str | None = None) -> None:
        """Starts a pod, by default at an address that no pod has had, and does not wait for it."""
        number = next(START_NUMBERS)
        name = self.name_of(ordinal)
        label = f"{name}.{self.folder.name}"
        address = address or str(SUBNET[number])
        link = f"pod{number}"
        command = ["unshare", "--net", "--uts", "--mount", "sh", str(ENTER_POD)]
        command += [name, f"{address}/{SUBNET.prefixlen}", link, BRIDGE]
        for file, text in self.template.files(name, address).items():
            path = self.folder / f"{name}.{file}"
            path.write_text(text)
            command.append(str(path))
        command.append(os.environ[self.template.program_variable])
        log = self.logs / f"{label}.log"
        with log.open("a") as output:
            print(f"-- start at {address}", file=output)
        timeline.info("start %s at %s", label, address)
        self.volume(ordinal).mkdir(exist_ok=True)
        process = spawn(command, log, self.template.environment(name, self.volume(ordinal)))
        record = self.dns.add(self.template.names(name), self.template.addresses(address))
        backend = self.balancer.add(label, address)
        self.running[ordinal] = Pod(label, address, link, log, process, record, backend)

    def start_all(self, ordinals: Iterable[int]) -> None:
        for ordinal in ordinals:
            self.start(ordinal)

    def stop(self, *ordinals: int) -> None:
        """Takes pods out of the balancer, sends SIGTERM to all, and waits until they have ended."""
        pods = [self.running[ordinal] for ordinal in ordinals]
        for pod in pods:
            self.balancer.drain(pod.backend)
        for pod in pods:
            timeline.info("SIGTERM to %s", pod.name)
            pod.is_stopping = True
            pod.process.terminate()

        def have_ended() -> bool:
            for ordinal in self.running.keys() & ordinals:
                if self.running[ordinal].process.poll() is not None:
                    self.release(ordinal)
            return self.running.keys().isdisjoint(ordinals)

        self.until(f"the pods {ordinals} have ended", have_ended)
        for pod in pods:
            if pod.process.returncode != 0:
                raise Failure(f"{pod.name} ended with {pod.process.returncode} after SIGTERM")

    def kill(self, ordinal: int) -> None:
        pod = self.running[ordinal]
        timeline.info("SIGKILL to %s", pod.name)
        pod.process.kill()
        pod.process.wait()
        self.balancer.remove(pod.backend)
        self.release(ordinal)

    def wipe(self, ordinal: int) -> None:
        timeline.info("wipe the volume of shop-%d", ordinal)
        shutil.rmtree(self.volume(ordinal))

    def await_ready(self, *ordinals: int) -> None:
        backends = [self.running[ordinal].backend for ordinal in ordinals]
        self.until(f"the pods {ordinals} are ready", lambda: all(it.is_ready for it in backends))

    def await_saying(self, ordinal: int, words: str) -> None:
        pod = self.running[ordinal]
        self.until(f"{pod.name} says {words!r}", lambda: words in pod.backend.readiness)

    def having(self, role: str) -> list[int]:
        pods = sorted(self.running.items())
        return [ordinal for ordinal, pod in pods if pod.backend.readiness == f"ready: {role}"]

    def find(self, role: str) -> int:
        """Waits for a pod that is a voter, a stand-by, a client or the leader."""
        found: list[int] = []

        def is_found() -> bool:
            is_leader = role == "leader"
            found[:] = filter(self.leads, self.having("voter")) if is_leader else self.having(role)
            return bool(found)

        self.until(f"there is a {role}", is_found)
        return found[-1]

    def leads(self, ordinal: int) -> bool:
        lines = self.metric_lines(ordinal)
        return any(it.startswith("etcd_server_is_leader") and it.endswith(" 1") for it in lines)

    def metric_lines(self, ordinal: int) -> list[str]:
        address, port = self.running[ordinal].address, self.template.probe_port
        return request(address, "GET", "/metrics", port=port).text().splitlines()

    def metric(self, ordinal: int, name: str) -> int:
        pod = self.running[ordinal]
        for line in self.metric_lines(ordinal):
            if line.startswith((f"{name} ", f"{name}{{")):
                return int(line.split()[-1])
        raise Failure(f"{pod.name} has no metric {name}, and says: {pod.backend.readiness}")

    def watch(self, seconds: float) -> None:
        """Lets a fault last, with the checks of every wait."""
        end = time.monotonic() + seconds
        self.until(f"{seconds} s have passed", lambda: time.monotonic() >= end)

    def await_roles(self) -> None:
        """Waits until all pods are ready, and exactly three of them vote."""

        def have_roles() -> bool:
            pods = self.running.values()
            if not all(pod.backend.is_ready for pod in pods):
                return False
            responses = [request(pod.address, "GET", "/ready") for pod in pods]
            voter_count = sum(it.text() == "ready: voter" for it in responses)
            return voter_count == VOTER_COUNT and all(it.status == 200 for it in responses)

        self.until(f"all pods are ready, and {VOTER_COUNT} vote", have_roles)

    def until(self, what: str, condition: Callable[[], bool]) -> None:
        """Waits for a condition. Fails if a pod ends or says forbidden words, or `check` does."""

        def holds() -> bool:
            for ordinal, pod in list(self.running.items()):
                if not pod.is_stopping and pod.process.poll() is not None:
                    error = pod.log.read_text().splitlines()[-1]
                    if self.restarts_after is None or self.restarts_after not in error:
                        raise Failure(f"{pod.name} ended with {pod.process.returncode}: {error}")
                    self.kill(ordinal)
                    self.start(ordinal)
                readiness = pod.backend.readiness
                if any(words in readiness for words in self.forbidden):
                    raise Failure(f"{pod.name} says: {readiness}")
            self.check()
            return condition()

        until(what, holds)

    def close(self) -> None:
        for pod in self.running.values():
            pod.backend.removed.set()
            pod.process.kill()
            pod.process.wait()
        for ordinal in list(self.running):
            self.release(ordinal)

    def release(self, ordinal: int) -> None:
        pod = self.running.pop(ordinal)
        timeline.info("%s has ended with %d", pod.name, pod.process.returncode)
        self.dns.remove(pod.record)
        # Sockets that are still closing keep the namespace and its link; else both are gone.
        subprocess.run(["ip", "link", "delete", pod.link], capture_output=True, check=False)

    def name_of(self, ordinal: int) -> str:
        return f"shop-{ordinal}"

    def volume(self, ordinal: int) -> Path:
        return self.folder / f"volume-{ordinal}"
