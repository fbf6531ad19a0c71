"""This benchmark compares `odradek sql` with `kcat | duckdb` on one topic:
`python -m tests.bench.sql [--records N...]`.

Both run one query that groups all records.
Invariant: each side is measured as whole processes, from their start, and must give the right result.
"""

import argparse
import json
import shlex
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from itertools import pairwise
from statistics import median

from confluent_kafka import Producer

from odradek.io.client import Client
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.decoding import Decoder
from odradek.io.web.registry.encoding import Encoder
from odradek.io.web.registry.source import Source
from tests.bench.commands import PROMPT

QUERY = "select sum(n) as n from (select customer, sum(total), count(*) as n from {} group by 1)"
FIELDS = {"id": "long", "customer": "string", "total": "double", "note": "string"}
AVRO = {"type": "record", "name": "Order", "fields": [{"name": name, "type": kind} for name, kind in FIELDS.items()]}
DUCKDB = "import duckdb, json, sys; print(json.dumps({'n': duckdb.execute(sys.argv[1]).fetchall()[0][0]}))"
QUIET = "set enable_progress_bar = false; "
LAUNCHER = """
import resource, subprocess, sys, time
began = time.perf_counter()
subprocess.run(sys.argv[1], shell=True, check=True)
usage = resource.getrusage(resource.RUSAGE_CHILDREN)
print(time.perf_counter() - began, usage.ru_utime + usage.ru_stime, usage.ru_maxrss)
"""
"""Linux counts for a process at least the memory that its parent had at the fork, so the parent must be small."""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, nargs="+", default=[1_000_000], help="the sizes of the topic")
    parser.add_argument("--formats", nargs="+", choices=("json", "avro"), default=["json", "avro"])
    parser.add_argument("--trials", type=int, default=5)
    chosen = parser.parse_args()

    with Broker() as broker, SchemaRegistry(lambda: Client(broker.bootstrap_servers)) as registry:
        servers, schemas = broker.bootstrap_servers, RegistryClient(registry.url)
        schemas.register("avro-value", Source("AVRO", json.dumps(AVRO)))
        encoders = {"json": as_json, "avro": partial(Encoder(Decoder(schemas)).encode, "avro-value")}
        for before, records in pairwise([0, *sorted(chosen.records)]):
            for topic in chosen.formats:
                fill(servers, topic, records - before, encoders[topic])
                compare(sides(topic, servers, registry.url), topic, records, chosen.trials)


def as_json(order: dict[str, object]) -> bytes:
    return json.dumps(order).encode()


def sides(topic: str, servers: str, registry: str) -> dict[str, str]:
    own = [sys.executable, "-P", "-m", "odradek.io.main", "sql", "-b", servers, "-o", "json", QUERY.format(topic)]
    if topic == "avro":
        return {"odradek": shlex.join([*own, "--registry", registry])}
    kcat = ["kcat", "-C", "-e", "-q", "-b", servers, "-t", topic, *PROMPT]
    duckdb = [sys.executable, "-c", DUCKDB, QUIET + QUERY.format("read_ndjson('/dev/stdin')")]
    return {"odradek": shlex.join(own), "kcat | duckdb": f"{shlex.join(kcat)} | {shlex.join(duckdb)}"}


def compare(commands: dict[str, str], topic: str, records: int, trials: int) -> None:
    """The sides take turns.  Prints medians, and the trials' own ratios."""
    found = [[measure(command, records) for command in commands.values()] for _ in range(trials)]
    line: dict[str, object] = {"format": topic, "records": records}
    for side, own in zip(commands, zip(*found, strict=True), strict=True):
        line[side] = {name: median(result[name] for result in own) for name in own[0]}
    if len(commands) == 2:
        ratios = sorted(round(own["records_s"] / other["records_s"], 2) for own, other in found)
        line |= {"ratio": median(ratios), "range": [ratios[0], ratios[-1]]}
    print(json.dumps(line), flush=True)


def fill(servers: str, topic: str, records: int, encode: Callable[[dict[str, object]], bytes]) -> None:
    values = [encode({"id": n, "customer": f"c{n % 100}", "total": n / 4, "note": "x" * 40}) for n in range(1000)]
    producer = Producer({"bootstrap.servers": servers, "linger.ms": 50})
    for n in range(records):
        producer.produce(topic, values[n % len(values)])
        if n % 50_000 == 0:
            producer.flush(60)
    assert producer.flush(60) == 0


def measure(command: str, records: int) -> dict[str, float]:
    """`peak_mb` is that of the largest process."""
    output, usage = subprocess.check_output([sys.executable, "-c", LAUNCHER, command]).splitlines()
    assert json.loads(output) == {"n": records}, output
    seconds, cpu_s, peak_kb = map(float, usage.split())
    return {"records_s": round(records / seconds), "cpu_s": round(cpu_s, 2), "peak_mb": round(peak_kb / 1024)}


if __name__ == "__main__":
    main()
