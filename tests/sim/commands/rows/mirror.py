"""The row for `odradek mirror promote`."""

import time

from odradek.core.wire.mirrors import PROMOTED
from odradek.io.client import Client
from odradek.io.client.admin.configs import TOPIC
from odradek.sim.plans.draw import draw_deaths
from odradek.sim.plans.plan import PORT, Life, NodePlan
from odradek.sim.testing.running.simulated_stage import LIMITS, HazardCollector, VirtualStage
from odradek.sim.world.host import Host
from tests.sim.commands.facts import Facts, cluster_facts, require_equal
from tests.sim.commands.row import SETTINGS, Row, commit, create_topic, may_read, produce

SOURCE = f"old:{PORT}"
SOURCE_PRODUCER = (0, 0)
"""The id decides whether the promotion writes a marker, which takes an offset. A random id would make runs differ."""


class Promote(Row):
    """The end of a move, while `mirror run` goes on. The whole source cluster is a bystander. Afterwards the
    applications work in the new cluster."""

    line = f"mirror promote --from {SOURCE} --acls --quiet 1"
    changes = ("topic orders *", "topic payments *", "group billing *", "acl orders *")
    expected = {
        "topic orders mirroring": PROMOTED,
        "topic payments partition 0 records": [(0, b"7", b'{"n": 7}', ())],
        "group billing orders-0": 3,
        "acl orders User:shop READ ALLOW": may_read("shop", "orders"),
    }

    def prepare(self) -> None:
        source = self._source = _start_source(self.stage)
        create_topic(source, "orders", [(1,), (1,)], retention_ms="86400000")
        create_topic(source, "payments", [(1,)])
        produce(source, "orders", range(8), identity=SOURCE_PRODUCER)
        commit(source, "billing", "orders", 1, 1)
        source.create_acls([may_read("shop", "orders")])
        self.workstation.start(f"mirror run --from {SOURCE} -r 3".split(), {})
        self.workstation.run("mirror status --wait 60")
        produce(source, "payments", [7], identity=SOURCE_PRODUCER)
        commit(source, "billing", "orders", 3, 2)
        self._source_facts = cluster_facts(source)

    def can_move_on(self, facts: Facts) -> bool:
        return facts["topic orders mirroring"] == PROMOTED

    def move_on(self) -> None:
        produce(self.client, "orders", range(8, 12))
        commit(self.client, "billing", "orders", 6, 5)
        self.client.change_configs(TOPIC, "orders", {"retention.ms": "-1"})
        self.client.create_acls([may_read("newcomer", "orders")])

    def result(self, facts: Facts) -> Facts:
        require_equal(self._source_facts, cluster_facts(self._source), "the source has changed")
        return super().result(facts)


def _start_source(stage: VirtualStage) -> Client:
    """Start a second cluster of one node."""
    own = {"node.id": "1", "listeners": f"PLAINTEXT://{SOURCE}", "offsets.topic.replication.factor": "1"}
    plan = NodePlan(name="old", lives=(Life(config=SETTINGS | own, limits=LIMITS),))
    host = Host(stage.world, stage.net, plan, draw_deaths("source").disk, HazardCollector({}))
    host.identity = host.identity._replace(cluster_id="the-source-cluster-id")
    stage.add_host(host.name, host.name)
    stage.world.soon(host.start)
    while not host.ready:
        time.sleep(0.1)
    return Client(SOURCE)
