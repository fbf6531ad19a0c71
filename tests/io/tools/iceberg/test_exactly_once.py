"""Each record enters an Iceberg table once, whatever happens to the export, the catalog and the topic."""

import json
import os
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from odradek.io.base.errors import Failed
from odradek.io.base.system import system
from odradek.io.client.admin.topics import delete_topics, grow_topic
from odradek.io.web import extras
from tests.bench.iceberg import metadata_growth
from tests.io.web.console.console_scene import topic
from tests.support.lake import NO_CLOUD, catalog_properties, clickhouse, configured
from tests.support.seaweed import BUCKET, seaweed
from tests.support.waiting import wait_until

COUNTS = "select count(), uniqExact(_kafka_partition, _offset), uniqExact(n) from TABLE"
ANY_AGE = {"history.expire.max-snapshot-age-ms": "1"}
KILLED_AT_COMMIT = """
import os, signal, sys
from pyiceberg.catalog.sql import SqlCatalog
from odradek.io.main import main

def commit_table(*arguments, commit=SqlCatalog.commit_table):
    if sys.argv[1] == "after":
        commit(*arguments)
    os.kill(os.getpid(), signal.SIGKILL)

SqlCatalog.commit_table = commit_table
main(sys.argv[2:])
"""


def numbered(start, stop):
    return [{"n": n} for n in range(start, stop)]


def arguments(lake):
    return ["export", lake.topic, "--iceberg", lake.table_name, "--catalog", "lake"]


def command(lake, *options):
    return [sys.executable, "-P", "-m", "odradek.io.main", *arguments(lake), *options]


def at_next_commit(lake, action):
    """Make the catalog call `action` in place of its next commit, with a function that does that commit."""

    def commit_table(*request):
        del lake.catalog.commit_table
        return action(lambda: lake.catalog.commit_table(*request))

    lake.catalog.commit_table = commit_table


def test_a_later_run_continues_with_one_file_for_all_partitions(lake):
    grow_topic(lake.client, lake.topic, 3)
    lake.client.forget()
    assert lake.export() == []
    lake.write(*numbered(0, 6), partitions=3)
    assert lake.export() == [6]
    lake.write(*numbered(6, 7))
    assert lake.export() == [1]
    before = lake.table.metadata_location

    assert lake.export() == []
    assert lake.table.metadata_location == before
    assert sorted(lake.column("n")) == list(range(7))
    assert len(lake.files("data/*")) == 2


@pytest.mark.parametrize(
    ("options", "complaint"),
    [
        ([], "either a directory"),
        (["dir", "--iceberg", "a.b"], "either a directory"),
        (["dir", "--catalog", "lake"], "--catalog needs --iceberg"),
        (["dir", "--keep-offsets"], "--keep-offsets needs --iceberg"),
        (["--iceberg", "a.b", "--resume-at", "7"], "PARTITION:OFFSET"),
        (["--iceberg", "orders"], "is not NAMESPACE.TABLE"),
        (["--iceberg", "a.b", "--catalog", "absent"], "PYICEBERG_CATALOG__ABSENT__URI"),
    ],
)
def test_wrong_options_are_explained(odradek, options, complaint):
    result = odradek("export", "orders", *options)

    assert result.code != 0
    assert complaint in str(result.err)


def test_without_the_extra_the_command_says_how_to_install_it(odradek, monkeypatch):
    monkeypatch.setattr(extras, "find_spec", lambda name: name != "pyiceberg")

    assert "'pyiceberg[" in str(odradek("export", "orders", "--iceberg", "a.b").err)


def test_a_writer_that_is_overtaken_commits_only_the_rest_and_removes_its_files(lake):
    lake.write(*numbered(0, 2))
    lake.write(*numbered(2, 5))

    def overtaken(commit):
        with closing(lake.job(file_bytes=1).run()) as other:
            assert next(other).records <= 5
        return commit()

    at_next_commit(lake, overtaken)
    lake.export()

    assert lake.column("n") == list(range(5))
    assert len(lake.files("data/*")) == len(lake.files("metadata/snap-*")) == len(lake.table.snapshots())


@pytest.mark.parametrize("error", ["CommitStateUnknownException", "CommitFailedException"])
@pytest.mark.parametrize("has_happened", [True, False])
def test_after_an_error_of_the_catalog_the_table_tells_whether_the_commit_happened(lake, error, has_happened):
    from pyiceberg import exceptions  # noqa: PLC0415

    def fail(commit):
        if has_happened:
            commit()
        raise getattr(exceptions, error)

    lake.write(*numbered(0, 3))
    at_next_commit(lake, fail)

    assert lake.export() == [3]
    assert lake.column("n") == [0, 1, 2]


