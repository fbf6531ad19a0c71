"""The rows for the commands that move a group: `odradek group reset-offsets` and `odradek topic replay`."""

import re

from tests.sim.commands.facts import Facts, matching
from tests.sim.commands.row import Row, commit, create_topic, produce

FROM_JOBS = ((b"__connect.errors.topic", b"jobs"),)
IN_DOUBT = re.compile(r"offsets (\d+) to (\d+) of letters-(\d+).* twice")


class ResetOffsets(Row):
    """The same group in another topic, and another group in the same topic, are bystanders."""

    line = "group reset-offsets billing --topic orders --to 2 --execute"
    changes = ("group billing orders-*",)
    expected = {"group billing orders-0": 2, "group billing orders-1": 2}

    def prepare(self) -> None:
        create_topic(self.client, "orders")
        produce(self.client, "orders", range(10))
        commit(self.client, "billing", "orders", 5, 1)
        commit(self.client, "billing", "bystander", 1)
        commit(self.client, "shipping", "orders", 4, 4)

    def move_on(self) -> None:
        produce(self.client, "orders", range(10, 14))
        commit(self.client, "billing", "bystander", 3)


class Replay(Row):
    """Each letter is sent once. It may be sent once more for each warning that names it."""

    line = "topic replay letters --group replayed --execute"
    changes = ("topic jobs * records", "group replayed letters-*")
    expected = {"sent": list(range(6)), "group replayed letters-1": 3}
    is_incremental = True

    def prepare(self) -> None:
        create_topic(self.client, "jobs")
        create_topic(self.client, "letters")
        produce(self.client, "letters", range(6), FROM_JOBS)

    def move_on(self) -> None:
        produce(self.client, "letters", range(6, 10), FROM_JOBS)

    def result(self, facts: Facts) -> Facts:
        logs = matching(facts, "topic jobs * records").values()
        sent = sorted(int(key) for records in logs for _, key, _, _ in records)
        for command in self.workstation.commands:
            for first, last, partition in IN_DOUBT.findall(command.output):
                for offset in range(int(first), int(last) + 1):
                    if sent.count(number := 2 * offset + int(partition)) > 1:
                        sent.remove(number)
        return {"sent": sent} | matching(facts, "group replayed *")
