"""Producer ids: never the same one twice."""

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.brokers.producer_blocks import ProducerIdBlock
from odradek.core.errors import ErrorCode
from odradek.core.wire.producers import InitProducerIdRequest
from tests.support.exchanges import booted, init_producer
from tests.support.lab import Lab
from tests.support.lab_cluster import LabCluster

REQUEST = InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=0)


def test_ids_of_one_run_are_all_different() -> None:
    _, client = booted()
    ids = [init_producer(client) for _ in range(50)]
    assert len(set(ids)) == 50


def test_ids_of_another_run_are_different_again() -> None:
    lab, client = booted()
    first = {init_producer(client) for _ in range(3)}
    client = Lab(files=lab.files).boot().connect()
    second = {init_producer(client) for _ in range(3)}
    client = Lab(files=lab.stop()).boot().connect() if lab.halted is None else client
    third = {init_producer(client) for _ in range(3)}
    assert len(first | second | third) == 9


def test_a_block_is_reserved_once_and_used_up_before_the_next() -> None:
    lab, client = booted()
    init_producer(client)
    end = lab.node.broker.metadata.log.end
    init_producer(client)
    assert lab.node.broker.metadata.log.end == end


def test_an_exhausted_block_is_followed_by_another() -> None:
    lab, client = booted()
    first = init_producer(client)
    ids = lab.node.broker.producer_ids
    block = ids._block
    ids._block = ProducerIdBlock(block.first + block.size - 1, 1)
    assert init_producer(client) == first + block.size
    assert init_producer(client) == first + block.size + 1


def test_many_requests_that_wait_for_one_block_all_get_different_ids() -> None:
    lab, client = booted()
    clients = [lab.connect() for _ in range(5)]
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    for each_client in clients:
        each_client.send(REQUEST, 5)
    assert sum(client.responses_waiting() for client in clients) == 0
    lab.hold = lambda effect: False
    lab.release()
    assert len({client.take().producer_id for client in clients}) == 5


def test_all_waiting_requests_are_refused_on_a_full_disk_and_can_be_retried() -> None:
    lab, client = booted()
    other = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Append)
    client.send(REQUEST, 5)
    other.send(REQUEST, 5)
    (held,) = lab.held
    lab.held = []
    lab.hold = lambda effect: False
    assert isinstance(held, ev.Done)
    lab.feed(ev.Failed(held.then, "ENOSPC"))
    assert all(each_client.take().error_code for each_client in (client, other))
    assert init_producer(client) >= 0


def test_without_a_controller_a_request_gets_the_error_that_all_clients_retry() -> None:
    """kafka-python looks for a transactional coordinator after COORDINATOR_NOT_AVAILABLE, by a request without a name:
    that ends its connection, again and again, and it never writes."""
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    cluster.kill(1)
    cluster.kill(2)

    assert cluster.request(3, REQUEST, 5).error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS

    cluster.up(1)
    assert cluster.run(20_000, lambda: cluster.controller)
    assert cluster.request(3, REQUEST, 5).producer_id >= 0
