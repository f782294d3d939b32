"""Episodes of services without volumes. Those of rollouts have no archive that could save them."""

import re
import shlex
from collections.abc import Callable

from bucket import ACTIONS, ARCHIVE, Bucket, new_key, output_of
from common import Failure
from deployment import Deployment
from pods import VOTER_COUNT
from service import ADVICE, RARE_BACKUP_SECONDS, Service, with_archive
from trial import Platform

# Longer than empty replicas wait before they create a cluster.
REFUSAL_SECONDS = 5
# The first delay of Kubernetes before it restarts a container.
BACKOFF_SECONDS = 10
DENIED = "403 Forbidden"


def slow_blue_green(platform: Platform) -> None:
    """Switches to pods that need about 20 s for a copy of the data."""
    service = Service(platform, {}, grace_seconds=60)
    service.start(megabytes=5, count=4)
    pods = service.pods
    with service.checked("blue-green over slow links"):
        pods.change_version()
        pods.template.inbound_rate = "2mbit"
        pods.switch()
    # The last check reads all data from each pod.
    for pod in pods.running.values():
        output_of(["tc", "qdisc", "delete", "dev", pod.link, "root"])


def crash_in_rollout(platform: Platform) -> None:
    """Lets the first new pod crash as the last old one stops, and restart with its folder."""
    service = Service(platform, {})
    service.start(megabytes=1)
    pods = service.pods
    with service.checked("a crash in a rollout", is_orderly=False):
        pods.change_version()
        pods.roll(surge=1, unavailable=0)
        with pods.crashed(pods.active()[0]):
            pods.watch(BACKOFF_SECONDS)


def loss_after_rollout(platform: Platform) -> None:
    service = Service(platform, {})
    service.start(megabytes=1)
    pods = service.pods
    with service.checked("a rollout, and the loss of the leader", is_orderly=False):
        pods.change_version()
        pods.roll(surge=1, unavailable=0)
        pods.await_ends()
        service.load.tally.check("the rollout", is_orderly=True)
        pods.lose(pods.find("leader"))
        pods.create(1)


def lost_signals(platform: Platform) -> None:
    """Rolls pods that never get SIGTERM, and are killed after their grace period."""
    service = Service(platform, {}, grace_seconds=10)
    service.start(megabytes=1)
    with service.checked("a rollout without signals"):
        service.pods.delivers_signals = False
        service.pods.change_version()
        service.pods.roll(surge=1, unavailable=0)


def tools(platform: Platform) -> None:
    """Reads a backup of several parts with `age`, and the segments after it with `quorate`."""
    service, bucket = with_archive(platform, 8, backup_seconds=5)
    key, plain, data, copy = (bucket.folder / it for it in ["key", "plain", "restored", "copy"])
    with service.checked("reading the archive"):
        # The first new backup may have begun before the last of the data.
        known = set(bucket.backups())
        service.pods.until("two more backups exist", lambda: len({*bucket.backups()} - known) >= 2)
        for _ in range(2):
            service.await_archive()
        service.stop_all()
        objects = bucket.objects()
        if any(b"shop/orders/" in bucket.read(it) for it in bucket.ended_chain()):
            raise Failure("a segment has orders in the clear")
        *_, backup, summary = bucket.quorate("archive", "list", ARCHIVE)
        key.write_text(bucket.key)
        plain.write_bytes(output_of(["age", "-d", "-i", str(key)], bucket.read(backup["name"])))
        check_revision(bucket, backup["revision"], "verify", str(plain))
        check_revision(bucket, backup["revision"], "archive", "verify", ARCHIVE)
        end = summary["revision"]
        check_revision(bucket, end, "archive", "restore", ARCHIVE, str(data), "--keep-revisions")
        check_revision(bucket, end, "backup", str(data), str(copy))
        earlier = ["archive", "restore", ARCHIVE, f"{data}-earlier", "--until", str(end - 1)]
        check_revision(bucket, end - 1, *earlier)
        check_unchanged(bucket, objects)
        service.start_from_zero(VOTER_COUNT)


def check_revision(bucket: Bucket, revision: int, *arguments: str) -> None:
    record = bucket.quorate(*arguments)[-1]
    if record["revision"] != revision:
        raise Failure(f"quorate {shlex.join(arguments)} finds {record}, not revision {revision}")


def wrong_key(platform: Platform) -> None:
    service, bucket = with_archive(platform, 1, RARE_BACKUP_SECONDS)
    pods = service.pods
    with service.checked("a wrong key, and a rollout of the right one"):
        service.stop_all()
        pods.template.variables["QUORATE_ARCHIVE_KEY"] = new_key()
        start_in_vain(pods, bucket, "encrypted with a key that was not given")
        pods.template.variables["QUORATE_ARCHIVE_KEY"] = bucket.key
        pods.change_version()
        pods.roll(surge=1, unavailable=0)


def missing_permission(platform: Platform) -> None:
    """Denies each action to the pods of a start, and to the first new pod of a rollout."""
    service, bucket = with_archive(platform, 1, RARE_BACKUP_SECONDS)
    pods = service.pods
    for action in ACTIONS:
        with service.checked(f"a start without {action}, until it is granted"):
            service.stop_all()
            with bucket.denying(action):
                if action == "DeleteObject":
                    # No old pod does better, and the data are safe without it.
                    service.start_from_zero(VOTER_COUNT)
                else:
                    start_in_vain(pods, bucket, DENIED)
    pods.template.variables["AWS_ACCESS_KEY_ID"] = "next"
    for action in ACTIONS:
        with service.checked(f"a rollout without {action}, until it is granted"):
            pods.change_version()
            with bucket.denying(action, user="next"):
                ordinal = await_stall(pods, DENIED)
            pods.await_ready(ordinal)
            pods.delete([ordinal])


