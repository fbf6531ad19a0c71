"""These walkthroughs check the limits on connections and requests (`docs/operating/totals.md`, `quotas.md`)."""

from typing import Any, Final

from odradek.core.wire.metadata import MetadataRequest
from odradek.sim.clients import messages
from odradek.sim.plans.plan import PORT, QUORUM_PORT
from odradek.sim.walkthroughs.client import topic_creation
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.operating.config_requests import CLUSTER, NODE, replacement
from odradek.sim.walkthroughs.peer import ADDRESS, Peer, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.security.admin_requests import SASL_PORT, SECURED, quota_change

ADMIN_ADDRESS: Final = "10.0.0.9"
IDLE_MS: Final = 3000
IN_FLIGHT_MAX: Final = 4
RATE: Final = "max.connection.creation.rate"


def _waiting_fetch(wait_ms: int) -> Any:
    return messages.fetch([(("empty", 0), messages.FetchPosition(0))], messages.FetchLimits(wait_ms, 1, 1000))


def _waiting_peer(cluster: SandboxCluster, *waits_ms: int) -> Peer:
    """Connect, and send fetches that wait for these times."""
    peer = Peer(cluster)
    for wait_ms in waits_ms:
        peer.send(_waiting_fetch(wait_ms), messages.BY_NAME)
    cluster.sandbox.sleep(0)
    return peer


def connections_stay_within_limits(sandbox: Sandbox) -> None:
    """A node closes exactly the connections beyond its limits, and those that are idle for too long. It stops reading
    while too many requests, or too many bytes of requests, are in progress, and goes on when they end."""
    settings = {"connections.max.idle.ms": IDLE_MS, "socket.request.max.bytes": 2000}
    cluster = nearby_node(sandbox, settings, requests_in_flight_per_conn=IN_FLIGHT_MAX)
    admin = Peer(cluster, ADMIN_ADDRESS)
    admin.expect(topic_creation("empty", 1, {}))
    _check_numbers(cluster, admin)
    sandbox.require(not admin.is_served(topic_creation("x" * 2000, 1, {})), "a request beyond the size limit is read")
    _check_idle_connections(cluster)

    peer = _waiting_peer(cluster, *range(100, 700, 100))
    size = int(cluster.metric("odradek_memory_bytes", table="requests")) // IN_FLIGHT_MAX
    for in_progress in (4, 3, 4, 3, 2):  # The node reads again when half of the requests have ended.
        _expect_in_progress(cluster, in_progress, size)
        peer.receive()
    peer.close()
    _expect_in_progress(cluster, 0, size)

    cluster.restart(settings={"queued.max.request.bytes": 4 * size, "connections.max.idle.ms": -1})
    _check_backlog(cluster, size)
    cluster.restart(limits={"parked_requests": 1})
    parked = _waiting_peer(cluster, 500)
    _waiting_peer(cluster, 500).expect_response_after(0, "a fetch returns that cannot be parked")
    parked.expect_response_after(500, "a parked fetch returns")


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


def _check_idle_connections(cluster: SandboxCluster) -> None:
    sandbox = cluster.sandbox
    silent = Peer(cluster)
    active = Peer(cluster)
    waiting = _waiting_peer(cluster, 2 * IDLE_MS + 1500)
    sandbox.sleep(1000)
    active.expect(MetadataRequest())
    silent.expect_close_after(IDLE_MS - 1000, "has sent nothing")
    active.expect_close_after(1000, "has become idle later")
    waiting.expect_response_after(IDLE_MS + 500, "a long fetch returns")
    sandbox.sleep(IDLE_MS - 1)
    sandbox.require(waiting.is_open, "the wait for a response counts as idle time")
    sandbox.sleep(IDLE_MS + 1)
    sandbox.require(not waiting.is_open, "a connection stays open long after its last response")


def _expect_in_progress(cluster: SandboxCluster, count: int, size: int) -> None:
    cluster.sandbox.sleep(0)
    actual = cluster.metric("odradek_memory_bytes", table="requests")
    cluster.sandbox.expect(f"the bytes of {count} requests in progress", actual, count * size)


def _check_backlog(cluster: SandboxCluster, size: int) -> None:
    """Check a node whose requests may take the bytes of four fetches. A connection may always have one request."""
    first, second, third = (_waiting_peer(cluster, wait_ms) for wait_ms in (9000, 300, 9000))
    paused, later, last = (_waiting_peer(cluster, wait_ms, 9000) for wait_ms in (9000, 100, 200))
    _expect_in_progress(cluster, 6, size)
    last.receive()
    _expect_in_progress(cluster, 4, size)
    second.receive()  # Now the connection that has waited longest is read.
    _expect_in_progress(cluster, 4, size)
    paused.close()  # Half of the bytes are free, so all connections are read.
    _expect_in_progress(cluster, 4, size)
    for peer in (first, third, later, last):
        peer.close()
    _expect_in_progress(cluster, 0, size)
    cluster.sandbox.sleep(2 * IDLE_MS)
    cluster.sandbox.require(second.is_served(), "an idle connection is closed although there is no time limit")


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
