"""`--timeout` bounds every command, and the error names the cause.  Waits are measured by what the client asks of its
sockets, not by the clock."""

import shlex
import socket
import time

import pytest

from odradek.io.cli.commands import COMMANDS
from odradek.io.client import Client
from odradek.io.main import main
from odradek.io.testing import Broker, Cluster
from odradek.io.tools.health import cause
from tests.docs.reference.commands import _commands
from tests.support.patches import patch_for_own_threads
from tests.support.waiting import wait_until

TIMEOUT_S = 0.2
ANSWERED_S = 4
"""The timeout where the test needs a response of the broker first."""

WAITS_MAX = 3
"""How many waits of a command may run out."""

ACL = "--allow-principal User:a --producer --topic t"
ARGUMENTS = {
    "console": "--listen 127.0.0.1:0",
    "registry": "--listen 127.0.0.1:0",
    "lag": "--listen 127.0.0.1:0",
    "cluster add-controller": "--config node.properties",
    "cluster remove-controller": "3",
    "cluster unregister": "3",
    "broker alter": "--defaults -c log.retention.ms=86400000",
    "topic create": "u",
    "topic alter": "t -c retention.ms=86400000",
    "topic delete": "t",
    "topic delete-records": "t --before end --execute",
    "topic clean": "t",
    "topic keep-local": "t:0 --execute",
    "trash restore": "t --execute",
    "topic replay": "t --execute",
    "partition reassign": "t:0=1 --wait",
    "partition elect": "--all",
    "acl add": ACL,
    "acl remove": ACL,
    "quota set": "--user a producer_byte_rate=1000",
    "quota remove": "--user a producer_byte_rate",
    "schema register": "s schema.avsc",
    "schema check": "s schema.avsc",
    "schema delete": "s",
    "schema show": "s",
    "produce": "t",
    "consume": "t -e",
    "sql": "'from t'",
    "export": "t lake",
    "apply": "cluster.jsonl --execute",
    "group alter": "g -c consumer.session.timeout.ms=50000",
    "group describe": "g",
    "group reset-offsets": "g --to earliest --topic t --execute",
    "group explain": "g",
    "group delete": "g",
    "user create": "a",
    "user alter": "a",
    "user delete": "a",
    "token renew": "x",
    "token expire": "x",
    "backup": "new-backup",
    "restore": "saved",
    "erase": "t --key k --execute",
    "mirror run": "--from ADDRESS",
    "mirror verify": "--from ADDRESS",
    "mirror promote": "--force",
    "fault add": "delay --ms 1",
    "fault remove": "x",
    "txn describe": "x",
    "txn describe-producers": "-t t",
    "txn abort": "x",
}
WITH_TIMEOUT = [
    " ".join(command.words)
    for name in COMMANDS
    for command in _commands((name,))
    if any(option.name == "--timeout" for option in command.options)
]
SERVERS = ("console", "lag")
"""They rightly run on while a broker answers."""

NEED_A_CONTROLLER = ("cluster describe", "partition list", "topic create", "quota set", "produce", "version")
NO_QUORUM = "no controller leads the quorum: voters 2 and 3 cannot be reached"


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """A directory with what the arguments name."""
    home = tmp_path_factory.mktemp("timeout")
    (home / "schema.avsc").write_text('"string"')
    (home / "cluster.jsonl").write_text('{"create": "u"}\n')
    (home / "node.properties").write_text(
        f"node.id=4\nlog.dirs={home}/data\nlisteners=PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:2\n"
        "controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=127.0.0.1:2\n"
    )
    assert main(["format", "-c", str(home / "node.properties"), "-t", "sATfB-JZRMC9hOhSIUK-jA", "-N"]) == 0
    with Broker() as broker:
        assert main(["topic", "create", "restored", "-b", broker.bootstrap_servers]) == 0
        assert main(["backup", str(home / "saved"), "-b", broker.bootstrap_servers]) == 0
    return home


@pytest.fixture
def bounded(odradek, files, monkeypatch):
    """Runs a command of the table against an address, and checks its waits."""
    allowed, ran_out, receive = [], [], socket.socket.recv

    def recv(sock, *arguments):
        allowed.append(sock.gettimeout())
        try:
            return receive(sock, *arguments)
        except TimeoutError:
            ran_out.append(sock)
            raise

    monkeypatch.chdir(files)
    patch_for_own_threads(monkeypatch, socket.socket, "recv", recv)
    monkeypatch.setattr("odradek.io.cli.shared.terminal.WAIT_S_MIN", TIMEOUT_S)

    def run(command, address, timeout_s=TIMEOUT_S):
        where = ("--registry", f"http://{address}") if command.startswith("schema") else ("-b", address)
        line = (
            *command.split(),
            *shlex.split(ARGUMENTS.get(command, "").replace("ADDRESS", address)),
            *where,
            "--timeout",
            timeout_s,
        )
        found = odradek(*line, stdin=b"a line\n")
        assert found.code != 2, found.err
        assert max(allowed, default=0) <= max(timeout_s, cause.SECONDS)
        assert len(ran_out) <= WAITS_MAX
        return found

    return run


@pytest.mark.parametrize("command", WITH_TIMEOUT)
def test_a_broker_that_never_answers_is_named(bounded, command):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        found = bounded(command, address)

    assert found.code == 1
    assert address in found.out + found.err


@pytest.fixture(scope="module")
def survivor():
    """The address of the last node of three, which leads the only partition of `t`."""
    with Cluster() as cluster:
        where = ["-b", cluster.nodes[0].bootstrap_servers]
        for line in ("topic create t", "partition reassign t:0=1,2,3 --wait"):
            assert main([*line.split(), *where]) == 0
        wait_until(lambda: main(["partition", "elect", "t", *where]) == 0, "node 1 to lead")
        for node in cluster.nodes[1:]:
            node.kill()
        with Client(where[1]) as client:
            wait_until(lambda: NO_QUORUM in cause.cause(client), "the loss of the quorum")
        yield where[1]


@pytest.mark.parametrize(
    "command", [subcommand for subcommand in WITH_TIMEOUT if subcommand not in SERVERS and subcommand[:6] != "schema"]
)
def test_without_a_quorum_a_command_ends_and_says_so(bounded, survivor, command):
    found = bounded(command, survivor, ANSWERED_S if command in NEED_A_CONTROLLER else TIMEOUT_S)

    # A command that has had no response at all asks nobody for the cause.
    if command in NEED_A_CONTROLLER or ("in time" in found.err and "no response to ApiVersions" not in found.err):
        assert found.code == 1
        assert NO_QUORUM in found.err


def test_a_broker_that_hangs_leaves_time_for_the_next_one(odradek, cli_broker):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        odradek.ok(
            "topic", "list", "--timeout", 9, "-b", f"127.0.0.1:{silent.getsockname()[1]},{cli_broker.bootstrap_servers}"
        )


def test_a_command_that_streams_outlives_its_timeout(odradek, spawned, name):
    odradek.ok("topic", "create", name)
    odradek.ok("produce", name, stdin=b"first\n")
    reader = spawned("consume", name, "-o", "start", "-n", "2", "--timeout", "5")
    assert reader.stdout.readline() == b"first\n"

    time.sleep(5.5)
    odradek.ok("produce", name, stdin=b"second\n")

    assert reader.communicate(timeout=30)[0] == b"second\n"
    assert reader.returncode == 0