def test_kills_around_a_commit_and_of_two_writers_at_once_leave_each_record_once(lake, tmp_path):
    variables = configured(tmp_path, lake.properties)
    lake.write(*numbered(0, 10))
    for moment in ("before", "after"):
        killed = [sys.executable, "-P", "-c", KILLED_AT_COMMIT, moment, *arguments(lake)]
        assert subprocess.run(killed, env=variables, timeout=300, check=False).returncode == -9
    written = 10

    with ExitStack() as stack:
        outputs = [tmp_path / "first", tmp_path / "second"]
        writers = []
        for output in outputs:
            following = command(lake, "--follow", "--interval", "0.01")
            stdout = stack.enter_context(output.open("w"))
            writers.append(stack.enter_context(subprocess.Popen(following, env=variables, stdout=stdout)))
            stack.callback(writers[-1].kill)

        def both_have_committed():
            nonlocal written
            assert [writer.poll() for writer in writers] == [None, None]
            # New records come only when both are idle: a writer that is always busy would win every commit.
            if lake.table.current_snapshot().summary["total-records"] == str(written):
                lake.write(*numbered(written, written + 10))
                written += 10
            return all(output.read_text().count("\n") >= 2 for output in outputs)

        wait_until(both_have_committed, "commits of both writers")

    lake.export()
    assert lake.clickhouse(COUNTS) == [[written] * 3]


def test_a_table_in_a_bucket(lake, tmp_path, monkeypatch):
    from pyarrow import fs  # noqa: PLC0415
    from pyiceberg.catalog.sql import SqlCatalog  # noqa: PLC0415

    for variable, value in NO_CLOUD.items():
        monkeypatch.setenv(variable, value)
    with seaweed(warm=False) as port:
        properties = catalog_properties(tmp_path, port)
        lake.catalog.close()
        lake.catalog = SqlCatalog("lake", **properties)
        lake.write(*numbered(0, 5))
        printed = subprocess.check_output(
            command(lake, "-o", "json"), env=configured(tmp_path, properties), timeout=300
        )
        snapshot = str(lake.table.current_snapshot().snapshot_id)
        assert json.loads(printed) == {"table": "shop.orders", "snapshot": snapshot, "records": 5}
        lake.table.transaction().set_properties(
            ANY_AGE | {"history.expire.min-snapshots-to-keep": "1"}
        ).commit_transaction()
        lake.write(*numbered(5, 8))
        lake.export()

        assert lake.column("n") == list(range(8))
        table = lake.table
        copy = tmp_path / "copy"
        for folder in ("data", "metadata"):
            (copy / folder).mkdir(parents=True)
        bucket = table.io.fs_by_scheme("s3", BUCKET)
        fs.copy_files(table.location().removeprefix("s3://"), str(copy), source_filesystem=bucket)
    assert len(list(copy.glob("metadata/snap-*"))) == 1
    assert clickhouse(COUNTS, copy, table.metadata_location) == [[8, 8, 8]]


def test_only_committed_records_are_exported_and_an_open_transaction_is_reported(lake, transact):
    transact(b'{"n": 0}')
    transact(b'{"n": -1}', end="abort")
    transact(b'{"n": 1}')
    transact(b'{"n": -2}', end=None)
    lake.export()

    assert lake.column("n") == [0, 1]
    assert "from an open transaction on" in lake.warnings[0]


def test_a_topic_that_was_created_again_is_noticed_while_following_and_at_a_start(lake):
    lake.write(*numbered(0, 1))
    following = lake.job().run(0.01)
    next(following)
    delete_topics(lake.client, [lake.topic])
    topic(lake.client, lake.topic)
    lake.write(*numbered(1, 4))

    with pytest.raises(Failed, match="was deleted and created again"):
        next(following)
    with pytest.raises(Failed, match="use a new table"):
        lake.export()
    assert lake.column("n") == [0]


def test_records_that_were_deleted_before_their_export_are_reported_once(lake, odradek):
    lake.export()
    lake.write(*numbered(0, 3))
    odradek.ok("topic", "delete-records", lake.topic, "--before", "3", "--execute")

    with pytest.raises(Failed, match=r"offsets 0 to 2 of .* were deleted before they were exported: run once without"):
        lake.export(strict=True)
    lake.export()
    lake.write(*numbered(3, 4))
    lake.export(strict=True)

    assert len(lake.warnings) == 1
    assert lake.column("n") == [3]


