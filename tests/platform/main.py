"""Runs the episodes under load, checks their outcome, and prints the figures. `run` starts it."""

import argparse
import functools
import random
import signal
import sys
import time
from collections.abc import Iterator

from common import Failure
from episodes import EPISODES, Episode
from incidents import INCIDENTS
from kills import KILLS, kill_repeatedly
from network import create_bridge
from rollouts import KINDS, run_deployments
from situations import SITUATIONS
from template import SOURCES, Template
from trial import new_platform


def main() -> None:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    create_bridge()
    if options.deployments:
        print(f"-- {options.deployments} deployments, seed {options.seed}")
        with new_platform(options.seed, options.keep) as platform:
            kinds = options.kind or list(KINDS)
            run_deployments(platform, options.deployments, options.megabytes, kinds)
        if not options.episode:
            return
    if not options.episode or any(it.name in options.episode for it in EPISODES):
        run_episodes(options)
    failures = []
    names = options.episode or ([] if options.seconds else list(SITUATIONS))
    kills = functools.partial(kill_repeatedly, count=options.kills, megabytes=options.megabytes)
    for name, situation in {**SITUATIONS, **INCIDENTS, KILLS: kills}.items():
        if name in names:
            print(f"== {name}")
            try:
                with new_platform(options.seed, options.keep) as platform:
                    situation(platform)
            except Failure as failure:
                failures.append(f"{name}: {failure}")
                print(f"-- failed: {failure}")
    if failures:
        raise Failure("\n".join(failures))


def run_episodes(options: argparse.Namespace) -> None:
    print(f"-- source {options.source}, seed {options.seed}")
    with new_platform(options.seed, options.keep) as platform:
        trial = platform.add(Template(options.source), options.seconds, options.megabytes)
        trial.start()
        for episode in schedule(options, platform.choices):
            trial.run(episode, platform.choices)
    trial.print_figures()


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="run", add_help=False, allow_abbrev=False)
    parser.add_argument("--source", choices=list(SOURCES), default="stateful-set")
    parser.add_argument("--seconds", type=natural_number, default=0)
    names = [*(it.name for it in EPISODES), *SITUATIONS, *INCIDENTS, KILLS]
    parser.add_argument("--episode", choices=names, action="append", default=[])
    parser.add_argument("--seed", type=natural_number, default=1)
    parser.add_argument("--megabytes", type=natural_number, default=5)
    parser.add_argument("--keep", action="store_true")
    parser.add_argument("--deployments", type=natural_number, default=0)
    parser.add_argument("--kind", choices=list(KINDS), action="append", default=[])
    parser.add_argument("--without-volumes", action="store_true")
    parser.add_argument("--kills", type=natural_number, default=3)
    options = parser.parse_args()
    if options.kind and not options.deployments:
        parser.error("--kind needs --deployments")
    if options.without_volumes:
        options.episode += [*INCIDENTS, KILLS]
    return options


def natural_number(text: str) -> int:
    if not text.isdecimal():
        raise ValueError(text)
    return int(text)


def schedule(options: argparse.Namespace, choices: random.Random) -> Iterator[Episode]:
    """Yields each episode once, or shuffled rounds of all until the time is over."""
    episodes = [it for it in EPISODES if not options.episode or it.name in options.episode]
    if options.seconds == 0:
        yield from episodes
        return
    deadline = time.monotonic() + options.seconds
    while True:
        for episode in choices.sample(episodes, len(episodes)):
            if time.monotonic() >= deadline:
                return
            yield episode


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        sys.exit(f"FAILED: {failure}")
    except KeyboardInterrupt:
        sys.exit("FAILED: the test was interrupted")
