"""These walkthroughs check the limits on connections and requests (`docs/operating/resource-limits.md`)."""

from typing import Final

from odradek.core.events import InputEnded, Transferring
from odradek.core.types import ConnId
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.core.wire.metadata import MetadataRequest
from odradek.sim.clients.operators import quota_change
from odradek.sim.clients.scripted.requests import topic_creation
from odradek.sim.plans.plan import PORT, QUORUM_PORT
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.operating.config_requests import CLUSTER, NODE, replacement
from odradek.sim.walkthroughs.peer import ADDRESS, Peer, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.security.admin_requests import SASL_PORT, SECURED

ADMIN_ADDRESS: Final = "10.0.0.9"
RATE: Final = "max.connection.creation.rate"


def connections_stay_within_limits(sandbox: Sandbox) -> None:
    """A node closes exactly the connections beyond its limits, and one that sends too large a request."""
    cluster = nearby_node(sandbox, {"connections.max.idle.ms": -1, "socket.request.max.bytes": 2000})
    admin = Peer(cluster, ADMIN_ADDRESS)
    _check_numbers(cluster, admin)
    sandbox.sleep(6000)
    sandbox.require(admin.is_served(), "an idle connection is closed although there is no time limit")
    sandbox.require(not admin.is_served(topic_creation("x" * 2000, 1, {})), "a request beyond the size limit is read")


def _check_numbers(cluster: SandboxCluster, admin: Peer) -> None:
    sandbox = cluster.sandbox
    rng = sandbox.rng
    peers: list[Peer] = []
    for total in (4, 9, 6):
        allowed = {ADDRESS: rng.randint(0, 2), "::1": rng.randint(1, 3), "2001:db8::1": rng.randint(1, 3)}
        overrides = f"localhost:{allowed['::1']}, [2001:db8:0::1]:{allowed['2001:db8::1']}"
        limits = {"max.connections.per.ip": allowed[ADDRESS], "max.connections.per.ip.overrides": overrides}
        admin.expect(replacement(NODE, {"max.connections": total, **limits}))
        for _ in range(25):
            if peers and sandbox.happens(0.3):
                peers.pop(rng.randrange(len(peers))).close()
            address = rng.choice(list(allowed))
            addresses = [admin.name, *(peer.name for peer in peers)]
            fits = len(addresses) < total and addresses.count(address) < allowed[address]
            peer = Peer(cluster, address)
            sandbox.expect(f"whether {address} is served beside {addresses}, with {limits}", peer.is_served(), fits)
            if fits:
                peers.append(peer)
    admin.expect(replacement(NODE, {}))
    for peer in peers:
        peer.close()


def connections_stay_while_they_are_used(sandbox: Sandbox) -> None:
    """A connection is not idle while it transfers a long request or response. One whose client has shut down its
    sending side gets the responses that have to wait, and closes with the last one, or after the idle time."""
    idle_ms = sandbox.rng.randint(2000, 9000)
    cluster = nearby_node(sandbox, {"connections.max.idle.ms": idle_ms})
    (host,) = cluster.hosts.values()
    slow = Peer(cluster)
    slow.expect(topic_creation("t", 1, {}))
    sandbox.sleep(idle_ms // 2)
    slow.expect(MetadataRequest())
    for _ in range(5):
        sandbox.sleep(idle_ms // 2)
        host.post(Transferring([_conn_of(slow)]))
    slow.expect_close_after(idle_ms, "has ended its transfer")

    wait_ms = sandbox.rng.randint(1, idle_ms - 1)
    waiting = Peer(cluster)
    _fetch_and_end_input(waiting, wait_ms)
    waiting.expect_response_after(wait_ms, "the response to a fetch that its client has sent last")
    waiting.expect_close_after(0, "has all its responses")
    gone = Peer(cluster)
    _fetch_and_end_input(gone, 100 * idle_ms)
    gone.expect_close_after(idle_ms, "waits after the end of its input")


def _conn_of(peer: Peer) -> ConnId:
    assert peer.channel.conn is not None
    return ConnId(peer.channel.conn.number)


def _fetch_and_end_input(peer: Peer, wait_ms: int) -> None:
    topic = FetchTopic(topic="t", partitions=(FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1000),))
    peer.send(FetchRequest(max_wait_ms=wait_ms, min_bytes=1, topics=(topic,)), 12)
    peer.sandbox.sleep(0)
    peer.cluster.hosts[peer.channel.to].post(InputEnded(_conn_of(peer)))


def connections_wait_for_their_rate(sandbox: Sandbox) -> None:
    """New connections beyond the rate of the node, of a listener or of their address wait for exactly their turn. The
    listener of the controllers is exempt, and a changed rate applies within a second."""
    rate = sandbox.rng.choice((2, 4, 5))
    gap_ms = 1000 // rate
    cluster = nearby_node(sandbox, SECURED | {"quota.window.num": 3})
    admin = Peer(cluster, ADMIN_ADDRESS)
    admin.expect(replacement(CLUSTER, {RATE: rate, "log.retention.ms": 1}))
    _expect_waits(cluster, PORT, [0] * (2 * rate) + [gap_ms, gap_ms])
    _expect_waits(cluster, QUORUM_PORT, [0, 0])
    first, leaving, second = (Peer(cluster) for _ in range(3))
    other_listener = Peer(cluster, port=SASL_PORT)
    leaving.close()
    sandbox.expect(
        "the waits on two listeners", [_wait_ms(peer) for peer in (first, other_listener, second)], [gap_ms] * 3
    )
    admin.expect(replacement(CLUSTER, {RATE: rate}))
    sandbox.require(_wait_ms(Peer(cluster)) > gap_ms // 2, "a change of another setting renews the allowance")

    admin.expect(replacement(NODE, {RATE: 2**31 - 1, f"listener.name.controller.{RATE}": 0}))
    _expect_waits(cluster, QUORUM_PORT, [0, 1000, 1000])
    _expect_waits(cluster, PORT, [0] * (3 * rate))
    queue = [Peer(cluster, port=QUORUM_PORT) for _ in range(3)]
    admin.expect(replacement(NODE, {RATE: 2**31 - 1}))
    _expect_waits(cluster, QUORUM_PORT, [0])
    sandbox.expect("the wait of a connection after a later one was served", _wait_ms(queue[-1]), 0)

    admin.expect(replacement(NODE, {RATE: 1000}))
    admin.expect(quota_change({"ip": sandbox.rng.choice((None, f"::ffff:{ADDRESS}"))}, connection_creation_rate=rate))
    peers = [Peer(cluster) for _ in range(3 * rate)]
    too_late = Peer(cluster)
    too_late.send(MetadataRequest())
    _expect_waits(cluster, QUORUM_PORT, [0])
    sandbox.expect("the wait of another address", _wait_ms(Peer(cluster, ADMIN_ADDRESS)), 0)
    sandbox.expect("the waits of one address", list(map(_wait_ms, peers)), [0] * (2 * rate) + [gap_ms] * rate)
    too_late.expect_close_after(0, "would have to wait for more than a second")


def _wait_ms(peer: Peer) -> int:
    began_ms = peer.sandbox.now_ms
    peer.sandbox.require(peer.is_served(), "a connection that waits for its turn is closed")
    return peer.sandbox.now_ms - began_ms


def _expect_waits(cluster: SandboxCluster, port: int, promised_ms: list[int]) -> None:
    """Open some connections at once, and check how long after the previous one each is served."""
    peers = [Peer(cluster, port=port) for _ in promised_ms]
    cluster.sandbox.expect(f"the waits of connections to port {port}", list(map(_wait_ms, peers)), promised_ms)
