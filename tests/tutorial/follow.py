"""Follows the pages of the tutorial in the working folder. `run` describes their blocks."""

import contextlib
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

BLOCK = re.compile(r"^(?:<!-- ([^\n]*) -->\n)?```(\w+)[^\n]*\n(.*?)^```$", re.M | re.S)
PROJECT = Path("shop")
REPEAT_SECONDS_MAX = 60
END = "end of the block, with status "


class Shell:
    """The reader's shell. It ends at the first command that fails."""

    def __init__(self):
        self.reservations = []
        # The pages append the number of a replica to these digits.
        self.ports = {digits: self.reserve_ports() for digits in ("238", "808")}
        self.process = subprocess.Popen(
            ["bash", "-e"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            encoding="utf-8", start_new_session=True,
        )

    def reserve_ports(self):
        """Reserves three ports as `common/ports.rs` does, and returns their common digits."""
        for digits in range(2000, 3000):
            with contextlib.suppress(OSError):
                for port in range(digits * 10 + 1, digits * 10 + 4):
                    self.reservations.append(socket.socket(type=socket.SOCK_DGRAM))
                    self.reservations[-1].bind(("127.0.0.1", port - 10_000))
                    socket.create_server(("127.0.0.1", port)).close()
                return digits
        raise ValueError("no ports are free")

    def run(self, commands, must_fail):
        for shown, free in self.ports.items():
            commands = commands.replace(f"127.0.0.1:{shown}", f"127.0.0.1:{free}")
        negation = "!" if must_fail else ""
        self.process.stdin.write(f"{negation} {{\n{commands}}} </dev/null\necho {END}$?\n")
        self.process.stdin.flush()
        output = []
        for line in self.process.stdout:
            if line.endswith(f"{END}0\n"):
                return output
            if END in line:
                break
            print(line, end="")
            output.append(line.strip())
        raise ValueError("the commands did not fail" if must_fail else "a command has failed")

    def close(self):
        """Ends the shell and the replicas that it has started."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)


def missing_line(expected, output, numbers_vary):
    rest = iter(output)
    for line in expected.splitlines():
        pattern = re.escape(line.strip()).replace("…", ".*")
        if numbers_vary:
            pattern = re.sub(r"\d+", lambda _: r"[\d,]+", pattern)
        if pattern not in ("", ".*") and not any(re.fullmatch(pattern, found) for found in rest):
            return line
    return None


def edit(path, diff):
    lines = diff.splitlines()
    old, new = ("".join(line[1:] + "\n" for line in lines if line[:1] != sign) for sign in "+-")
    text = path.read_text()
    if text.count(old) != 1:
        raise ValueError(f"the diff fits {path} in {text.count(old)} places")
    path.write_text(text.replace(old, new))


def follow(shell, page):
    text = page.read_text(encoding="utf-8")
    for block in BLOCK.finditer(text):
        marks, language, body = (block[1] or "").split(), block[2], block[3]
        number = text.count("\n", 0, block.start()) + 1
        print(f"== {page.name}:{number}", language, *marks)
        if "skip" in marks:
            continue
        if "file" in marks:
            (PROJECT / marks[1]).write_text(body)
        elif "edit" in marks:
            edit(PROJECT / marks[1], body)
        elif language == "sh":
            commands, options = body, marks
            output = shell.run(commands, "fails" in options)
            if commands.startswith("cargo new"):
                shutil.copy("quorate/Cargo.lock", PROJECT)
                (PROJECT / "target").symlink_to(os.environ["CARGO_TARGET_DIR"])
        elif language == "text":
            deadline = time.monotonic() + REPEAT_SECONDS_MAX
            while line := missing_line(body, output, "varies" in options):
                if "repeat" not in options or time.monotonic() > deadline:
                    raise ValueError(f"the output lacks the line '{line}'")
                time.sleep(0.5)
                output = shell.run(commands, "fails" in options)
        else:
            raise ValueError("the block needs a comment that says what to do with it")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("FAILED: terminated"))
    try:
        with contextlib.closing(Shell()) as reader:
            for name in sys.argv[1:]:
                follow(reader, Path(name))
    except ValueError as error:
        sys.exit(f"FAILED: {error}; the project is in {PROJECT.absolute()}")
