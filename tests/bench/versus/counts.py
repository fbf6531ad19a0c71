"""This module counts the work of all nodes of a broker: requests, batches, steps, system calls and syncs.

Requests and batches come from the broker's metrics, steps and the paths of Produce from `counted_node.py`, and system
calls from the kernel's tracepoints through `perf stat`. None of these stops a process, as a tracer would, but the last
two slow it.

Invariant: what cannot be counted is absent from the result, and is never reported as zero.
"""

import re
import struct
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from functools import cache
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from tests.bench.versus.brokers import TOPIC_PREFIX, Running
from tests.support.peers import missing

LAUNCHER = Path(__file__).with_name("counted_node.py")
TIMEOUT_S = 60

REQUESTS = ("Produce", "FetchConsumer", "FetchFollower", "OffsetCommit")
TRACEPOINTS = {
    "raw_syscalls:sys_enter": "system calls",
    "syscalls:sys_enter_futex": "futex calls",
    "syscalls:sys_enter_fsync": "syncs",
    "syscalls:sys_enter_fdatasync": "syncs",
}
FROM_METRICS = ("requests", *REQUESTS, "batches")
GENERAL_PRODUCES = "Produce on the general path"
FAST_SHARE = "Produce on the fast path, %"
"""The share of the Produce requests whose batches were all appended by the fast path."""
COLUMNS = (*FROM_METRICS, FAST_SHARE, "steps", *dict.fromkeys(TRACEPOINTS.values()))
PERF = ("env", "LC_ALL=C", "perf", "stat", "--field-separator=,", f"--event={','.join(TRACEPOINTS)}")

KAFKA_QUERY = "?kafka.network:name=RequestsPerSec,"
KAFKA_SAMPLE = re.compile(r"request=(\w+)\S* Count = (\d+)")
ODRADEK_SAMPLE = re.compile(r'requestmetrics_requests_total\{request="(\w+)"\S* (\d+)')
ODRADEK_BATCHES = re.compile(rf'totalproducerequests_total\{{topic="{TOPIC_PREFIX}\S* (\d+)')


@cache
def perf_failure() -> str | None:
    """Return why system calls cannot be counted on this machine, or None if they can."""
    if reason := missing("perf"):
        return reason
    done = subprocess.run([*PERF, "true"], capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    return f"perf stat failed: {' '.join(done.stderr.split())[:300]}" if done.returncode else None


@contextmanager
def counting(broker: Running, steps_directory: Path | None, is_kafka: bool) -> Iterator[Counter[str]]:
    """Count during the block. Afterwards the yielded counter has the results, for `per_thousand`.

    Without the directory of `counted_node.py`, only the metrics are read, which costs nothing during the block.
    """
    counts: Counter[str] = Counter()

    def totals() -> dict[str, int]:
        if is_kafka:
            return _requests(_metrics(broker, KAFKA_QUERY), KAFKA_SAMPLE)
        metrics = _metrics(broker, "")
        found = _requests(metrics, ODRADEK_SAMPLE)
        if batches := ODRADEK_BATCHES.findall(metrics):
            found["batches"] = sum(map(int, batches))
        if steps_directory:
            files = (steps_directory / str(pid) for pid in broker.pids)
            by_node = [struct.unpack("QQ", file.read_bytes()) for file in files]
            found["steps"], found[GENERAL_PRODUCES] = map(sum, zip(*by_node, strict=True))
        return found

    counts.subtract(totals())
    with _system_calls(broker.pids, counts) if steps_directory else nullcontext():
        yield counts
    counts.update(totals())


def per_thousand(counts: Counter[str], records: float) -> dict[str, float]:
    """Return the counts for 1,000 records, and `FAST_SHARE`, under the names in `COLUMNS`."""
    found = {name: 1000 * count / records for name, count in counts.items()}
    if GENERAL_PRODUCES in counts and counts["Produce"]:
        found[FAST_SHARE] = 100 * (1 - counts[GENERAL_PRODUCES] / counts["Produce"])
    return found


def _metrics(broker: Running, query: str) -> str:
    pages = []
    for url in broker.metrics:
        with build_opener(ProxyHandler({})).open(url + query, timeout=TIMEOUT_S) as page:
            pages.append(page.read().decode())
    return "".join(pages)


def _requests(metrics: str, sample: re.Pattern[str]) -> dict[str, int]:
    by_api: Counter[str] = Counter()
    for api, count in sample.findall(metrics):
        by_api[api] += int(count)
    if not by_api:
        return {}
    counted_twice = by_api["FetchConsumer"] + by_api["FetchFollower"]  # They are also counted as Fetch.
    return {"requests": by_api.total() - counted_twice, **{api: by_api[api] for api in REQUESTS}}


@contextmanager
def _system_calls(pids: tuple[int, ...], counts: Counter[str]) -> Iterator[None]:
    """Add the system calls that all threads of these processes make during the block to `counts`."""
    if perf_failure():
        yield
        return
    # perf counts while its command runs. This one reports its start, and ends when its input is closed.
    command = [*PERF, f"--pid={','.join(map(str, pids))}", "--", "sh", "-c", "echo; exec cat"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as perf:
        perf.stdout.readline()
        yield
        _, report = perf.communicate(timeout=TIMEOUT_S)
    if perf.returncode:
        raise SystemExit(f"perf stat failed:\n{report}")
    for count, tracepoint in re.findall(r"^(\d+),,([\w:]+),", report, re.MULTILINE):
        counts[TRACEPOINTS[tracepoint]] += int(count)
