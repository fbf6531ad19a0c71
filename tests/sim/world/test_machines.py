"""The nodes and connections of a machine share its link, and a node sees its long messages make progress."""

from types import SimpleNamespace

import pytest

from odradek.core import events as ev
from odradek.core.types import MS
from odradek.sim.world import World
from odradek.sim.world.disturbances import NEVER_DISTURBED
from odradek.sim.world.net import SEND_BUFFER_BYTES, Net
from odradek.sim.world.progress import ProgressWatch
from odradek.sim.world.socket import Socket
from tests.sim.world.test_net import Server, Side

MEGABYTE = 1_000_000


class Network:
    """Three machines with links of one megabyte a second. The nodes a1 and a2 share the machine a."""

    def __init__(self):
        self.world = World("1")
        self.net = Net(self.world, {"delay_us_min": 20, "delay_us_max": 100, "cuts": True, "bytes_per_s": MEGABYTE})
        for node in ("a1", "a2", "b1", "c1"):
            self.net.machines.add_node(node, node[0])

    def connect(self, source, target, end=None):
        receiver = self.net.listeners[target, 9092] = Server()
        opened = []
        self.net.dial(source, target, 9092, end or Side(), opened.append)
        self.run(1)
        return opened[0], receiver

    def send(self, source, target, size=10 * MEGABYTE):
        conn, receiver = self.connect(source, target)
        conn.send(True, bytes(size))
        return receiver

    def run(self, ms):
        self.world.after(ms * MS, "test", lambda: None)
        self.world.run_before(self.world.now + ms * MS + 1, 1 << 30)


@pytest.mark.parametrize(
    ("paths", "megabytes"),
    [
        (["a1 b1"], [1]),
        (["a1 b1", "a2 c1"], [0.5, 0.5]),
        (["b1 a1", "client a2"], [0.5, 0.5]),
        (["a1 b1", "b1 a1"], [1, 1]),
        (["a1 b1", "a1 a2"], [1, 10]),
    ],
)
def test_connections_share_each_direction_of_the_links_that_they_cross(paths, megabytes):
    network = Network()
    receivers = [network.send(*path.split()) for path in paths]

    network.run(1000)

    assert [len(receiver.data) / MEGABYTE for receiver in receivers] == pytest.approx(megabytes, abs=0.02)
    assert network.world.disturbances.left_alone_since(["a1", "a2", "b1", "c1"]) == NEVER_DISTURBED


def test_a_short_message_passes_a_long_one_of_another_connection():
    network = Network()
    network.send("a1", "b1")
    receiver = network.send("a1", "b1", 100)

    network.run(20)

    assert len(receiver.data) == 100


def test_a_close_follows_the_unsent_bytes():
    network = Network()
    conn, receiver = network.connect("a1", "b1")
    message = bytes(range(250)) * 400

    conn.send(True, message)
    conn.close(by_server=False)
    network.run(200)

    assert (receiver.data, receiver.ends) == (message, 1)


def test_a_dead_process_sends_only_what_its_kernel_has():
    network = Network()
    receiver = network.send("a1", "b1")

    network.net.died("a1")
    network.run(1000)

    assert len(receiver.data) <= SEND_BUFFER_BYTES
    assert receiver.ends == 1


def test_a_blocked_path_saves_no_bandwidth_for_later():
    network = Network()
    receiver = network.send("a1", "b1")

    network.net.block(("a", "*"), 2000)
    network.run(5000)

    assert 0.9 * MEGABYTE < len(receiver.data) < 3.1 * MEGABYTE


def test_a_fault_of_a_link_strikes_all_nodes_of_its_machine_but_not_the_path_between_them():
    network = Network()
    network.net.lose_large(("a", "*"), 1400, 5000)
    receivers = [network.send(*path.split(), 2000) for path in ("a1 b1", "a2 b1", "a1 a2", "b1 a1")]

    network.run(100)

    assert [len(receiver.data) for receiver in receivers] == [0, 0, 2000, 2000]


@pytest.mark.parametrize(("frame_bytes", "arriving"), [(5 * MEGABYTE, {-1: MEGABYTE}), (300_000, {})])
def test_only_further_bytes_of_the_same_response_are_reported_as_arriving(frame_bytes, arriving):
    network = Network()
    events = []
    watch = ProgressWatch(network.world, events.append)
    socket = Socket(SimpleNamespace(transfers=watch.watch, post=lambda socket: None), -1, None, 1 << 30)
    socket.conn, _ = network.connect("a1", "b1", socket)

    socket.conn.send(False, (frame_bytes.to_bytes(4, "big") + bytes(frame_bytes)) * (5 * MEGABYTE // frame_bytes))
    network.run(2500)

    moved_bytes = pytest.approx(MEGABYTE, rel=0.02)
    assert events == [ev.TrafficMeasured(moved_bytes, {}), (moved_bytes, pytest.approx(arriving, rel=0.02))]
