"""The configuration that a service gives to each pod at its start."""

import ipaddress
import os
import secrets
from dataclasses import dataclass, field
from pathlib import Path
from typing import ClassVar

from common import HTTP_PORT, METRICS_PORT
from network import BRIDGE_ADDRESS

PEER_PORT = 2380
SOURCES = {
    "stateful-set": ("QUORATE_REPLICAS_STATEFUL_SET", f"{{}}:{PEER_PORT}"),
    "dns": ("QUORATE_REPLICAS_DNS", f"{{}}:{PEER_PORT}"),
    "one-port": ("QUORATE_REPLICAS_DNS", f"http://{{}}:{HTTP_PORT}/quorate"),
}
# All services share it, so it does not keep them apart.
SECRET = secrets.token_hex(32)
# Gives a queue without room to packets that have the preface of remote clients after the 52 bytes
# of IP and TCP. Reports use the same port with another preface.
BLOCK_CLIENT_CONNECTIONS = [
    "tc qdisc add dev eth0 root handle 1: htb",
    "tc class add dev eth0 parent 1: classid 1:1 htb rate 1mbit",
    "tc qdisc add dev eth0 parent 1:1 pfifo limit 0",
    "tc filter add dev eth0 parent 1: protocol ip u32"
    f" match u32 0x{b'QRTC'.hex()} 0xffffffff at 52"
    f" match u32 0x{b'LNT'.hex()}00 0xffffff00 at 56 flowid 1:1",
]


@dataclass
class Template:
    # The environment variable that names the program.
    program_variable: ClassVar[str] = "SHOP"
    probe_path: ClassVar[str] = "/ready"
    # Only this port says what a replica waits for.
    probe_port: ClassVar[int] = METRICS_PORT

    source: str = "stateful-set"
    # A fixed list of addresses, which replaces the source.
    listed: str | None = None
    service: str = "shop-peers"
    namespace: str = "default"
    # Further headless services that list the pods.
    aliases: tuple[str, ...] = ()
    first_ordinal: int = 0
    variables: dict[str, str] = field(default_factory=dict)
    probe_seconds: float = 0.05
    is_dual_stack: bool = False
    # Whether the hosts file maps the pod's name to 127.0.1.1, as on Debian.
    has_loopback_name: bool = False
    has_nonlocal_bind: bool = False
    # The limit of the traffic to a pod, as `tc` takes it.
    inbound_rate: str | None = None
    blocks_client_connections: bool = False

    def full_name(self, name: str) -> str:
        return f"{name}.{self.namespace}.svc.cluster.local"

    def names(self, pod: str) -> tuple[str, ...]:
        return tuple(map(self.full_name, [f"{pod}.{self.service}", self.service, *self.aliases]))

    def addresses(self, address: str) -> list[str]:
        return [address, f"fd77::{address.replace('.', ':')}"] if self.is_dual_stack else [address]

    def files(self, pod: str, address: str) -> dict[str, str]:
        """Returns the files for `enter_pod.sh`, in the order of its arguments."""
        own = ["127.0.1.1"] if self.has_loopback_name else self.addresses(address)
        hosts = [f"{it} {self.names(pod)[0]} {pod}" for it in own]
        # An address that is used again keeps its hardware address, so it is reached at once.
        setup = [f"ip link set eth0 address 02:00:{ipaddress.ip_address(address).packed.hex(':')}"]
        setup += [f"ip address add {it}/64 dev eth0 nodad" for it in self.addresses(address)[1:]]
        if self.has_nonlocal_bind:
            setup.append("echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind")
        if self.inbound_rate:
            limit = f"root tbf rate {self.inbound_rate} burst 32k latency 50ms"
            setup.append(f'nsenter --net="/proc/$PPID/ns/net" tc qdisc add dev "$link" {limit}')
        if self.blocks_client_connections:
            setup += BLOCK_CLIENT_CONNECTIONS
        files = {
            "hosts": ["127.0.0.1 localhost", *hosts],
            # As Kubernetes writes it.
            "resolv.conf": [
                f"nameserver {BRIDGE_ADDRESS}",
                f"search {self.namespace}.svc.cluster.local svc.cluster.local cluster.local",
                "options ndots:5",
            ],
            "nsswitch.conf": ["hosts: files dns"],
            "setup": setup,
        }
        return {name: "\n".join(lines) + "\n" for name, lines in files.items()}

    def environment(self, pod: str, volume: Path) -> dict[str, str]:
        name, form = SOURCES[self.source]
        if self.listed:
            name, form = "QUORATE_REPLICAS_LIST", self.listed
        return {
            "PATH": os.environ["PATH"],
            "NO_COLOR": "1",
            "RUST_BACKTRACE": "1",
            name: form.format(self.service),
            "QUORATE_REPLICAS_FIRST_ORDINAL": str(self.first_ordinal),
            "QUORATE_SECRET": SECRET,
            "SHOP_REPORT_CRON": "*/2 * * * * *",
            "SHOP_HTTP": f"0.0.0.0:{HTTP_PORT}",
            "QUORATE_DATA": str(volume),
        } | self.variables
