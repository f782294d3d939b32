"""SeaweedFS as the S3 server of an archive, and the programs that read that archive."""

import contextlib
import json
import os
import secrets
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from common import TIMEOUT_SECONDS, Failure, Response, spawn, timeline, until
from network import BRIDGE_ADDRESS

S3_PORT = 8333
FILER_PORT = 8888
ENDPOINT = f"http://{BRIDGE_ADDRESS}:{S3_PORT}"
REGION = "us-east-1"
BUCKET = "archives"
PREFIX = "shop/"
ARCHIVE = f"s3://{BUCKET}/shop"
RIGHTS = ["List", "Read", "Write"]
# The actions that a replica needs, each with a request that needs it, too.
ACTIONS: dict[str, tuple[str, str, bytes | None]] = {
    "ListBucket": ("GET", "", None),
    "GetObject": ("GET", "probe", None),
    "PutObject": ("PUT", "probe", b"1"),
    "DeleteObject": ("DELETE", "absent", None),
}
# The filer lists only 100 objects by default.
LISTED_OBJECTS_MAX = 100_000
# The server has sockets with fixed names in /tmp, which two tests must not share. Its program is
# opened first, because the mount may hide it.
WITH_OWN_TMP = 'exec 3<"$0"; mount --bind "$1" /tmp; shift; cd /tmp; exec /proc/self/fd/3 "$@"'


