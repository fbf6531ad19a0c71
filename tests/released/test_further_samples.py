"""These tests open the samples of released formats that need steps of their own, such as held records and quorums."""

import shutil
import subprocess
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource

from odradek.io.testing import Broker, BrokerFailed, held_port
from tests.released import derived, exported, held_records, quorums
from tests.released.contents import ANSWER_S, reader
from tests.released.contents_2 import command, records
from tests.released.contents_3 import produce
from tests.released.contents_7 import first_partition
from tests.released.held_records import DAMAGED_RECORD, held_topics, segments_with_record, value_of
from tests.support.releases import unpack
from tests.support.waiting import wait_until

HERE = Path(__file__).parent


def in_each_format(name):
    archives = sorted(HERE.glob(f"format-*/{name}.tar.xz"))
    assert archives
    return pytest.mark.parametrize("archive", archives, ids=lambda archive: archive.parent.name)


@in_each_format(held_records.NAME)
def test_held_records_stay_until_another_copy_is_seen(archive, tmp_path):
    unpack(archive.read_bytes(), tmp_path)
    with closing(held_records.cluster_in(tmp_path)) as cluster:
        first, second, third = cluster.nodes
        servers = cluster.bootstrap_servers
        for node in (first, third):
            node.launch()
        for node in (first, third):
            node.wait_until_ready()
        wait_until(lambda: held_topics(servers) == ["reported", "announced", "moving"], "the holds", 1)

        second.start()
        wait_until(lambda: held_topics(servers) == ["moving", "left"], "node 2 to fill the gaps", 1)
        assert segments_with_record(second, "left", 0)

        shutil.copytree(tmp_path / held_records.OWN_BUCKET, tmp_path / held_records.SHARED_BUCKET, dirs_exist_ok=True)
        admin = AdminClient({"bootstrap.servers": servers})
        wait_until(lambda: first_partition(admin, "moving").replicas == [3], "the end of the move")
        wait_until(lambda: not held_topics(servers), "the end of all holds", 1)
        for topic in held_records.REPAIRED_TOPICS:
            wait_until(
                lambda topic=topic: segments_with_record(first, topic, DAMAGED_RECORD),
                f"the records of the gap in {topic}",
            )
        for topic, count in held_records.RECORD_COUNTS.items():
            values = [value for _, _, value in records(servers, topic)]
            assert values == [value_of(topic, number) for number in range(count)]


@in_each_format(exported.NAME)
def test_an_export_goes_on_at_its_positions_and_notices_deleted_records(archive, tmp_path):
    unpack(archive.read_bytes(), tmp_path)
    lake = str(tmp_path / exported.LAKE)
    with Broker(home=str(tmp_path)) as broker:
        servers = broker.bootstrap_servers
        for options in (["--strict"], []):  # The second run goes on after the deleted records, and still fails.
            with pytest.raises(subprocess.CalledProcessError):
                command(servers, "export", exported.TOPIC, lake, *options)
        command(servers, "export", exported.TOPIC, lake)
        rows = command(servers, "sql", f"select n from read_parquet('{lake}/*.parquet') order by n", "-o", "csv")

    assert list(map(int, rows.split()[1:])) == exported.SURVIVING_NUMBERS


@in_each_format(derived.NAME)
def test_a_cluster_keeps_its_derived_minimum_its_partition_counts_and_the_epochs_of_former_topics(archive, tmp_path):
    unpack(archive.read_bytes(), tmp_path)
    with derived.cluster_in(tmp_path) as cluster:
        servers = cluster.bootstrap_servers
        admin = AdminClient({"bootstrap.servers": servers})
        described = admin.describe_configs([ConfigResource("TOPIC", topic) for topic in (derived.GROWN, derived.PAIR)])
        minimums = {
            topic.name: future.result(ANSWER_S)["min.insync.replicas"].value for topic, future in described.items()
        }
        assert minimums == {derived.GROWN: "2", derived.PAIR: "1"}

        derived.grow(servers, 4)
        assert derived.offsets(servers, 4) == [derived.COMMITTED_OFFSET, None, 0, 0]

        command(servers, "topic", "create", derived.FORMER)
        produce(servers, derived.FORMER, 1)
        with closing(reader(servers, "namesake")) as consumer:
            consumer.assign([TopicPartition(derived.FORMER, 0, 0)])
            assert consumer.poll(ANSWER_S).leader_epoch() > 0


@in_each_format(quorums.CONVERTED)
def test_a_converted_quorum_serves_without_its_former_setting_and_can_lose_a_voter(archive, tmp_path):
    unpack(archive.read_bytes(), tmp_path)
    cluster = quorums.converted_cluster(tmp_path)
    for node in cluster.nodes:
        voters = node.config.pop("controller.quorum.voters").split(",")
        node.config["controller.quorum.bootstrap.servers"] = ",".join(voter.partition("@")[2] for voter in voters)
    with cluster:
        assert len(records(cluster.bootstrap_servers, exported.TOPIC)) == quorums.RECORD_COUNT
        command(cluster.bootstrap_servers, "cluster", "remove-controller", "3")


@in_each_format(quorums.MARKED)
def test_a_marked_directory_founds_no_quorum(archive, tmp_path):
    unpack(archive.read_bytes(), tmp_path)
    with held_port() as held, closing(quorums.lone_controller(tmp_path, held.getsockname()[1])) as node:
        node.launch()
        wait_until(lambda: quorums.WAITS in node.log(), "the note of the node")
        assert node.exit_code is None


@pytest.mark.expects_errors("this node has founded a second cluster")
@in_each_format(quorums.HALTED)
def test_a_halted_directory_is_refused_until_its_file_is_deleted_and_then_has_its_records(archive, tmp_path):
    unpack(archive.read_bytes(), tmp_path)
    first_sentence = (
        "this node has founded a second cluster, and has met a larger quorum with its cluster id, which the file "
        "second-cluster names. "
    )
    with held_port() as held, closing(quorums.lone_controller(tmp_path, held.getsockname()[1])) as node:
        with pytest.raises(BrokerFailed, match=first_sentence):
            node.start()
        Path(node.data_dir, "second-cluster").unlink()
        node.start()
        assert len(records(node.bootstrap_servers, exported.TOPIC)) == quorums.RECORD_COUNT
