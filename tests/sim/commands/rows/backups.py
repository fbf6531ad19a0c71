"""The rows for `odradek backup` and `odradek restore`."""

import time
from contextlib import suppress
from itertools import count
from math import inf
from pathlib import Path
from threading import Thread

from odradek.core.offline.restore.damage import DamageReport, PartitionDamage
from odradek.core.security.acl import AclFilter
from odradek.core.wire.mirrors import PROMOTED
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import TOPIC
from odradek.io.client.errors import ClientError
from odradek.io.tools.backup.archive import MANIFEST, Manifest, log_path, read_manifest
from odradek.io.tools.backup.backup_log import BackupLog
from odradek.io.tools.values.schema_ids import TopicScan
from tests.sim.commands.facts import Facts, require_equal, without
from tests.sim.commands.processes import Command
from tests.sim.commands.row import Row, commit, create_topic, may_read, produce
from tests.sim.commands.transfers import Transfers

SHOP = (("user", "shop"),)
DEBITS, CREDITS = "shop.debits", "shop.credits"
WRITERS = 3
BUSY_TRANSFERS = 50
"""A producer slows down after so many transactions, so that a long outage does not cost much CPU time."""


def _create_shop(client: Client) -> None:
    create_topic(client, "shop.orders", retention_ms="86400000")
    create_topic(client, "shop.prices", [(3, 1, 2)], cleanup_policy="compact")
    produce(client, "shop.orders", range(4))
    produce(client, "shop.orders", range(4, 12))
    produce(client, "shop.prices", range(3))
    client.delete_records({TopicPartition("shop.orders", 0): 2}).checked()
    commit(client, "billing", "shop.orders", 3, 1)
    commit(client, "shipping", "shop.orders", 2, 2)


class Backup(Row):
    """An incremental backup. The earlier one, whose files it links, is a bystander."""

    changes = ("file tuesday-*",)
    expected = {"shop.orders-0": [b"4", b"6", b"8", b"10", b"12"], "omitted": ()}
    is_incremental = True

    def prepare(self) -> None:
        _create_shop(self.client)
        self.workstation.run("backup monday --topic shop.*")
        produce(self.client, "shop.orders", range(12, 14))
        self._directories = ["tuesday-0"]
        """The directories of the backups since the cluster has last changed."""

    def words(self) -> list[str]:
        return f"backup {self._directories[-1]} --since monday --topic shop.*".split()

    def follow_advice(self, command: Command) -> bool:
        self._directories.append(self._directories[-1] + "-again")
        return "name a new directory" in command.output

    def move_on(self) -> None:
        produce(self.client, "shop.orders", range(14, 18))
        commit(self.client, "billing", "shop.orders", 5, 5)
        self._directories = ["tuesday-1"]

    def result(self, facts: Facts) -> Facts:
        *abandoned, last = (self.workstation.directory / name for name in self._directories)
        for directory in abandoned:
            if (directory / MANIFEST).exists() and not read_manifest(directory).omitted:
                require_equal(self._content(last), self._content(directory), "an incomplete backup looks complete")
        return self._content(last)

    def _content(self, directory: Path) -> Facts:
        manifest = read_manifest(directory)
        facts: Facts = {"groups": manifest.groups, "acls": sorted(manifest.rules.acls), "omitted": manifest.omitted}
        facts["quotas"] = dict(manifest.rules.quotas)
        for name, topic in manifest.topics.items():
            facts[name] = (topic.replicas, topic.configs, [(log.start, log.end) for log in topic.logs])
            for number in range(len(topic.logs)):
                facts[f"{name}-{number}"] = _records(directory, manifest, name, number, "key")
        return facts


def _records(directory: Path, manifest: Manifest, name: str, number: int, field: str) -> list[bytes]:
    """Return the keys or the values of a saved partition."""
    damage, topic = DamageReport(), manifest.topics[name]
    path = log_path(directory, topic.folder, number)
    log = BackupLog(path, topic.logs[number], PartitionDamage(damage, name, number), TopicScan())
    assert not damage, f"{directory.name} is damaged"
    return [bytes(getattr(record, field)) for record in log.records()]


