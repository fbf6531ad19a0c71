"""One partition of a queue in which every twentieth job fails and pauses, on a node with a simulated clock and disk.

    python -m tests.bench.paused_jobs --jobs 1000000

All jobs are delivered once. Then the node crashes, loads its state, and delivers exactly the failed jobs again. The
times are processor time inside the node.
"""

import argparse
import gc
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch

from odradek.core.node import Node
from tests.support.exchanges import batch, produce
from tests.support.lab import Lab
from tests.support.lab_checks import measuring
from tests.support.sharing import ACCEPT, RELEASE, SMALL, Sharer, queue

BATCH_RECORDS = 500
FAILING_EVERY = 20
PAUSE_MS = 300_000


@contextmanager
def measured(phase: str) -> Iterator[None]:
    """Print the time of all steps of the node within the block, and that of the longest."""
    times_s = []
    step = Node.step

    def timed(*arguments: Any) -> Any:
        began = time.thread_time()
        effects = step(*arguments)
        times_s.append(time.thread_time() - began)
        return effects

    with patch.object(Node, "step", timed):
        yield
    print(f"{phase}: {sum(times_s):.1f} s, longest step {1000 * max(times_s):.0f} ms", flush=True)


def work(member: Sharer) -> list[int]:
    """Acknowledge jobs until none is delivered, and return their offsets. A retry succeeds."""
    offsets: list[int] = []
    while ranges := member.take():
        acknowledgements = []
        for first, last, deliveries in ranges:
            taken = range(first, last + 1)
            types = [ACCEPT if offset % FAILING_EVERY or deliveries > 1 else RELEASE for offset in taken]
            acknowledgements.append((first, last, *types))
            offsets += taken
        assert member.ack(*acknowledgements) == 0
        member.lab.sleep(1)
    return offsets


@measuring()
def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", type=int, default=1_000_000, help="at most 2,000,000")
    jobs = parser.parse_args().jobs // BATCH_RECORDS * BATCH_RECORDS
    gc.disable()  # A collection would mostly visit the objects of the lab.
    lab, client, member = queue(share_retry_backoff_ms=str(PAUSE_MS), share_partition_max_paused_records="100000")
    records = batch(*[b"job"] * BATCH_RECORDS)
    for _ in range(jobs // BATCH_RECORDS):
        assert produce(client, "t", records).error_code == 0

    with measured(f"{jobs:,} jobs delivered, {jobs // FAILING_EVERY:,} paused"):
        assert work(member) == list(range(jobs))
    state_bytes = sum(leader.log.size for leader in lab.node.broker.topics["__share_group_state"].leaders)
    print(f"state records: {state_bytes / 1e6:.0f} MB")
    with measured("restart and pause"):
        lab = Lab(lab.files, SMALL).boot()
        lab.sleep(5000)
        member = Sharer(lab, member.topic_id).join()
        assert work(member) == []
        lab.sleep(PAUSE_MS + 1000)
    with measured("retries"):
        assert work(member) == list(range(0, jobs, FAILING_EVERY))


if __name__ == "__main__":
    main()
