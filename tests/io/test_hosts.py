"""A broker starts in any host program, and belongs to the process that started it."""

import json
import os
import signal
import site
import subprocess
import sys
import venv
from contextlib import suppress
from pathlib import Path

import pytest

from odradek.io.base import launcher
from odradek.io.base.program import module_command
from odradek.io.client import Client
from odradek.io.client.errors import ClientError
from odradek.io.testing import SERVE, Broker, BrokerFailed, Cluster, held_port
from tests.support.waiting import wait_until

PATIENCE_S = 60
WITH_PARENT = [*SERVE, "--ephemeral", "--listen=127.0.0.1:0", "--ready-json", "--exit-with-parent"]


@pytest.fixture
def scratch(tmp_path, monkeypatch):
    """The temporary directory of the programs that a test starts."""
    (tmp_path / "scratch").mkdir()
    monkeypatch.setenv("TMPDIR", str(tmp_path / "scratch"))
    monkeypatch.chdir(tmp_path)
    return tmp_path / "scratch"


def output_of(program, *arguments, python=sys.executable):
    done = subprocess.run(
        [python, "-c", program, *arguments], capture_output=True, text=True, timeout=PATIENCE_S, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def runs(pid):
    state = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True, text=True, check=False).stdout
    return state.strip()[:1] not in ("", "Z")


def test_a_host_that_adds_its_libraries_to_the_path_can_start_a_broker(scratch, monkeypatch):
    venv.create("bare")
    Path("trio.py").write_text("raise SystemExit('a module of the host hides a library')")
    monkeypatch.delenv("PYTHONPATH", raising=False)
    program = """
import site, sys
for folder in sys.argv[1:]:
    site.addsitedir(folder)
from odradek.io.testing import SERVE, Broker, warm_up
warm_up()
for command in (("env", *SERVE), SERVE):
    with Broker(command=command) as broker:
        print(type(broker._process).__name__)
"""
    kinds = output_of(program, *site.getsitepackages(), python="bare/bin/python").split()

    assert kinds == ["Popen", "ForkedProcess" if sys.platform == "linux" else "Popen"]


def test_only_library_folders_and_archives_are_passed_on(tmp_path, monkeypatch):
    for name in ("vendored/odradek", "wheel/trio-1.dist-info", "tests/unit"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "app.pyz").touch()
    names = ["vendored", "wheel", "app.pyz", "app.pyz/lib", "tests", "missing"]
    monkeypatch.setattr(sys, "path", [str(tmp_path / name) for name in names])

    command = " ".join(launcher.for_this_host(SERVE))

    assert [name for name in names if f"{tmp_path / name}'" in command] == names[:4]
    assert launcher.for_this_host(["other-python", *SERVE[1:]]) == ["other-python", *SERVE[1:]]


FROZEN = """#!{python}
import sys
sys.frozen, sys.executable = True, __file__
from odradek.io.testing import Broker, freeze_support
freeze_support()
print("main", flush=True)
with Broker() as broker:
    print(broker.ready_line)
"""


def test_a_frozen_program_runs_the_broker_in_its_hook_and_its_main_part_once(scratch):
    product = Path("product").absolute()
    product.write_text(FROZEN.format(python=sys.executable))
    product.chmod(0o755)

    main, ready = subprocess.check_output([product], text=True, timeout=PATIENCE_S).splitlines()

    assert (main, " ready on " in ready) == ("main", True)


@pytest.mark.parametrize(("name", "value"), [("frozen", True), ("argv", ["product", *SERVE[1:]])])
def test_a_frozen_program_without_the_hook_is_refused(monkeypatch, name, value):
    monkeypatch.setattr(sys, name, value, raising=False)

    with pytest.raises(BrokerFailed, match="freeze_support"):
        Broker().start()


def test_a_server_that_embeds_python_is_not_started_as_an_interpreter(monkeypatch):
    monkeypatch.setattr(sys, "executable", "/usr/sbin/uwsgi")

    assert "python" in os.path.basename(launcher.for_this_host(module_command("odradek.io.main"))[0])


