"""The processes and files of one test: three members, and the product that uses them."""

import contextlib
import http.client
import os
import random
import signal
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

# Longer than any step takes on a busy machine.
PATIENCE_SECONDS = 180
# Below the ports that the system gives to outgoing connections.
PORTS = iter(random.sample(range(10_000, 30_000), 1_000))


def free_port() -> int:
    for port in PORTS:
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    raise OSError("no free port")


def until(what: str, attempt: Callable[[], Any]) -> Any:
    """Repeats an attempt until it succeeds with a true value, and returns that."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    last = None
    while time.monotonic() < deadline:
        try:
            if last := attempt():
                return last
        except (OSError, http.client.HTTPException) as error:
            last = error
        time.sleep(0.2)
    raise TimeoutError(f"waited in vain until {what}: {last}")


def fetch(url: str) -> str:
    with urllib.request.urlopen(url, timeout=30) as response:
        return response.read().decode()


def output(*command: str, **options: Any) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS, **options)
    if done.returncode != 0:
        raise OSError(f"{command}: {done.stdout}{done.stderr}")
    return done.stdout.strip()


class Site:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.clients = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        self.monitors = [f"127.0.0.1:{free_port()}" for _ in range(3)]

    def write(self, name: str, text: str) -> str:
        (self.folder / name).write_text(text)
        return str(self.folder / name)

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text(errors="replace")

    def start(self, name: str, *command: str, user: str | None = None) -> None:
        with open(self.folder / f"{name}.log", "ab") as log:
            self.processes[name] = subprocess.Popen(command, stdout=log, stderr=log, cwd=self.folder, user=user)

    def kill(self, name: str) -> None:
        self.processes[name].kill()
        self.processes[name].wait()

    def start_members(self, *flags: str, scheme: str = "http") -> None:
        peers = [f"{scheme}://127.0.0.1:{free_port()}" for _ in range(3)]
        for index in range(3):
            self.start(
                f"m{index}",
                os.environ["MEMBER"],
                f"--name=m{index}",
                f"--data-dir=m{index}",
                f"--listen-client-urls={scheme}://{self.clients[index]}",
                f"--advertise-client-urls={scheme}://{self.clients[index]}",
                f"--listen-metrics-urls=http://{self.monitors[index]}",
                f"--listen-peer-urls={peers[index]}",
                f"--initial-advertise-peer-urls={peers[index]}",
                "--initial-cluster=" + ",".join(f"m{it}={url}" for it, url in enumerate(peers)),
                *flags,
            )
        self.await_members()

    def await_members(self) -> None:
        for monitor in self.monitors:
            until("all members are ready", lambda: fetch(f"http://{monitor}/readyz") and fetch(f"http://{monitor}/livez"))

    @contextlib.contextmanager
    def without_member(self, index: int) -> Iterator[None]:
        name = f"m{index}"
        self.kill(name)
        yield
        self.start(name, *self.processes[name].args)
        self.await_members()

    def enable_users(self, prefix: str) -> None:
        """Requires a login for the v3 API. The user `app`, with the password `app`, has only `prefix`."""
        for name in "root", "app":
            self.etcdctl("user", "add", f"{name}:{name}")
            self.etcdctl("role", "add", name)
            self.etcdctl("user", "grant-role", name, name)
        self.etcdctl("role", "grant-permission", "app", "readwrite", prefix, "--prefix")
        self.etcdctl("auth", "enable")

    def etcdctl(self, *words: str) -> str:
        endpoints = ",".join(self.clients)
        return until(f"etcdctl {words} succeeds", lambda: output("etcdctl", f"--endpoints={endpoints}", *words))


@contextlib.contextmanager
def new_site() -> Iterator[Site]:
    """Stops all processes at the end, and shows their logs after a failure."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        site = Site(Path(folder))
        try:
            yield site
        except BaseException:
            for name in site.processes:
                print(f"-- {name} said:", *site.log(name).splitlines()[-15:], sep="\n")
            raise
        finally:
            for name in site.processes:
                site.kill(name)
