from odradek.core.features.groups.stored import streams_schema as schema
from odradek.core.features.groups.stored.state_records import decode_record_value, encode_record_value
from odradek.core.features.groups.stored.streams_schema import ACTIVE, STANDBY


def test_tasks_keep_their_roles_and_epochs_in_a_row():
    assigned, revoking = {(STANDBY, ("b", 0)): 0, (ACTIVE, ("a", 2)): 5, (ACTIVE, ("a", 1)): 3}, {(ACTIVE, ("b", 0)): 4}

    row = decode_record_value(
        schema.CURRENT, encode_record_value(schema.current_value(6, 5, schema.UNREVOKED, assigned, revoking))
    )

    assert schema.role_tasks_in(schema.lists_of(row), 6) == assigned
    assert schema.role_tasks_in(schema.lists_of(row, "_pending_revocation"), 6) == revoking


def test_a_target_has_the_layout_of_kafkas_record():
    data = encode_record_value(schema.target_value([(ACTIVE, ("a", 7))]))

    assert data == bytes.fromhex("0000 02 0261 0200000007 00 01 01 00")