class Bucket:
    """A server with the user `test`, which may do everything, and the users `shop` and `next`."""

    def __init__(self, folder: Path, log: Path) -> None:
        self.folder = folder
        (folder / "data").mkdir(parents=True)
        self.secret = secrets.token_hex(20)
        self.key = new_key()
        self.users = folder / "users.json"
        self.write_users()
        command = ["unshare", "--mount", "sh", "-ec", WITH_OWN_TMP, os.environ["WEED"], str(folder)]
        command += [
            "-logtostderr",
            "server",
            "-dir=/tmp/data",
            "-ip=127.0.0.1",
            "-master.telemetry=false",
            "-master.electionTimeout=1s",
            "-master.volumeSizeLimitMB=1000",
            "-volume.max=100",
            f"-filer.port={FILER_PORT}",
            "-s3",
            f"-s3.ip.bind={BRIDGE_ADDRESS}",
            f"-s3.port={S3_PORT}",
            "-s3.port.iceberg=0",
            f"-s3.config=/tmp/{self.users.name}",
        ]
        self.process = spawn(command, log, {"PATH": os.environ["PATH"], "HOME": "/tmp"})

    def create(self) -> None:
        """Waits for the server, and checks that it honours the condition of a create-only put."""

        def is_created() -> bool:
            if self.process.poll() is not None:
                raise Failure(f"the S3 server ended with {self.process.returncode}")
            return self.send("PUT", "", b"").status in (200, 409)

        until("the bucket exists", is_created)
        until("the bucket takes objects", lambda: self.send("PUT", "probe", b"1").status == 200)
        puts = [self.send("PUT", "once", b"1", header="If-None-Match: *") for _ in range(2)]
        if [it.status for it in puts] != [200, 412]:
            raise Failure(f"the S3 server responds to two create-only puts with {puts}")

    def credentials(self) -> dict[str, str]:
        """Returns every setting, so that no client looks for one elsewhere."""
        return {
            "AWS_ENDPOINT": ENDPOINT,
            "AWS_ACCESS_KEY_ID": "shop",
            "AWS_SECRET_ACCESS_KEY": self.secret,
            "AWS_REGION": REGION,
            "AWS_ALLOW_HTTP": "true",
        }

    def variables(self) -> dict[str, str]:
        return self.credentials() | {"QUORATE_ARCHIVE_URL": ARCHIVE, "QUORATE_ARCHIVE_KEY": self.key}

    @contextlib.contextmanager
    def denying(self, action: str, user: str = "shop") -> Iterator[None]:
        """Denies a user an action of S3 during a block."""
        timeline.info("the bucket denies %s to %s", action, user)
        resources = [f"arn:aws:s3:::{BUCKET}", f"arn:aws:s3:::{BUCKET}/*"]
        principal = f"arn:aws:iam::*:user/{user}"
        rule = dict(Effect="Deny", Principal=principal, Action=f"s3:{action}", Resource=resources)
        policy = {"Version": "2012-10-17", "Statement": [rule]}
        self.require("PUT", "?policy=", json.dumps(policy).encode())
        until(f"{action} is denied", lambda: self.send(*ACTIONS[action], user=user).status == 403)
        yield
        timeline.info("the bucket allows %s", action)
        self.require("DELETE", "?policy=")

    def objects(self) -> dict[str, str]:
        """Returns when each object but the probes was written. No policy applies to this."""
        url = f"http://127.0.0.1:{FILER_PORT}/buckets/{BUCKET}/{PREFIX}?limit={LISTED_OBJECTS_MAX}"
        listing = output_of(["curl", "-q", "-fsS", "-H", "Accept: application/json", url])
        entries = json.loads(listing)["Entries"] or []
        times = {Path(it["FullPath"]).name: it["Mtime"] for it in entries}
        return {name: time for name, time in times.items() if not name.endswith(".probe")}

    def read(self, name: str) -> bytes:
        return self.require("GET", PREFIX + name)

    def write(self, name: str, content: bytes) -> None:
        self.require("PUT", PREFIX + name, content)

    def quorate(self, *arguments: str) -> list[Any]:
        """Runs the program `quorate`, and returns its records."""
        variables = self.credentials() | {"QUORATE_ARCHIVE_KEY": self.key}
        output = output_of([os.environ["QUORATE"], "--json", *arguments], variables=variables)
        return [json.loads(line) for line in output.splitlines()]

    def backups(self) -> list[str]:
        return [it["name"] for it in self.quorate("archive", "list", ARCHIVE)[:-1]]

    def summary(self) -> Any:
        return self.quorate("archive", "list", ARCHIVE)[-1]

    def ended_chain(self) -> list[str]:
        """Returns the segments of the last generation. Fails unless the last one is final."""
        summary = self.summary()
        names = sorted(self.objects())
        if not summary["has_final"] or any(".final.backup" in it for it in names):
            raise Failure(f"the archive does not end with a final segment: {names}")
        prefix = f"{summary['last_generation']:010}-"
        return [it for it in names if it.startswith(prefix) and it.endswith(".segment")]

    def write_users(self) -> None:
        identities = [
            dict(name=name, actions=its, credentials=[dict(accessKey=name, secretKey=self.secret)])
            for name, its in [("test", ["Admin", *RIGHTS]), ("shop", RIGHTS), ("next", RIGHTS)]
        ]
        self.users.write_text(json.dumps({"identities": identities}))

    def require(self, method: str, key: str, body: bytes | None = None) -> bytes:
        response = self.send(method, key, body)
        if response.status not in (200, 204):
            raise Failure(f"{method} /{key} at the bucket: {response.status} {response.text()}")
        return response.body

    def send(
        self, method: str, key: str, body: bytes | None = None, user: str = "test", header: str = ""
    ) -> Response:
        command = ["curl", "-q", "-sS", "-X", method, "-w", "%{http_code}"]
        command += ["--aws-sigv4", f"aws:amz:{REGION}:s3", "--user", f"{user}:{self.secret}"]
        command += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        if header:
            command += ["-H", header]
        if body is not None:
            command += ["-H", "Content-Type: application/octet-stream", "--data-binary", "@-"]
        try:
            output = output_of([*command, f"{ENDPOINT}/{BUCKET}/{key}"], body or b"")
        except Failure as failure:
            return Response(0, str(failure).encode())
        return Response(int(output[-3:]), output[:-3])


@contextlib.contextmanager
def new_bucket(folder: Path, log: Path) -> Iterator[Bucket]:
    bucket = Bucket(folder, log)
    try:
        bucket.create()
        yield bucket
    finally:
        bucket.process.kill()
        bucket.process.wait()


def new_key() -> str:
    """Returns the whole file of age-keygen, as a secret of the platform would have it."""
    return output_of(["age-keygen"]).decode()


def output_of(
    command: list[str], data: bytes = b"", variables: dict[str, str] | None = None
) -> bytes:
    """Runs a program without the proxies and credentials in the environment of the test."""
    result = subprocess.run(
        command,
        input=data,
        env={"PATH": os.environ["PATH"]} | (variables or {}),
        capture_output=True,
        timeout=TIMEOUT_SECONDS,
        check=False,
    )
    if result.returncode != 0:
        text = (result.stderr or result.stdout).decode(errors="replace").strip()
        raise Failure(f"{Path(command[0]).name} ended with {result.returncode}: {text}")
    return result.stdout
