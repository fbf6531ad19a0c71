"""A cluster in which a topic or a group vanishes just before a chosen request of a command or a page."""

import json
import shlex
from contextlib import ExitStack, closing
from enum import Enum
from itertools import count
from pathlib import Path

from odradek.core.wire.mirrors import MirrorChange
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.mirrors import alter_mirrors
from odradek.io.client.link import Link
from odradek.io.tools.lag.monitor import Monitor
from tests.support.lab_console import LabConsole
from tests.support.tool_lab import ToolLab

KEPT, CHURNED = "t-kept", "t-churned"
STAYING, LEAVING, LEAVING_QUEUE = "g-staying", "g-leaving", "g-queue"
"""The first group has offsets in both topics. The others have offsets only in `KEPT`; the last is a share group."""
OWN_ID = "scene"
PROPAGATION_S = 0.05
"""After this time all brokers know of a change."""


class Change(Enum):
    """What another client does meanwhile. The values are the words with which a result reports it."""

    DELETED = f"{CHURNED} was deleted meanwhile"
    CREATED_AGAIN = f"{CHURNED} was deleted and created again meanwhile"
    COPY_DELETED = f"{CHURNED} was deleted meanwhile, and"
    GROUP_DELETED = f"{LEAVING} was deleted meanwhile"
    QUEUE_DELETED = f"{LEAVING_QUEUE} was deleted meanwhile"

    @property
    def victim(self) -> str:
        return self.value.split()[0]


class Scene:
    """The lab has two brokers, and a second cluster has copies of their topics. The methods without arguments are steps
    or rows of the table. A row returns an exit code or an HTTP status, and its output."""

    def __init__(self, lab: ToolLab, home: Path, stack: ExitStack) -> None:
        self._lab = lab
        self._target_brokers = lab.add_cluster()
        self._home = home
        self._numbers = count()
        self._client = lab.client(client_id=OWN_ID)
        self._target = Client(self._target_brokers, client_id=OWN_ID)
        self._console = stack.enter_context(closing(LabConsole(lab.client)))
        self._is_intact = False
        """Whether `CHURNED` is as `reset` makes it."""
        self._create(KEPT, 1)
        (home / "kept.yaml").write_text(json.dumps({"scope": {"topics": ["t-"]}, "topics": [{"name": KEPT}]}))

    # -- running

    def run(self, line: str) -> tuple[int, str]:
        """Run a command of `odradek`, a shim, or with `/PATH` a page."""
        if line.startswith("/"):
            page = self._console.open(line, {} if "to=" in line else None)
            return page.status, page.text + page.notices
        line = line.replace("NEW", f"HOME/{next(self._numbers)}").replace("HOME", str(self._home))
        words = shlex.split(line.replace("SOURCE", self._lab.brokers))
        outcome = self._lab.run([*words, "-b", self._target_brokers] if words[0] == "mirror" else words)
        return outcome.code, outcome.out + outcome.err

    def interrupt(self, monkeypatch, change: Change, number: int) -> list[str]:
        """Make the change just before the request with this number among those that name its victim; for 0, make none.
        Returns a list that gets the name of each such request."""
        marks = [change.victim]
        if change.victim == CHURNED:
            marks += [repr(topic.id) for side in (self._client, self._target) for topic in self._churned_at(side)]
        requests, send = [], Link._send

        def interrupted_send(link, body, *arguments, **options):
            if link._client_id != OWN_ID and any(mark in repr(body) for mark in marks):
                with self._lab.runtime.lock:  # The mirror sends from several threads.
                    requests.append(type(body).__name__)
                    if len(requests) == number:
                        other = self._lab.start(lambda: self.make(change))
                        self._lab.wait_until(lambda: other.has_ended)
            return send(link, body, *arguments, **options)

        monkeypatch.setattr(Link, "_send", interrupted_send)
        return requests

    def make(self, change: Change) -> None:
        if change.victim != CHURNED:
            self._client.delete_groups([change.victim]).checked()
        elif change is Change.COPY_DELETED:
            self._target.delete_topics([CHURNED]).checked()
        else:
            self._delete_churned()
            if change is Change.CREATED_AGAIN:
                self._create(CHURNED, 1)

    # -- topics

    def _churned_at(self, client: Client) -> list:
        return list(client.find_topics([CHURNED]).succeeded.values())

    def _create(self, name: str, partition_count: int) -> None:
        """All partitions are on one broker, so that a rebalance has work."""
        self._client.create_topics([name], assignment=[[1]] * partition_count, configs={}).checked()
        self._lab.sleep(PROPAGATION_S)

    def _delete_churned(self) -> None:
        self._is_intact = False
        self._client.delete_topics([CHURNED])
        self._lab.sleep(PROPAGATION_S)

    # -- steps

    def reset(self) -> None:
        """Undo what a change or a command has done to `CHURNED` and to the groups."""
        self._client.forget()
        shapes = [[state.replicas for state in topic.partitions] for topic in self._churned_at(self._client)]
        if not self._is_intact or shapes != [[(1,)] * 4]:
            self._delete_churned()
            self._create(CHURNED, 4)
            self._is_intact = True
        self._client.commit(STAYING, {TopicPartition(KEPT, 0): 0, TopicPartition(CHURNED, 3): 0})
        self._client.commit(LEAVING, {TopicPartition(KEPT, 0): 0})

    def write_record(self) -> None:
        self._lab.admin.forget()
        self._lab.produce(CHURNED, 3, b"order")

    def create_queue(self) -> None:
        self._client.set_share_offsets(LEAVING_QUEUE, {TopicPartition(KEPT, 0): 0})

    def copy_topics(self) -> None:
        """Give the target the copies that a mirror would make of the empty topics."""
        self._delete_churned()
        self.reset()
        self._target.delete_topics([CHURNED])
        source = self._client.metadata([KEPT, CHURNED])
        changes = [
            MirrorChange(
                name=name,
                owner=b"1" * 16,
                source_cluster_id=source.id,
                source_topic_id=topic.id,
                num_partitions=len(topic.partitions),
            )
            for name, topic in source.topics.items()
        ]
        alter_mirrors(self._target, changes).checked()

    def refresh_console(self) -> None:
        assert CHURNED in self._console.refresh().topics

    # -- rows

    def read_as_console(self) -> tuple[int, str]:
        with closing(LabConsole(self._lab.client)) as console:
            snapshot = console.refresh()
        problems = [*snapshot.problems, *filter(None, [snapshot.failure])]
        return len(problems), " ".join([*snapshot.topics, *problems])

    def read_as_lag_monitor(self) -> tuple[int, str]:
        with self._lab.client() as client:
            reading = Monitor().poll(client).reading
        return len(reading.problems), " ".join([*reading.cluster.topics, *reading.problems])
