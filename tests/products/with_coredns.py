"""CoreDNS serves names from the store. Its version 1.8.4 has etcd's Go client 3.5.0."""

import json

from site_under_test import free_port, new_site, output, until

with new_site() as site:
    site.start_members()
    site.enable_users("/skydns/")
    port = free_port()
    endpoints = " ".join(f"http://{client}" for client in site.clients)
    store = f"endpoint {endpoints}\n credentials app app"
    corefile = f"example.test:{port} {{\n bind 127.0.0.1\n errors\n etcd {{\n {store}\n }}\n}}\n"
    site.start("coredns", "coredns", "-conf", site.write("Corefile", corefile))

    def resolve(times: int = 1) -> list[str]:
        return output("dig", "+short", "+time=10", "@127.0.0.1", f"-p{port}", *["a.example.test"] * times).split()

    def publish(address: str) -> None:
        site.etcdctl("--user=app:app", "put", "/skydns/test/example/a", json.dumps({"host": address}))
        until(f"the name has the address {address}", lambda: resolve() == [address])

    publish("127.0.0.9")
    # Enough calls that the client sends its invalid `:authority` again on each connection.
    assert resolve(600) == ["127.0.0.9"] * 600
    for index in range(3):
        with site.without_member(index):
            publish(f"127.0.1.{index}")
    site.etcdctl("--user=app:app", "del", "/skydns/test/example/a")
    assert resolve() == []
