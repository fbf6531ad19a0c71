"""The rows for `odradek erase`."""

import time
from hashlib import sha256

from odradek.io.tools.backup.archive import read_manifest
from odradek.sim.world.worker import SimulatedWorker
from tests.sim.commands.facts import Facts, matching
from tests.sim.commands.row import Row, create_topic, produce
from tests.support.waiting import wait_until

SECRET = b"12 Lantern Lane"
ALICE = 4
"""The key that is erased."""


def write_orders(row: Row, topic: str) -> None:
    produce(row.client, topic, range(ALICE))
    produce(row.client, topic, [ALICE, ALICE], template=SECRET + b" %d")
    produce(row.client, topic, range(ALICE + 1, 8))


class Erase(Row):
    """The same key in another topic is a bystander."""

    line = f"erase orders people --key {ALICE} --execute --timeout 60"
    changes = ("topic orders * records", "topic people * records")
    expected = {"orders": [0, 1, 2, 3, 5, 6, 7], "people": [0, 1, 2, 3, 5, 6, 7], "statuses": {True}}

    def prepare(self) -> None:
        # The nodes of a stage have no worker that rewrites segments, and notice one only when they start.
        for name, host in self.stage._hosts.items():
            host.worker = SimulatedWorker(host.timed_disk)
            self.stage.strike("node-kill", name, 0.1)
        time.sleep(1)
        wait_until(lambda: self.stage.has_recovered, "the restarts", 0.5)
        create_topic(self.client, "orders")
        create_topic(self.client, "people", cleanup_policy="compact")
        create_topic(self.client, "invoices")
        for topic in ("orders", "people", "invoices"):
            write_orders(self, topic)

    def move_on(self) -> None:
        produce(self.client, "invoices", [ALICE])

    def result(self, facts: Facts) -> Facts:
        statuses = self.client.erasure_statuses().values()
        result: Facts = {"statuses": {status.is_confirmed(status.counter.number) for status in statuses}}
        for topic in ("orders", "people"):
            logs = matching(facts, f"topic {topic} * records").values()
            result[topic] = sorted(int(key) for records in logs for _, key, value, _ in records if value is not None)
        return result


class EraseFromBackup(Row):
    """The cluster is a bystander."""

    line = f"erase orders --key {ALICE} --backup saved --execute"
    changes = ("file saved/*",)
    expected = {"copies": 0, "files": 2, "is intact": True}

    def prepare(self) -> None:
        create_topic(self.client, "orders")
        write_orders(self, "orders")
        self.workstation.run("backup saved --topic orders")

    def move_on(self) -> None:
        produce(self.client, "orders", [ALICE])

    def result(self, facts: Facts) -> Facts:
        files = list(self.workstation.directory.glob("saved/*/*"))
        copies = sum(file.read_bytes().count(SECRET) for file in files)
        logs = read_manifest(self.workstation.directory / "saved").topics["orders"].logs
        is_intact = {log.sha256 for log in logs} == {sha256(file.read_bytes()).hexdigest() for file in files}
        return {"copies": copies, "files": len(files), "is intact": is_intact}
