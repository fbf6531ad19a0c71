"""The metrics of the groups that a node coordinates."""

from odradek.core.features.groups.metrics import TABLES
from tests.support.exchanges import booted, commit, create, find, join_alone
from tests.support.readings import readings

GROUPS = "kafka_coordinator_group_groupmetadatamanager_"


def test_groups_are_counted_by_state() -> None:
    lab, client = booted()
    create(client, "t")
    find(client, "g")
    join_alone(client, "g")
    commit(client, "other", "t", 0)
    found = readings(lab, TABLES)
    known = {
        key.removeprefix(f"{GROUPS}num"): value for key, value in found.items() if key.startswith(GROUPS) and value
    }
    assert known == {"groups": 2, "groupsstable": 1, "groupsempty": 1, "offsets": 1}
