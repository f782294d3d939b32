"""Patroni runs two PostgreSQL servers and fails over, through the v2 API and through the v3 API."""

import contextlib
import shutil

from patroni_server import USER, Server
from site_under_test import new_site, output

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
