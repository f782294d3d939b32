"""A PostgreSQL server under Patroni."""

import contextlib
import glob
import json
import os
import signal

from site_under_test import Site, fetch, free_port, output, until

PROGRAMS = max(glob.glob("/usr/lib/postgresql/*/bin"))
# PostgreSQL refuses to run as root.
USER = "postgres" if os.geteuid() == 0 else None


class Server:
    def __init__(self, site: Site, api: str, name: str) -> None:
        self.site = site
        self.name = f"{api}_{name}"
        self.port = free_port()
        self.rest = f"127.0.0.1:{free_port()}"
        config = {
            "scope": api,
            "name": self.name,
            # This version would list the members of the v3 API before it logs in.
            api: {"hosts": site.clients, "username": "app", "password": "app", "use_proxies": api == "etcd3"},
            "restapi": {"listen": self.rest, "connect_address": self.rest},
            "watchdog": {"mode": "off"},
            "bootstrap": {"dcs": {"ttl": 20, "loop_wait": 2, "retry_timeout": 9}, "initdb": [{"locale": "C"}]},
            "postgresql": {
                "listen": f"127.0.0.1:{self.port}",
                "connect_address": f"127.0.0.1:{self.port}",
                "data_dir": str(site.folder / self.name),
                "bin_dir": PROGRAMS,
                "pgpass": str(site.folder / f"{self.name}.pgpass"),
                "basebackup": {"checkpoint": "fast"},
                "parameters": {"unix_socket_directories": str(site.folder), "fsync": "off"},
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replica"}},
            },
        }
        site.start(self.name, "/usr/bin/patroni", site.write(f"{self.name}.yml", json.dumps(config)), user=USER)

    def await_role(self, role: str) -> None:
        until(f"{self.name} is {role}", lambda: fetch(f"http://{self.rest}/{role}"))

    def sql(self, statement: str) -> str:
        command = [f"{PROGRAMS}/psql", "-h127.0.0.1", f"-p{self.port}", "-Upostgres", "-Atc", statement]
        return until(f"{self.name} runs {statement}", lambda: output(*command))

    def crash(self) -> None:
        self.site.kill(self.name)
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            os.kill(int((self.site.folder / self.name / "postmaster.pid").read_text().split()[0]), signal.SIGQUIT)
