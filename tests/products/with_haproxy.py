"""HAProxy balances clients over the members, by TCP and by HTTP/2, with health checks."""

from site_under_test import free_port, new_site, output, until

with new_site() as site:
    site.start_members()
    config = "defaults\n timeout connect 5s\n timeout client 5m\n timeout server 5m\n option httpchk GET /health\n"
    fronts = {"tcp": f"127.0.0.1:{free_port()}", "http": f"127.0.0.1:{free_port()}"}
    for mode, front in fronts.items():
        protocol = "proto h2" if mode == "http" else ""
        config += f"listen {mode}\n mode {mode}\n bind {front} {protocol}\n"
        for index, client in enumerate(site.clients):
            config += f" server m{index} {client} {protocol} check inter 500 fall 1 rise 1\n"
    site.start("haproxy", "haproxy", "-db", "-n", "200", "-f", site.write("haproxy.cfg", config))

    def through(mode: str, *words: str) -> str:
        return until(f"{words} passes {mode}", lambda: output("etcdctl", f"--endpoints={fronts[mode]}", *words))

    def check(value: str) -> None:
        for mode, front in fronts.items():
            through(mode, "put", mode, value)
            assert through(mode, "get", mode, "--print-value-only") == value
            assert through(mode, "lock", value + mode, "echo", "locked") == "locked"
            site.start(mode, "etcdctl", f"--endpoints={front}", "watch", "--rev=1", mode)
            until("the watch has the value", lambda: value in site.log(mode))
            site.kill(mode)

    check("with-all")
    with site.without_member(0):
        until("HAProxy notices", lambda: all(f"{mode}/m0 is DOWN" in site.log("haproxy") for mode in fronts))
        check("with-two")
