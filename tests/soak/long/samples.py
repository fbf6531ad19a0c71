"""This module measures what the servers of a long run hold, and finds the quantities that keep growing.

Memory, descriptors and processor time come from Linux's /proc, so they are there even if a process does not respond.
"""

import json
import os
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path

from tests.soak import growth
from tests.soak.long.deployment import Deployment
from tests.support.processes import descendants
from tests.support.scraping import scrape

SCRAPE_TIMEOUT_S = 20
PARTITION_FOLDER = re.compile(r"(?!0{31}1-)[0-9a-f]{32}-\d+")
"""This matches TOPICID-PARTITION, except for the metadata log, which shrinks only at its rare snapshots."""

ALLOWED_GROWTH = {
    "node 1 memory kB": 4000,
    "node 1 descriptors": 16,
    "node 1 metric series": 50,
    "node 1 partitions kB": 500,
    "node 1 files": 50,
    "registry memory kB": 2000,
    "registry descriptors": 8,
    "mirror memory kB": 2000,
    "mirror descriptors": 8,
    "bucket kB": 500,
    "bucket objects": 50,
}
"""The quantities that are judged, each with the growth after the warm-up that is accepted.  A node's whole disk is not
among them: its commit journal grows to 64 MiB before it is replaced, which takes hours at this rate.  Its memory
may grow a little, because bounded tables fill as slowly: the histories of groups, and the quotas of past clients."""

FEATURE_METRICS = (
    "odradek_transactions_committed_total",
    "odradek_transactions_aborted_total",
    "odradek_compaction_removed_records_total",
    "odradek_share_dead_letters_total",
    "kafka_server_brokertopicmetrics_remotecopybytes_total",
    "kafka_server_brokertopicmetrics_remotefetchbytes_total",
    "odradek_mirror_report_timestamp_seconds",
    "odradek_failed_authentications_total",
    "odradek_denials_total",
    "odradek_throttled_seconds_total",
    "odradek_client_metrics_series",
)
"""Each of these metrics must be above zero on some node at some time, which shows that its feature was in use."""


class Sampler:
    """A `Sampler` keeps the samples of a run, and appends each to samples.jsonl with all metrics of node 1."""

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.samples: list[dict[str, int]] = []
        self.unused_features = set(FEATURE_METRICS)
        self._scrapes: list[dict[str, float]] = []
        """The sizes of the tables and queues of node 1, from each scrape that succeeded."""
        self._metrics: dict[str, float] = {}
        """The last metrics that node 1 has returned."""

    def take_sample(self, second: int) -> dict[str, int]:
        """Measure everything once.  All servers must be running."""
        self.scrape_nodes()
        sample = {"second": second, "processor seconds": _processor_seconds()}
        for name, pid in self.deployment.process_ids().items():
            sample[f"{name} memory kB"] = _resident_bytes(pid) // 1000
            sample[f"{name} descriptors"] = len(os.listdir(f"/proc/{pid}/fd"))
        sample["node 1 metric series"] = len(self._metrics)
        for number, node in enumerate(self.deployment.cluster.nodes, 1):
            sizes = _file_sizes(Path(node.data_dir))
            in_partitions = [size for path, size in sizes.items() if PARTITION_FOLDER.match(path.parent.name)]
            sample[f"node {number} disk kB"] = sizes.total() // 1000
            sample[f"node {number} partitions kB"] = sum(in_partitions) // 1000
            sample[f"node {number} files"] = len(sizes)
        objects = _file_sizes(self.deployment.bucket)
        sample["bucket kB"] = objects.total() // 1000
        sample["bucket objects"] = len(objects)
        self.samples.append(sample)
        with open(self.deployment.home / "samples.jsonl", "a", encoding="utf-8") as file:
            print(json.dumps(sample | self._metrics), file=file)
        return sample

    def growing(self) -> Iterator[str]:
        """Yield a sentence for each quantity that keeps growing."""
        judged = [{name: sample[name] for name in ALLOWED_GROWTH} for sample in self.samples]
        yield from growth.growing(judged, ALLOWED_GROWTH)
        yield from growth.growing(self._scrapes)

    def table(self) -> str:
        """Return each quantity at the start, after each third of the run, and at the end."""
        columns = [self.samples[(len(self.samples) - 1) * third // 3] for third in range(4)]
        lines = [f"{'':24}" + "".join(f"{title:>12}" for title in ("start", "one third", "two thirds", "end"))]
        lines += [f"{name:24}" + "".join(f"{sample[name]:12,}" for sample in columns) for name in columns[0]]
        return "\n".join(lines)

    def scrape_nodes(self) -> None:
        for number, node in enumerate(self.deployment.cluster.nodes, 1):
            with suppress(OSError, HTTPException):
                metrics = scrape(int(node.config["http.listener"]), SCRAPE_TIMEOUT_S)
                self.unused_features -= {series.partition("{")[0] for series, value in metrics.items() if value > 0}
                if number == 1:
                    self._metrics = metrics
                    self._scrapes.append(growth.quantities(metrics))


def _resident_bytes(pid: int) -> int:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def _processor_seconds() -> int:
    """Return the processor time of this process and of all that it has started, including those that have ended."""
    ticks = 0
    for pid in (os.getpid(), *descendants(os.getpid())):
        with suppress(OSError):
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            ticks += sum(map(int, fields[11:15]))  # These are utime, stime, cutime and cstime.
    return ticks // os.sysconf("SC_CLK_TCK")


def _file_sizes(root: Path) -> Counter[Path]:
    sizes: Counter[Path] = Counter()
    for folder, _, names in os.walk(root):
        for name in names:
            with suppress(FileNotFoundError):
                sizes[Path(folder, name)] = Path(folder, name).stat().st_size
    return sizes
