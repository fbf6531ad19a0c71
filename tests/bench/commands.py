"""This benchmark compares `odradek produce` and `consume` with kcat: `python -m tests.bench.commands [--records N]`.

The lines vary in length, and have 100 bytes on average.
Invariant: each side is measured as a whole process, from its start, and what was read must equal what was written.
"""

import argparse
import filecmp
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from random import Random

from odradek.io.testing import Broker
from tests.compat.transactors import create_topics

PROMPT = ["-Xfetch.wait.max.ms=10", "-Xqueued.min.messages=10000000", "-Xqueued.max.messages.kbytes=2000000"]
"""Without these, kcat rests for a second whenever its queue is full."""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=3_000_000)
    records = parser.parse_args().records

    with Broker() as broker, tempfile.TemporaryDirectory() as folder:
        servers, lines, read = broker.bootstrap_servers, Path(folder, "lines"), Path(folder, "read")
        write_lines(lines, records)
        create_topics(servers, ["kcat", "own"], 1)
        own, kcat = [sys.executable, "-P", "-m", "odradek.io.main"], ["kcat", "-q", "-b", servers, "-t", "kcat"]
        sides = {
            "produce": ([*kcat, "-P", "-l", lines], [*own, "produce", "own", lines, "-b", servers]),
            "consume": ([*kcat, "-C", "-e", *PROMPT], [*own, "consume", "kcat", "-e", "-b", servers]),
        }
        for name, commands in sides.items():
            found = []
            for command in commands:
                found.append(measure(command, read, records))
                assert name == "produce" or filecmp.cmp(lines, read, shallow=False)
            ratio = round(found[1]["records_s"] / found[0]["records_s"], 2)
            print(json.dumps({"command": name, "kcat": found[0], "odradek": found[1], "ratio": ratio}), flush=True)
        measure([*kcat[:-1], "own", "-C", "-e", *PROMPT], read, records)
        assert filecmp.cmp(lines, read, shallow=False)


def write_lines(path: Path, records: int) -> None:
    random = Random(0)
    some = [random.randbytes(random.randint(40, 60)).hex().encode() + b"\n" for _ in range(1000)]
    with path.open("wb") as file:
        file.writelines(some[number % len(some)] for number in range(records))


def measure(command: list, output: Path, records: int) -> dict[str, float]:
    began = time.perf_counter()
    with output.open("wb") as file, subprocess.Popen(command, stdout=file) as process:
        _, status, usage = os.wait4(process.pid, 0)
    assert status == 0, command
    seconds = time.perf_counter() - began
    return {"records_s": round(records / seconds), "cpu_s": round(usage.ru_utime + usage.ru_stime, 2)}


if __name__ == "__main__":
    main()