def test_the_offsets_follow_a_rollback_and_outlive_the_snapshots_of_the_export(lake):
    for n in range(2):
        lake.write({"n": n})
        lake.export()
    first, second = [snapshot.snapshot_id for snapshot in lake.table.snapshots()]
    lake.table.manage_snapshots().rollback_to_snapshot(first).commit()
    assert lake.export() == [1]

    own = [snapshot.snapshot_id for snapshot in lake.table.snapshots()]
    lake.table.delete("n = 0")
    lake.table.maintenance.expire_snapshots().by_ids(own).commit()
    lake.write({"n": 2})
    assert lake.export() == [1]
    assert lake.column("n") == [1, 2]


def test_a_table_with_other_data_is_left_alone(lake, name):
    import pyarrow as pa  # noqa: PLC0415

    lake.export()
    lake.topic = f"{name}-other"
    topic(lake.client, lake.topic)
    with pytest.raises(Failed, match=f"has the export of the topic {name}"):
        lake.export()

    lake.table_name = "shop.other"
    rows = pa.table({"n": [1]})
    lake.catalog.create_table(lake.table_name, rows.schema).append(rows)
    with pytest.raises(Failed, match="has data that no export has written"):
        lake.export()


def test_expiry_leaves_exactly_the_files_that_snapshots_name_and_spares_a_tag(lake):
    lake.write({"n": 0})
    following = lake.job().run(0.001)
    tagged = next(following).snapshot_id
    lake.table.manage_snapshots().create_tag(tagged, "audit").commit()
    lake.table.transaction().set_properties(
        ANY_AGE | {"history.expire.min-snapshots-to-keep": "2"}
    ).commit_transaction()
    for n in range(1, 14):
        lake.write({"n": n})
        next(following)
    following.close()

    table = lake.table
    named = {snapshot.manifest_list for snapshot in table.snapshots()}
    named |= {manifest.manifest_path for snapshot in table.snapshots() for manifest in snapshot.manifests(table.io)}
    assert {f"file://{path}" for path in lake.files("metadata/*.avro")} == named
    assert len(table.snapshots()) == 3
    assert len(table.current_snapshot().manifests(table.io)) == 5
    assert table.scan(snapshot_id=tagged).to_arrow()["n"].to_pylist() == [0]
    assert lake.clickhouse(COUNTS) == [[14] * 3]


def test_a_storage_that_refuses_to_delete_does_not_stop_the_export(lake, monkeypatch):
    def refuse(io, location):
        raise PermissionError("access denied")

    lake.export()
    lake.table.transaction().set_properties(
        ANY_AGE | {"history.expire.min-snapshots-to-keep": "1"}
    ).commit_transaction()
    monkeypatch.setattr(type(lake.table.io), "delete", refuse)
    lake.write({"n": 0})

    assert lake.export() == [1]
    assert lake.warnings == ["files that the table shop.orders no longer needs were not deleted: access denied"]


def test_metadata_grows_no_faster_than_the_number_of_files(lake):
    """This is a slice of `python -m tests.bench.iceberg --commits 1000`."""
    early, late = metadata_growth(lake.client, lake.topic, lake.catalog, [15, 25], snapshots=3)

    assert (early["data_files"], late["data_files"]) == (15, 25)
    assert late["metadata_bytes"] - early["metadata_bytes"] < 10 * 1000
    assert late["metadata_files"] <= early["metadata_files"] + 2


def test_every_local_file_and_its_folder_are_synced_before_the_catalog_names_it(lake, monkeypatch):
    from sqlalchemy import event  # noqa: PLC0415

    synced, unsynced = set(), []
    for call in ("sync_file", "sync_directory"):
        monkeypatch.setattr(system, call, lambda descriptor: synced.add(os.fstat(descriptor).st_ino))
    warehouse = Path(lake.properties["warehouse"].removeprefix("file://"))

    @event.listens_for(lake.catalog.engine, "commit")
    def look(connection):
        unsynced.extend(path for path in warehouse.rglob("*") if path.stat().st_ino not in synced)

    lake.write({"id": 1})

    assert lake.export() == [1]
    assert {path.suffix for path in warehouse.rglob("*.*")} == {".parquet", ".avro", ".json"}
    assert unsynced == []


def test_a_warehouse_in_an_object_store_keeps_its_own_access_to_files(lake):
    from odradek.io.tools.iceberg.local_files import sync_if_local  # noqa: PLC0415

    sync_if_local(lake.catalog, "s3://lake/warehouse")

    assert "py-io-impl" not in lake.catalog.properties
