"""These tests check that `odradek log repair` shortens a damaged metadata log which other nodes can complete."""

import shutil
from pathlib import Path

import pytest

from odradek.core.config.values import parse_broker
from odradek.core.controller.state.identity import id_text
from odradek.core.controller.state.names import METADATA_TOPIC
from odradek.core.errors import Unusable
from odradek.core.log.journal.journal import frame, journal_file
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.offline.quorum import QuorumRecovery
from odradek.core.offline.repair import Repair, RepairChoice
from odradek.core.raft.election_store import ELECTION_FILE
from odradek.core.records.batch import HEADER_BYTES, place, scan
from odradek.io.broker.storage.datadir import FORMAT
from odradek.io.cli.recover import log as log_command
from odradek.io.tools.offline.durable import DurableFiles, survey_of
from tests.io.tools.offline.stored_files import flip
from tests.support.exchanges import creation
from tests.support.lab_cluster import LabCluster, settings

SEGMENT = f"{METADATA_LOG}/{0:020}.log"


@pytest.fixture
def root(tmp_path: Path, request: pytest.FixtureRequest) -> Path:
    """Return the data directory of the killed node 1. By default it is a broker, whose controller is another node."""
    cluster = LabCluster(2, getattr(request, "param", {1: "broker", 2: "controller"}))
    assert cluster.run(30_000, lambda: cluster.ready)
    cluster.request(1, creation("t"))
    cluster.run(5000)
    for name, data in cluster.files[1].items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(data)
    directory_id = id_text(b"directory of   1")
    (tmp_path / "meta.properties").write_text(f"version=1\nnode.id=1\ncluster.id=town\ndirectory.id={directory_id}\n")
    return tmp_path


def damage_batch(root: Path, index: int) -> int:
    """Flip a bit in the records of one batch of the metadata log, and return the batch's base offset."""
    position, header = list(scan((root / SEGMENT).read_bytes()))[index]
    flip(root / SEGMENT, position + HEADER_BYTES)
    return header.base_offset


def append_batch_unknown_to_the_journal(root: Path) -> None:
    """Repeat the last batch of the metadata log at the next offsets, as if the journal had lost its entry for it."""
    data = (root / SEGMENT).read_bytes()
    *_, (position, header) = scan(data)
    batch = bytearray(data[position:])
    place(batch, header.next_offset, header.leader_epoch)
    (root / SEGMENT).write_bytes(data + batch)


def end_after_repair(root: Path) -> int:
    """Repair the metadata log, and return its end offset."""
    repair = Repair(survey_of(root), RepairChoice(METADATA_TOPIC))
    assert METADATA_LOG in repair.patches, repair.rows
    repair.apply(DurableFiles(root))
    return survey_of(root).store.logs[METADATA_LOG].end


def test_the_vote_file_shows_another_voter_if_the_records_about_the_voters_are_lost(root: Path) -> None:
    damage_batch(root, 0)

    assert end_after_repair(root) == 0


def test_the_log_is_not_shortened_if_nothing_shows_another_voter(root: Path) -> None:
    damage_batch(root, 0)
    (root / ELECTION_FILE).unlink()

    repair = Repair(survey_of(root), RepairChoice(METADATA_TOPIC))

    assert repair.refused == 1
    assert "voters are unknown" in repair.rows[-1]["why"]


def test_the_command_takes_unknown_voters_from_the_file_of_the_node(root: Path, capfd) -> None:
    damage_batch(root, 0)
    (root / ELECTION_FILE).unlink()
    marker = root / "meta.properties"
    marker.write_text(f"{marker.read_text()}format={FORMAT}\n")
    file = root / "server.properties"
    command = ["repair", str(root), "--topic", METADATA_TOPIC, "--config", str(file)]

    for node, exit_code in ((2, 1), (1, 0)):
        properties = settings(node, {1: "broker", 2: "controller"}, dynamic=False)
        file.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
        assert log_command.main(command) == exit_code

    output = capfd.readouterr()
    assert "--config to node 2" in output.err
    assert "from offset 0 again" in output.out


@pytest.mark.parametrize("root", [{1: "broker,controller", 2: "broker"}], indirect=True)
def test_the_only_voter_keeps_its_metadata_log_although_the_first_record_is_lost(root: Path) -> None:
    damage_batch(root, 0)
    config = parse_broker(settings(1, {1: "broker,controller", 2: "broker"}, dynamic=False))

    for choice, advice in ((RepairChoice(), "unknown"), (RepairChoice(METADATA_TOPIC, config=config), "a backup")):
        repair = Repair(survey_of(root), choice)
        assert not repair.patches
        assert advice in repair.rows[-1]["why"]
    with pytest.raises(Unusable, match="before its first damaged record"):
        QuorumRecovery(survey_of(root), config)


@pytest.mark.parametrize("root", [{1: "broker,controller", 2: "broker"}], indirect=True)
def test_the_only_voter_is_not_told_to_empty_its_directory(root: Path) -> None:
    damage_batch(root, -1)

    assert "keep its directory" in Repair(survey_of(root), RepairChoice()).rows[-1]["why"]


def test_a_damaged_last_batch_is_removed_and_not_filled_after_damage_to_the_journal(root: Path) -> None:
    append_batch_unknown_to_the_journal(root)
    base_offset = damage_batch(root, -1)
    for journal in (root / "journal").iterdir():
        flip(journal, journal.stat().st_size // 2)
    assert survey_of(root).store.directory.damaged_journal

    assert end_after_repair(root) == base_offset


def lose_metadata_files_and_damage_the_journal(root: Path) -> None:
    """Leave a directory whose only copy of the metadata was in a journal frame that is damaged."""
    for folder in (*root.glob("*-0"), root / "journal"):
        shutil.rmtree(folder)
    (root / "journal").mkdir()
    (root / journal_file(1, salt=7)).write_bytes(
        b"".join(chunk for number in (1, 2) for chunk in frame(7, number, [], durable=number - 1).chunks)
    )
    flip(root / journal_file(1, salt=7), 0)
    directory = survey_of(root).store.directory
    assert (directory.may_lack_records, directory.names) == (True, ())


def test_a_damaged_journal_is_repaired_even_if_no_log_has_a_file(root: Path) -> None:
    lose_metadata_files_and_damage_the_journal(root)

    assert end_after_repair(root) == 0
    assert not survey_of(root).store.directory.damaged_journal


def test_a_node_without_metadata_is_sent_to_the_leader_in_its_vote_file(root: Path) -> None:
    lose_metadata_files_and_damage_the_journal(root)

    assert Repair(survey_of(root), RepairChoice()).rows[-1]["copies"] == [2]


@pytest.mark.parametrize("root", [{1: "broker,controller", 2: "broker"}], indirect=True)
def test_the_metadata_log_is_repaired_although_the_feature_levels_are_lost(root: Path) -> None:
    damage_batch(root, 1)
    config = parse_broker(settings(1, {1: "broker,controller", 2: "broker"}, dynamic=True))
    assert not survey_of(root).metadata().image.features
    recovery = QuorumRecovery(survey_of(root), config)
    recovery.apply(DurableFiles(root))
    assert "transaction.version" in survey_of(root).metadata().image.features

    repair = Repair(survey_of(root), RepairChoice(METADATA_TOPIC))

    assert METADATA_LOG in repair.patches
    assert any("no way back" in row.get("text", "") for row in recovery.rows)
