"""The chapter "Moving from etcd": Patroni moves from etcd to Quorate and back, and PostgreSQL keeps running."""

import contextlib
import json
import os
import shutil
from collections.abc import Iterator

from patroni_server import USER, Server
from site_under_test import fetch, free_port, new_site, output, until

QUORATE = os.environ["QUORATE"]

with new_site() as site, contextlib.ExitStack() as cleanup:
    if USER:
        shutil.chown(site.folder, USER)
    client, second_client = (f"http://{address}" for address in site.clients[:2])
    site.clients = site.clients[:1]
    peer, second_peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))

    def flags(name: str, client_url: str, peer_url: str) -> list[str]:
        return [
            f"--name={name}",
            f"--listen-client-urls={client_url}",
            f"--advertise-client-urls={client_url}",
            f"--listen-peer-urls={peer_url}",
            f"--initial-advertise-peer-urls={peer_url}",
        ]

    def start_store(name: str, *program: str) -> None:
        site.start(name, *program, f"--data-dir={name}", f"--initial-cluster=a={peer}", *flags("a", client, peer))
        until(f"{name} serves", lambda: fetch(f"{client}/health"))

    def as_root(*words: str) -> str:
        return site.etcdctl("--user=root:root", *words)

    def created() -> int:
        found = json.loads(as_root("get", "/service/etcd3/initialize", "-w", "json"))
        return found["kvs"][0]["create_revision"]

    def patronictl(*words: str) -> str:
        config = str(site.folder / f"{servers[0].name}.yml")
        return until(f"patronictl {words} succeeds", lambda: output("patronictl", "-c", config, *words))

    @contextlib.contextmanager
    def without_patroni() -> Iterator[None]:
        started = [server.sql("select pg_postmaster_start_time()") for server in servers]
        patronictl("pause", "--wait")
        for server in servers:
            site.processes[server.name].terminate()
            site.processes[server.name].wait()
        yield
        for server in servers:
            site.start(server.name, *site.processes[server.name].args, user=USER)
        servers[0].await_role("primary")
        servers[1].await_role("replica")
        patronictl("resume", "--wait")
        assert [server.sql("select pg_postmaster_start_time()") for server in servers] == started

    start_store("etcd", "etcd")
    site.enable_users("/service/")
    servers: list[Server] = []
    for name, role in ("a", "primary"), ("b", "replica"):
        servers.append(Server(site, "etcd3", name))
        cleanup.callback(servers[-1].crash)
        servers[-1].await_role(role)
    servers[0].sql("create table orders as select 1 as id")
    revision = created()

    follow = [QUORATE, "import", "--follow", client, "quorate", "--name=a", f"--member=a={peer}", "--user=root:root"]
    site.start("import", *follow)
    until("the copy is ready", lambda: "ready" in site.log("import"))
    with without_patroni():
        site.kill("import")
        assert "switched" in output(*follow, "--switch", cwd=site.folder)
        site.kill("etcd")
        start_store("quorate", QUORATE, "member")
    assert created() == revision
    servers[0].sql("insert into orders values (2)")

    as_root("member", "add", "b", f"--peer-urls={second_peer}")
    joining = ["--initial-cluster-state=existing", f"--initial-cluster=a={peer},b={second_peer}"]
    site.start("second", QUORATE, "member", *joining, *flags("b", second_client, second_peer))
    until("the second member serves", lambda: fetch(f"{second_client}/readyz"))

    with without_patroni():
        output(QUORATE, "export", second_client, "back.db", "--user=root:root", cwd=site.folder)
        site.kill("quorate")
        site.kill("second")
        cluster = ["--name=a", f"--initial-cluster=a={peer}", f"--initial-advertise-peer-urls={peer}"]
        output("etcdctl", "snapshot", "restore", "back.db", "--data-dir=back", *cluster, cwd=site.folder)
        start_store("back", "etcd")
    assert created() == revision
    until("the replica has both rows", lambda: servers[1].sql("select sum(id) from orders") == "3")
