"""What the platform does to its pods. Each episode begins and ends with three of them."""

import random
from collections.abc import Callable
from dataclasses import dataclass

from pods import VOTER_COUNT, Pods

PODS_MAX = 7


@dataclass(frozen=True)
class Episode:
    name: str
    run: Callable[[Pods, random.Random], None]
    # Whether every request must succeed.
    is_orderly: bool = True


def scale_in_order(pods: Pods, choices: random.Random) -> None:
    added = range(VOTER_COUNT, choices.randint(VOTER_COUNT + 1, PODS_MAX))
    for ordinal in added:
        pods.start(ordinal)
        pods.await_ready(ordinal)
    move_votes(pods, choices)
    for ordinal in reversed(added):
        pods.stop(ordinal)
    wipe_some(pods, added, choices)


def scale_in_parallel(pods: Pods, choices: random.Random) -> None:
    added = range(VOTER_COUNT, choices.randint(VOTER_COUNT + 2, PODS_MAX))
    for ordinal in added:
        pods.start(ordinal)
    move_votes(pods, choices)
    pods.stop(*added)
    wipe_some(pods, added, choices)


def roll(pods: Pods, _: random.Random) -> None:
    for ordinal in sorted(pods.running, reverse=True):
        restart(pods, ordinal)


def roll_onto_empty_volumes(pods: Pods, _: random.Random) -> None:
    for ordinal in sorted(pods.running, reverse=True):
        pods.stop(ordinal)
        pods.wipe(ordinal)
        pods.start(ordinal)
        pods.await_ready(ordinal)


def kill_and_wipe(pods: Pods, choices: random.Random) -> None:
    ordinal = choices.randrange(VOTER_COUNT)
    pods.kill(ordinal)
    pods.wipe(ordinal)
    pods.start(ordinal)


def move_votes(pods: Pods, choices: random.Random) -> None:
    """Restarts some of the first pods, so that pods which the platform removes may have a vote."""
    pods.await_roles()
    for ordinal in choices.sample(range(VOTER_COUNT), choices.randint(1, VOTER_COUNT)):
        restart(pods, ordinal)
    pods.await_roles()


def restart(pods: Pods, ordinal: int) -> None:
    pods.stop(ordinal)
    pods.start(ordinal)
    pods.await_ready(ordinal)


def wipe_some(pods: Pods, ordinals: range, choices: random.Random) -> None:
    """Deletes volumes of removed pods. The other pods will return with stale folders."""
    for ordinal in ordinals:
        if choices.random() < 0.5:
            pods.wipe(ordinal)


KILL_AND_WIPE = Episode("kill-and-wipe", kill_and_wipe, is_orderly=False)
EPISODES = [
    Episode("roll", roll),
    Episode("scale", scale_in_order),
    Episode("scale-parallel", scale_in_parallel),
    Episode("roll-empty", roll_onto_empty_volumes),
    KILL_AND_WIPE,
]
