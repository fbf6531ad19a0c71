"""An export leaves a table whole if its storage or its catalog fails, or if its owner has changed it."""

from unittest.mock import Mock

import pytest

from odradek.io.base.errors import Failed
from odradek.io.client.admin.topics import delete_topics
from tests.io.tools.iceberg.test_exactly_once import ANY_AGE
from tests.io.tools.iceberg.test_neighbours import export
from tests.io.web.console.console_scene import topic

PACKAGE = "odradek.io.tools.iceberg"


def test_a_commit_that_cannot_be_written_leaves_no_file_and_the_next_run_has_its_records(lake, monkeypatch):
    export(lake, 0)
    files = lake.files("*/*")

    with monkeypatch.context() as patch:
        patch.setattr(f"{PACKAGE}.snapshots.write_manifest_list", Mock(side_effect=OSError("the disk is full")))
        with pytest.raises(Failed, match="the disk is full"):
            export(lake, 1)

    assert lake.files("*/*") == files
    export(lake, 2)
    assert lake.column("n") == [0, 1, 2]


def test_an_export_gives_up_on_a_catalog_that_accepts_no_commit(lake, monkeypatch):
    from pyiceberg.exceptions import CommitFailedException  # noqa: PLC0415

    export(lake, 0)
    files = lake.files("*/*")
    monkeypatch.setattr(f"{PACKAGE}.export.BACKOFF_S", 0)
    monkeypatch.setattr(f"{PACKAGE}.export.ATTEMPTS_MAX", 2)
    monkeypatch.setattr(lake.catalog, "commit_table", Mock(side_effect=CommitFailedException))

    with pytest.raises(Failed, match="in a row were not accepted"):
        export(lake, 1)
    assert lake.files("*/*") == files


def test_nothing_is_committed_if_the_topic_was_created_again_while_it_was_read(lake, monkeypatch):
    from odradek.io.tools.iceberg.data_files import write_parquet  # noqa: PLC0415

    def replace_topic_and_write(*arguments):
        delete_topics(lake.client, [lake.topic]).checked()
        topic(lake.client, lake.topic)
        write_parquet(*arguments)

    export(lake, 0)
    monkeypatch.setattr(f"{PACKAGE}.export.BACKOFF_S", 0)
    monkeypatch.setattr(f"{PACKAGE}.export.write_parquet", replace_topic_and_write)

    with pytest.raises(Failed, match="was deleted and created again"):
        export(lake, 1)
    assert lake.column("n") == [0]


def test_a_table_that_was_created_again_during_the_export_stays_empty(lake):
    lake.write({"n": 0})
    job = lake.job()
    schema = lake.table.schema()
    lake.catalog.drop_table(lake.table_name)
    lake.catalog.create_table(lake.table_name, schema)

    with pytest.raises(Failed, match="dropped and created again"):
        list(job.run())
    assert lake.table.snapshots() == []


def test_a_table_that_its_owner_has_partitioned_gets_no_more_rows(lake):
    export(lake, 0)
    lake.table.update_spec().add_identity("n").commit()

    with pytest.raises(Failed, match="is partitioned"):
        export(lake, 1)
    assert lake.column("n") == [0]


def test_no_file_is_deleted_from_a_table_whose_owner_forbids_it(lake):
    export(lake, 0)
    short_history = ANY_AGE | {"history.expire.min-snapshots-to-keep": "1", "write.metadata.previous-versions-max": "1"}
    forbidden = {"gc.enabled": "false", "write.metadata.delete-after-commit.enabled": "false"}
    lake.table.transaction().set_properties(short_history | forbidden).commit_transaction()
    files = set(lake.files("*/*"))

    export(lake, 1)

    assert files < set(lake.files("*/*"))
    assert len(lake.table.snapshots()) == 2


def test_merged_manifests_bring_no_deleted_row_back_and_a_full_one_keeps_its_rows(lake, monkeypatch):
    export(lake, 0)
    lake.table.delete("n = 0")
    monkeypatch.setattr(f"{PACKAGE}.snapshots.MERGE_COUNT", 1)
    monkeypatch.setattr(f"{PACKAGE}.snapshots.FULL_MANIFEST_FILES", 1)

    export(lake, 1)
    export(lake, 2)

    assert lake.column("n") == [1, 2]
    assert len(lake.table.current_snapshot().manifests(lake.table.io)) == 2
