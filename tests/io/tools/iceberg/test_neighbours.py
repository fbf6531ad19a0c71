"""An export continues its table after other tools have worked on it, after its topic has moved, and after outages."""

from contextlib import closing
from pathlib import Path

import pytest

from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.testing import Broker
from odradek.io.tools.sql import following
from tests.io.web.console.console_scene import record, topic, write
from tests.support.releases import unpack

TABLE_OF_0_4_0 = Path(__file__).parents[3] / "released" / "format-4" / "iceberg.tar.xz"


@pytest.fixture
def command(lake, odradek, monkeypatch):
    monkeypatch.setattr("odradek.io.tools.iceberg.destination.open_catalog", lambda name: lake.catalog)
    return lambda *options: odradek("export", lake.topic, "--iceberg", lake.table_name, *options)


def export(lake, *numbers):
    lake.write(*[{"n": n} for n in numbers])
    lake.export(strict=True)


def expire_history(lake, with_metadata_files):
    table = lake.table
    older = [snapshot.snapshot_id for snapshot in table.snapshots() if snapshot != table.current_snapshot()]
    table.maintenance.expire_snapshots().by_ids(older).commit()
    for entry in lake.table.metadata.metadata_log if with_metadata_files else ():
        Path(entry.metadata_file.removeprefix("file://")).unlink(missing_ok=True)


def restore(lake, odradek, home, before_deletion=lambda: None):
    odradek.ok("backup", home / "saved", "--topic", lake.topic)
    before_deletion()
    odradek.ok("topic", "delete", lake.topic)
    odradek.ok("restore", home / "saved", "--no-groups")
    lake.client.forget()


def test_a_new_table_has_no_reserved_name_unless_it_is_chosen(lake, command):
    lake.write({"_deleted": True, "_POS": 1, "_partition": 2, "_kafka_partition": 3})
    assert command().err == ""
    assert [lake.column(f"{name}_1") for name in ("_deleted", "_POS", "_partition", "_kafka_partition")] == [
        [True],
        [1],
        [2],
        [3],
    ]

    assert command("--partition-column", "_partition").err == ""
    assert lake.table.scan().to_arrow()["_partition"].to_pylist() == [0]
    assert "another column" in command("--partition-column", "_pos_1").err


def test_a_table_of_release_0_4_0_continues_after_renames_and_a_restore(lake, command, odradek, tmp_path, monkeypatch):
    """Its one row is from the record `{"n": 1, "list": [], "any": {}, "to": {"a.b": 1}}`, which has a header."""
    unpack(TABLE_OF_0_4_0.read_bytes(), tmp_path)
    monkeypatch.chdir(tmp_path)  # The paths in the table's metadata are relative.
    lake.catalog.create_namespace("shop")
    lake.catalog.register_table(lake.table_name, str(max(Path("stored").rglob("*.metadata.json"))))
    lake.topic = "exported"
    with lake.table.update_schema() as change:
        change.rename_column("_timestamp", "at").rename_column("n", "number")
    odradek.ok("restore", "backup", "--no-groups")
    schema = lake.table.schema()

    lake.write({"n": 2, "list": ["a"], "any": {"b": 1}, "to": {"a.b": 2}})
    assert "--partition-column _kafka_partition" in command("--strict").err
    assert lake.table.schema() == schema
    lake.write({"n": 3, "list": [{"cents": 5}]})
    assert command("--partition-column", "_kafka_partition").code == 0

    assert (lake.column("number"), lake.column("_kafka_partition")) == ([1, 2, 3], [0, 0, 0])
    assert None not in lake.column("at")
    assert lake.column("any") == ["{}", '{"b":1}', None]
    assert lake.column("to") == [{"a_b": 1}, {"a_b": 2}, None]
    assert lake.column("list") == [[], ["a"], ['{"cents":5}']]
    assert lake.column("list_list") == [None, None, [{"cents": 5}]]


