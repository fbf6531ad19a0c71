"""This walkthrough lets a share coordinator load records that it does not write itself: Kafka's updates, records of
unknown kinds, and records with malformed keys."""

import struct
from copy import deepcopy
from typing import Final

from odradek.core.features.share_partitions.states import ShareSnapshotValue, ShareUpdateValue, StoredStateBatch
from odradek.core.records.batch import scan
from odradek.core.records.build import Record, build
from odradek.core.wire.structs import encode_versioned
from odradek.sim.walkthroughs.connections import errors_in
from odradek.sim.walkthroughs.mirror.batches import FOREIGN_PRODUCER, marker_at, with_header
from odradek.sim.walkthroughs.queues.client import (
    GROUP,
    JOBS,
    SHARE_COORDINATOR,
    TOPIC,
    QueueClient,
    SessionClient,
    offsets_deletion,
    offsets_reset,
)
from odradek.sim.walkthroughs.queues.stored_state import ACKNOWLEDGED, AVAILABLE, SUMMARIZE, state_request
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk

SNAPSHOT, UPDATE, UNKNOWN_KIND = 0, 1, 9
"""The numbers with which the keys of `__share_group_state` begin."""
ACQUIRED: Final = 1
SNAPSHOT_EPOCH: Final = 7
EXPIRY_CHECK_MS: Final = 2000


def _key(client: QueueClient, kind: int, group: str = GROUP) -> bytes:
    return struct.pack(">hh", kind, len(group)) + group.encode() + client.topic_id + bytes(4)


def _update(start: int, offset: int, state: int, deliveries: int, snapshot_epoch: int = SNAPSHOT_EPOCH) -> bytes:
    """Encode an update that gives one offset a state. It names no leader epoch, and with -1 no start offset."""
    batch = StoredStateBatch(first_offset=offset, last_offset=offset, delivery_state=state, delivery_count=deliveries)
    update = ShareUpdateValue(
        snapshot_epoch=snapshot_epoch, leader_epoch=-1, start_offset=start, state_batches=(batch,)
    )
    return encode_versioned(update, 0)


def _restart_with(client: QueueClient, *pairs: tuple[bytes | None, bytes | None]) -> None:
    """Kill the node, append these keys and values and a transaction marker to the coordinator's log, and start it."""
    (host,) = client.cluster.hosts.values()
    assert host.node is not None
    file = host.node.broker.leader_of(*SHARE_COORDINATOR).log.segments[-1].file
    client.sandbox.sleep(200)
    host.kill()
    _, last = list(scan(bytes(host.disk.files[file].cache or b"")))[-1]
    now_ms = client.sandbox.now_ms
    records = [Record(offset, now_ms, key, value, ()) for offset, (key, value) in enumerate(pairs, last.next_offset)]
    marker = marker_at(records[-1].offset + 1, FOREIGN_PRODUCER, now_ms, commit=True)
    for batch in (bytes(build(records, base_offset=last.next_offset)), marker):
        damaged_disk(host).append(file, with_header(batch, leader_epoch=last.leader_epoch))
    host.disk.sync(file)
    client.cluster.start()


def share_state_replays_updates(sandbox: Sandbox) -> None:
    """An update changes only the snapshot that it names, and moves neither the start offset nor the leader epoch back.
    Records of unknown kinds are skipped. After a malformed key, the coordinator serves no state that may be old."""
    client = QueueClient(sandbox, {}, {"offsets.retention.check.interval.ms": EXPIRY_CHECK_MS}, nodes=1, partitions=1)
    client.produce(JOBS, 8)
    snapshot = encode_versioned(ShareSnapshotValue(snapshot_epoch=SNAPSHOT_EPOCH, state_epoch=3, start_offset=1), 0)
    key = _key(client, UPDATE)
    later = [
        (key, _update(-1, 4, AVAILABLE, 1)),
        (key, _update(-1, 5, ACQUIRED, 1)),
        (key, _update(-1, 6, AVAILABLE, 0)),
        (key, _update(7, 7, ACKNOWLEDGED, 1, SNAPSHOT_EPOCH - 1)),
        (key, None),
        (_key(client, UPDATE, "deleted"), _update(5, 6, ACKNOWLEDGED, 1)),
        (_key(client, SNAPSHOT, ""), None),
        (_key(client, UNKNOWN_KIND), b"of a later release"),
        (None, b"without a key"),
    ]
    sandbox.rng.shuffle(later)
    _restart_with(client, (_key(client, SNAPSHOT), snapshot), (key, _update(2, 3, ACKNOWLEDGED, 1)), *later)
    summary = client.succeed(state_request(client, SUMMARIZE)).results[0].partitions[0]
    sandbox.expect("the start offset and the leader epoch", (summary.start_offset, summary.leader_epoch), (2, 0))
    sandbox.expect("the position of a group without a snapshot", client.share_position("deleted", JOBS), (-1, -1))
    session = SessionClient(client, "worker")
    sandbox.expect("the delivery counts", session.fetch(), {2: 1, 4: 2, 5: 2, 6: 1, 7: 1})
    session.close()

    client.succeed(offsets_reset("leaving", {JOBS: 0}))
    (host,) = client.cluster.hosts.values()
    client.cluster.stop()
    backup = deepcopy(host.disk.files)
    client.cluster.start()
    for malformed in (key[:3], key + b"x"):
        _restart_with(client, (malformed, _update(8, 8, AVAILABLE, 0)))
        response = client.once(state_request(client, SUMMARIZE))
        sandbox.require(errors_in(response), f"a coordinator with a malformed record responds with {response}")
        if malformed.startswith(key):
            _check_groups_without_coordinator(client)
        host.kill()
        damaged_disk(host).files = deepcopy(backup)
        client.cluster.start()


def _check_groups_without_coordinator(client: QueueClient) -> None:
    """A state that cannot be read is not taken for lost. A group does not expire while it may have a state."""
    sandbox = client.sandbox
    client.worker("worker").leave()
    for request in (offsets_reset("arriving", {JOBS: 0}), offsets_deletion("leaving", TOPIC)):
        sandbox.require(errors_in(client.once(request)), f"{request} succeeds without a share coordinator")
    sandbox.sleep(2 * EXPIRY_CHECK_MS)
    sandbox.expect("the groups", sorted(client.groups()), ["arriving", "leaving", GROUP])
    sandbox.expect("the lost states", client.cluster.logged("the state of a share partition is lost"), [])
