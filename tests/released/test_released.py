"""These tests check that what a released version stored opens whole in this one, also at the newest feature level.

The stored data is in the archives beside this file.
"""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import pytest
from confluent_kafka.admin import AdminClient

from odradek.core.controller.state import level
from odradek.io.client import Client
from odradek.io.client.admin.cluster import describe_cluster
from odradek.io.testing import Broker, BrokerFailed, Cluster
from tests.released import contents, contents_2, contents_3, contents_4, contents_5, contents_6, contents_7, contents_8
from tests.released.make import BACKUP, keep_single_node
from tests.support.releases import PREVIOUS_FORMAT, previous, unpack
from tests.support.waiting import wait_until

HERE = Path(__file__).parent
FORMATS = [HERE / f"format-{number}" for number in range(1, level.NEWEST)]
DIRECTORIES = ("cluster-stopped", "single-killed", "single-stopped")
KEPT = [folder / f"{name}.tar.xz" for folder in FORMATS for name in DIRECTORIES]
CONTENTS = (contents, contents_2, contents_3, contents_4, contents_5, contents_6, contents_7, *[contents_8] * 4)
"""For each format, the module that stores and finds what it has. What formats 9 to 11 add needs samples of its own."""
UNEXPIRING = {"offsets.retention.minutes": str(2**30)}
"""The samples grow old."""

COMMAND_TIMEOUT_S = 60


def format_of(archive: Path) -> int:
    """The number of the archive's format.  An archive outside the folders of the formats has the newest one."""
    return FORMATS.index(archive.parent) + 1 if archive.parent in FORMATS else len(CONTENTS)


def contents_of(archive: Path) -> ModuleType:
    return CONTENTS[format_of(archive) - 1]


def opened(archive: Path, home: Path) -> Broker | Cluster:
    """A broker or a cluster on the unpacked data, not started."""
    unpack(archive.read_bytes(), home)
    if format_of(archive) >= 5:
        config = contents_5.config(home)
    elif format_of(archive) >= 3:
        config = contents_3.config(home)
    else:
        config = getattr(contents_of(archive), "CONFIG", {})
    return (Cluster if (home / "node-1").exists() else Broker)(home=str(home), config=UNEXPIRING | config)


def upgrade(running: Broker | Cluster) -> None:
    """Run `odradek cluster upgrade`."""
    command = [sys.executable, "-P", "-m", "odradek.io.main", "cluster", "upgrade", "-b", running.bootstrap_servers]
    done = subprocess.run(command, capture_output=True, text=True, check=True, timeout=COMMAND_TIMEOUT_S)
    assert f"{level.FEATURE} was upgraded to {level.NEWEST}." in done.stdout
    wait_until(lambda: levels(running).get("transaction.version") == 2, "transaction.version 2")


def levels(running: Broker | Cluster) -> dict[str, int]:
    with Client(running.bootstrap_servers) as client:
        return {feature.name: feature.level for feature in describe_cluster(client).features}


def nodes(of: Broker | Cluster) -> tuple[Broker, ...]:
    return of.nodes if isinstance(of, Cluster) else (of,)


@pytest.fixture
def kept(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Broker | Cluster]:
    made = opened(request.param, tmp_path / "home")
    yield made
    made.close()


def of_each(archives: list[Path]) -> pytest.MarkDecorator:
    names = [f"{path.parent.name}-{path.name.split('.')[0]}" for path in archives]
    return pytest.mark.parametrize("kept", archives, indirect=True, ids=names)


@of_each(KEPT)
def test_all_that_a_release_stored_is_found(kept: Broker | Cluster, request: pytest.FixtureRequest) -> None:
    archive = request.node.callspec.params["kept"]
    expected = json.loads((archive.parent / "expected.json").read_text())[archive.name.split(".")[0]]
    found = contents_of(archive).found

    kept.start()
    assert found(kept.bootstrap_servers) == expected
    assert levels(kept)[level.FEATURE] == level.OLDEST

    upgrade(kept)
    kept.stop()
    kept.start()
    assert found(kept.bootstrap_servers) == expected
    if format_of(archive) >= 3:
        assert contents_3.finish_the_jobs(kept.bootstrap_servers) == contents_3.UNFINISHED
    kept.stop()


@of_each([PREVIOUS_FORMAT / "cluster-stopped.tar.xz"])
def test_the_previous_release_opens_what_was_written_at_its_level(kept: Broker | Cluster) -> None:
    fill, found = CONTENTS[-1].fill, CONTENTS[-1].found
    kept.start()
    admin = AdminClient({"bootstrap.servers": kept.bootstrap_servers})
    contents_4.end_protection(kept.bootstrap_servers)
    contents_5.empty_trash(kept.bootstrap_servers)
    topics = [name for name in admin.list_topics(timeout=COMMAND_TIMEOUT_S).topics if not name.startswith("_")]
    for future in admin.delete_topics(topics).values():
        future.result(COMMAND_TIMEOUT_S)
    fill(kept.bootstrap_servers, replicas=len(nodes(kept)))
    written = found(kept.bootstrap_servers)
    for node in nodes(kept):
        node.kill()

    for node in nodes(kept):
        node.command = previous()
    kept.start()
    assert found(kept.bootstrap_servers) == written
    kept.stop()


@pytest.mark.parametrize("folder", FORMATS[1:], ids=lambda folder: folder.name)
def test_the_backup_of_a_release_is_restored(folder: Path, tmp_path: Path) -> None:
    unpack((folder / f"{BACKUP}.tar.xz").read_bytes(), tmp_path)

    with Broker() as broker:
        restored = contents_2.restored(broker.bootstrap_servers, tmp_path / BACKUP)

    assert restored == json.loads((folder / "expected.json").read_text())[BACKUP]


@pytest.mark.parametrize("folder", FORMATS[2:], ids=lambda folder: folder.name)
def test_the_bucket_of_a_release_is_restored(folder: Path, tmp_path: Path) -> None:
    unpack((folder / "single-stopped.tar.xz").read_bytes(), tmp_path)

    with Broker() as broker:
        restored = contents_3.restored_from_bucket(broker.bootstrap_servers, tmp_path / contents_3.BUCKET)

    assert restored == json.loads((folder / "expected.json").read_text())[contents_3.BUCKET]


def test_the_previous_release_refuses_data_of_the_newest_level(tmp_path: Path) -> None:
    broker = opened(PREVIOUS_FORMAT / "single-stopped.tar.xz", tmp_path / "home")
    assert isinstance(broker, Broker)
    try:
        broker.start()
        upgrade(broker)
        broker.stop()
        broker.command = previous()
        with pytest.raises(BrokerFailed, match=f"UNSUPPORTED_VERSION|the cluster has level {level.NEWEST}"):
            broker.start()
    finally:
        broker.close()


def test_the_data_of_this_release_can_be_kept_the_same_way(tmp_path: Path) -> None:
    expected = keep_single_node(tmp_path, tmp_path / "made")

    broker = opened(tmp_path / "single-killed.tar.xz", tmp_path / "home")
    try:
        broker.start()
        assert CONTENTS[-1].found(broker.bootstrap_servers) == expected["single-killed"]
    finally:
        broker.close()
