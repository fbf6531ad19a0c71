"""The records of the metadata log: Kafka's bytes, there and back."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.controller.state import mirror_records as mirror
from odradek.core.controller.state import records as r
from odradek.core.controller.state.era import Era, Origin, era_record
from odradek.core.controller.state.erasure_records import ErasureRecord, ErasureReportRecord
from odradek.core.controller.state.gate_records import CopyEvidenceRecord
from odradek.core.controller.state.tier_records import EndedTierRecord, IncarnationRecord, TierRecord
from odradek.core.security.access import acl_record, quota_record
from odradek.core.security.acl import Acl
from odradek.core.security.sasl import records as sasl
from odradek.core.wire.erasure import EpochSpan, ErasureGoal
from odradek.core.wire.gate import OffsetSpan
from odradek.core.wire.primitives import WireError

TOPIC_ID = bytes(range(16))
EXAMPLES = [
    r.RegisterBrokerRecord(
        broker_id=1,
        incarnation_id=TOPIC_ID,
        broker_epoch=9,
        end_points=(r.BrokerEndpoint(name="PLAINTEXT", host="h", port=65_535, security_protocol=0),),
        features=(r.BrokerFeature(name="metadata.version", min_supported_version=1, max_supported_version=2),),
        rack="r",
        fenced=False,
        log_dirs=(TOPIC_ID,),
    ),
    r.RegisterControllerRecord(
        controller_id=3,
        incarnation_id=TOPIC_ID,
        end_points=(r.BrokerEndpoint(name="CONTROLLER", host="h", port=9093, security_protocol=0),),
        features=(r.BrokerFeature(name="metadata.version", min_supported_version=1, max_supported_version=2),),
    ),
    acl_record(Acl(2, "t", 3, "User:a", "*", 3, 3), TOPIC_ID),
    r.RemoveAccessControlEntryRecord(id=TOPIC_ID),
    quota_record((("user", None),), "request_percentage", 2.5),
    r.UnregisterBrokerRecord(broker_id=1, broker_epoch=9),
    r.UnregisterControllerRecord(controller_id=7),
    r.TopicRecord(name="t", topic_id=TOPIC_ID),
    r.PartitionRecord(partition_id=3, topic_id=TOPIC_ID, replicas=(1, 2), isr=(1,), leader=1, leader_epoch=0),
    r.PartitionRecord(
        partition_id=4, topic_id=TOPIC_ID, replicas=(1, 2), eligible_leader_replicas=(2,), last_known_elr=(1,)
    ),
    r.ConfigRecord(resource_type=2, resource_name="t", name="retention.ms", value="1"),
    r.ConfigRecord(resource_type=4, resource_name="", name="retention.ms", value=None),
    r.PartitionChangeRecord(partition_id=3, topic_id=TOPIC_ID, isr=(2,), leader=2),
    r.PartitionChangeRecord(
        partition_id=3, topic_id=TOPIC_ID, replicas=(), removing_replicas=(1,), adding_replicas=(2,)
    ),
    r.PartitionChangeRecord(
        partition_id=3, topic_id=TOPIC_ID, eligible_leader_replicas=(), last_known_elr=(2,), leader_recovery_state=1
    ),
    r.RemoveTopicRecord(topic_id=TOPIC_ID),
    r.EraseTopicRecord(topic_id=TOPIC_ID),
    r.FormerTopicRecord(name="t", leader_epoch=3),
    r.FeatureLevelRecord(name="metadata.version", feature_level=25),
    r.ProducerIdsRecord(broker_id=1, broker_epoch=9, next_producer_id=1000),
    r.BrokerRegistrationChangeRecord(broker_id=1, broker_epoch=9, fenced=-1, in_controlled_shutdown=1),
    r.NoOpRecord(),
    era_record(Era().child(b"e" * 16, Origin.COPY, (3, 40))),
    EndedTierRecord(topic_id=TOPIC_ID, partition_id=1, generation=9),
    CopyEvidenceRecord(topic_id=TOPIC_ID, gaps=(OffsetSpan(first=3, end=8),), unverified_from=12),
    ErasureRecord(topic_id=TOPIC_ID, number=2, pending=ErasureGoal(ranges=(EpochSpan(first=3, end=8),))),
    ErasureReportRecord(topic_id=TOPIC_ID, broker_id=1, broker_epoch=9, leader_epoch=2, leader_end=8),
    IncarnationRecord(incarnation=TOPIC_ID),
    TierRecord(topic_id=TOPIC_ID, generation=9, number=2, start=1, end=5, manifest="m", size=300, producer_max=-1),
    sasl.UserScramCredentialRecord(name="a", mechanism=1, salt=b"s", stored_key=b"k", server_key=b"v", iterations=1),
    sasl.RemoveUserScramCredentialRecord(name="a", mechanism=1),
    sasl.DelegationTokenRecord(owner="User:a", renewers=("User:b",), max_timestamp=9, token_id="t"),
    sasl.DelegationTokenRecord(owner="User:a", token_id="t", expiration_before_deletion=7),
    sasl.RemoveDelegationTokenRecord(token_id="t"),
    mirror.MirroringRecord(generation=2, low_ids=1000, id_range=7),
    mirror.MirrorRecord(topic_id=TOPIC_ID, state=1, generation=2, source_cluster_id="old"),
    mirror.MirrorPartitionRecord(topic_id=TOPIC_ID, resets=1, source_epochs=(mirror.StoredEpoch(source_epoch=9),)),
]


@pytest.mark.parametrize("record", EXAMPLES, ids=lambda one: type(one).__name__)
def test_a_record_comes_back_as_it_was(record: r.MetadataRecord) -> None:
    assert r.decode(r.encode(record)) == record


def test_every_record_has_an_example() -> None:
    assert {type(record) for record in EXAMPLES} == {cls for cls, _ in r._TYPES.values()}


def test_the_bytes_are_those_of_kafka() -> None:
    """By KIP-631: frame version 1, type, version; then the flexible encoding of the record."""
    assert r.encode(r.TopicRecord(name="foo", topic_id=TOPIC_ID)) == b"\x01\x02\x00" + b"\x04foo" + TOPIC_ID + b"\x00"
    assert r.encode(r.RemoveTopicRecord(topic_id=TOPIC_ID)) == b"\x01\x09\x00" + TOPIC_ID + b"\x00"
    assert r.encode(r.ProducerIdsRecord(broker_id=1, broker_epoch=2, next_producer_id=1000)) == (
        b"\x01\x0f\x00" + b"\x00\x00\x00\x01" + b"\x00" * 7 + b"\x02" + b"\x00" * 6 + b"\x03\xe8" + b"\x00"
    )
    change = r.PartitionChangeRecord(partition_id=0, topic_id=TOPIC_ID, leader=1)
    assert r.encode(change) == b"\x01\x05\x02" + bytes(4) + TOPIC_ID + b"\x01" + b"\x01\x04" + b"\x00\x00\x00\x01"
    assert r.encode(r.ConfigRecord(resource_type=2, resource_name="t", name="n", value=None)) == (
        b"\x01\x04\x00" + b"\x02" + b"\x02t" + b"\x02n" + b"\x00" + b"\x00"
    )


@pytest.mark.parametrize(
    "value",
    [b"", b"\x00\x02\x00", b"\x02\x02\x00", b"\x01\x7f\x00", b"\x01\x02\x01", b"\x01\x02", b"\x01\x14\x00\x00x"],
    ids=["empty", "frame 0", "frame 2", "unknown type", "newer version", "cut", "more behind"],
)
def test_what_is_no_record_of_this_release_is_refused(value: bytes) -> None:
    with pytest.raises(WireError):
        r.decode(value)


@given(st.binary(max_size=60))
def test_any_bytes_are_a_record_or_refused(value: bytes) -> None:
    try:
        record = r.decode(b"\x01" + value)
    except WireError:
        return
    assert type(record) in {cls for cls, _ in r._TYPES.values()}


@pytest.mark.parametrize("record", EXAMPLES, ids=lambda one: type(one).__name__)
def test_a_record_that_was_cut_short_is_refused(record: r.MetadataRecord) -> None:
    whole = r.encode(record)
    for size in range(len(whole)):
        with pytest.raises(WireError):
            r.decode(whole[:size])
