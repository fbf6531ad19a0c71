"""This walkthrough checks requests that wait at a group coordinator while a rebalance or the disk makes no progress."""

from typing import Final

from odradek.core.wire.groups import DescribeGroupsRequest
from odradek.sim.clients.scripted.requests import classic_sync
from odradek.sim.walkthroughs.client import OFFSETS_BY_NAME
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, Connections, errors_in
from odradek.sim.walkthroughs.groups.client import GROUP, PARTITIONS, GroupClient, classic_join, offsets_commit
from odradek.sim.walkthroughs.replication.disk_faults import delay_syncs
from odradek.sim.walkthroughs.replication.peers import SOON_MS, WITHOUT_TIMERS
from odradek.sim.walkthroughs.sandbox import MARGIN_MS, Sandbox

NEW_MEMBER_MS: Final = 300_000
"""How long the first JoinGroup of a member may wait, as in Kafka."""
WITHOUT_MEMBER_ID: Final = 3
"""The last version of JoinGroup in which a new member need not fetch its id first."""


def _new_member_gives_up(client: GroupClient) -> None:
    """A new member cannot send heartbeats, and its client may be gone. So it is removed although its request waits."""
    sandbox = client.sandbox
    joined = client.check(classic_join("stuck"), version=WITHOUT_MEMBER_ID)
    client.check(classic_sync("stuck", joined))
    newcomer = Connections(client.cluster)
    with sandbox.takes("the first JoinGroup in a rebalance that does not end", NEW_MEMBER_MS):
        newcomer.send(classic_join("stuck"), GROUP_COORDINATOR, WITHOUT_MEMBER_ID)
        sandbox.sleep(NEW_MEMBER_MS - MARGIN_MS)
        sandbox.expect("the error for the new member", errors_in(newcomer.receive()), "UNKNOWN_MEMBER_ID")
    members = client.check(DescribeGroupsRequest(groups=("stuck",))).groups[0].members
    sandbox.expect("the members that stay", [member.member_id for member in members], [joined.member_id])
    silences = [fields.get("silent_ms") for fields in client.cluster.logged("session expired")]
    sandbox.expect("the silence that is logged for a member that could send nothing", silences, [None])


def _written_commit_outlives_a_full_disk(client: GroupClient) -> None:
    """A commit that only waits for its sync succeeds, although the next one does not fit on the disk."""
    sandbox = client.sandbox
    (host,) = client.cluster.hosts.values()
    client.commit(GROUP, PARTITIONS[0], 1)
    delay_syncs(host, MARGIN_MS)
    first = Connections(client.cluster)
    first.send(offsets_commit(GROUP, PARTITIONS[:1], 2), GROUP_COORDINATOR, OFFSETS_BY_NAME)
    sandbox.sleep(SOON_MS)
    host.disk.capacity = 0
    client.check(offsets_commit(GROUP, PARTITIONS[:1], 3), "COORDINATOR_NOT_AVAILABLE")
    host.disk.capacity = host.capacity
    sandbox.expect("the error for the commit that was written", errors_in(first.receive()), "")
    sandbox.expect("the committed offset", client.committed(GROUP, PARTITIONS[0]), 2)


def waiting_group_requests_end(sandbox: Sandbox) -> None:
    """A request that waits at a group coordinator gets one response, which says what has become of it."""
    client = GroupClient(sandbox, WITHOUT_TIMERS, nodes=1)
    _new_member_gives_up(client)
    _written_commit_outlives_a_full_disk(client)
