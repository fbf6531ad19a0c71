"""A record never ends in a topic to which the system subscribes, and its story goes on there. No simulation runs."""

import json
from types import SimpleNamespace

import pytest

from odradek.core.records.build import build
from odradek.core.records.read import Record
from odradek.sim.testing.command.profile.between_services import has_backlog, unfetched_subscriptions
from odradek.sim.testing.judging.model import Demands, Role, Target
from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.observed import LOSS, Message, Observed
from odradek.sim.testing.observing.wire import CONSUMER_GROUP_HEARTBEAT, Conversation
from odradek.sim.testing.reporting.report import explanation
from odradek.sim.testing.scenarios.runs import Run
from tests.sim.testing.verdict.test_judge import ALL, TOPIC
from tests.sim.testing.verdict.test_rules import failures, judge_of, observation

SHOP = "shop-1#1"
WORKER = "worker-1#1"


def with_errors(orders):
    return [order | {"error": "no luck"} for order in orders]


@pytest.mark.parametrize(
    ("topic", "roles", "may_end"),
    [
        ("orders.retry", {}, False),
        ("orders.wait", {}, False),
        ("orders.failed", {}, False),
        ("orders.DLT", {}, True),
        ("orders.wait", {"orders.wait": Role.DEAD_LETTERS}, True),
        ("order-cancelled", {}, True),
    ],
)
def test_an_input_ends_in_a_subscribed_topic_only_as_a_dead_letter_or_a_cancellation(topic, roles, may_end):
    target = Target(topic, is_append_only=True)
    judge = judge_of({TOPIC: list}, roles=roles)
    run = observation({TOPIC: lambda orders: orders[1:], target: lambda orders: with_errors(orders[:1])}, ALL)
    retried = observation({TOPIC: list, target: lambda orders: with_errors(orders[:1])}, ALL)

    assert failures(judge, run._replace(queues=frozenset([target]))) == (set() if may_end else {(LOSS, TOPIC)})
    assert failures(judge, retried._replace(queues=frozenset([target]))) == set()
    assert failures(judge, run) == set(), "a system that is not under test may read this topic"


@pytest.mark.parametrize(("roles", "is_lost"), [({}, True), ({"review": Role.OUTPUT}, False)])
def test_that_holds_for_a_topic_that_other_inputs_reach_without_faults(roles, is_lost):
    review = Target("review", is_append_only=True)
    usual = {TOPIC: list, review: lambda orders: [order for order in orders if order["n"] % 5 == 1]}
    run = observation({TOPIC: lambda orders: orders[1:], review: lambda own: own[:1] + usual[review](own)}, ALL)

    found = failures(judge_of(usual, roles=roles), run._replace(queues=frozenset([review])))

    assert found == ({(LOSS, TOPIC)} if is_lost else set())


def test_a_topic_that_is_subscribed_to_and_written_must_be_fetched_unless_it_holds_dead_letters():
    run = Observed(lambda: 0)
    topics = ["paused", "fetched", "orders.DLT", "parked"]
    body = SimpleNamespace(subscribed_topic_names=[*topics, "empty"], rebalance_timeout_ms=0, member_epoch=0)
    heartbeat = SimpleNamespace(api_key=CONSUMER_GROUP_HEARTBEAT, body=body)
    Conversation(SHOP, run, {}).request_sent(heartbeat, "n1")
    run.add(SHOP, observed.SEND, "", batches={(topic, 0): b"" for topic in [*topics, "paid"]})
    run.clients.reached(("fetched", 0), 0)
    test = SimpleNamespace(demands=Demands({"parked": Role.DEAD_LETTERS}))

    assert unfetched_subscriptions(run, test) == [("paused", set())]


