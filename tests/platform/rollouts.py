"""Random orderly deployments of one service that has an archive and no volumes."""

import statistics
from collections.abc import Callable

from common import Failure
from service import Service, with_archive
from trial import Platform

POD_COUNTS = (1, 2, 3, 5)
# Pairs of maxSurge and maxUnavailable.
STRATEGIES = ((1, 0), (2, 0), (0, 1), (1, 1), (2, 1), (0, 2))
# Some backups of the running cluster coincide with deployments.
BACKUP_SECONDS = 60
# The other versions have names as on ECS, which say nothing.
KUBERNETES_SHARE = 0.75
# The limit of a pod's peak resident size, and the most data for which it holds.
RESIDENT_MIB_MAX = 256
LIMITED_MEGABYTES_MAX = 100


def rolling(service: Service, title: str) -> None:
    surge, unavailable = service.pods.choices.choice(STRATEGIES)
    with service.checked(f"{title}, surge {surge}, unavailable {unavailable}"):
        change_version(service)
        service.pods.roll(surge, unavailable)


def blue_green(service: Service, title: str) -> None:
    with service.checked(title):
        change_version(service)
        service.pods.switch()


def scale(service: Service, title: str) -> None:
    pods = service.pods
    count = pods.choices.choice([it for it in POD_COUNTS if it != len(pods.active())])
    with service.checked(f"{title} to {count}"):
        pods.scale(count)


def recreate(service: Service, title: str) -> None:
    """Starts the new pods when the old ones have ended, while the DNS still lists those."""
    count = len(service.pods.active())
    with service.checked(title):
        service.stop_all()
        change_version(service)
        service.start_from_zero(count)


def zero_and_back(service: Service, title: str) -> None:
    pods = service.pods
    count = pods.choices.choice(POD_COUNTS)
    with service.checked(f"{title} to {count}"):
        service.stop_all()
        pods.until("the DNS lists no pod", lambda: not pods.dns.published)
        service.start_from_zero(count)


def delete_all(service: Service, title: str) -> None:
    """Starts the new pods while all old ones are terminating."""
    old = service.pods.active()
    with service.checked(title):
        service.pods.delete(old)
        service.pods.create(len(old))


def change_version(service: Service) -> None:
    service.pods.change_version(service.pods.choices.random() < KUBERNETES_SHARE)


KINDS: dict[str, Callable[[Service, str], None]] = {
    "rolling": rolling,
    "blue-green": blue_green,
    "scale": scale,
    "recreate": recreate,
    "zero-and-back": zero_and_back,
    "delete-all": delete_all,
}


def run_deployments(platform: Platform, count: int, megabytes: int, kinds: list[str]) -> None:
    """Runs shuffled rounds of the kinds, prints the figures, and checks the peak memory."""
    service, _ = with_archive(platform, megabytes, BACKUP_SECONDS)
    due: list[str] = []
    for number in range(1, count + 1):
        due = due or platform.choices.sample(kinds, len(kinds))
        kind = due.pop()
        KINDS[kind](service, f"{number}/{count} {kind} of {len(service.pods.active())}")
    figures = {
        "the last stop": service.last_stop_seconds,
        "the last stop from the freeze": service.frozen_seconds,
        "from zero to the first request": service.first_request_seconds,
    }
    for name, seconds in figures.items():
        if seconds:
            print(
                f"{name} with {megabytes} MB ({len(seconds)}):"
                f" median {statistics.median(seconds):.1f} s, at most {max(seconds):.1f} s"
            )
    print(f"peak resident memory of a pod: {service.pods.resident_bytes_max / 1e6:.0f} MB")
    peak_mib = service.pods.resident_bytes_max / 2**20
    if megabytes <= LIMITED_MEGABYTES_MAX and peak_mib > RESIDENT_MIB_MAX:
        raise Failure(f"a pod took {peak_mib:.1f} MiB; the limit is {RESIDENT_MIB_MAX} MiB")
