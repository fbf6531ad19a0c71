"""Three simulated nodes with the default settings and a bucket, on which a day passes in a few seconds.

The nodes work for about half a simulated minute each day. For the rest of the day all of them are suspended together,
while their clocks keep running. So a periodic task runs only about once a day. Node 3 is killed twice a week, which
lets each of its processes run such a task several times. The other two nodes never restart, so their leaks add up.
"""

import re
from collections import Counter

from odradek.core import events as ev
from odradek.core.coordinator.routing import shard_of, txn_shard_of
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.sim.checkers.growth import sizes
from odradek.sim.walkthroughs.cluster import BASE_SETTINGS, SandboxCluster
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, TRANSACTION_COORDINATOR
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.world import World
from odradek.sim.world.bucket import SimulatedBucket

DAY_MS = 86_400_000
MORNING_MS = 6000
"""The time that the nodes get for the periodic work that has become due during the night."""
DEFAULTS = dict.fromkeys(BASE_SETTINGS.keys() - {"process.roles", "controller.listener.names"})
"""This removes the short timeouts and the small internal topics of a sandbox."""
FEW_OVERDUE_GROUPS = {"offsets.retention.overdue.groups": 5}
"""A year does not have enough groups to reach the default limit."""
RESTARTED = "w3"
SHARD_OF = {GROUP_COORDINATOR: shard_of, TRANSACTION_COORDINATOR: txn_shard_of}


class AgedCluster(SandboxCluster):
    def __init__(self):
        sandbox = Sandbox(World("ageing", hashed=False), "Ageing")
        self.bucket = SimulatedBucket(sandbox.world)
        self.coordinated_name = ""
        """The group or transactional id whose coordinator gets the next requests for a coordinator."""
        self._last_start = Counter()
        """What the restarted node has read from its disk since its last start."""
        super().__init__(sandbox, DEFAULTS | FEW_OVERDUE_GROUPS, nodes=3, bucket=self.bucket)

    def leader(self, partition):
        if partition in SHARD_OF:
            topic, _ = partition
            partition = (topic, SHARD_OF[partition](self.coordinated_name, len(self.image.topics[topic].partitions)))
        return super().leader(partition)

    def stepped(self, host, event, effects):
        super().stepped(host, event, effects)
        if host.name == RESTARTED and type(event) is ev.Done and isinstance(event.value, bytes | memoryview):
            self._last_start["reads of a start"] += 1
            self._last_start["bytes read by a start"] += len(event.value)

    def pass_night(self):
        """Let the rest of the day pass."""
        night_ms = DAY_MS - self.sandbox.now_ms % DAY_MS
        for host in self.hosts.values():
            host.pause(night_ms)
        self.sandbox.world.happenings = 0  # The sandbox's guard against busy loops applies to each day.
        self.sandbox.sleep(night_ms + MORNING_MS)
        self.settle()

    def kill_and_start(self):
        self.hosts[RESTARTED].kill()
        self._last_start.clear()
        self.start()

    def census(self):
        """Measure everything that could grow: each table of the nodes, their files, the bucket, and the last start."""
        counts = self._last_start.copy()
        for host in self.hosts.values():
            counts += sizes(host.node)
            topics = {folder: replica.name for folder, replica in host.node.broker.replicas.by_log.items()}
            topics[METADATA_LOG] = "the metadata log"
            for file, size in host.disk.listing():
                folder = file.partition("/")[0]
                kind = re.sub(r"[0-9a-f]{32}|\d+", "N", topics.get(folder, folder))
                counts[f"files of {kind}"] += 1
                counts[f"bytes of {kind}"] += size
        counts["objects in the bucket"] = len(self.bucket.objects)
        counts["bytes in the bucket"] = sum(map(len, self.bucket.objects.values()))
        return counts
