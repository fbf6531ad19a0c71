"""These walkthroughs erase and restore deleted topics (`docs/operating/trash.md`)."""

from typing import Final

from odradek.core.log.files.trash_names import TRASH_FOLDER
from odradek.core.wire.trash import DescribeTrashRequest, EmptyTrashRequest
from odradek.sim.checkers.deleted_topics import ERASURE_MS, files_with
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR
from odradek.sim.walkthroughs.members import ClassicMember, ConsumerMember
from odradek.sim.walkthroughs.sandbox import Sandbox

ORDERS: Final = ("orders", 0)
HOUR_MS: Final = 3_600_000


def erased_topic_leaves_no_bytes(sandbox: Sandbox) -> None:
    """Erasing a topic removes its records from every disk: from its logs, from the commit journal, and from a replica
    that was moved away. That includes a node that crashes, or is down meanwhile. A later topic with the same name keeps
    all its records."""
    keeps = sandbox.happens(0.7)
    cluster = SandboxCluster(sandbox, {"log.trash.ms": HOUR_MS * keeps}, limits={"direct_sync_files": 0})
    client = SandboxClient(cluster)
    client.create_topic("orders")
    topic_id = cluster.image.topics["orders"].topic_id
    values = [bytes(record.value or b"") for _ in range(3) for record in client.produce(ORDERS)]

    def holders() -> list[str]:
        return [f"{name}:{file}" for name, host in cluster.hosts.items() for file in files_with(host.disk, values)]

    sandbox.require(any("journal/" in file for file in holders()), "no commit journal has the records")
    if cluster.size == 3:
        client.move(ORDERS, 1, 2)
        sandbox.expect("whether the moved replica is kept", any(TRASH_FOLDER in file for file in holders()), keeps)
        cluster.stop(sandbox.rng.choice(("w2", "w3")))
    client.delete_topic("orders")
    if cluster.size == 3:
        cluster.start()
    client.create_topic("orders")
    later = client.produce(ORDERS, 2)
    if cluster.size == 3:
        cluster.stop(sandbox.rng.choice(list(cluster.hosts)))
    client.succeed(EmptyTrashRequest(topic_ids=(topic_id,)))
    if cluster.size == 1:
        cluster.maybe_crash()
    cluster.start()

    sandbox.eventually("the files with erased records", holders, [], ERASURE_MS)
    cluster.crash()
    sandbox.expect("the records of the later topic", client.read(ORDERS), later)
    sandbox.expect("the trash", client.succeed(DescribeTrashRequest()).entries, ())


def restore_sees_running_consumers(sandbox: Sandbox) -> None:
    """The coordinator reports the groups that read the name of a deleted topic until their members have left, also
    after its restart. It reports no group that reads other topics."""
    cluster = SandboxCluster(sandbox, {"log.trash.ms": HOUR_MS}, nodes=1)
    client = SandboxClient(cluster)
    client.create_topic("orders")
    client.create_topic("other")
    request = DescribeTrashRequest(readers_of="orders", restored_id=cluster.image.topics["orders"].topic_id)
    client.commit("stopped", ORDERS, 0)
    client.delete_topic("orders")

    client.create_topic("orders")  # A producer has created it again.
    client.commit("assigns-itself", ORDERS, 0)
    ConsumerMember(cluster, "unrelated", "a", ["other"]).heartbeat()
    ConsumerMember(cluster, "new-protocol", "b", ["orders"]).heartbeat()
    classic = ClassicMember(cluster, "classic", "c", ["orders"])
    classic.rebalance([ORDERS])
    client.delete_topic("orders")
    cluster.maybe_crash()

    response = client.succeed(request, GROUP_COORDINATOR)
    sandbox.expect("the running groups", response.running_groups, ("classic", "new-protocol"))
    sandbox.expect("the groups without members", response.standalone_groups, ("assigns-itself",))
    classic.leave()
    sandbox.expect("the running groups", client.succeed(request, GROUP_COORDINATOR).running_groups, ("new-protocol",))
