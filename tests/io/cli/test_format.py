"""`odradek format`: what a node finds at its first start."""

import re

import pytest

from odradek.core.controller.state.identity import id_text
from odradek.core.metadata.snapshots import decode
from odradek.core.raft.voters import Endpoint
from odradek.io.broker.storage.datadir import DataDir

SNAPSHOT = "00000000000000000000-0000000000.checkpoint"
CONTROLLER = "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n"
STATIC = f"{CONTROLLER}controller.quorum.voters=1@a:9093,2@b:9093\n"
DYNAMIC = f"{CONTROLLER}controller.quorum.bootstrap.servers=a:9093,b:9093\n"
ONLY_ITSELF = f"{CONTROLLER}controller.quorum.bootstrap.servers=localhost:9093\n"
BROKER = "process.roles=broker\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=a:9093\n"
IDS = ("JEXY6aqzQY-32P5TStzaFg", "MvDxzVmcRsaTz33bUuRU6A")
TWO = f"1@a:9093:{IDS[0]},2@[::1]:9094:{IDS[1]}"


@pytest.fixture
def format_node(odradek, tmp_path):
    """`format_node(settings, *options)` formats the directory of node 1; `.identity()` and `.voters()` look into it."""

    def run(settings, *options):
        path = tmp_path / "server.properties"
        path.write_text(f"node.id=1\nlog.dirs={tmp_path / 'data'}\n{settings}")
        return odradek("format", "--config", path, *options)

    def identity():
        claim = DataDir(str(tmp_path / "data"), 1)
        claim.release()
        return claim.identity

    def content():
        return decode((tmp_path / "data" / SNAPSHOT).read_bytes())[1]

    run.identity, run.content, run.snapshot = identity, content, tmp_path / "data" / SNAPSHOT
    return run


def test_voters_that_never_change_are_left_to_the_settings(format_node):
    done = format_node(STATIC, "--cluster-id", "ours")

    assert done.code == 0
    assert re.fullmatch(r"Formatting metadata directory .* with metadata\.version \d+, cluster id ours\.\n", done.out)
    assert format_node.identity().cluster_id == "ours"
    assert not format_node.snapshot.exists()


@pytest.mark.parametrize(
    "text", ["L8IHqi69QpCU878uwi/iTw", "Xa+IHqi69QpCU878uwiiTw", "ciWo7IWazngRchmPES6q5A==", "my-cluster_1"]
)
def test_a_cluster_id_is_kept_as_it_was_given(format_node, text):
    assert format_node(STATIC, "--cluster-id", text).code == 0
    assert format_node.identity().cluster_id == text


@pytest.mark.parametrize("text", ["", "a b", "a\nb", "ü", "a" * 256])
def test_a_text_that_is_no_cluster_id_is_refused(format_node, text):
    assert format_node(STATIC, "--cluster-id", text).code == 2


def test_without_a_cluster_id_a_new_one_is_made_and_shown(format_node):
    done = format_node(STATIC)

    assert done.out.endswith(f"cluster id {format_node.identity().cluster_id}.\n")


def test_the_first_voters_of_a_quorum_that_may_change_are_in_a_snapshot(format_node):
    assert format_node(DYNAMIC, "--initial-controllers", TWO).code == 0

    content = format_node.content()
    assert [(voter.key.id, id_text(voter.key.directory)) for voter in content.voters.voters] == [*enumerate(IDS, 1)]
    assert content.voters.endpoints_of(2) == (Endpoint("CONTROLLER", "::1", 9094),)
    assert id_text(format_node.identity().directory_id) == IDS[0]
    assert content.kraft_version == 1
    assert not content.records


def test_a_controller_can_begin_as_the_whole_quorum(format_node):
    advertised = "advertised.listeners=PLAINTEXT://a:9092,CONTROLLER://a:9093\n"
    assert format_node(DYNAMIC + advertised, "--standalone").code == 0

    (voter,) = format_node.content().voters.voters
    assert voter.key.directory == format_node.identity().directory_id
    assert voter.endpoints == (Endpoint("CONTROLLER", "a", 9093),)


@pytest.mark.parametrize(
    ("settings", "options"),
    [
        (DYNAMIC, ["--no-initial-controllers"]),
        (BROKER, []),
        ("", []),
        (f"{CONTROLLER}controller.quorum.voters=1@localhost:9093", []),
    ],
)
def test_who_joins_a_quorum_or_is_alone_needs_no_voters(format_node, settings, options):
    assert format_node(settings, *options).code == 0
    assert not format_node.snapshot.exists()


