from odradek.core.features.groups.stored import consumer_schema as schema
from odradek.core.features.groups.stored.state_records import decode_record_value, encode_record_value

ID = bytes(range(16))


def test_a_current_assignment_has_kafkas_bytes():
    value = schema.current_value(3, 2, schema.UNRELEASED, {(ID, 1): 3, (ID, 0): 2}, {})
    head, partitions = "0000 00000003 00000002 02 02", "03 00000000 00000001 01 00 09 03 00000002 00000003"

    assert encode_record_value(value) == bytes.fromhex(f"{head} {ID.hex()} {partitions} 01 00")
    assert schema.assignment_epochs_in(
        decode_record_value(schema.CURRENT, encode_record_value(value)).assigned_partitions, 3
    ) == {
        (ID, 0): 2,
        (ID, 1): 3,
    }


def test_partitions_without_epochs_have_that_of_their_member():
    assert schema.assignment_epochs_in([schema.AssignedPartitions(topic_id=ID, partitions=(4,))], 9) == {(ID, 4): 9}