class BackupBesideTransactions(Backup):
    """A backup while producers commit without a pause, behind a transaction that stays open."""

    changes = (*Backup.changes, "topic shop.debits *", "topic shop.credits *", "group writer-* *")
    expected = {"shop.orders-0": Backup.expected["shop.orders-0"], "omitted": (), "has the first transfer": True}

    def prepare(self) -> None:
        self._numbers = count(1)
        create_topic(self.client, DEBITS, [(1, 2, 3)])
        create_topic(self.client, CREDITS, [(2, 3, 1)], cleanup_policy="compact")
        Transfers(self.client, "writer-open").begin([DEBITS])
        Transfers(self.client, "writer-0").transfer([DEBITS, CREDITS])
        super().prepare()

    def accompany(self, command: Command) -> None:
        for _ in range(WRITERS):
            Thread(target=self._transfer, args=(command, f"writer-{next(self._numbers)}"), daemon=True).start()

    def _transfer(self, command: Command, name: str) -> None:
        # A fault may end this producer, and leave its transaction open.
        with suppress(ClientError), self.client.twin(inf, self.client.patience_s) as client:
            writer = Transfers(client, name)
            while command.is_running:
                # To save CPU time, the producers are busy only from shortly before the first cut on.
                is_near_cut = sum("ListGroups" in step.name for step in command.steps) > len(self.stage.nodes)
                if is_near_cut:
                    writer.transfer([DEBITS, CREDITS])
                time.sleep(0.02 if not is_near_cut else 0 if writer.committed < BUSY_TRANSFERS else 2)

    def _content(self, directory: Path) -> Facts:
        facts = super()._content(directory)
        manifest = read_manifest(directory)
        debits, credited = (sorted(_records(directory, manifest, name, 0, "value")) for name in (DEBITS, CREDITS))
        by_offsets = sorted(
            f"{group} {number}".encode()
            for group, offsets in manifest.groups.items()
            if group.startswith("writer-")
            for number in range(1, offsets[TopicPartition(DEBITS, 0)].offset + 1)
        )
        assert debits == credited == by_offsets, f"{directory.name} has a part of a transaction"
        facts["groups"] = {name: offsets for name, offsets in manifest.groups.items() if not name.startswith("writer-")}
        return without(facts, f"{DEBITS}*", f"{CREDITS}*") | {"has the first transfer": b"writer-0 1" in debits}


class Restore(Row):
    """A restore beside the originals. Afterwards a group reads on, and an operator raises a retention."""

    line = "restore monday --prefix r. --acls --quotas --resume"
    changes = ("topic r.shop.*", "group r.* r.shop.*", "acl shop.orders *", "quota shop")
    expected = {
        "group r.billing r.shop.orders-0": 3,
        "topic r.shop.orders mirroring": PROMOTED,
        "topic r.shop.prices partition 0 records": [(n, b"%d" % n, b'{"n": %d}' % n, ()) for n in range(3)],
        "acl shop.orders User:shop READ ALLOW": may_read("shop", "shop.orders"),
        "quota shop": {"consumer_byte_rate": 1e6},
    }

    def prepare(self) -> None:
        _create_shop(self.client)
        self.client.create_acls([may_read("shop", "shop.orders")])
        self.client.alter_quotas(SHOP, {"consumer_byte_rate": 1e6})
        self.workstation.run("backup monday --topic shop.*")
        self.client.delete_acls([AclFilter(principal="User:shop")])
        self.client.alter_quotas(SHOP, {"consumer_byte_rate": None})
        commit(self.client, "r.shipping", "bystander", 1)

    def can_move_on(self, facts: Facts) -> bool:
        return "group r.billing r.shop.orders-0" in facts

    def move_on(self) -> None:
        commit(self.client, "r.billing", "r.shop.orders", 4, 6)
        self.client.change_configs(TOPIC, "r.shop.orders", {"retention.ms": "999999999"})


class RestoreWithNewOffsets(Restore):
    """The restore that Apache Kafka gets: with an ordinary producer, and other settings while it loads."""

    line = f"{Restore.line} --new-offsets"
    expected = Restore.expected | {
        "group r.billing r.shop.orders-0": 1,
        "topic r.shop.orders mirroring": None,
        "topic r.shop.prices setting cleanup.policy": "compact",
    }

    def can_move_on(self, facts: Facts) -> bool:
        return super().can_move_on(facts) and not self.has_run_twice_at_once

    def follow_advice(self, command: Command) -> bool:
        """Only two restores at once may write a record twice, because nothing fences an ordinary producer."""
        self.client.delete_topics(["r.shop.orders", "r.shop.prices"])
        time.sleep(1)
        return "has records that are not from this backup" in command.output and self.has_run_twice_at_once
