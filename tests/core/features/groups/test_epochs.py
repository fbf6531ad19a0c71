"""The tests of `consumers` and `streams` cover these rules through requests."""

from types import SimpleNamespace

from odradek.core.features.groups.modern import epochs


def test_a_row_is_copied_only_if_a_heartbeat_changes_it():
    row = SimpleNamespace(rack_id="a", client_id="c")

    changed = epochs.updated(row, {"rack_id": "b", "client_id": None})

    assert epochs.updated(row, {"rack_id": None, "client_id": "c"}) is row
    assert (row.rack_id, changed.rack_id, changed.client_id) == ("a", "b", "c")