def await_stall(pods: Deployment, words: str) -> int:
    """Starts a pod that must name a cause and stay unready, and returns its ordinal."""
    (ordinal,) = pods.create(1)
    pod = pods.running[ordinal]
    pods.until(
        f"{pod.name} says {words!r}", lambda: pod.backend.is_ready or words in pod.backend.readiness
    )
    pods.watch(REFUSAL_SECONDS)
    if pod.backend.is_ready:
        raise Failure(f"{pod.name} is ready, and should say {words!r}")
    return ordinal


def damaged_objects(platform: Platform) -> None:
    """Changes one bit of objects that a start needs, and later puts the intact ones back."""
    service, bucket = with_archive(platform, 1, RARE_BACKUP_SECONDS)
    service.pods.forbidden.remove(ADVICE)
    victims: dict[str, Callable[[], list[str]]] = {
        "the final segment": lambda: bucket.ended_chain()[-1:],
        "the segment before the final one": lambda: bucket.ended_chain()[-2:-1],
        "all backups": bucket.backups,
    }
    for title, names in victims.items():
        with service.checked(f"damage to {title}, and its repair"):
            # So the last segments are after the backup with which a generation begins.
            for _ in range(2):
                service.await_archive()
            service.stop_all()
            intact = {name: bucket.read(name) for name in names()}
            for name, content in intact.items():
                damaged = bytearray(content)
                damaged[len(damaged) // 2] ^= 1
                bucket.write(name, bytes(damaged))
            start_in_vain(service.pods, bucket, "damaged")
            service.stop_all()
            for name, content in intact.items():
                bucket.write(name, content)
            service.start_from_zero(VOTER_COUNT)


def kill_all(platform: Platform) -> None:
    """Follows each advice after all pods are lost. No order before an awaited one may be lost."""
    service, bucket = with_archive(platform, 1, RARE_BACKUP_SECONDS)
    pods = service.pods
    for name, give_order in {"file": order_by_file, "program": order_by_program}.items():
        load = service.new_load(f"after-{name}")
        load.orders, load.bulk_orders = list(service.load.orders), service.load.bulk_orders
        service.await_archive()
        service.load.stop()
        service.load.take_tally().check("the wait for the archive", is_orderly=True)
        service.trial.load = load
        pods.forbidden.remove(ADVICE)
        with service.checked(f"SIGKILL to all, and the advised {name}"):
            pods.lose(*pods.active())
            give_order(bucket, start_in_vain(pods, bucket, "give up all writes after revision"))
            pods.await_ready(*pods.active())
            load.start()
        pods.forbidden.add(ADVICE)
    with service.checked("zero and back afterwards"):
        service.stop_all()
        service.start_from_zero(VOTER_COUNT)


def order_by_file(_: Bucket, advice: str) -> None:
    command = re.search(r"run `(touch [^`]+)` on one replica", advice)
    if not command:
        raise Failure(f"the advice has no command: {advice}")
    output_of(shlex.split(command[1]))


def order_by_program(bucket: Bucket, advice: str) -> None:
    objects = bucket.objects()
    shown = bucket.quorate("archive", "continue", ARCHIVE)[-1]
    check_unchanged(bucket, objects)
    words = ["`quorate archive continue`", f"after revision {shown['revision']},"]
    if shown["done"] or not all(it in advice for it in words):
        raise Failure(f"the program shows {shown}, and the advice is: {advice}")
    result = bucket.quorate("archive", "continue", ARCHIVE, "--yes")[-1]
    if not result["done"]:
        raise Failure(f"the program has given no order: {result}")


def start_in_vain(pods: Deployment, bucket: Bucket, words: str) -> str:
    """Starts pods that must all name a cause, stay unready, and leave the archive as it is."""
    objects = bucket.objects()
    check_requests = pods.check
    causes: dict[int, str] = {}

    def check() -> None:
        check_requests()
        for ordinal, pod in pods.running.items():
            readiness = pod.backend.readiness
            if pod.backend.is_ready:
                raise Failure(f"{pod.name} is ready, and should say {words!r}")
            if words in readiness:
                causes[ordinal] = readiness

    pods.check = check
    ordinals = pods.create(VOTER_COUNT)
    pods.until(f"all pods have said {words!r}", lambda: len(causes) == len(ordinals))
    pods.watch(REFUSAL_SECONDS)
    pods.check = check_requests
    check_unchanged(bucket, objects)
    cause = causes[pods.choices.choice(ordinals)]
    print(f"-- a pod says: {cause}")
    return cause


def check_unchanged(bucket: Bucket, objects: dict[str, str]) -> None:
    if not objects or bucket.objects() != objects:
        raise Failure(f"the archive had {objects}, and has {bucket.objects()}")


# `run` installs the S3 server for the names that begin with `archive-`.
INCIDENTS: dict[str, Callable[[Platform], None]] = {
    "slow-blue-green": slow_blue_green,
    "crash-in-rollout": crash_in_rollout,
    "loss-after-rollout": loss_after_rollout,
    "lost-signals": lost_signals,
    "archive-tools": tools,
    "archive-wrong-key": wrong_key,
    "archive-permission": missing_permission,
    "archive-damaged": damaged_objects,
    "archive-kill-all": kill_all,
}
