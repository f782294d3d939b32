"""The pods: processes in namespaces of their own, with one configuration."""

import os
import secrets
import shutil
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from balancer import Backend, Balancer
from common import HTTP_PORT, Failure, request, spawn, timeline, until
from network import BRIDGE, RESOLV_CONF, SERVICE, SERVICE_DOMAIN, SUBNET, DnsServer, Record

VOTER_COUNT = 3
SOURCES = {
    "stateful-set": f"stateful-set={SERVICE}:2380",
    "dns": f"dns={SERVICE}:2380",
    "one-port": f"dns=http://{SERVICE}:{HTTP_PORT}/quorate",
}
ENTER_POD = Path(__file__).with_name("enter_pod.sh")


@dataclass
class Pod:
    name: str
    address: str
    # Its link at the bridge.
    link: str
    process: subprocess.Popen[bytes]
    record: Record
    backend: Backend
    is_stopping: bool = False


class Pods:
    """The running pods by their ordinals. Only the main thread uses them."""

    def __init__(self, folder: Path, logs: Path, source: str, dns: DnsServer) -> None:
        self.folder = folder
        self.logs = logs
        self.dns = dns
        self.balancer = Balancer()
        self.running: dict[int, Pod] = {}
        self.start_count = 0
        # Every wait calls it, so that a failure ends the test while its cause is in the tails.
        self.check: Callable[[], None] = lambda: None
        self.environment = {
            "PATH": os.environ["PATH"],
            "NO_COLOR": "1",
            "RUST_BACKTRACE": "1",
            "SHOP_REPLICAS": SOURCES[source],
            "SHOP_SECRET": secrets.token_hex(32),
            "SHOP_REPORT_CRON": "*/2 * * * * *",
            "SHOP_HTTP": f"0.0.0.0:{HTTP_PORT}",
        }

    def start(self, ordinal: int) -> None:
        """Starts a pod at an address that no pod has had, and does not wait for it."""
        self.start_count += 1
        name = f"shop-{ordinal}"
        address = str(SUBNET[1 + self.start_count])
        link = f"pod{self.start_count}"
        files = {
            "hosts": f"127.0.0.1 localhost\n{address} {name}.{SERVICE_DOMAIN} {name}\n",
            "resolv.conf": RESOLV_CONF,
            "nsswitch.conf": "hosts: files dns\n",
        }
        command = ["unshare", "--net", "--uts", "--mount", "sh", str(ENTER_POD)]
        command += [name, f"{address}/{SUBNET.prefixlen}", link, BRIDGE]
        for file, text in files.items():
            path = self.folder / f"{name}.{file}"
            path.write_text(text)
            command.append(str(path))
        command.append(os.environ["SHOP"])
        log = self.logs / f"{name}.log"
        with log.open("a") as output:
            print(f"-- start at {address}", file=output)
        timeline.info("start %s at %s", name, address)
        self.volume(ordinal).mkdir(exist_ok=True)
        process = spawn(command, log, self.environment | {"SHOP_DATA": str(self.volume(ordinal))})
        record = self.dns.add(name, address)
        backend = self.balancer.add(name, address)
        self.running[ordinal] = Pod(name, address, link, process, record, backend)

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

    def await_ready(self, ordinal: int) -> None:
        pod = self.running[ordinal]
        self.until(f"{pod.name} is ready", lambda: pod.backend.is_ready)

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
        """Waits for a condition. Fails if a pod ends by itself, or if `check` fails."""

        def holds() -> bool:
            for pod in self.running.values():
                if not pod.is_stopping and pod.process.poll() is not None:
                    raise Failure(f"{pod.name} ended by itself with {pod.process.returncode}")
            self.check()
            return condition()

        until(what, holds)

    def close(self) -> None:
        for pod in self.running.values():
            pod.backend.removed.set()
            pod.process.kill()
            pod.process.wait()

    def release(self, ordinal: int) -> None:
        pod = self.running.pop(ordinal)
        timeline.info("%s has ended with %d", pod.name, pod.process.returncode)
        self.dns.remove(pod.record)
        # Sockets that are still closing keep the namespace and its link; else both are gone.
        subprocess.run(["ip", "link", "delete", pod.link], capture_output=True, check=False)

    def volume(self, ordinal: int) -> Path:
        return self.folder / f"volume-{ordinal}"
