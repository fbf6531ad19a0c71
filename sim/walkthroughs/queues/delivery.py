"""These walkthroughs check the promises about share groups (`docs/using/queues.md`)."""

from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.wire.groups import DeleteGroupsRequest
from odradek.core.wire.share import ShareGroupDescribeRequest
from odradek.core.wire.share_offsets import DeleteShareGroupOffsetsRequest
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.contents import filled
from odradek.sim.clients.operators import alteration
from odradek.sim.clients.scripted.requests import topic_creation, topic_growth
from odradek.sim.walkthroughs.client import OpenTransaction, share_reset
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR
from odradek.sim.walkthroughs.members import ShareMember
from odradek.sim.walkthroughs.queues.client import GROUP, JOBS, LIMIT, LOCK, NOT_HELD, RESET, TOPIC, QueueClient
from odradek.sim.walkthroughs.sandbox import MARGIN_MS, Sandbox


class QueueModel:
    """The table "The life of a record", as a model of one partition that the broker must follow exactly."""

    def __init__(self, sandbox: Sandbox, limit: int) -> None:
        self.sandbox = sandbox
        self.limit = limit
        self.end = 0
        self.deliveries: dict[int, int] = {}
        """The delivery count of each unfinished offset."""
        self.holders: dict[int, ShareMember] = {}
        """The member that has the lock of each acquired offset."""

    @property
    def position(self) -> tuple[int, int]:
        """START-OFFSET and LAG."""
        return min(self.deliveries, default=self.end), len(self.deliveries)

    def held_by(self, member: ShareMember) -> list[int]:
        return [offset for offset, holder in self.holders.items() if holder is member]

    def produced(self, count: int) -> None:
        self.deliveries |= dict.fromkeys(range(self.end, self.end + count), 0)
        self.end += count

    def fetch(self, member: ShareMember, max_records: int) -> None:
        """Let a member fetch. It must get the lowest available records, at least one, with their next counts."""
        acquired = member.fetch(max_records)
        available = [offset for offset in self.deliveries if offset not in self.holders][:max_records]
        promised = {offset: self.deliveries[offset] + 1 for offset in available[: max(1, len(acquired))]}
        self.sandbox.expect(f"the offsets that {member.name} acquires, with their counts", acquired, promised)
        self.deliveries |= acquired
        self.holders |= dict.fromkeys(acquired, member)

    def acknowledged(self, kinds: dict[int, str]) -> None:
        for offset, kind in kinds.items():
            if kind == "renew":
                continue
            del self.holders[offset]
            if kind != "release" or self.deliveries[offset] == self.limit:
                del self.deliveries[offset]

    def leader_changed(self) -> None:
        for offset in self.holders:
            self.deliveries[offset] -= 1
        self.holders.clear()


def records_follow_their_life(sandbox: Sandbox) -> None:
    """Random fetches, acknowledgements, closed sessions and crashes have exactly the effects of `QueueModel`."""
    rng = sandbox.rng
    model = QueueModel(sandbox, rng.randint(2, 5))
    client = QueueClient(sandbox, {LIMIT: model.limit, LOCK: 60_000})
    workers = [client.worker(name) for name in "ab"]
    crash_rounds = rng.sample(range(30), 2)
    for round_number in range(30):
        if len(model.deliveries) < 8:
            model.produced(len(client.produce(JOBS, rng.randint(1, 6), 200)))
        worker = rng.choice(workers)
        model.fetch(worker, rng.choice((1, 3, 500)))
        held = model.held_by(worker)
        if (other := rng.randrange(model.end)) not in held:
            worker.acknowledge({other: "accept"}, NOT_HELD)
        choices = ("accept", "release", "release", "release", "reject", "renew")
        kinds = {offset: rng.choice(choices) for offset in held if sandbox.happens(0.8)}
        closes = sandbox.happens(0.2)
        worker.acknowledge(kinds, closes=closes and sandbox.happens())
        model.acknowledged(kinds)
        if closes:
            worker.close()
            model.acknowledged(dict.fromkeys(model.held_by(worker), "release"))
        if round_number in crash_rounds:
            client.cluster.crash(client.cluster.leader(JOBS))
            model.leader_changed()
            for member in workers:
                member.close()
            sandbox.sleep(1000)  # The new leader may first try the previous share coordinator.
        sandbox.eventually("START-OFFSET and LAG", lambda: client.share_position(GROUP, JOBS), model.position, 3000)


