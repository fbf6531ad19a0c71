"""Control records, to bytes and back."""

from odradek.core.raft import control
from odradek.core.raft.control import KRaftVersionRecord, build_control, leader_change, read_control
from odradek.core.raft.voters import Endpoint, ReplicaKey, Voter, voter_set
from odradek.core.records.batch import check_crc, parse
from odradek.core.records.build import Record, build
from odradek.core.records.read import records
from odradek.core.types import NodeId
from odradek.core.wire.structs import encode_versioned

SET = voter_set(Voter(ReplicaKey(NodeId(4), b"k" * 16), (Endpoint("C", "host", 9093),), (0, 1)))


def test_control_records_come_back_as_they_were():
    bodies = (
        leader_change(NodeId(4), SET, (SET.voters[0].key,)),
        KRaftVersionRecord(k_raft_version=1),
        control.voters_record(SET),
        control.SnapshotHeaderRecord(last_contained_log_timestamp=5),
        control.SnapshotFooterRecord(),
    )
    batch = build_control(bodies, 10, 3, 0)
    assert check_crc(batch) and parse(batch).is_control and parse(batch).leader_epoch == 3
    assert [(record.offset, record.body) for record in read_control(batch)] == list(enumerate(bodies, 10))
    assert control.voters_of(bodies[2]) == SET


def test_a_leader_change_is_written_in_version_0_and_still_read_in_version_1():
    change = leader_change(NodeId(4), SET, ())
    (written,) = records(build_control((change,), 0, 1, 0))
    assert written.value[:2] == bytes(2)
    change.voters[0].voter_directory_id = b"k" * 16
    old = build([Record(0, 0, written.key, encode_versioned(change, 1))], control=True)
    assert [record.body for record in read_control(old)] == [change]
