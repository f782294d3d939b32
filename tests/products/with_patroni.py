"""Patroni runs two PostgreSQL servers and fails over, through the v2 API and through the v3 API."""

import contextlib
import glob
import json
import os
import shutil
import signal

from site_under_test import Site, fetch, free_port, new_site, output, until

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


with new_site() as site, contextlib.ExitStack() as cleanup:
    if USER:
        shutil.chown(site.folder, USER)
    site.start_members("--enable-v2")
    site.enable_users("/service/")
    for words in [
        "user add root:root",
        "user add app:app",
        "role add guest",
        "role add app",
        "role grant app --path /service/* --readwrite",
        "user grant app --roles app",
        "auth enable",
    ]:
        output("env", "ETCDCTL_API=2", "etcdctl", "--timeout=60s", f"--endpoints=http://{site.clients[0]}", *words.split())

    def start_servers(name: str, role: str) -> list[Server]:
        servers = [Server(site, api, name) for api in ("etcd", "etcd3")]
        for server in servers:
            cleanup.callback(server.crash)
        for server in servers:
            server.await_role(role)
        return servers

    primaries = start_servers("a", "primary")
    replicas = start_servers("b", "replica")
    with site.without_member(0):
        for primary, replica in zip(primaries, replicas):
            primary.sql("create table orders as select 1 as id")
            assert replica.sql("select id from orders") == "1"
            primary.crash()
        for replica in replicas:
            replica.await_role("primary")
            replica.sql("insert into orders values (2)")
            assert replica.sql("select sum(id) from orders") == "3"
