from hypothesis import given, settings
from hypothesis import strategies as st

from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.features.groups.stored.schema import (
    GroupMetadataValue,
    OffsetCommitValue,
    OffsetKey,
    group_record,
    offset_record,
)
from odradek.core.features.groups.stored.stored_groups import StoredGroups
from tests.support.stored_groups import restated

GROUPS = st.sampled_from(["", "g", "é"])
OFFSETS = st.builds(
    lambda group, topic, partition, value: offset_record(OffsetKey(group, topic, partition), value),
    GROUPS,
    st.sampled_from(["t", "u"]),
    st.integers(0, 2),
    st.none()
    | st.builds(
        lambda offset, expires: OffsetCommitValue(offset=offset, commit_timestamp=1, expire_timestamp=expires),
        st.integers(0, 1 << 62),
        st.sampled_from([-1, 5]),
    ),
)
GENERATIONS = st.builds(
    lambda group, generation: group_record(
        group, None if generation is None else GroupMetadataValue(protocol_type="consumer", generation=generation)
    ),
    GROUPS,
    st.none() | st.integers(0, 9),
)
FOREIGN = st.tuples(st.sampled_from([b"\x00\x03a", b"\x00\x10b"]), st.none() | st.binary(max_size=3))


def replay(records: list[tuple[bytes, bytes | None]]) -> StoredGroups:
    stored_groups = StoredGroups(foreign_max=10, memory_budget=CoordinatorMemory(1 << 20))
    for key, value in records:
        stored_groups.apply(key, value)
    return stored_groups


@settings(max_examples=150, deadline=None)
@given(st.lists(OFFSETS | GENERATIONS | FOREIGN, max_size=25))
def test_the_stored_state_holds_the_last_record_of_each_key_and_its_snapshot_says_the_same(
    records: list[tuple[bytes, bytes | None]],
) -> None:
    stored_groups = replay(records)
    live = {key: value for key, value in dict(records).items() if value is not None}
    assert dict(restated(stored_groups)) == live
    assert len(restated(stored_groups)) == len(live)
    again = replay(list(restated(stored_groups)))
    assert (again.metadata, again.offsets, again.foreign) == (
        stored_groups.metadata,
        stored_groups.offsets,
        stored_groups.foreign,
    )


def test_a_group_is_known_while_anything_of_it_is_remembered() -> None:
    stored_groups = replay([offset_record(OffsetKey("g", "t", 0), OffsetCommitValue(offset=1))])
    assert stored_groups.has_group("g")
    assert [change.record for change in stored_groups.tombstones("g")] == [offset_record(OffsetKey("g", "t", 0), None)]
    stored_groups.apply(*offset_record(OffsetKey("g", "t", 0), None))
    assert not stored_groups.has_group("g")
    assert stored_groups.tombstones("g") == []
