"""Reads `cargo metadata`, and prints dependencies that pin each one of the libraries to its lowest version."""

import json
import re
import sys

# Programs are installed with the lock file.
PROGRAMS: set[str] = {"quorate-cli", "quorate-member"}
# Its pin would compile C++.
UNPINNED: set[str] = {"rocksdb"}


def lowest(requirement: str) -> str:
    numbers: list[str] = re.findall(r"\d+", requirement.split(",")[0])
    return ".".join((numbers + ["0", "0"])[:3])


def series(version: str) -> str:
    """Returns what compatible versions have in common. A program has one version of each series."""
    major, minor, _ = version.split(".")
    return f"0-{minor}" if major == "0" else major


def main() -> None:
    pins: dict[tuple[str, str], str] = {}
    for package in json.load(sys.stdin)["packages"]:
        if package["publish"] == [] or package["name"] in PROGRAMS:
            continue
        for dependency in package["dependencies"]:
            name: str = dependency["name"]
            if dependency["source"] and dependency["kind"] != "dev" and name not in UNPINNED:
                version: str = lowest(dependency["req"])
                pinned: str = pins.setdefault((name, series(version)), version)
                if pinned != version:
                    sys.exit(f"{package['name']} needs {name} {version}, but another crate {pinned}")
    names: list[str] = [name for name, _ in pins]
    for (name, suffix), version in sorted(pins.items()):
        key: str = name if names.count(name) == 1 else f"{name}-{suffix}"
        print(f'{key} = {{ package = "{name}", version = "={version}", default-features = false }}')


main()