@pytest.mark.parametrize("with_metadata_files", [False, True])
def test_a_rollback_to_a_compaction_without_ancestors_loses_nothing(lake, with_metadata_files):
    export(lake, 1)
    lake.table.overwrite(lake.table.scan().to_arrow())
    compacted = lake.table.current_snapshot().snapshot_id
    expire_history(lake, with_metadata_files)
    export(lake, 2)
    lake.table.manage_snapshots().rollback_to_snapshot(compacted).commit()
    expire_history(lake, with_metadata_files)
    export(lake, 3)

    assert lake.column("n") == [1, 2, 3]


@pytest.mark.parametrize(("option", "rows"), [("--keep-offsets", [1]), ("--resume-at 0:1", [1, 2])])
def test_the_user_decides_if_a_deletion_cannot_be_distinguished_from_a_rollback(lake, command, option, rows):
    export(lake, 1)
    export(lake, 2)
    lake.table.delete("n = 2")
    expire_history(lake, with_metadata_files=False)
    assert lake.export() == []
    expire_history(lake, with_metadata_files=True)

    assert option in command().err
    assert [command(*option.split()).code, command().code, command(*option.split()).code] == [0, 0, 0]
    assert lake.column("n") == rows


def test_resuming_needs_an_offset_for_each_partition_that_lacks_rows(lake, command):
    lake.topic += "-wide"
    topic(lake.client, lake.topic, partitions=2)
    for n in (1, 2):
        lake.write({"n": n}, {"n": n}, partitions=2)
        lake.export()
    lake.table.delete("n = 2")
    expire_history(lake, with_metadata_files=True)

    assert "for partition 1" in command("--resume-at", "0:1").err
    assert command("--resume-at", "0:1,1:1").err == ""
    assert "--resume-at is ignored" in command("--resume-at", "0:1,1:1").err
    assert lake.column("n") == [1, 2, 1, 2]


def test_resuming_holds_in_a_copy_with_another_name(lake, command):
    records = [record(b'{"n": %d}' % n) for n in range(3)]
    write(lake.client, lake.topic, records[:1])
    lake.export()
    lake.topic += "-copy"
    topic(lake.client, lake.topic, records)

    assert command("--resume-at", "0:2").err == ""
    assert lake.column("n") == [0, 2]


def test_lost_records_are_noticed_when_as_many_others_have_their_offsets(lake, command, odradek, monkeypatch):
    monkeypatch.setattr("odradek.io.tools.iceberg.export.IcebergExport._topic_id", lambda job: "unchanged")
    export(lake, 1)
    odradek.ok("topic", "delete", lake.topic)
    lake.client.forget()
    topic(lake.client, lake.topic, [record(b'{"n": 2}')])

    assert "has lost records" in command().err


def test_tags_keep_their_manifests_when_later_snapshots_expire(lake, monkeypatch):
    monkeypatch.setattr("odradek.io.tools.iceberg.snapshots.MERGE_COUNT", 3)
    for n in (1, 2):
        export(lake, n)
        lake.table.manage_snapshots().create_tag(lake.table.current_snapshot().snapshot_id, f"tag{n}").commit()
    retention = {"history.expire.min-snapshots-to-keep": "1", "history.expire.max-snapshot-age-ms": "1"}
    lake.table.transaction().set_properties(retention).commit_transaction()
    for n in (3, 4):
        export(lake, n)

    assert len(lake.table.snapshots()) == 3
    assert sorted(lake.table.scan().use_ref("tag2").to_arrow()["n"].to_pylist()) == [1, 2]


def test_a_table_and_a_directory_continue_in_a_restored_topic(lake, odradek, transact, tmp_path):
    transact(b'{"n": 1}')
    lake.export()
    odradek.ok("export", lake.topic, tmp_path / "files")
    restore(lake, odradek, tmp_path)
    export(lake, 2)

    assert lake.column("n") == [1, 2]
    assert odradek.ok("export", lake.topic, tmp_path / "files").out.endswith(": 1 record\n")