@pytest.mark.parametrize(
    ("settings", "options", "may_found", "warns"),
    [
        (DYNAMIC, ["--no-initial-controllers"], False, False),
        (STATIC, ["--no-initial-controllers"], False, False),
        (ONLY_ITSELF, ["--no-initial-controllers"], False, True),
        (ONLY_ITSELF, ["--standalone"], True, False),
    ],
)
def test_the_directory_says_whether_its_node_may_found_a_quorum(format_node, settings, options, may_found, warns):
    done = format_node(settings, *options)

    assert (done.code, format_node.identity().may_found_quorum) == (0, may_found)
    assert ("add the running ones to controller.quorum.bootstrap.servers" in done.err) == warns


def test_a_formatted_directory_keeps_its_right_to_found_a_quorum(format_node):
    assert format_node(ONLY_ITSELF, "--standalone").code == 0
    assert format_node(ONLY_ITSELF, "--ignore-formatted").code == 0

    done = format_node(ONLY_ITSELF, "--no-initial-controllers", "--ignore-formatted")

    assert (done.code, done.err, format_node.identity().may_found_quorum) == (0, "", True)


def test_a_formatted_directory_is_never_changed(format_node):
    assert format_node(STATIC, "-t", "ours").code == 0
    before = format_node.identity()

    assert format_node(STATIC, "-t", "ours").code == 1
    assert format_node(STATIC, "-t", "ours", "--ignore-formatted").code == 0
    assert format_node(STATIC, "--ignore-formatted").code == 0
    theirs = format_node(STATIC, "-t", "theirs", "--ignore-formatted")
    assert (theirs.code, "belongs to the cluster ours" in theirs.err) == (1, True)
    assert format_node.identity() == before


@pytest.mark.parametrize(
    ("settings", "options", "message"),
    [
        (DYNAMIC, [], "name the first voters: --standalone, --initial-controllers, or --no-initial-controllers"),
        (ONLY_ITSELF, [], "name the first voters: --standalone"),
        (ONLY_ITSELF, ["--ignore-formatted"], "name the first voters: --standalone"),
        (STATIC, ["--standalone"], "controller.quorum.voters names the voters already"),
        (BROKER, ["--standalone"], "--standalone needs a controller"),
        (DYNAMIC, ["--initial-controllers", "1@a:9093"], "'1@a:9093' is not ID@HOST:PORT:DIRECTORY"),
        (DYNAMIC, ["--initial-controllers", f"{TWO},{TWO}"], "node 1 is named twice"),
        (STATIC, ["--cluster-id", "a b"], "'a b' is not a cluster id"),
        (DYNAMIC, ["--standalone", "--no-initial-controllers"], "not allowed with"),
    ],
)
def test_what_cannot_be_formatted_is_refused_with_what_to_do(format_node, settings, options, message):
    done = format_node(settings, *options)

    assert done.code == 2
    assert message in done.err
    assert not format_node.snapshot.parent.exists()


def test_a_wrong_setting_is_one_line(format_node):
    done = format_node("broker.id=many\n")

    assert done.code == 1
    assert done.err.startswith("odradek: broker.id: Invalid value many")
    assert done.err.count("\n") == 1


def test_a_random_uuid_has_kafkas_form(odradek):
    assert re.fullmatch(r"[A-Za-z0-9_][A-Za-z0-9_-]{21}\n", odradek.ok("random-uuid").out)


UNUSED = (
    "listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:SSL\nsasl.enabled.mechanisms=PLAIN\n"
    "config.providers=file\nconfig.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n"
    "ssl.keystore.password=${file:/nowhere:password}\nnum.partitions=${PARTITIONS}\n"
)


def test_logins_secrets_and_other_settings_that_only_the_node_uses_are_not_checked(format_node):
    assert format_node(STATIC + UNUSED, "--cluster-id", "ours").code == 0
    assert format_node.identity().cluster_id == "ours"


@pytest.mark.parametrize("line", ["log.dirs=${file:/nowhere:directory}", "node.id=one", "process.roles=neither"])
def test_a_setting_that_it_uses_is_checked(format_node, line):
    failed = format_node(f"{STATIC}{UNUSED}{line}\n")

    assert (failed.code, line.partition("=")[0] in failed.err) == (1, True)


def test_a_misspelled_data_directory_is_refused(odradek, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "server.properties").write_text("log.dirss=data\n")

    assert "did you mean log.dirs?" in odradek("format", "--config", "server.properties").err