@pytest.mark.parametrize("kind", ["Broker()", "Cluster(1)"])
def test_a_worker_that_leaves_the_block_neither_stops_the_broker_nor_removes_its_data(scratch, kind):
    program = f"""
import os, sys
from odradek.io.client import Client
from odradek.io.testing import Broker, Cluster
def work():
    with {kind} as brokers:
        if not os.fork():
            return
        assert os.wait()[1] == 0
        with Client(brokers.bootstrap_servers) as client:
            client.create_topics(["t"], configs={{}}).checked()
        print(len(os.listdir(os.environ["TMPDIR"])))
work()
"""
    assert output_of(program) == "1\n"
    assert os.listdir(scratch) == []


def test_a_surviving_fork_keeps_no_broker_alive_not_even_behind_a_wrapper(scratch):
    program = """
import os, sys
from odradek.io.testing import SERVE, Broker
broker = Broker(command=("sh", "-c", '"$@"; true', "sh", *SERVE))
broker.launch()
if os.fork():
    print(broker.pid, flush=True)
    os.kill(os.getpid(), 9)
sys.stdin.read()
"""
    with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as host:
        pid = int(host.stdout.readline())
        wait_until(lambda: not runs(pid), "the end of the broker")
    assert os.listdir(scratch) == []


def test_a_host_with_many_descriptors_starts_a_broker_in_a_thread_that_ends(scratch):
    program = """
import os, resource, threading, time
from odradek.io.client import Client
from odradek.io.testing import Broker
resource.setrlimit(resource.RLIMIT_NOFILE, (2048, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
held = [os.dup(1) for _ in range(1100)]
broker = Broker()
thread = threading.Thread(target=broker.start)
thread.start()
thread.join()
time.sleep(0.5)
print(len(Client(broker.bootstrap_servers).nodes()))
broker.close()
"""
    assert output_of(program) == "1\n"


@pytest.mark.parametrize("kind", [Broker, lambda **options: Cluster(1, **options)], ids=["broker", "cluster"])
@pytest.mark.parametrize(("is_kept", "code"), [(True, 0), (False, -9)])
def test_ctrl_c_stops_a_broker_in_order_if_its_data_is_kept(tmp_path, kind, is_kept, code):
    with suppress(KeyboardInterrupt), kind(home=str(tmp_path) if is_kept else None) as brokers:
        process = getattr(brokers, "nodes", [brokers])[0]._process
        raise KeyboardInterrupt

    assert process.returncode == code


def test_a_broker_ends_although_its_parent_has_ended_before_its_first_line(scratch):
    program = """
import os, sys, time
starter = os.getpid()
if not os.fork():
    while os.getppid() == starter:
        time.sleep(0.01)
    print(os.getpid(), flush=True)
    os.execv(sys.argv[1], sys.argv[1:])
"""
    command = [sys.executable, "-c", program, *WITH_PARENT]
    with subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True) as starter:
        pid = int(starter.stdout.readline())
        try:
            wait_until(lambda: not runs(pid), "the end of the broker")
        except BaseException:
            os.kill(pid, signal.SIGKILL)
            raise
    assert os.listdir(scratch) == []


@pytest.mark.parametrize("options", [{"start_new_session": True}, {"process_group": 0}], ids=["session", "group"])
def test_a_broker_with_a_living_parent_stays_in_any_session(scratch, options):
    with subprocess.Popen(WITH_PARENT, stdout=subprocess.PIPE, **options) as process:
        try:
            with Client(json.loads(process.stdout.readline())["bootstrap_servers"]) as client:
                assert client.create_topics(["t"], configs={}).succeeded
        finally:
            process.terminate()


@pytest.mark.parametrize(
    "words", ["serve --ephemeral --listen=127.0.0.1:{}", "dev --registry-port=0 --console-port=0 --port={}"]
)
def test_a_closed_standard_output_stops_nothing(scratch, words):
    with held_port() as held:
        port = held.getsockname()[1]
        command = [*SERVE[:-1], *words.format(port).split(), "--exit-with-parent", "--init=topics"]
        Path("topics").write_text('{"create": "t"}')
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            process.stdout.close()

            def has_topic():  # It is created just before the ready line.
                with suppress(ClientError), Client(f"127.0.0.1:{port}") as client:
                    return "t" in client.metadata().topics

            try:
                wait_until(has_topic, "the topic")
                with pytest.raises(subprocess.TimeoutExpired):
                    process.wait(1)
            finally:
                process.terminate()
