"""A year of the same daily work leaves nothing that keeps growing: no table, no files, and no work of a start."""

import pytest

from odradek.core.features.groups.history import standstills
from odradek.core.features.groups.modern.share.targets import AWAITED_TOPICS_MAX
from odradek.core.limits import Limits
from odradek.core.log.producers.producer_txns import ENDED_MAX
from odradek.core.log.producers.producers import Producers
from odradek.core.log.segments.index_cache import LANDMARKS_MAX
from tests.long.ageing.aged_cluster import AgedCluster
from tests.long.ageing.working_day import WorkingDay, create_topics

pytestmark = pytest.mark.timeout(1800)

WEEKS = 52
WEEKS_WITH_LEAK = 8
NODES = 3
LIMITS = Limits()
HISTORY_ENTRY_BYTES_MIN = 100

DISTANT_BOUNDS = {
    "GroupHistories._kept": LIMITS.group_histories_bytes // HISTORY_ENTRY_BYTES_MIN,
    "GroupHistories._with_facts": LIMITS.group_histories_bytes // HISTORY_ENTRY_BYTES_MIN,
    "GroupHistory.events": LIMITS.group_histories_bytes // HISTORY_ENTRY_BYTES_MIN,
    "GroupTable.histories": LIMITS.group_histories_bytes // HISTORY_ENTRY_BYTES_MIN,
    "IndexCache.landmarks": LANDMARKS_MAX,
    "NewestConnections._conns": LIMITS.group_senders_max,
    "PartitionTxns.ended": ENDED_MAX,
    "ShareGroup.read_from_start": AWAITED_TOPICS_MAX,
    "Standstills.partitions": standstills.PARTITIONS_MAX,
}
"""The tables that evict old entries only at a size which this year does not reach, each with that size for one node.
They may still grow at the end of the year. Any other table must have stopped by then."""


def weekly_censuses(weeks):
    cluster = AgedCluster()
    create_topics(cluster)
    censuses = []
    for day in range(7 * weeks):
        WorkingDay(cluster, day).run()
        cluster.pass_night()
        if day % 7 in (2, 6):
            cluster.kill_and_start()
        if day % 7 == 6:
            censuses.append(cluster.census())
    assert cluster.logged("segments uploaded")
    return censuses


def keeps_growing(series):
    """Whether the whole last quarter of a series lies above its second quarter, and its peaks do not level off. The
    first quarter does not count, because retention has not begun, and the internal topics are still empty."""
    length = len(series) // 4
    second, third, last = (series[quarter * length : (quarter + 1) * length] for quarter in (1, 2, 3))
    return min(last) > max(second) and 2 * (max(last) - max(third)) >= max(third) - max(second) > 0


def unbounded(censuses):
    """Return the series of each count that keeps growing, and has no distant bound or has passed it."""
    series = {name: [census[name] for census in censuses] for name in censuses[-1]}
    return {
        name: counts
        for name, counts in series.items()
        if keeps_growing(counts) and max(counts) > NODES * DISTANT_BOUNDS.get(name, 0)
    }


@pytest.fixture(scope="module")
def year():
    return weekly_censuses(WEEKS)


def test_nothing_grows_without_a_bound_in_a_year(year):
    assert all(year[-1][name] for name in ("bytes read by a start", "objects in the bucket", "files of table"))
    assert unbounded(year) == {}


def test_producers_that_never_expire_are_found(year, monkeypatch):
    monkeypatch.setattr(Producers, "expire", lambda self, before: 0)

    found = unbounded(weekly_censuses(WEEKS_WITH_LEAK)).keys() - unbounded(year[:WEEKS_WITH_LEAK]).keys()

    assert any("Producer" in name for name in found), found
