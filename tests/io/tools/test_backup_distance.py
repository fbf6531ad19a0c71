"""A backup and a restore share their requests among topics, and keep each error with its topic."""

from collections import Counter

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.wire.mirrors import MIRRORING, PROMOTED, MirrorAppend
from odradek.io.client import TopicPartition
from odradek.io.client.admin.mirrors import describe_mirrors
from odradek.io.client.errors import ServerError
from odradek.io.client.link import Link
from odradek.io.tools.backup import appending, copying
from tests.sim.commands.row import SETTINGS, create_topic, produce
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect

NAMES = [f"t{number}" for number in range(8)]
KEYS = [str(number) for number in range(12)]


@pytest.fixture
def client(monkeypatch):
    """A client of a cluster in which `t0` has twelve batches, and each other topic has one."""
    connected = connect(monkeypatch, LabCluster(1, **SETTINGS))
    for name in NAMES:
        create_topic(connected, name, [(1,)], retention_ms="-1", message_timestamp_type="LogAppendTime")
        produce(connected, name, [0])
    for number in range(1, 12):
        produce(connected, "t0", [number])
    return connected


@pytest.fixture
def home(odradek, client, tmp_path):
    odradek.ok("backup", tmp_path / "saved")
    return tmp_path / "saved"


@pytest.fixture
def sent(monkeypatch):
    """The requests that are sent from now on."""
    requests, send = [], Link.send
    monkeypatch.setattr(
        Link, "send", lambda link, body, **options: requests.append(body) or send(link, body, **options)
    )
    return requests


def counts(requests):
    return Counter(type(request).__name__.removesuffix("Request") for request in requests)


def keys(odradek, topic):
    return odradek.ok("consume", topic, "-e", "-f", "%k\\n").lines


def test_the_records_of_all_topics_share_their_requests(odradek, client, tmp_path, sent):
    odradek.ok("backup", tmp_path / "saved")
    assert counts(sent)["Fetch"] == 1
    odradek.ok("restore", tmp_path / "saved", "--prefix", "kept.")
    assert counts(sent)["AppendMirrors"] == 3  # The positions, the batches, and the ends.
    odradek.ok("restore", tmp_path / "saved", "--prefix", "new.", "--new-offsets")
    assert counts(sent)["Produce"] == 1
    assert keys(odradek, "kept.t0") == keys(odradek, "new.t0") == KEYS


@pytest.mark.parametrize(("round_s", "grows"), [(1e9, True), (0, False)])
def test_the_responses_of_a_backup_grow_unless_the_line_is_slow(
    odradek, client, tmp_path, sent, monkeypatch, round_s, grows
):
    monkeypatch.setattr(copying, "RESPONSE_BYTES_MIN", 100)
    monkeypatch.setattr(copying, "ROUND_S", round_s)
    odradek.ok("backup", tmp_path / "saved")
    sizes = [request.max_bytes for request in sent if type(request).__name__ == "FetchRequest"]
    assert sizes == ([100, 800, 6400] if grows else [100] * 19)
    odradek.ok("restore", tmp_path / "saved", "--prefix", "r.")
    assert keys(odradek, "r.t0") == KEYS


def watch_appends(monkeypatch, change=lambda number, appends, append: append(appends)):
    """Give each batch a request of its own, and pass the requests through `change`. Returns for each request how many
    were in flight with it."""
    in_flight, seen, append = [], [], appending.append_mirrors

    def watched(client, generations, appends):
        in_flight.append(appends)
        seen.append(len(in_flight))
        try:
            return change(len(seen), appends, lambda some: append(client, generations, some))
        finally:
            in_flight.pop()

    monkeypatch.setattr(appending, "REQUEST_BYTES", 1)
    monkeypatch.setattr(appending, "append_mirrors", watched)
    return seen


@pytest.mark.parametrize(("prompt_s", "most"), [(1e9, 3), (0, 1)])
def test_the_appends_to_one_partition_overlap_unless_the_line_is_slow(odradek, home, monkeypatch, prompt_s, most):
    monkeypatch.setattr(appending, "PROMPT_S", prompt_s)
    in_flight = watch_appends(monkeypatch)
    odradek.ok("restore", home, "--prefix", "r.", "--topic", "t0")
    assert (max(in_flight), len(in_flight)) == (most, 13)
    assert keys(odradek, "r.t0") == KEYS


def test_an_append_that_is_overtaken_is_sent_again(odradek, home, monkeypatch):
    def overtaken(number, appends, append):
        if number == 3:
            append({TopicPartition("r.t0", 0): MirrorAppend(partition_index=0)})  # A round trip passes.
        return append(appends)

    in_flight = watch_appends(monkeypatch, overtaken)
    assert "12 records were written" in odradek.ok("restore", home, "--prefix", "r.", "--topic", "t0").out
    assert 13 < len(in_flight) < 20
    assert keys(odradek, "r.t0") == KEYS


@pytest.mark.parametrize(("code", "opened"), [(ErrorCode.NOT_ENOUGH_REPLICAS, 2), (ErrorCode.POLICY_VIOLATION, 7)])
def test_a_refusal_costs_one_topic_and_an_outage_stops_the_restore(odradek, client, home, monkeypatch, code, opened):
    def failing(number, appends, append):
        broken = {at: ServerError(code, f"partition {at}") for at in appends if at.topic == "r.t2"}
        return append({at: appended for at, appended in appends.items() if at not in broken}) | broken

    with monkeypatch.context() as patch:
        watch_appends(patch, failing)
        patch.setattr(appending, "PROMPT_S", 0)
        assert "partition r.t2-0" in odradek("restore", home, "--prefix", "r.").err
    states = Counter(topic.state for topic in describe_mirrors(client).values())
    assert states == {PROMOTED: opened, MIRRORING: 8 - opened}
    odradek.ok("restore", home, "--prefix", "r.", "--resume")
    assert keys(odradek, "r.t2") == ["0"]
