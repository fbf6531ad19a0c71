"""The files of a repair follow the disk contract in `core/effects.py`."""

from odradek.io.tools.offline.durable import DurableFiles


def test_a_missing_file_reads_as_empty_and_is_not_created_by_a_truncation_or_a_sync(tmp_path):
    files = DurableFiles(tmp_path)

    files.remove("missing")
    files.truncate("missing", 5)
    files.sync("missing")

    assert files.read("missing", 0, 9) == b""
    assert files.listing() == ()
