"""A forked broker is like one that was started plainly, and whatever happens to the fork server, brokers start."""

import json
import os
import resource
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from odradek.io.base.forking import connection, inheritance
from odradek.io.base.forking.process import ForkedProcess
from odradek.io.base.forking.starter import PLAIN_START_VARIABLE, Starter
from odradek.io.client import Client
from odradek.io.testing import SERVE, Broker, BrokerFailed, Cluster, warm_up
from odradek.io.testing import brokers as testing
from tests.support.processes import descendants, survivors
from tests.support.waiting import wait_until

PATIENCE_S = 60

pytestmark = pytest.mark.skipif(inheritance.current([], os.environ) is None, reason="brokers are not forked here")


@pytest.fixture
def starter(monkeypatch):
    """The starter of a process that has not started a broker yet."""
    with closing(Starter(SERVE, "odradek.io.fork_server")) as starter:
        monkeypatch.setattr(testing, "_starter", starter)
        yield starter


@pytest.fixture(scope="module")
def shared_starter():
    with closing(Starter(SERVE, "odradek.io.fork_server")) as starter:
        yield starter


@pytest.fixture
def warm(shared_starter, monkeypatch):
    """Brokers are forked from the first one on, by a server that the tests of this file share."""
    monkeypatch.setattr(testing, "_starter", shared_starter)
    warm_up()


def is_forked(broker):
    return isinstance(broker._process, ForkedProcess)


def launch_is_forked():
    with closing(Broker()) as broker:
        broker.launch()
        return is_forked(broker)


def status(pid):
    return dict(line.split(":\t", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())


def output_of(program, *arguments):
    """Run a host program, which must not warn of anything."""
    command = [sys.executable, "-X", "dev", "-c", program, *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


def test_the_first_broker_needs_no_fork_server_and_the_later_ones_share_one(starter):
    assert not launch_is_forked()
    assert starter._server is None

    assert launch_is_forked()
    server = starter._server.process.pid
    assert launch_is_forked()
    assert starter._server.process.pid == server


def test_all_nodes_of_a_first_cluster_are_forked(starter):
    with Cluster(2) as cluster:
        assert all(map(is_forked, cluster.nodes))


def test_a_forked_broker_is_a_child_that_can_be_paused_killed_and_restarted(warm):
    with Broker() as broker:
        assert is_forked(broker)
        assert (int(status(broker.pid)["PPid"]), os.getsid(broker.pid)) == (os.getpid(), broker.pid)
        with Client(broker.bootstrap_servers) as client:
            client.create_topics(["kept"], configs={}).checked()
        broker.pause()
        wait_until(lambda: "stopped" in status(broker.pid)["State"], "the pause")
        os.kill(broker.pid, signal.SIGKILL)
        wait_until(lambda: broker.exit_code == -signal.SIGKILL, "the exit code")
        broker.kill()
        broker.restart()
        with Client(broker.bootstrap_servers) as client:
            assert "kept" in client.metadata().topics


def test_a_forked_broker_that_cannot_start_says_why(warm):
    with closing(Broker(config={"num.partitions": "many"})) as broker:
        broker.launch()
        process = broker._process
        assert (is_forked(broker), process.wait(PATIENCE_S)) == (True, 1)
        with pytest.raises(BrokerFailed, match=r"num\.partitions"):
            broker.wait_until_ready()


def test_forked_brokers_share_no_data_and_no_ids(warm):
    with Broker() as first, Broker() as second:
        with Client(first.bootstrap_servers) as client:
            client.create_topics(["only-first"], configs={}).checked()
        with Client(second.bootstrap_servers) as client:
            assert "only-first" not in client.metadata().topics
        assert first.ready_line.split()[-1] != second.ready_line.split()[-1]


def test_a_fork_gets_the_current_environment_directory_and_umask_and_no_descriptor(warm, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PARTITIONS", "7")
    monkeypatch.setenv("LARGE", "\udcff" * 100_000)
    config = {
        "config.providers": "env",
        "config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        "num.partitions": "${env:PARTITIONS}",
        "log.dirs": "relative",
    }
    with ExitStack() as stack:
        stack.callback(os.umask, os.umask(0o077))
        os.set_inheritable(stack.enter_context(open("secret", "w")).fileno(), True)
        broker = stack.enter_context(Broker(config=config))
        client = stack.enter_context(Client(broker.bootstrap_servers))
        client.create_topics(["t"], configs={}).checked()

        assert is_forked(broker)
        assert len(client.cluster(["t"]).topics["t"].partitions) == 7
        assert Path("relative").stat().st_mode & 0o777 == 0o700
        assert not any(link.resolve().name == "secret" for link in Path(f"/proc/{broker.pid}/fd").iterdir())
        assert b"\0PARTITIONS=7\0" in Path(f"/proc/{broker.pid}/environ").read_bytes()
        assert b"\0serve\0--listen=" in Path(f"/proc/{broker.pid}/cmdline").read_bytes()


@pytest.mark.parametrize("is_plain", [False, True])
def test_a_broker_can_have_an_environment_and_a_directory_of_its_own(warm, tmp_path, monkeypatch, is_plain):
    monkeypatch.setenv(PLAIN_START_VARIABLE, str(int(is_plain)))
    monkeypatch.chdir(tmp_path)
    Path("other").mkdir()
    broker = Broker(config={"log.dirs": "data"}, home="home")
    broker.environment = {**os.environ, "OWN": "1", "ODRADEK_EPHEMERAL": "true"}
    broker.directory = "other"
    with broker:
        assert is_forked(broker) != is_plain
        assert b"\0OWN=1\0" in Path(f"/proc/{broker.pid}/environ").read_bytes()
        assert Path(f"/proc/{broker.pid}/cwd").resolve() == tmp_path / "other"
    assert (broker.data_dir, bool(os.listdir("other/data"))) == ("other/data", True)


def lower_limit(stack, monkeypatch, folder):
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[0] - 1, limits[1]))
    stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)


