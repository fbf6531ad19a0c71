"""Bounds the calls of one produce request in hub and node, because they dominate the cost of small requests.

`python tests/io/broker/cost.py 64` lists it.  Raise a bound only for something that is worth it to every request.
"""

from contextlib import closing

import pytest

from tests.io.broker.cost import Bench, measured, wide_produces

pytestmark = pytest.mark.interpreted

KERNEL = ("records/fields.py", "records/strided.py")
PORTABLE_POLLER = ("base/system_portable.py", "systems/sitecustomize.py")


def on_every_system(calls):
    """The record kernel makes no calls of Python if it is compiled, and some for each record otherwise.  Nor does
    the poller of Linux make any, unlike that of macOS and its imitation."""
    return {(file, name): count for (file, name), count in calls.items() if not file.endswith(KERNEL + PORTABLE_POLLER)}


@pytest.mark.parametrize(("clients", "in_flight", "most"), [(64, 1, 25), (4, 16, 18), (1, 1, 71)])
def test_a_small_produce_costs_no_more_calls_than_it_did(clients, in_flight, most):
    calls = on_every_system(measured(clients, in_flight).calls)

    assert sum(calls.values()) <= most, sorted(calls.items(), key=lambda item: -item[1])


def test_a_batch_of_the_java_client_costs_no_more_calls_than_it_did():
    calls = on_every_system(measured(1, 1, 6).calls)

    assert sum(calls.values()) <= 40, sorted(calls.items(), key=lambda item: -item[1])


def test_the_partitions_of_one_request_share_a_commit_round(tmp_path):
    with closing(Bench(str(tmp_path), 1, 6, durability="sync")) as bench:
        node = bench.hub.node
        frames = wide_produces(6, node.broker.topics["t"].id)
        bench.requests([next(frames)])
        before = node.store.committer.rounds

        bench.requests([next(frames)])

        assert node.store.committer.rounds == before + 1
