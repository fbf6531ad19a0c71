"""What clients get through under quotas, in simulated time."""

import pytest

from odradek.core.connections.throttling import MEASURE
from odradek.core.events import Spent
from odradek.core.limits import Limits
from odradek.core.security.quota import of_client
from odradek.core.types import MS
from tests.support.exchanges import (
    batch,
    booted,
    create,
    creation,
    deletion,
    fetched,
    fetching,
    greeting,
    produce,
    production,
    request_metadata,
)
from tests.support.lab_cluster import LabCluster
from tests.support.secured import as_user, codes, limit, limiting

KILOBYTE = batch(bytes(880))


def limited(entity, limits=None, **values):
    lab, root = booted(limits=limits)
    create(root, "t")
    limit(root, entity, **values)
    return lab, root, as_user(lab.connect())


def for_a_minute(lab, clients, act):
    """The sum of `act(client)` for clients that send whenever the node reads."""
    total = 0
    for _ in range(1200):
        total += sum(act(client) for client in clients if client.conn not in lab.paused)
        lab.sleep(50)
    return total


def test_the_most_specific_entity_wins():
    u, du, c, dc = ("user", "u"), ("user", None), ("client-id", "c"), ("client-id", None)
    order = [(c, u), (dc, u), (u,), (c, du), (dc, du), (du,), (c,), (dc,)]
    for first in range(8):
        quotas = {entity: {"k" if rank >= first else "other": rank} for rank, entity in enumerate(order)}
        assert of_client(quotas, "k", "u", "c")[1] == first


@pytest.mark.parametrize("entity", [{"user": "app"}, {"user": None}, {"client-id": None}])
def test_more_connections_and_new_client_ids_get_no_more_bytes(entity):
    lab, _, app = limited(entity, Limits(quota_allowances=1), producer_byte_rate=5000)

    def send(client):
        client.send(production("t", KILOBYTE), 12, client_id=f"{client.correlation}")
        return not codes(client.take())

    assert 340 <= for_a_minute(lab, [app, as_user(lab.connect())], send) <= (360 if "user" in entity else 720)


def test_a_consumer_gets_its_rate_in_small_responses():
    lab, root, app = limited({"user": "app"}, consumer_byte_rate=2000)
    for _ in range(100):
        produce(root, "t", KILOBYTE)

    def read(client):
        told = client.request(fetching("t", (0, 0), session=(0, 0)), 12)
        assert (told.throttle_time_ms < 1_000, bool(told.session_id)) == (True, True)
        return len(fetched(told).records)

    assert 138_000 <= for_a_minute(lab, [app], read) <= 142_000


def test_request_time_is_measured_only_under_a_quota_and_delays_a_second_at_most():
    lab, root, app = limited({"user": "app"}, request_percentage=1)
    assert (lab.noted(MEASURE), request_metadata(app).throttle_time_ms, lab.noted(MEASURE)) == (False, 0, True)
    lab.feed(Spent(app.conn, 103 * MS), Spent(root.conn, 500 * MS), Spent(99, 1))
    assert request_metadata(app).throttle_time_ms == 300
    lab.sleep(300)
    lab.feed(Spent(app.conn, 100 * MS))
    assert request_metadata(app).throttle_time_ms == 1_000
    limit(root, {"user": "app"}, request_percentage=None)
    lab.feed(Spent(app.conn, 1))
    assert lab.notes[-1] == (MEASURE, {"wanted": False})


def test_connections_over_the_rate_of_an_address_wait_or_are_closed():
    lab, _, _ = limited({"ip": "127.0.0.2"}, connection_creation_rate=1)
    conns = [greeting(lab.connect("127.0.0.2")).conn for _ in range(13)]
    greeting(lab.connect("127.0.0.3"))
    assert lab.paused == set(conns[10:])
    lab.sleep(1_000)
    assert lab.closed == lab.paused == set(conns[11:])


def test_mutations_are_counted_once_for_the_cluster():
    cluster = LabCluster()
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.request(1, limiting({"user": None}, controller_mutation_rate=0.5))
    assert cluster.request(1, creation("bad name", 50)).throttle_time_ms == 0
    first = cluster.request(1, creation("a", 20))
    assert (codes(first), first.throttle_time_ms) == (set(), 29_000)
    for node in (1, 2, 3):
        assert codes(cluster.request(node, creation("b"))) == codes(cluster.request(node, deletion("a"))) == {89}
        assert cluster.labs[node].paused
    assert codes(cluster.request(2, creation("old"), 5)) == set()
    cluster.run(32_000)
    assert codes(cluster.request(3, deletion("a"))) == set()
