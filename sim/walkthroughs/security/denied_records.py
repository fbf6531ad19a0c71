"""This walkthrough writes and reads records with rights on only some of the topics
(`docs/reference/apis.md#permissions`)."""

from typing import Any, Final

from odradek.core.records.build import build
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.wire.fetch import FetchRequest
from odradek.core.wire.produce import ProduceRequest
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.sim.clients import messages
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.connections import TRANSACTION_COORDINATOR
from odradek.sim.walkthroughs.peer import error_of, nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.security.admin_requests import (
    AUTHORIZED,
    SECURED,
    Acl,
    acl_creation,
    acl_deletion,
    logged_in,
)

DENIED: Final = "TOPIC_AUTHORIZATION_FAILED"
BY_ID: Final = 13
"""The first version of Produce and Fetch that names topics by their ids."""
PARTITIONS: Final = 4
ORDERS: Final = ("orders", 0)
READ_ORDERS: Final = Acl()
WRITE_ORDERS: Final = Acl(operation=Operation.WRITE)


def denied_records_stay_untouched(sandbox: Sandbox) -> None:
    """A user neither writes to a topic without the right, nor learns its records or offsets. The other topics of the
    request are served. A deleted right counts at once, also on a connection that has been using it."""
    admin = SandboxClient(nearby_node(sandbox, SECURED | AUTHORIZED))
    for name in ("orders", "salaries"):
        admin.create_topic(name, PARTITIONS)
        admin.produce((name, 0))
    admin.change(
        acl_creation(READ_ORDERS, WRITE_ORDERS, Acl(ResourceType.TRANSACTIONAL_ID, "own", operation=Operation.WRITE))
    )
    for version in (messages.BY_NAME, BY_ID):
        _check_produce(admin, version)
        _check_produce_without_response(admin, version)
        _check_fetch(admin, version)
        _check_deleted_rights(admin, version)
    _check_transactional_ids(admin)
    sandbox.expect("the end of the topic to which the user may not write", admin.offset(("salaries", 0)), 1)


def _topic_ids(admin: SandboxClient) -> dict[str, bytes]:
    return {"missing": b"\7" * 16} | {name: topic.topic_id for name, topic in admin.cluster.image.topics.items()}


def _produce(admin: SandboxClient, *names: str, acks: int = -1) -> ProduceRequest:
    """Build a request with one record for the first partition of each topic."""
    request = ProduceRequest(acks=acks, timeout_ms=5000)
    for name in names:
        batch = bytes(build(admin.new_records(1)))
        request.topic_data += messages.produce((name, 0), batch, acks, _topic_ids(admin)[name]).topic_data
    return request


def _fetch(admin: SandboxClient, names: list[str], partitions: int = 1, offset: int = 0) -> FetchRequest:
    positions = [((name, index), messages.FetchPosition(offset)) for name in names for index in range(partitions)]
    return messages.fetch(positions, messages.FetchLimits(300, 1, 1 << 20), ids=_topic_ids(admin))


def _promised_errors(version: int) -> dict[str, str]:
    return {"orders": "", "salaries": DENIED, "missing": "UNKNOWN_TOPIC_ID" if version >= BY_ID else DENIED}


def _check_produce(admin: SandboxClient, version: int) -> None:
    alice = logged_in(admin.cluster, "alice")
    promised = _promised_errors(version)
    names_by_id = {topic_id: name for name, topic_id in _topic_ids(admin).items()}
    for names in (
        ["salaries"],
        ["salaries"],
        ["missing"],
        ["orders", "salaries"],
        admin.sandbox.rng.sample(list(promised), 3),
    ):
        end = admin.offset(ORDERS)
        results = alice.request(_produce(admin, *names), version).responses
        errors = {
            topic.name or names_by_id[topic.topic_id]: error_of(topic.partition_responses[0]) for topic in results
        }
        admin.sandbox.expect("the errors of a Produce", errors, {name: promised[name] for name in names})
        admin.sandbox.expect("the end of the allowed topic", admin.offset(ORDERS), end + names.count("orders"))