def ignore_signal(stack, monkeypatch, folder):
    stack.callback(signal.signal, signal.SIGUSR2, signal.signal(signal.SIGUSR2, signal.SIG_IGN))


def block_signal(stack, monkeypatch, folder):
    stack.callback(
        signal.pthread_sigmask, signal.SIG_SETMASK, signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR2])
    )


def choose_hash_seed(stack, monkeypatch, folder):
    monkeypatch.setenv("PYTHONHASHSEED", "4711")


def add_library_folder(stack, monkeypatch, folder):
    (folder / "library-1.dist-info").mkdir()
    monkeypatch.syspath_prepend(folder)


@pytest.mark.parametrize("change", [lower_limit, ignore_signal, block_signal, choose_hash_seed, add_library_folder])
def test_a_change_that_a_fork_would_miss_makes_a_start_plain_and_keeps_the_server(warm, tmp_path, change):
    server = testing._starter._server
    with ExitStack() as stack:
        change(stack, stack.enter_context(pytest.MonkeyPatch.context()), tmp_path)
        assert not launch_is_forked()

    assert launch_is_forked()
    assert testing._starter._server is server


def test_a_change_that_lasts_gets_a_new_server_in_place_of_the_old_one(starter):
    warm_up()
    old = starter._server.process
    with ExitStack() as stack:
        block_signal(stack, None, None)
        assert not launch_is_forked()
        with closing(Broker()) as broker:
            broker.launch()
            assert is_forked(broker)
            assert int(status(broker.pid)["SigBlk"], 16) & 1 << signal.SIGUSR2 - 1
    assert old.poll() is not None


def test_the_priority_of_the_calling_thread_counts(warm):
    def with_lower_priority():
        os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), 19)
        os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
        return launch_is_forked()

    with ThreadPoolExecutor(1) as pool:
        assert not pool.submit(with_lower_priority).result(PATIENCE_S)