def test_an_older_backup_whose_offsets_are_used_again_stops_the_export(lake, command, odradek, tmp_path):
    lake.write({"n": 1})
    restore(lake, odradek, tmp_path, lambda: export(lake, 2))
    lake.write({"n": 3}, {"n": 4})

    assert "--resume-at" in command("--keep-offsets").err
    assert "at most 3" in command("--resume-at", "0:4").err
    assert command("--resume-at", "0:1").code == 0
    assert sorted(lake.column("n")) == [1, 2, 3, 4]


def test_a_restored_topic_without_the_last_record_needs_the_users_word(lake, command, odradek, tmp_path):
    export(lake, 1)
    lake.write({"n": 2})
    odradek.ok("topic", "delete-records", lake.topic, "--before", "1", "--execute")
    restore(lake, odradek, tmp_path)

    assert "--keep-offsets" in command().err
    assert command("--keep-offsets").code == 0
    assert lake.column("n") == [1, 2]


def test_expiry_spares_young_snapshots_the_wish_of_a_branch_and_replaced_files(lake):
    from odradek.io.tools.iceberg.snapshots import SNAPSHOT_AGE_MS, expiring  # noqa: PLC0415

    export(lake, 1)
    export(lake, 2)
    lake.table.delete("n = 1")
    lake.table.transaction().set_properties({"history.expire.min-snapshots-to-keep": "1"}).commit_transaction()
    export(lake, 3)
    metadata = lake.table.metadata
    tomorrow = metadata.last_updated_ms + SNAPSHOT_AGE_MS + 1

    assert len(metadata.snapshots) == 4
    assert expiring(metadata, tomorrow) == metadata.snapshots[:1]
    metadata.refs["main"] = metadata.refs["main"].model_copy(update={"min_snapshots_to_keep": 100})
    assert expiring(metadata, tomorrow) == []


def test_following_outlasts_the_broker_and_a_catalog_that_fails_after_a_commit(lake, monkeypatch):
    def reset(*_):
        raise ConnectionResetError

    def commit_and_fail(*request):
        del lake.catalog.commit_table
        lake.catalog.commit_table(*request)
        lake.catalog.load_table = reset
        reset()

    def catalog_returns():
        del lake.catalog.load_table
        lake.write({"n": 3})

    def broker_returns():
        broker.start()
        lake.client.patience_s = 60
        lake.write({"n": 2})
        lake.catalog.commit_table = commit_and_fail

    repairs = [broker_returns, catalog_returns]
    monkeypatch.setattr(following, "sleep", lambda seconds: seconds and repairs.pop(0)())
    with Broker() as broker, Client(broker.bootstrap_servers) as lake.client:
        topic(lake.client, lake.topic)
        lake.write({"n": 1})
        with closing(lake.job().run(0)) as commits:
            next(commits)
            broker.kill()
            lake.client.patience_s = 0.1
            next(commits)
            assert lake.column("n") == [1, 2, 3]
            assert ["trying again" in warning for warning in lake.warnings] == [True, True]
            lake.catalog.drop_table(lake.table_name)
            with pytest.raises(Failed, match="cannot be read"):
                next(commits)


@pytest.mark.parametrize("later", [[], [1, 2]])
def test_a_copy_without_the_last_marker_is_exported_from_the_offset_of_that_marker(
    lake, odradek, transact, tmp_path, later
):
    transact(b'{"n": 0}')
    transact(b'{"n": -1}', end="abort")  # This transaction can begin only when the marker of the first is written.
    lake.export()
    odradek.ok("backup", tmp_path / "saved", "--topic", lake.topic)
    odradek.ok("topic", "delete", lake.topic)
    odradek.ok("restore", tmp_path / "saved", "--no-groups", "--new-offsets")
    lake.client.forget()

    export(lake, *later)
    export(lake, 3)

    assert lake.column("n") == [0, *later, 3]
