"""The row for `odradek apply --prune`."""

from odradek.io.client.admin.configs import TOPIC
from tests.sim.commands.facts import Facts, matching
from tests.sim.commands.row import Row, create_topic, may_read, produce

BANK = """
scope: {topics: [bank.]}
topics: [{name: bank.accounts, partitions: 1, config: {retention.ms: 7d}}]
"""
SHOP = """
scope: {topics: [shop.], users: [shop]}
topics:
  - {name: shop.orders, partitions: 3, config: {retention.ms: 30d}}
  - {name: shop.new, partitions: 1, config: {cleanup.policy: compact}}
  - {name: shop.ledger}
acls: [{allow: "User:shop", operations: [Read], topic: shop.orders}]
quotas: [{user: shop, quota: {producer_byte_rate: 1000000}}]
"""
UNATTENDED = "--prune --allow-topic-deletion --allow-if-changed --execute"


class ApplyPrune(Row):
    """The unattended job of one team. Its bystanders are another team, and a protection that an operator has set.
    Afterwards the operator raises a retention by hand."""

    line = f"apply shop.yaml {UNATTENDED}"
    changes = (
        *("topic shop.orders setting *", "topic shop.orders partition 2 *", "topic shop.new *", "topic shop.old *"),
        *("acl shop.*", "quota shop"),
    )
    expected = {
        "topic shop.orders partition 2 records": [],
        "topic shop.orders setting retention.ms": "2592000000",
        "topic shop.orders setting max.message.bytes": None,
        "topic shop.new setting cleanup.policy": "compact",
        "topic shop.old partition 0 records": None,
        "acl shop.orders User:shop READ ALLOW": may_read("shop", "shop.orders"),
        "acl shop.orders User:former READ ALLOW": None,
        "quota shop": {"producer_byte_rate": 1e6},
    }
    final_error = "--allow-shorter-retention"

    def prepare(self) -> None:
        self.write_file("bank.yaml", BANK)
        self.write_file("shop.yaml", SHOP)
        self.workstation.run("apply bank.yaml --allow-if-changed --execute")
        create_topic(self.client, "shop.orders", max_message_bytes="5000")
        create_topic(self.client, "shop.old", [(1, 2, 3)])
        create_topic(self.client, "shop.ledger", [(2, 3, 1)], deletion_protection="true")
        produce(self.client, "shop.orders", range(4))
        self.client.create_acls([may_read("former", "shop.orders")])

    def can_move_on(self, facts: Facts) -> bool:
        """The command prunes nothing while it refuses a change, so the operator waits until all has been pruned."""
        return all(facts.get(name) == value for name, value in self.expected.items())

    def move_on(self) -> None:
        self.client.change_configs(TOPIC, "shop.orders", {"retention.ms": "-1"})


class ApplyUnattended(ApplyPrune):
    """The first run of a file that declares a shorter retention than an operator has set. The command must refuse that
    each time, although the other team's job has stored its values, and must make the other changes."""

    expected = matching(ApplyPrune.expected, "topic shop.new *", "acl * User:shop *", "quota *")

    def prepare(self) -> None:
        super().prepare()
        self.write_file("shop.yaml", SHOP.replace("shop.ledger", "shop.ledger, config: {retention.ms: 7d}"))
        self.client.change_configs(TOPIC, "shop.ledger", {"retention.ms": "-1"})
