"""This benchmark compares the tools that read and write records with their peers: `python -m tests.bench.tools`.

Each tool runs on a small and on a large input. The difference between their CPU times gives the cost of a record
without the start of the program. The records are orders of about 170 bytes as JSON, with two nested items.

Invariant: a side counts only if it has written or read every record.
"""

import argparse
import html
import json
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from random import Random
from statistics import median
from typing import NamedTuple
from urllib.parse import urljoin
from urllib.request import urlopen

import duckdb

from odradek.io.client import Client
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.source import Source
from tests.bench import terms
from tests.bench.command_line import progress
from tests.bench.commands import PROMPT, measure
from tests.bench.table import figure, markdown, ratio_with_range
from tests.bench.tool_peers import SCHEMAS
from tests.compat.transactors import create_topics

ODRADEK = [sys.executable, "-P", "-m", "odradek.io.main"]
PEER = [sys.executable, "-P", str(Path(__file__).with_name("tool_peers.py"))]
WRITERS = {"AVRO": "a loop with fastavro", "PROTOBUF": "a loop with ParseDict", "JSON": "Confluent's serializer"}
PLAIN = "PLAIN"
PLAIN_FACTOR = 5
"""Records without a schema cost so little that their inputs are this many times larger."""
PAGES_MAX = 1000

Side = Callable[[int], float]
"""Handles an input of this many records, and returns the CPU time in seconds."""


class Row(NamedTuple):
    tool: str
    kind: str
    own: Side
    peer_name: str
    peer: Side


class Tools:
    """The sides of the benchmark, with a broker, a registry and a console. The topic `KIND_SIZE` has an input."""

    def __init__(self, stack: ExitStack) -> None:
        self._folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self._output = self._folder / "output"
        self._servers = stack.enter_context(Broker()).bootstrap_servers
        self._registry = stack.enter_context(SchemaRegistry(lambda: Client(self._servers))).url
        self._cluster = ["-b", self._servers]
        self._schemas = [*self._cluster, "--registry", self._registry]
        command = [*ODRADEK, "console", "--listen", "127.0.0.1:0", *self._schemas]
        self._console = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        stack.callback(self._console.kill)
        self._console_url = re.search(r"http://[\d.:]+", self._console.stdout.readline())[0]
        self._topics: set[str] = set()

    def rows(self, kinds: list[str]) -> Iterator[Row]:
        """Each format begins with the row that writes its topics."""
        kcat = ["kcat", "-q", *self._cluster, "-t"]
        keyed = partial(
            self._write, PLAIN, lambda topic, file: [*ODRADEK, "produce", topic, file, "-K|", *self._cluster]
        )
        yield Row(
            "produce -K", PLAIN, keyed, "kcat", partial(self._write, PLAIN, lambda t, f: [*kcat, t, "-PK|", "-l", f])
        )
        for option, theirs in ((["-o", "json"], ["-J"]), (["-f", r"%o %k %s\n"], ["-f", r"%o %k %s\n"])):
            own = partial(
                self._read, PLAIN, lambda topic, o=option: [*ODRADEK, "consume", topic, "-e", *o, *self._cluster]
            )
            peer = partial(self._read, PLAIN, lambda topic, o=theirs: [*kcat, topic, "-Ce", *PROMPT, *o])
            yield Row(f"consume {option[0]}" + " json" * (option[0] == "-o"), PLAIN, own, "kcat", peer)
        for kind in kinds:
            yield from self._rows_with_schema(kind)

    def _rows_with_schema(self, kind: str) -> Iterator[Row]:
        addresses = [kind, self._servers, self._registry]
        own = partial(self._write, kind, lambda topic, file: [*ODRADEK, "produce", topic, file, *self._schemas])
        peer = partial(self._write, kind, lambda topic, file: [*PEER, *addresses, topic, "--write", file])
        yield Row("produce --encode", kind, own, WRITERS[kind], peer)
        deserializer = partial(self._read, kind, lambda topic: [*PEER, *addresses, topic])
        consume = partial(self._read, kind, lambda topic: [*ODRADEK, "consume", topic, "-e", *self._schemas])
        as_json = partial(self._read, kind, lambda topic: [*ODRADEK, "consume", topic, "-e", "-ojson", *self._schemas])
        readers = {"consume --decode": consume, "consume --decode -o json": as_json}
        readers |= {"sql": partial(self._sql, kind), "export": partial(self._export, kind)}
        for tool, own in (readers | {"a search in the console": partial(self._search, kind)}).items():
            yield Row(tool, kind, own, "Confluent's deserializer", deserializer)

    def _run(self, command: list) -> float:
        return measure(command, self._output, 1)["cpu_s"]

    def _write(self, kind: str, command: Callable[[str, Path], list], size: int) -> float:
        """The first run fills the topic that the readers use. Later ones get a topic of their own."""
        topic = f"{kind}_{size}"
        if topic in self._topics:
            topic += f"_{len(self._topics)}"
        self._topics.add(topic)
        create_topics(self._servers, [topic], 1)
        if kind != PLAIN:
            RegistryClient(self._registry).register(f"{topic}-value", Source(kind, SCHEMAS[kind]))
        cpu_s = self._run(command(topic, self._input(size, has_keys=kind == PLAIN)))
        last = ["kcat", "-Ceq", *self._cluster, "-t", topic, "-o-1", "-f%o", *PROMPT]
        assert int(subprocess.check_output(last, timeout=60)) == size - 1
        return cpu_s

    def _input(self, size: int, has_keys: bool) -> Path:
        path = self._folder / f"{size}-{has_keys}"
        if not path.exists():
            random = Random(1)
            some = [f"k{number}|" * has_keys + json.dumps(order(number, random)) + "\n" for number in range(1000)]
            path.write_text("".join(some[number % len(some)] for number in range(size)))
        return path

    def _read(self, kind: str, command: Callable[[str], list], size: int) -> float:
        cpu_s = self._run(command(f"{kind}_{size}"))
        assert self._output.read_bytes().count(b"customer") == size
        return cpu_s

    def _sql(self, kind: str, size: int) -> float:
        query = f'select count(customer) n, sum(total) from "{kind}_{size}"'
        cpu_s = self._run([*ODRADEK, "sql", query, "-o", "json", *self._schemas])
        assert json.loads(self._output.read_bytes())["n"] == size
        return cpu_s

    def _export(self, kind: str, size: int) -> float:
        with tempfile.TemporaryDirectory(dir=self._folder) as folder:
            cpu_s = self._run([*ODRADEK, "export", f"{kind}_{size}", folder, *self._schemas])
            assert duckdb.sql(f"select count(customer) from '{folder}/**/*.parquet'").fetchall() == [(size,)]
        return cpu_s

    def _search(self, kind: str, size: int) -> float:
        clock = ~self._console.pid << 3 | 2  # Linux's clock for the CPU time of a process.
        before = time.clock_gettime(clock)
        url = f"{self._console_url}/messages?topic={kind}_{size}&q=nowhere"
        for _ in range(PAGES_MAX):
            with urlopen(url, timeout=120) as response:
                page = response.read().decode()
            assert "was not decoded" not in page
            if not (onward := re.search(r'rel="next" href="([^"]*)"', page)):
                return time.clock_gettime(clock) - before
            url = urljoin(url, html.unescape(onward[1]))
        raise AssertionError("the search does not end")