def test_other_namespaces_and_another_user_are_another_inheritance():
    program = """
import ctypes, os
from odradek.io.base.forking.inheritance import current
before = current([], {})
assert before is not None and current([], {}) == before
CLONE_NEWUSER, CLONE_NEWNET = 0x10000000, 0x40000000
is_root = os.geteuid() == 0
if ctypes.CDLL(None).unshare(CLONE_NEWNET if is_root else CLONE_NEWUSER | CLONE_NEWNET) == 0:
    assert current([], {}) != before
if is_root:
    before = current([], {})
    os.setuid(65534)
    assert current([], {}) != before
"""
    output_of(program)


def test_nothing_is_forked_for_a_frozen_host_or_with_code_that_runs_at_each_start(starter, tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").touch()
    for variables in ({"PYTHONPATH": str(tmp_path)}, {"PYTHONPATH": "lib"}, {"LD_PRELOAD": ""}):
        warm_up(variables)
    monkeypatch.setattr(sys, "frozen", True, raising=False)
    warm_up()

    assert starter._server is None


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "hung"])
def test_brokers_run_on_and_start_after_the_loss_of_the_fork_server(warm, monkeypatch, number):
    with Broker() as earlier:
        server = testing._starter._server.process
        os.kill(server.pid, number)
        with monkeypatch.context() as patch:
            patch.setattr(connection, "TIMEOUT_S", 0.2)
            patch.setattr(testing._starter, "_latest", None)
            assert not launch_is_forked()

        warm_up()
        with Broker() as later, Client(earlier.bootstrap_servers) as client:
            assert is_forked(later)
            assert client.create_topics(["t"], configs={}).succeeded
        wait_until(lambda: server.poll() is not None, "the end of the old server")


def test_a_server_that_never_works_is_not_tried_at_the_next_start(monkeypatch):
    with closing(Starter(SERVE, "odradek.io.no_such_module")) as starter:
        monkeypatch.setattr(testing, "_starter", starter)
        warm_up()
        assert not launch_is_forked()
        warm_up()
        assert starter._server is None


@pytest.mark.parametrize("error", [KeyboardInterrupt, PermissionError])
def test_a_start_that_is_cut_short_leaves_no_process_and_no_descriptor(starter, monkeypatch, error):
    def fail():
        raise error

    def receive(channel):
        pids.append(receive_process_id(channel))
        return pids[-1]

    pids = []
    receive_process_id = connection._receive_process_id
    monkeypatch.setattr(connection, "_receive_process_id", receive)
    monkeypatch.setattr(connection, "_adopting_orphans", fail)
    descriptors = set(os.listdir("/proc/self/fd"))
    warm_up()
    pids.append(starter._server.process.pid)

    if error is KeyboardInterrupt:
        with pytest.raises(KeyboardInterrupt):
            launch_is_forked()
    else:
        assert not launch_is_forked()

    assert (len(pids), survivors(pids)) == (2, {})
    assert len(os.listdir("/proc/self/fd")) <= len(descriptors)


def test_threads_start_brokers_at_the_same_time_and_may_end_before_them(warm):
    with ExitStack() as stack:
        brokers = [stack.enter_context(closing(Broker())) for _ in range(4)]
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(Broker.start, brokers))
        for broker in brokers:
            with Client(broker.bootstrap_servers) as client:
                assert (is_forked(broker), len(client.nodes())) == (True, 1)


KILLED_HOST = """
import os, sys
from odradek.io.base.forking import connection
from odradek.io.testing import Broker, warm_up
def wait_for_death(*_):
    print(flush=True)
    sys.stdin.read()
    os._exit(0)
warm_up()
broker = Broker()
if sys.argv[1] == "running":
    broker.start()
    if os.fork():
        wait_for_death()
    sys.stdin.read()
    os._exit(0)
setattr(connection, sys.argv[1], wait_for_death)
broker.start()
"""