class Script:
    """These are the events of a run in which five orders are paid at once. A test says what becomes of the sixth."""

    def __init__(self, encode=lambda order: json.dumps(order).encode(), audits=False):
        self.run = Observed(lambda: 0)
        self.logs = {}
        self.encode = encode
        for life in (SHOP, WORKER):
            self.run.add(life, observed.START, "started")
        for offset in range(6):
            self.order = {"id": 100 + offset}
            self.send(observed.SOURCE, "orders")
            self.receive(SHOP, "orders")
            if audits:
                self.send(SHOP, "audit")
                self.receive(WORKER, "audit")
                self.commit(WORKER, "audit")
            if offset < 5:
                self.send(SHOP, "paid")
                self.commit(SHOP, "orders")

    def send(self, life, topic, **more):
        log = self.logs.setdefault(topic, [])
        log.append(Message(0, len(log), None, self.encode(self.order | more)))
        if life != observed.SOURCE:
            self.run.add(life, observed.SEND, "sent", batches=self._last_batch(topic))
            self.run.add(life, observed.ACK, "wrote", self._last_offset(topic), batches=self._last_batch(topic))

    def receive(self, life, topic):
        self.run.add(life, observed.DELIVERY, "", self._last_offset(topic), life, batches=self._last_batch(topic))

    def commit(self, life, topic):
        end = len(self.logs[topic])
        self.run.add(life, observed.COMMIT, f"committed {topic}", {(topic, 0): range(end, end)})

    def kill(self, life):
        self.run.add(life, observed.FAULT, "was killed", detail="kill")

    def report(self):
        for topic, messages in self.logs.items():
            self.run.add_log((topic, 0), messages)
        lost = {("orders", 0): range(5, 6)}
        run = Run(0, (), rule=LOSS, offsets=lost, target="paid", events=tuple(self.run.events), logs=self.run.logs)
        return "\n".join(explanation(run._replace(decoded=self.run.decoded)))

    def _last_offset(self, topic):
        return {(topic, 0): range(len(self.logs[topic]) - 1, len(self.logs[topic]))}

    def _last_batch(self, topic):
        message = self.logs[topic][-1]
        record = Record(offset=message.offset, timestamp=0, key=None, value=message.value, headers=())
        return {(topic, 0): bytes(build([record], base_offset=message.offset))}


def assert_says(report, text):
    """`text` has the parts that the report must have, in their order."""
    rest = report
    for part in text.split(" ... "):
        assert part in rest, report
        rest = rest.partition(part)[2]


@pytest.mark.parametrize("reader", [SHOP, WORKER])
@pytest.mark.parametrize("topics", [["wait"], ["wait-1", "wait-2"], ["wait", "wait"], ["wait", "orders"]], ids=str)
def test_the_story_goes_on_to_the_last_topic_from_which_the_record_is_read(topics, reader):
    script = Script()
    life, source = SHOP, "orders"
    for attempt, topic in enumerate(topics):
        script.send(life, topic, attempt=attempt)
        script.commit(life, source)
        life, source = reader, topic
        script.receive(life, source)
    script.commit(life, source)

    steps = " ... ".join(f"sent it to {topic}-0 ... {reader} received it, in {topic}-0" for topic in topics)
    culprit = observed.program_of_life(reader)
    assert_says(script.report(), f"The service {culprit} has lost it ... {steps} ... passed on to {source}, ")


def test_a_record_that_is_never_read_again_is_shown_where_it_waits():
    script = Script()
    script.run.add(WORKER, observed.ASSIGNED, "", {("wait", 0): range(0)})
    script.send(SHOP, "wait")
    script.commit(SHOP, "orders")

    assert_says(script.report(), "The service worker ... It still waits in wait-0 at 0 ... never received it")


def test_a_restart_at_the_end_of_the_retry_topic_is_a_proven_cause():
    script = Script()
    script.send(SHOP, "wait")
    script.receive(SHOP, "wait")
    script.kill(SHOP)
    script.run.add("shop-1#2", observed.RESET, "began at its end", {("wait", 0): range(1, 1)}, "shop")

    assert_says(script.report(), "shop-1#2 began at its end ... Cause: It still waits in wait-0 ... auto.offset.reset")


def test_a_run_has_a_backlog_until_the_record_in_its_retry_topic_is_committed():
    script = Script()
    script.run.clients.subscribed = {"orders", "wait"}
    script.send(SHOP, "wait")
    script.receive(SHOP, "wait")
    script.report()

    assert has_backlog(script.run)
    script.commit(SHOP, "wait")
    assert not has_backlog(script.run)


def test_a_commit_before_the_second_attempt_is_a_proven_cause():
    script = Script()
    script.send(SHOP, "wait")
    script.commit(SHOP, "orders")
    script.receive(WORKER, "wait")
    script.commit(WORKER, "wait")
    script.kill(WORKER)

    assert_says(script.report(), f"Cause: It was passed on to wait ... {WORKER} committed past it ... was killed")


def test_a_topic_that_is_written_beside_the_output_takes_no_blame():
    script = Script(audits=True)
    script.commit(SHOP, "orders")
    script.kill(SHOP)

    report = script.report()

    assert_says(report, f"The service shop has lost it ... {SHOP} committed past it")
    assert "passed on" not in report


def test_a_story_shows_and_follows_records_with_a_schema():
    decoded = {}

    def encode(order):
        data = b"\0\0\0\0\1" + bytes([len(decoded) + 128])
        decoded[data] = json.dumps(order).encode()
        return data

    script = Script(encode)
    script.run.decoded = decoded
    script.send(SHOP, "wait")
    script.receive(SHOP, "wait")

    assert_says(script.report(), 'The record {"id": 105} ... sent it to wait-0 as {"id": 105} ... has not committed it')
