"""Users with passwords, certificates and JSON Web Tokens, through etcdctl and three libraries.

Usage: users_scenario.py MEMBER GO RUST
"""

import contextlib
import json
import os
import socket
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import etcd3
import grpc
from common import raised, until

MEMBER, GO, RUST = map(os.path.realpath, sys.argv[1:])
ROOT = "--user=root:root-password"
APP = "--user=app:app-password"


def run(*command: str) -> str:
    return subprocess.run(command, text=True, input="new-password\n", stdout=subprocess.PIPE, stderr=subprocess.STDOUT).stdout


def etcdctl(url: str, words: str, expected: str) -> None:
    said = run("etcdctl", f"--endpoints={url}", "--dial-timeout=60s", "--command-timeout=60s", *words.split(" "))
    assert expected in said, (words, said)


def enable(url: str) -> None:
    for name in "root", "app":
        etcdctl(url, f"user add {name}:{name}-password", "created")
        etcdctl(url, f"role add {name}", "created")
        etcdctl(url, f"user grant-role {name} {name}", "granted")
    etcdctl(url, "role grant-permission app readwrite app/ --prefix", "updated")
    etcdctl(url, "auth enable", "Enabled")


def commands(url: str) -> None:
    for words, expected in [
        ("get app/k", "user name is empty"),
        ("--user=app:wrong-password get app/k", "invalid user ID or password"),
        ("--user=misplaced-password:app get app/k", "invalid user ID or password"),
        (f"{APP} lock app/lock echo held", "held"),
        (f"{APP} endpoint health", "is healthy"),
        (f"{APP} watch secret", "permission denied"),
        (f"{APP} user get app --detail", "[app/, app0) (prefix app/)"),
        (f"{APP} user list", "permission denied"),
        (f"{ROOT} user add machine --no-password", "created"),
        (f"{ROOT} user add reader --new-user-password=old-password", "created"),
        (f"{ROOT} role add all", "created"),
        (f"{ROOT} role grant-permission all read  --from-key", "updated"),
        (f"{ROOT} role grant-permission all write a c", "updated"),
        (f"{ROOT} user grant-role reader all", "granted"),
        ("--user=reader:old-password put b value", "OK"),
        ("--user=reader:old-password get  --prefix", "value"),
        (f"{ROOT} role revoke-permission all a c", "revoked"),
        ("--user=reader:old-password del b", "permission denied"),
        (f"{ROOT} user passwd reader --interactive=false", "updated"),
        ("--user=reader:old-password get b", "invalid user ID or password"),
        (f"{ROOT} user revoke-role reader all", "revoked"),
        (f"{ROOT} user delete reader", "deleted"),
        (f"{ROOT} role delete all", "deleted"),
        (f"{ROOT} role list", "app\nroot\n"),
        (f"{ROOT} user delete root", "invalid auth management"),
        (f"{ROOT} snapshot save backup", "Snapshot saved"),
    ]:
        etcdctl(url, words, expected)


def python(url: str, **login: str) -> None:
    host, port = url.removeprefix("https://").split(":")
    client = etcd3.client(host, int(port), **login)
    # This client sends a token with a watch only over TLS.
    events, cancel = client.watch_prefix("app/")
    client.put("app/python", "v", lease=client.lease(60))
    assert next(events).value == b"v"
    cancel()
    assert raised(grpc.RpcError, client.get, "secret").code() == grpc.StatusCode.PERMISSION_DENIED
    client.close()


def libraries(endpoints: str, way: str) -> None:
    for program in RUST, GO:
        subprocess.run([program, "users", way], env=dict(os.environ, ENDPOINTS=endpoints), check=True)


@contextlib.contextmanager
def server(program: str, *flags: str) -> Iterator[tuple[str, str]]:
    """Runs a cluster of one with the users of `enable`; returns its plain and its encrypted URL."""
    with contextlib.ExitStack() as held:
        ports = [held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(3)]
    plain, secure, peer = (f"{scheme}://127.0.0.1:{port}" for scheme, port in zip(["http", "https", "http"], ports))
    command = [program, f"--data-dir={tempfile.mkdtemp(dir='.')}", f"--initial-cluster=default={peer}", "--bcrypt-cost=4"]
    command += [f"--listen-client-urls={plain},{secure}", f"--advertise-client-urls={plain}"]
    command += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
    with open("log", "a") as log:
        process = subprocess.Popen([*command, "--cert-file=app.pem", "--key-file=app.key", *flags], stdout=log, stderr=log)
    try:
        until(lambda: "true" in run("curl", "--silent", f"{plain}/health"))
        enable(plain)
        yield plain, secure
    finally:
        process.kill()
        process.wait()


def post(url: str, fields: dict[str, str], **headers: str) -> dict[str, str]:
    with urllib.request.urlopen(urllib.request.Request(url, json.dumps(fields).encode(), headers)) as answer:
        return json.load(answer)


def token(url: str) -> str:
    return post(f"{url}/v3/auth/authenticate", {"name": "root", "password": "root-password"})["token"]


def certificates() -> None:
    with server(MEMBER, "--client-cert-auth", "--trusted-ca-file=ca.pem", "--log-level=debug") as (plain, secure):
        commands(plain)
        files = ["--cacert", "ca.pem", "--cert", "app.pem", "--key", "app.key"]
        etcdctl(secure, f"{' '.join(files)} put app/k v", "OK")
        etcdctl(secure, f"{' '.join(files)} put secret v", "permission denied")
        etcdctl(secure, f"{' '.join(files)} {ROOT} put secret v", "OK")
        assert "user name is empty" in run("curl", *files, "--data", "{}", f"{secure}/v3/lease/grant")
        python(secure, ca_cert="ca.pem", cert_cert="app.pem", cert_key="app.key")
        libraries(secure, "certificate")
        # CVE-2021-28235: neither the log, nor a page, nor the data have a secret.
        issued = token(plain)
        post(f"{plain}/v3/kv/put", {"key": "aw=="}, Authorization=issued)
        Path("metrics").write_text(run("curl", f"{plain}/metrics"))
        log = Path("log").read_text()
        assert "request denied" in log and "keys changed" in log and "$2" not in log, log
        assert run("grep", "-rlFs", "-e", "-password", "-e", issued, ".") == ""
        etcdctl(plain, f"{ROOT} auth disable", "Disabled")
        etcdctl(plain, "put secret v", "OK")


def signed_tokens() -> None:
    """A real etcd and a member accept each other's tokens."""
    run(*"openssl ecparam -name prime256v1 -genkey -noout -out ec.key".split())
    for keys in "RS512,priv-key=app.key,pub-key=app.pem", "ES256,priv-key=ec.key", "HS256,priv-key=ec.key":
        flag = f"--auth-token=jwt,ttl=10m,sign-method={keys}"
        with server(MEMBER, flag) as (ours, _), server("etcd", flag) as (theirs, _):
            for issuer, other in (ours, theirs), (theirs, ours):
                post(f"{other}/v3/kv/put", {"key": "aw=="}, Authorization=token(issuer))


with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
    NEW = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN={0} -keyout {0}.key -out {0}.pem"
    SIGNED = " -CA ca.pem -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    run(*NEW.format("ca").split())
    run(*(NEW.format("app") + SIGNED).split())
    enable(os.environ["ENDPOINTS"])
    libraries(os.environ["ENDPOINTS"], "password")
    with server(MEMBER) as (_, secure):
        python(secure, ca_cert="ca.pem", user="app", password="app-password")
    certificates()
    signed_tokens()