def order(number: int, random: Random) -> dict[str, object]:
    return {
        "id": number,
        "customer": f"c{number % 50}",
        "total": round(random.random() * 500, 2),
        "note": "".join(random.choices("abcdefghij klmnop", k=40)),
        "paid": number % 3 == 0,
        "items": [{"sku": f"s{random.randrange(999)}", "n": random.randrange(1, 5)} for _ in range(2)],
    }


def table(kinds: list[str], small: int, large: int, trials: int) -> str:
    """Measure all rows. A peer that serves several rows runs once in each trial."""
    lines = [["tool", "format", "small, s", "large, s", "µs a record", "peer", "its small, s", "its µs", "ratio"]]
    with ExitStack() as stack:
        times: dict[Side, list[tuple[float, float]]] = {}
        for row in Tools(stack).rows(kinds):
            factor = PLAIN_FACTOR if row.kind == PLAIN else 1
            for side in [side for side in (row.own, row.peer) if side not in times] * trials:
                times.setdefault(side, []).append((side(small * factor), side(large * factor)))
            own, peer = (
                [(b - a) / (large - small) / factor * 1e6 for a, b in times[side]] for side in (row.own, row.peer)
            )
            own_s, peer_s = ([median(some) for some in zip(*times[side], strict=True)] for side in (row.own, row.peer))
            ratio = ratio_with_range(own, peer) if min(peer) > 0 else ""
            cells = [*map(figure, [*own_s, median(own)]), row.peer_name, *map(figure, [peer_s[0], median(peer)]), ratio]
            lines.append([row.tool, row.kind, *cells])
            progress(*lines[-1])
    return markdown(lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--formats", nargs="*", choices=tuple(SCHEMAS), default=list(SCHEMAS))
    parser.add_argument("--small", type=int, default=1000, help="records (1000)")
    parser.add_argument("--large", type=int, default=100_000, help="records (100000)")
    parser.add_argument("--trials", type=int, default=1)
    chosen = parser.parse_args()
    print(*terms.platform_lines(), sep="\n", flush=True)
    print("\n" + table(chosen.formats, chosen.small, chosen.large, chosen.trials))


if __name__ == "__main__":
    main()
