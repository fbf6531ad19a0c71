"""Three real nodes with 10 GB each go through a rolling restart and a kill, under load and with readers that lag.

The nodes have their default timeouts. `NODE_GB=0.5 pytest -s tests/long/size` is a quick trial, and prints what each
node has read. The data lies in `TMPDIR`, which must be on a disk.
"""

import os
import re
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import ElectionType, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.core.base.notes import BROKER_FENCED
from odradek.io.testing import Cluster
from tests.bench import gauge
from tests.long.size.load import PARTITIONS, RECORD_BYTES, TIMEOUT_S, TOPIC, Reader, Writer
from tests.support.space import lack_of_space
from tests.support.waiting import wait_until

NODE_GB = float(os.environ.get("NODE_GB", "10"))
ROUND_MB = PARTITIONS * RECORD_BYTES / gauge.MB
ROUND_S = 0.1
"""Under load, each partition gets one record in this time, and each reader takes as many."""
BEHIND = 300

RESTART_MB_MAX = 500
"""What a node may read for its start and the first requests, beyond what it sends to followers and readers."""
READS_PER_ROUND = 8
"""A leader sends each round to two followers and two readers, and may read it for a check each time."""

pytestmark = pytest.mark.timeout(1700)


def needed_gb(node_gb: float) -> float:
    """Return the disk space for three nodes, with the records that the load adds to each."""
    return 3 * (node_gb + 2)


class LoadedCluster:
    """A full cluster with its clients. The load goes on while a method of this class waits."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        servers = cluster.bootstrap_servers
        self.admin = AdminClient({"bootstrap.servers": servers, "log_level": 0})
        self.admin.create_topics([NewTopic(TOPIC, PARTITIONS, 3)])[TOPIC].result(TIMEOUT_S)
        self.writer = Writer(servers)
        for _ in range(int(NODE_GB * 1000 / ROUND_MB)):
            self.writer.write_round()
        self.writer.flush()
        self.readers = [Reader(servers, self.writer.sent - BEHIND), Reader(servers, self.writer.sent // 2)]

    def close(self) -> None:
        for reader in self.readers:
            reader.close()

    def run_until(self, what: str, is_reached: Callable[[], bool]) -> None:
        def is_reached_or_load() -> bool:
            if is_reached():
                return True
            self.writer.write_round()
            for reader in self.readers:
                reader.read(PARTITIONS)
            return False

        wait_until(is_reached_or_load, what, ROUND_S)

    def perform(self, act: Callable[[], object]) -> None:
        with ThreadPoolExecutor(1) as pool:
            future = pool.submit(act)
            self.run_until(act.__name__, future.done)
            future.result()

    def all_partitions(self, condition: Callable[..., bool]) -> bool:
        try:
            partitions = self.admin.list_topics(TOPIC, timeout=1).topics[TOPIC].partitions.values()
        except KafkaException:
            return False
        return len(partitions) == PARTITIONS and all(map(condition, partitions))

    def expect_progress(self) -> None:
        """Wait until every partition has acknowledged new records, and has served each reader beyond its buffer."""
        goal = self.writer.sent + 10
        self.run_until("acknowledged writes", lambda: min(self.writer.acknowledged) >= goal)
        goals = [(reader, min(reader.positions) + 40) for reader in self.readers]
        self.run_until("the readers to advance", lambda: all(min(reader.positions) >= end for reader, end in goals))

    def elect_preferred_leaders(self) -> None:
        for _ in range(TIMEOUT_S):
            if self.all_partitions(lambda partition: partition.leader == partition.replicas[0]):
                return
            self.admin.elect_leaders(ElectionType.PREFERRED).exception(TIMEOUT_S)
            time.sleep(1)
        raise AssertionError("the preferred replicas do not lead")

    def fencings(self) -> Counter[int]:
        """Return how often the controllers have fenced each broker for a lack of heartbeats."""
        lines = [line for node in self.cluster.nodes for line in node.log().splitlines() if BROKER_FENCED in line]
        return Counter(int(re.search(r'\bbroker"?[=:] ?(\d+)', line)[1]) for line in lines)

    def cycle(self, node_id: int, end_process: Callable[[], None]) -> None:
        """End a node and start it again. It must lead its partitions again, and no running node may be fenced."""
        node = self.cluster.nodes[node_id - 1]
        fenced_before = self.fencings()
        first_round = self.writer.sent
        self.perform(end_process)
        self.run_until("the node to leave the ISRs", lambda: self.all_partitions(lambda part: node_id not in part.isrs))
        self.expect_progress()
        fenced_while_down = self.fencings()
        assert set(fenced_while_down - fenced_before) <= ({node_id} if end_process == node.kill else set())

        self.perform(node.start)
        self.run_until("the node to join the ISRs", lambda: self.all_partitions(lambda part: len(part.isrs) == 3))
        self.perform(self.elect_preferred_leaders)
        self.expect_progress()
        assert self.fencings() == fenced_while_down
        read_mb = gauge.read_mb(node.pid)
        print(f"node {node_id} has read {read_mb:.0f} MB since its {end_process.__name__}; fenced: {fenced_while_down}")
        assert read_mb < RESTART_MB_MAX + READS_PER_ROUND * (self.writer.sent - first_round) * ROUND_MB / 3


@pytest.fixture
def loaded() -> Iterator[LoadedCluster]:
    if why := lack_of_space(tempfile.gettempdir(), needed_gb(NODE_GB)):
        pytest.fail(why)
    with Cluster(durability="sync", log_level="info") as cluster, closing(LoadedCluster(cluster)) as full:
        yield full


def test_full_nodes_restart_and_crash_under_load_and_no_running_node_is_fenced(loaded):
    nodes = loaded.cluster.nodes
    loaded.expect_progress()
    assert not loaded.fencings()

    for node_id, node in enumerate(nodes, 1):
        loaded.cycle(node_id, node.stop)
    loaded.cycle(1, nodes[0].kill)

    loaded.writer.flush()
    loaded.readers[0].read_up_to(loaded.writer.sent)
    for node in nodes:
        assert sum(file.stat().st_size for file in Path(node.data_dir).glob("*/*.log")) > NODE_GB * 1e9