def locks_last_as_configured(sandbox: Sandbox) -> None:
    """A lock ends after its duration and not before. A renewal adds one duration, unless the group forbids it."""
    lock_ms = sandbox.rng.randint(2000, 4000)
    renews = sandbox.happens(0.7)
    client = QueueClient(sandbox, {LOCK: lock_ms, "share.renew.acknowledge.enable": str(renews).lower()})
    holder, other = client.worker("holder"), client.worker("other")

    def check_waiting_fetch(due_ms: int, promised: dict[int, int]) -> None:
        other.send(other.next_fetch(wait_ms=10_000), JOBS)
        sandbox.expect("the records whose locks have expired, with their counts", other.receive_records(), promised)
        sandbox.require(abs(sandbox.now_ms - due_ms) < 100, f"a lock expires {sandbox.now_ms - due_ms} ms late")
        holder.acknowledge(dict.fromkeys(promised, "accept"), NOT_HELD)
        other.acknowledge(dict.fromkeys(promised, "accept"))

    holder.send(holder.next_fetch(wait_ms=10_000), JOBS)
    sandbox.sleep(MARGIN_MS)
    client.produce(JOBS, 2)
    acquired_ms = sandbox.now_ms
    sandbox.expect("the records of a waiting fetch", holder.receive_records(), {0: 1, 1: 1})
    sandbox.sleep(lock_ms // 2)
    holder.acknowledge({1: "renew"}, ErrorCode.NONE if renews else NOT_HELD)
    renewed_ms = sandbox.now_ms
    check_waiting_fetch(acquired_ms + lock_ms, {0: 2} if renews else {0: 2, 1: 2})
    if renews:
        check_waiting_fetch(renewed_ms + lock_ms, {1: 2})


def failing_record_is_isolated(sandbox: Sandbox) -> None:
    """A record that fails with all that are delivered beside it comes in halved portions, and alone at the end."""
    limit = sandbox.rng.randint(3, 10)
    size = sandbox.rng.choice((8, 32))
    failing = sandbox.rng.randrange(size)
    client = QueueClient(sandbox, {LIMIT: limit})
    worker = client.worker("worker")
    client.produce(JOBS, size)
    accepted: list[int] = []
    portion_max = size
    failures = 0
    while acquired := worker.fetch():
        worker.acknowledge(dict.fromkeys(acquired, "release" if failing in acquired else "accept"))
        if failing not in acquired:
            accepted += acquired
            continue
        if 2 * failures >= limit:
            portion_max = 1 if failures == limit - 1 else max(1, portion_max // 2)
        failures += 1
        is_isolated = failures <= limit and len(acquired) <= portion_max
        sandbox.require(is_isolated, f"delivery {failures} of {limit} has {len(acquired)} of {size} records")
    sandbox.expect("the deliveries of the failing record", failures, limit)
    sandbox.expect("the accepted records", sorted(accepted), [offset for offset in range(size) if offset != failing])


def group_begins_as_configured(sandbox: Sandbox) -> None:
    """A group begins where `share.auto.offset.reset` says, and at offset 0 in partitions that appear later."""
    reset, start = sandbox.rng.choice((("latest", 6), ("latest", 6), ("earliest", 1), ("by_duration:PT1H", 4)))
    client = QueueClient(sandbox, {RESET: reset})
    two_hours_ago = sandbox.now_ms - 7_200_000
    client.append(JOBS, [record._replace(timestamp=two_hours_ago) for record in client.new_records(4)])
    client.delete_records(JOBS, 1)
    worker = client.worker("worker")
    client.produce(JOBS, 2)
    sandbox.expect(f"the first deliveries with {reset}", worker.drain(), list(range(start, 6)))
    logged = client.cluster.logged("first offset of a share partition chosen")
    sandbox.expect("the skipped offsets in the log", [fields["skipped"] for fields in logged], [start - 1])
    worker.next_heartbeat.subscribed_topic_names = (TOPIC, "later")
    worker.heartbeat()
    worker.leave()

    def check_deliveries(what: str, partition: NamedPartition) -> None:
        offsets = [record.offset for record in client.produce(partition, 2)]
        client.cluster.maybe_crash()
        next_worker = client.worker("next", partition)
        sandbox.expect(f"the deliveries from {what}", next_worker.drain(), offsets)
        next_worker.leave()

    check_deliveries("a partition whose start is chosen", JOBS)
    client.change(topic_growth(TOPIC, 2))
    check_deliveries("an added partition", (TOPIC, 1))
    client.create_topic("later")
    check_deliveries("a topic that was created after the subscription", ("later", 0))
    client.delete_topic(TOPIC)
    client.create_topic(TOPIC)
    check_deliveries("a topic that was created again", JOBS)


def removed_records_are_skipped(sandbox: Sandbox) -> None:
    """A group skips deleted and compacted records and markers, and by default aborted records too."""
    committed = sandbox.happens(0.7)
    client = QueueClient(sandbox, {} if committed else {"share.isolation.level": "read_uncommitted"})
    worker = client.worker("worker")
    first = client.produce(JOBS, 6)
    worker.acknowledge(dict.fromkeys(worker.fetch(2), "release"))
    worker.received.clear()
    client.delete_records(JOBS, 3)
    if sandbox.happens():
        client.configure(TOPIC, {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0, "segment.bytes": 1024})
        client.append(JOBS, [first[4]._replace(offset=0)])
        for _ in range(2):
            client.produce(JOBS, 1, 800)
        sandbox.eventually("the topic is compacted", lambda: first[4] not in client.read(JOBS), ms=60_000)
        client.configure(TOPIC, {"cleanup.policy": "delete"})

    delivered: list[int] = []
    transactions = [OpenTransaction(client, JOBS) for _ in range(3)]
    sandbox.rng.shuffle(transactions)
    for transaction in transactions:
        client.produce(JOBS)
        transaction.end(commit=sandbox.happens())
        delivered += worker.drain()
        # As in Kafka, an offset that compaction has removed from inside a batch is acquired without a record.
        records = [worker.received.get(offset) for offset in delivered if offset != 4 or offset in worker.received]
        sandbox.expect("the delivered records", records, client.read(JOBS, committed=committed))
    sandbox.expect("START-OFFSET and LAG", client.share_position(GROUP, JOBS), (client.offset(JOBS), 0))
    logged = client.cluster.logged("deleted records of a share partition skipped")
    sandbox.expect("the skipped offsets in the log", [(fields["first"], fields["last"]) for fields in logged], [(0, 2)])


def dead_letters_describe_records(sandbox: Sandbox) -> None:
    """Exactly the rejected and the exhausted records get a letter, which has the promised headers and contents.
    While its topic cannot take it, the record waits."""
    copies = sandbox.happens()
    letters, enable = ("dlq.jobs", 0), "errors.deadletterqueue.group.enable"
    client = QueueClient(sandbox, {LIMIT: 2, "errors.deadletterqueue.copy.record.enable": str(copies).lower()})
    client.create_topic(letters[0], 1, {enable: "true"})
    client.configure(GROUP, {"errors.deadletterqueue.topic.name": letters[0]}, GROUP_RESOURCE)
    worker = client.worker("worker")
    records = client.produce(JOBS, 4) + client.produce(JOBS, 4)
    kinds = {offset: sandbox.rng.choice(("accept", "reject", "release")) for offset in worker.fetch()}
    worker.acknowledge(kinds)
    worker.drain("release")
    sandbox.eventually("START-OFFSET and LAG", lambda: client.share_position(GROUP, JOBS), (8, 0))

    actual = []
    for letter in client.read(letters):
        headers = {
            name.decode().removeprefix("__dlq.errors."): (value or b"").decode() for name, value in letter.headers
        }
        sandbox.require(headers.pop("message", ""), f"the letter {letter} has no message")
        actual.append((headers, letter.key, letter.value))
    promised = []
    for record in [record for record in records if kinds.get(record.offset) != "accept"]:
        headers = {"topic": TOPIC, "partition": "0", "offset": str(record.offset), "group": GROUP}
        headers["delivery.count"] = "1" if kinds.get(record.offset) == "reject" else "2"
        promised.append((headers, record.key, record.value) if copies else (headers, None, None))
    sandbox.expect("the letters", sorted(actual, key=lambda letter: letter[0].get("offset", "")), promised)

    obstacles: list[Settings] = [{enable: "false"}, {"max.message.bytes": 70}, {}]
    if obstacle := sandbox.rng.choice(obstacles):
        client.configure(letters[0], obstacle)
    else:
        client.delete_topic(letters[0])
    client.produce(JOBS)
    worker.drain("reject")
    sandbox.sleep(1000)
    sandbox.expect("the position without a letter", client.share_position(GROUP, JOBS), (8, 1))
    if obstacle:
        client.configure(letters[0], {enable: "true", "max.message.bytes": 1000})
    else:
        client.create_topic(letters[0], 1, {enable: "true"})
    sandbox.eventually("the position with the letter", lambda: client.share_position(GROUP, JOBS), (9, 0))
    sandbox.expect(
        f"the number of letters after {obstacle}", client.offset(letters), len(promised) * bool(obstacle) + 1
    )


def dead_letters_are_retried(sandbox: Sandbox) -> None:
    """A rejected record stays unfinished while its dead-letter topic has no leader, and then gets its letter."""
    client = QueueClient(sandbox, {}, nodes=3)
    cluster, letters = client.cluster, ("dlq.jobs", 0)
    client.change(topic_creation(letters[0], 1, {"errors.deadletterqueue.group.enable": "true"}, replicas=1))
    client.configure(GROUP, {"errors.deadletterqueue.topic.name": letters[0]}, GROUP_RESOURCE)
    worker = client.worker("worker")
    client.produce(JOBS)
    cluster.hosts[cluster.leader(letters)].kill()
    sandbox.sleep(8000)
    sandbox.expect("the rejected records", worker.drain("reject"), [0])
    sandbox.sleep(sandbox.rng.randint(1000, 6000))
    sandbox.expect("START-OFFSET while the letter cannot be written", client.share_position(GROUP, JOBS)[0], 0)
    cluster.start()
    sandbox.eventually("START-OFFSET and LAG", lambda: client.share_position(GROUP, JOBS), (1, 0))
    sandbox.require(client.read(letters), "the record was finished without its letter")


def reset_delivers_again(sandbox: Sandbox) -> None:
    """Only an empty group can be reset or deleted. It then gets all records from its new start, with new counts."""
    client = QueueClient(sandbox, {})
    client.produce(JOBS, 8)
    deletions = [
        filled(DeleteShareGroupOffsetsRequest, 0, group_id=GROUP, topic_name=TOPIC),
        DeleteGroupsRequest(groups_names=(GROUP,)),
    ]
    changes = [(share_reset(GROUP, JOBS, start), start) for start in (sandbox.rng.randrange(8), 99)]
    changes += [(deletion, 0) for deletion in deletions]
    sandbox.rng.shuffle(changes)
    worker = client.worker("worker")
    acquired = worker.fetch()
    for request, start in changes:
        worker.acknowledge({offset: sandbox.rng.choice(("accept", "release")) for offset in acquired})
        client.refused(ErrorCode.NON_EMPTY_GROUP, request, GROUP_COORDINATOR)
        worker.leave()
        client.succeed(request, GROUP_COORDINATOR)
        client.cluster.maybe_crash()
        worker = client.worker("worker")
        acquired = worker.fetch()
        (newest,) = client.produce(JOBS)
        acquired |= worker.fetch()
        promised = dict.fromkeys(range(min(start, newest.offset), newest.offset + 1), 1)
        sandbox.expect(f"the deliveries after {type(request).__name__}, with their counts", acquired, promised)


def queue_keeps_its_bounds(sandbox: Sandbox) -> None:
    """The locks of a partition, the members of a group, the sessions of a broker and the settings have bounds."""
    locks = sandbox.rng.randint(100, 110)
    bounds = {"group.share.max.size": 2, "group.share.max.share.sessions": 2}
    client = QueueClient(sandbox, {"share.partition.max.record.locks": locks}, bounds)
    for name, value in ((LIMIT, "1"), (LIMIT, "11"), (LOCK, "60001"), (RESET, "never")):
        client.refused(ErrorCode.INVALID_CONFIG, alteration(GROUP_RESOURCE, GROUP, {name: value}))
    client.configure(TOPIC, {"segment.bytes": 1 << 20})
    client.produce(JOBS, 130)
    first, second = client.worker("first"), client.worker("second")
    sandbox.expect("the records that two members get", (len(first.fetch()), len(second.fetch())), (locks, 0))
    first.acknowledge({5: "accept", 6: "reject"})
    sandbox.expect("the records after two were finished", list(second.fetch()), [locks, locks + 1])

    third = ShareMember(client.cluster, GROUP, "third", JOBS)
    third.refused(ErrorCode.GROUP_MAX_SIZE_REACHED, third.next_heartbeat, GROUP_COORDINATOR)
    stranger = ShareMember(client.cluster, "strangers", "stranger", JOBS).join()
    stranger.refused(ErrorCode.SHARE_SESSION_LIMIT_REACHED, stranger.next_fetch(), JOBS)
    second.session_epoch += 1
    second.refused(ErrorCode.INVALID_SHARE_SESSION_EPOCH, second.next_fetch(), JOBS)
    second.leave()
    sandbox.expect("the records of a member that has left", third.join().fetch(), {locks: 2, locks + 1: 2})
    third.close()


def workers_share_partitions(sandbox: Sandbox) -> None:
    """Every partition has a worker and every worker a partition, also after a silent worker has been removed."""
    session_ms = 6000
    timeouts = {"group.share.session.timeout.ms": session_ms, "group.share.min.session.timeout.ms": session_ms}
    client = QueueClient(sandbox, {}, timeouts)
    partitions = {(TOPIC, index) for index in range(sandbox.rng.randint(2, 5))}
    client.change(topic_growth(TOPIC, len(partitions)))
    workers = [client.worker("first")]

    def check_assignment() -> None:
        assignments = [worker.heartbeat() for worker in workers]
        sandbox.require(all(assignments), f"a worker has no partition: {[sorted(some) for some in assignments]}")
        sandbox.expect("the assigned partitions", sorted(set().union(*assignments)), sorted(partitions))

    def member_count() -> int:
        return len(client.succeed(ShareGroupDescribeRequest(group_ids=(GROUP,)), GROUP_COORDINATOR).groups[0].members)

    client.cluster.maybe_crash()
    for number in range(sandbox.rng.randint(1, 5)):
        workers.append(ShareMember(client.cluster, GROUP, f"worker{number}", JOBS))
        workers[-1].heartbeat()
        check_assignment()
    workers.pop(sandbox.rng.randrange(len(workers)))
    sandbox.sleep(session_ms - MARGIN_MS)
    for worker in workers:
        worker.heartbeat()
    sandbox.expect("the members just before a session expires", member_count(), len(workers) + 1)
    sandbox.sleep(2 * MARGIN_MS)
    sandbox.expect("the members just after a session has expired", member_count(), len(workers))
    check_assignment()
    for worker in workers:
        worker.leave()