@pytest.mark.parametrize("moment", ["_receive_process_id", "_adopting_orphans", "running"])
def test_a_killed_host_leaves_no_process_and_no_file_even_if_a_fork_of_it_survives(tmp_path, moment):
    command = [sys.executable, "-c", KILLED_HOST, moment]
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment) as host:
        host.stdout.readline()
        started = [pid for pid, words in descendants(host.pid).items() if "wait_for_death" not in words]
        assert started
        assert os.listdir(tmp_path)
        host.kill()

        assert survivors(started) == {}
        wait_until(lambda: not os.listdir(tmp_path), "the removal of the broker's directory")


def test_a_fork_of_the_host_has_its_own_server_and_no_server_outlives_its_host():
    program = """
import os, signal, socket, sys
from odradek.io.testing import brokers as testing
signal.signal(signal.SIGPIPE, signal.SIG_DFL)
socket.setdefaulttimeout(0)
def server_of_a_broker():
    testing.warm_up()
    with testing.Broker() as broker:
        print(type(broker._process).__name__, testing._starter._server.process.pid, flush=True)
server_of_a_broker()
for starts_brokers in (True, False):
    if not os.fork():
        sys.exit(server_of_a_broker() if starts_brokers else 0)
    assert os.wait()[1] == 0
server_of_a_broker()
"""
    kinds, servers = zip(*map(str.split, output_of(program).splitlines()), strict=True)

    assert kinds == ("ForkedProcess",) * 3
    assert servers[0] == servers[2] != servers[1]
    assert not any(os.path.exists(f"/proc/{pid}") for pid in servers)


TOY_SERVER = """
import os, random, sys
from odradek.io.base.forking import server
server.IDLE_S_MAX = float(os.environ["IDLE_S"])
own = random.Random()
server.serve()
print(random.random(), own.random())
"""


def toy_server(idle_s):
    return closing(connection.ForkServer([sys.executable, "-c", TOY_SERVER], os.environ | {"IDLE_S": str(idle_s)}))


def test_forks_share_no_random_state():
    numbers = []
    with toy_server(PATIENCE_S) as server, open(os.devnull, "wb") as stderr:
        for _ in range(2):
            process = server.fork(connection.Request([], [b"toy"], {}, 0o22), ".", stderr)
            with process.stdin, process.stdout:
                numbers += process.stdout.read().split()
            assert process.wait(PATIENCE_S) == 0

    assert len(set(numbers)) == 4


def test_an_idle_server_ends():
    with toy_server(0) as server:
        assert server.process.wait(PATIENCE_S) == 0


def test_the_imports_of_the_server_keep_nothing_that_belongs_to_one_process():
    program = """
import json, os, sys, time
import sysconfig  # ctypes imports it. It reads HOME for the paths of `pip install --user`, which no node uses.
variables, calls = set(), set()
def read(environment, name, original=type(os.environ).__getitem__):
    variables.add(name)
    return original(environment, name)
type(os.environ).__getitem__ = read
def watched(original):
    def call(*arguments):
        if sys._getframe(1).f_globals["__name__"].startswith("odradek"):
            calls.add(original.__name__)
        return original(*arguments)
    return call
for module, names in ((os, "getpid getcwd urandom"), (time, "time time_ns monotonic monotonic_ns")):
    for name in names.split():
        setattr(module, name, watched(getattr(module, name)))
from odradek.io import fork_server
fork_server.preload()
# With the probes of tests/branches, each process keeps their file of flags open.
files = {fd: os.path.realpath(f"/proc/self/fd/{fd}") for fd in os.listdir("/proc/self/fd")}
descriptors = [fd for fd, path in files.items() if not path.endswith(".flags")]
print(json.dumps([sorted(variables), sorted(calls), len(os.listdir("/proc/self/task")), descriptors]))
"""
    output = subprocess.check_output([sys.executable, "-P", "-c", program], timeout=PATIENCE_S)
    variables, calls, threads, descriptors = json.loads(output)

    assert "ODRADEK_INTERPRETED" in variables
    assert [name for name in variables if not name.startswith(inheritance.READ_AT_START)] == []
    assert (calls, threads, len(descriptors)) == ([], 1, 4)  # These are the standard streams, and the listing's own.
