"""A shard is loaded in slices, from its last checkpoint."""

from collections import Counter

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.features.transactions.shard import TxnShard
from odradek.core.limits import Limits
from odradek.core.wire.commits import OffsetCommitRequestPartition
from tests.support.exchanges import booted, commit, committed, committing, create, find, offset_fetching
from tests.support.lab import Client, Lab
from tests.support.stored_groups import restated
from tests.support.transacting import restarted, shard, with_idle_ids, with_producer

ONE_SHARD = {"offsets.topic.num.partitions": "1"}
NEVER = 1 << 40


def commit_all(client: Client, group: str, partitions: int, offset: int) -> None:
    request = committing(group, "t", offset)
    parts = [OffsetCommitRequestPartition(partition_index=at, committed_offset=offset) for at in range(partitions)]
    request.topics[0].partitions = tuple(parts)
    assert not any(partition.error_code for partition in client.request(request, 9).topics[0].partitions)


def states(lab: Lab) -> list[object]:
    return [restated(host.shard.stored_groups) for _, host in sorted(GROUPS.of(lab.node.broker).hosts.items())]


def reloaded(lab: Lab, config: dict[str, str], limits: Limits, monkeypatch: pytest.MonkeyPatch) -> tuple[Lab, Counter]:
    """A restart, and the records that it replayed at each instant."""
    again, counts, replayed = Lab(files=lab.files, config=config, limits=limits), Counter(), Shard.replayed

    def counted(self: Shard, header: object, records: list[object]) -> None:
        counts[again.mono] += len(records)
        replayed(self, header, records)

    monkeypatch.setattr(Shard, "replayed", counted)
    again.boot().sleep(1_000)
    return again, counts


def test_all_shards_together_replay_one_budget_at_a_time_also_inside_a_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    config, limits = {"offsets.topic.num.partitions": "5"}, Limits(shard_work_per_step=30, shard_history_min=NEVER)
    lab, client = booted(config=config, limits=limits)
    create(client, "t", 100)
    find(client, "g")
    for number in range(10):
        commit_all(client, f"g{number}", 100, number)
    again, counts = reloaded(lab, config, limits, monkeypatch)
    assert (counts.total(), max(counts.values())) == (1_000, 30)
    assert states(again) == states(lab)


def test_a_node_answers_while_it_loads() -> None:
    lab, client = booted(config=ONE_SHARD)
    create(client, "t", 100)
    find(client, "g")
    commit_all(client, "g", 100, 5)
    again = Lab(files=lab.files, config=ONE_SHARD, limits=Limits(shard_work_per_step=10)).boot()
    answer = again.connect().request(offset_fetching("g", "t"), 9)
    assert answer.groups[0].error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    again.sleep(20)
    assert committed(again.connect(), "g", "t").committed_offset == 5


@pytest.mark.parametrize("read_bytes", [300, 1 << 20])
@pytest.mark.parametrize("rounds", [60, 61, 62, 63])
def test_a_replay_is_in_proportion_to_the_state(rounds: int, read_bytes: int, monkeypatch: pytest.MonkeyPatch) -> None:
    limits = Limits(shard_history_min=20, recovery_read_bytes=read_bytes)
    lab, client = booted(config=ONE_SHARD, limits=limits)
    create(client, "t", 10)
    find(client, "g")
    commit_all(client, "idle", 10, 7)
    for number in range(rounds):
        commit_all(client, "busy", 10, number)
        lab.sleep(1)
    again, counts = reloaded(lab, ONE_SHARD, limits, monkeypatch)
    assert 20 <= counts.total() <= 70
    assert states(again) == states(lab)


def test_a_long_log_without_a_checkpoint_is_replayed_whole_and_only_once(monkeypatch: pytest.MonkeyPatch) -> None:
    lab, client = booted(config=ONE_SHARD, limits=Limits(shard_history_min=NEVER))
    create(client, "t")
    find(client, "g")
    for number in range(100):
        commit(client, f"g{min(number, 1)}", "t", number)
    again, counts = reloaded(lab, ONE_SHARD, Limits(shard_history_min=20), monkeypatch)
    assert (counts.total(), states(again)) == (100, states(lab))
    commit(again.connect(), "g1", "t", 100)
    assert reloaded(again, ONE_SHARD, Limits(shard_history_min=20), monkeypatch)[1].total() == 2


def test_transactional_ids_are_restated_and_replayed_in_slices(monkeypatch: pytest.MonkeyPatch) -> None:
    lab, _ = with_producer(limits=Limits(shard_work_per_step=50, shard_history_min=100))
    with_idle_ids(lab, [f"job-{number}" for number in range(300)])
    lab.sleep(100)
    assert lab.noted("shard log restated")
    sizes, replayed = [], TxnShard.replayed
    monkeypatch.setattr(TxnShard, "replayed", lambda *given: sizes.append(len(given[2])) or replayed(*given))
    again = restarted(lab)
    assert sum(sizes) <= 50
    again.sleep(100)
    assert sorted(shard(again).entries) == sorted(shard(lab).entries)
