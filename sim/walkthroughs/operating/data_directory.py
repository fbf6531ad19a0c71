"""This walkthrough checks what a start leaves in the data directory (`docs/operating/trash.md`)."""

from typing import Final

from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.sandbox import Sandbox

ORDERS: Final = ("orders", 0)
LOSE_UNSYNCED: Final = 1
"""The kind of power cut that loses all data that was not synced."""


def starts_keep_unknown_logs(sandbox: Sandbox) -> None:
    """A node neither serves nor changes a log of an unknown topic, or a copy of a log under another name. With
    `flush.messages=1`, its own log survives a power cut at any durability, as in Kafka."""
    cluster = SandboxCluster(sandbox, {"durability": "interval"}, nodes=1)
    host = cluster.hosts["w1"]
    client = SandboxClient(cluster)
    client.create_topic("orders", 1, {"flush.messages": 1})
    records = client.produce(ORDERS, 3)
    folder = f"{cluster.image.topics['orders'].topic_id.hex()}-0"
    cluster.stop()
    copies = {
        name.replace(folder, other): host.disk.read(name, 0, size) or b""
        for name, size in host.disk.listing()
        for other in ("copy-of-orders", f"{'07' * 16}-0")
        if folder in name
    }
    sandbox.require(copies, f"the disk has no folder {folder}")
    for name, data in copies.items():
        host.disk.replace(name, data)
    cluster.start()
    sandbox.expect("the reported logs", len(cluster.logged("the metadata lacks the partition of a log")), 1)
    for _ in range(4):
        records += client.produce(ORDERS)
        host.power(LOSE_UNSYNCED)
        host.skew_ms += sandbox.now_ms - host.now.wall  # A power cut sets a simulated clock back.
        sandbox.sleep(50)
        cluster.start()
        sandbox.expect("the records after a power cut", client.read(ORDERS), records)
    sandbox.expect("the topics", client.topics(), {"orders": 1})
    client.delete_topic("orders")
    cluster.restart()
    kept = {name: host.disk.read(name, 0, size) for name, size in host.disk.listing() if name in copies}
    sandbox.expect("the files of the unknown logs", kept, copies)
