"""These walkthroughs check the limits on the memory of groups, on the numbers of groups and members, and on settings.

They do not know how the coordinator estimates memory. They read the cost of a request from the metrics, and then set a
limit at and just below that cost.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from odradek.core.config.totals import NEARLY_FULL
from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.wire.groups import DeleteGroupsRequest
from odradek.core.wire.streams import StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequestTaskOffset
from odradek.sim.clients.scripted.requests import classic_sync, topic_growth
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, errors_in
from odradek.sim.walkthroughs.groups.client import (
    GROUP,
    LONG_MS,
    LONG_SESSIONS,
    PARTITIONS,
    TOPIC,
    GroupClient,
    classic_join,
    consumer_heartbeat,
    offsets_commit,
    streams_heartbeat,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

NODE_LIMIT, GROUP_LIMIT = "limits.groups.bytes", "limits.group.bytes"
FULL: Final = "GROUP_MAX_SIZE_REACHED"


def _set_limit(client: GroupClient, name: str, size: int) -> None:
    """Restart the node with this as its only limit on the memory of groups."""
    client.cluster.restart(settings={NODE_LIMIT: None, GROUP_LIMIT: None} | {name: size})
    client.groups()


def _cost(client: GroupClient, request: Any) -> int:
    before = client.memory_bytes()
    client.check(request)
    return client.memory_bytes() - before


def group_memory_is_exact(sandbox: Sandbox) -> None:
    """A request is accepted if it fills the limit of its group or of the node exactly, and is rejected if one byte is
    missing. A change that needs no memory is always accepted. A target assignment waits until there is memory."""
    client = GroupClient(sandbox, LONG_SESSIONS, nodes=1)
    text = "x" * sandbox.rng.randint(10, 100)
    for twin in "01":
        client.check(offsets_commit(f"offsets{twin}", PARTITIONS[:1]))
        client.check(consumer_heartbeat(f"consumer{twin}"))
    client.check(streams_heartbeat("streams"))
    client.start_classic(classic_join("static", group_instance_id="i"), version=9)
    cases: list[tuple[str, str, Callable[[str], Any], str]] = [
        (
            NODE_LIMIT,
            "offsets",
            partial(offsets_commit, partitions=PARTITIONS, metadata=text),
            "INVALID_COMMIT_OFFSET_SIZE",
        ),
        (NODE_LIMIT, "consumer", partial(consumer_heartbeat, rack_id=text), FULL),
        (NODE_LIMIT, "offsets", classic_join, FULL),
        (GROUP_LIMIT, "classic", classic_join, FULL),
        (GROUP_LIMIT, "new", partial(offsets_commit, partitions=PARTITIONS[:1]), "OFFSET_METADATA_TOO_LARGE"),
    ]
    costs = [_cost(client, request(f"{group}0")) for _, group, request, _ in cases]
    _set_limit(client, NODE_LIMIT, 1)
    for (limit, group, request, error), cost in zip(cases, costs, strict=True):
        size = cost + (client.memory_bytes() if limit == NODE_LIMIT else 0)
        _set_limit(client, limit, size - 1)
        client.check(request(f"{group}1"), error)
        if error == FULL:
            client.require_event("member would make groups too large", f"{group}1")
        _set_limit(client, limit, size)
        client.check(request(f"{group}1"))

    for limit in (GROUP_LIMIT, NODE_LIMIT):
        _set_limit(client, limit, 1)
        client.check(offsets_commit("offsets0", PARTITIONS, 2, text))
        client.check(consumer_heartbeat("consumer0", rack_id=text, rebalance_timeout_ms=LONG_MS + len(limit)))
        client.check(consumer_heartbeat("consumer0", member_id="second"), FULL)
        client.check(streams_heartbeat("streams", member_id="second"), FULL)
        member_id = client.check(classic_join("static", group_instance_id="i"), version=9).member_id
    joined = client.check(classic_join("static", member_id=member_id))
    client.check(classic_sync("static", joined, bytes(10_000)), "MESSAGE_TOO_LARGE")
    client.check(classic_sync("static", joined))
    _check_targets_wait(client)


def _check_targets_wait(client: GroupClient) -> None:
    """Add a partition while the node has no memory, and then give it some."""
    reported = (StreamsGroupHeartbeatRequestTaskOffset(subtopology_id="0"),)
    heartbeats = (consumer_heartbeat("consumer1"), streams_heartbeat("streams", task_offsets=reported))
    client.change(topic_growth(TOPIC, len(PARTITIONS) + 1))
    for state, interval_ms, warnings in (("Assigning", 500, 1), ("Stable", 5000, 0)):
        for request in heartbeats * 2:
            response = client.check(request)
            events = [text for _, text, _ in client.history(request.group_id)["events"]]
            actual = (
                client.groups()[request.group_id].split()[1],
                response.heartbeat_interval_ms,
                events.count("assignment would make groups too large"),
            )
            client.sandbox.expect(
                f"the state, the interval and the warnings of {request.group_id}",
                actual,
                (state, interval_ms, warnings),
            )
        (member,) = client.check(StreamsGroupDescribeRequest(group_ids=("streams",))).groups[0].members
        client.sandbox.expect("the number of reported offsets that are kept", len(member.task_offsets), 1 - warnings)
        _set_limit(client, NODE_LIMIT, client.memory_bytes() + 3000)


def group_counts_are_bounded(sandbox: Sandbox) -> None:
    """A large family of groups may use three quarters of the node's memory, and all new groups nine tenths. The node
    warns once when its memory runs short. The numbers of groups, members, member ids and expressions have limits, and
    the settings of a group stay within the broker's bounds."""
    client = GroupClient(sandbox, LONG_SESSIONS, nodes=1)
    cluster = client.cluster
    cost = _cost(client, offsets_commit("run00", PARTITIONS[:1]))
    client.delete_all_groups()
    _set_limit(client, NODE_LIMIT, 14 * cost)
    for rounds in (1, 2):
        for family, admitted in (("run", 10), ("own", 2)):
            for number in range(admitted + 1):
                client.check(
                    offsets_commit(f"{family}{number:02}", PARTITIONS[:1]),
                    "" if number < admitted else "POLICY_VIOLATION",
                )
                warnings = [fields for fields in cluster.logged(NEARLY_FULL) if fields.get("setting") == NODE_LIMIT]
                sandbox.expect("the number of warnings", len(warnings), rounds - (family == "run" and number < 9))
        client.check(DeleteGroupsRequest(groups_names=("own00", "own01", "run00")))  # Six tenths are still used.
        client.check(offsets_commit("run00", PARTITIONS[:1]))
        client.delete_all_groups()

    cluster.restart(settings={NODE_LIMIT: None})
    client.groups()
    client.configure(GROUP, {"consumer.assignment.interval.ms": 15_000}, GROUP_RESOURCE)
    for number in range(101):
        request = consumer_heartbeat(
            GROUP, member_id=str(number), subscribed_topic_names=(), subscribed_topic_regex=str(number)
        )
        client.send(request, GROUP_COORDINATOR)
    sandbox.expect(
        "the errors for 101 expressions", [errors_in(client.receive()) for _ in range(101)], [""] * 100 + [FULL]
    )

    for group, interval_ms in (("fast", 1000), ("slow", 15_000)):
        client.configure(group, {"consumer.heartbeat.interval.ms": interval_ms}, GROUP_RESOURCE)
    bounds = {"group.consumer.min.heartbeat.interval.ms": 2000, "group.consumer.max.heartbeat.interval.ms": 9000}
    cluster.restart(settings=bounds, limits={"groups_per_shard": 4, "group_members_max": 1})
    client.groups()
    intervals_ms = [client.check(consumer_heartbeat(group)).heartbeat_interval_ms for group in ("fast", "slow")]
    sandbox.expect("the heartbeat intervals within new bounds", intervals_ms, list(bounds.values()))
    client.check(consumer_heartbeat("fast", member_id="second"), FULL)
    member_id = client.check(classic_join("classic"), "MEMBER_ID_REQUIRED", 4).member_id
    client.check(classic_join("classic"), FULL, 4)
    for _ in range(2):
        client.start_classic(classic_join("classic", member_id=member_id))
    client.check(classic_join("classic"), FULL)
    for request in (
        classic_join("new"),
        consumer_heartbeat("new"),
        streams_heartbeat("new"),
        offsets_commit("new", PARTITIONS),
    ):
        client.check(request, "POLICY_VIOLATION")