def _check_produce_without_response(admin: SandboxClient, version: int) -> None:
    """With acks=0, a closed connection is the only sign of a denial."""
    sandbox = admin.sandbox
    for names, transactional_id, written, stays_open in (
        (["orders"], None, 1, True),
        (["orders"], "own", 1, True),
        (["orders"], "foreign", 0, False),
        (["salaries"], None, 0, False),
        (["salaries", "orders"], None, 1, False),
    ):
        alice = logged_in(admin.cluster, "alice")
        end = admin.offset(ORDERS)
        request = _produce(admin, *names, acks=0)
        request.transactional_id = transactional_id
        alice.channel.send_request(0, request, version, expects_response=False)
        sandbox.sleep(20)
        what = f"a Produce to {names} with acks=0 and the transactional id {transactional_id}"
        sandbox.expect(f"whether the connection is served after {what}", alice.is_served(), stays_open)
        sandbox.expect(f"the records written by {what}", admin.offset(ORDERS) - end, written)


def _expect_no_content(sandbox: Sandbox, result: Any, error: str) -> None:
    offsets = (result.high_watermark, result.last_stable_offset, result.log_start_offset)
    actual = (error_of(result), offsets, len(result.records or b""))
    sandbox.expect("the error, offsets and bytes of a denied fetch", actual, (error, (-1, -1, -1), 0))


def _check_fetch(admin: SandboxClient, version: int) -> None:
    """Fetch few and many partitions, of which only the first of each topic has records."""
    sandbox = admin.sandbox
    alice = logged_in(admin.cluster, "alice")
    promised = _promised_errors(version)
    for partitions in (1, PARTITIONS):
        names = sandbox.rng.sample(list(promised), 3)
        for name, topic in zip(names, alice.request(_fetch(admin, names, partitions), version).responses, strict=True):
            sandbox.expect(f"the fetched partitions of {name}", len(topic.partitions), partitions)
            if name == "orders":
                sandbox.expect("the allowed records", topic.partitions[0].records, admin.fetch(ORDERS, 0).records)
                continue
            for result in topic.partitions:
                _expect_no_content(sandbox, result, promised[name])
    for replica_id in (0, 2):
        request = _fetch(admin, ["orders"])
        request.replica_id = replica_id
        _expect_no_content(sandbox, alice.request(request, version).responses[0].partitions[0], DENIED)


def _check_deleted_rights(admin: SandboxClient, version: int) -> None:
    producer = logged_in(admin.cluster, "alice")
    consumer = logged_in(admin.cluster, "alice")
    for _ in range(2):
        producer.expect(_produce(admin, "orders"), "", version)
    end = admin.offset(ORDERS)
    consumer.send(_fetch(admin, ["orders"], offset=end), version)
    admin.change(acl_deletion(READ_ORDERS, WRITE_ORDERS))
    producer.expect(_produce(admin, "orders"), DENIED, version)
    admin.sandbox.expect("the offset after a denied record", admin.produce(ORDERS)[0].offset, end)
    _expect_no_content(admin.sandbox, consumer.receive().responses[0].partitions[0], DENIED)
    admin.change(acl_creation(READ_ORDERS, WRITE_ORDERS))


def _check_transactional_ids(admin: SandboxClient) -> None:
    """A user who may not use a transactional id does not fence the producer that has it."""
    alice = logged_in(admin.cluster, "alice")
    request = InitProducerIdRequest(transactional_id="foreign", transaction_timeout_ms=60_000)
    for epoch in range(2):
        admin.sandbox.expect("the epoch", admin.succeed(request, TRANSACTION_COORDINATOR, 4).producer_epoch, epoch)
        alice.expect(request, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", 4)
    request.transactional_id = ""
    alice.expect(request, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", 4)
