"""A cluster in which a topic or a group vanishes just before a chosen request of a command or a page."""

import json
import shlex
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from enum import Enum
from functools import partial
from itertools import count
from pathlib import Path

from odradek.core.wire.mirrors import MirrorChange
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.mirrors import alter_mirrors
from odradek.io.client.link import Link
from odradek.io.client.producer import Producer
from odradek.io.main import main
from odradek.io.shims import tools as shims
from odradek.io.tools.lag.monitor import Monitor
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.console.watch import Watch
from odradek.io.web.site import Site, bound
from tests.io.round_trips.counting import UNCOUNTED_THREADS
from tests.io.web.console.console_scene import ask, record
from tests.support.patches import patch_for_own_threads
from tests.support.waiting import wait_until

KEPT, CHURNED = "t-kept", "t-churned"
STAYING, LEAVING, LEAVING_QUEUE = "g-staying", "g-leaving", "g-queue"
"""The first group has offsets in both topics. The others have offsets only in `KEPT`; the last is a share group."""
PAGE_THREAD = "AnyIO worker thread"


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
    """The cluster at `brokers` has two brokers, and `target` has copies of its topics. The methods without arguments
    are steps or rows of the table."""

    def __init__(self, brokers: str, target: str, home: Path, stack: ExitStack) -> None:
        self._brokers = brokers
        self._target_brokers = target
        self._home = home
        self._numbers = count()
        self._client = stack.enter_context(Client(brokers))
        self._target = stack.enter_context(Client(target))
        self._each_broker = [
            stack.enter_context(self._client.twin(3600, 60, at)) for at in self._client.nodes().values()
        ]
        self._other_thread = stack.enter_context(ThreadPoolExecutor(1))
        self._other_thread.submit(int).result()  # It starts before any patch, so its requests are not counted.
        self._earlier_threads = set(threading.enumerate())
        self._stack = stack
        self._url = ""
        self._is_intact = False
        """Whether `CHURNED` is as `reset` makes it."""
        self._create(KEPT, 1)
        (home / "kept.yaml").write_text(json.dumps({"scope": {"topics": ["t-"]}, "topics": [{"name": KEPT}]}))

    # -- running

    def run(self, line: str) -> int:
        """Run a command of `odradek`, a shim, or with `/PATH` a page. Returns the exit code, or the HTTP status."""
        if line.startswith("/"):
            page = ask(self._url + line, {} if "to=" in line else None)
            print(page.text)
            return page.status
        line = line.replace("NEW", f"HOME/{next(self._numbers)}").replace("HOME", str(self._home))
        words = shlex.split(line.replace("SOURCE", self._brokers))
        if line.startswith("kafka-"):
            return shims.main([*words, "--bootstrap-server", self._brokers])
        return main([*words, "--timeout", "60", "-b", self._target_brokers if words[0] == "mirror" else self._brokers])

    def interrupt(self, monkeypatch, change: Change, number: int) -> list[str]:
        """Make the change just before the request with this number among those that name its victim; for 0, make none.
        Returns a list that gets the name of each such request."""
        marks = [change.victim]
        if change.victim == CHURNED:
            marks += [repr(topic.id) for side in (self._client, self._target) for topic in self._churned_at(side)]
        requests, send, lock = [], Link._send, threading.Lock()

        def interrupted_send(link, body, *arguments, **options):
            if threading.current_thread().name not in UNCOUNTED_THREADS and any(mark in repr(body) for mark in marks):
                with lock:
                    requests.append(type(body).__name__)
                    if len(requests) == number:
                        self._other_thread.submit(self.make, change).result()
            return send(link, body, *arguments, **options)

        # The console makes a page in a thread that has served its earlier pages, and so is older than this patch.
        new_threads = set(threading.enumerate()) - self._earlier_threads
        page_threads = [thread for thread in new_threads if thread.name == PAGE_THREAD]
        patch_for_own_threads(monkeypatch, Link, "_send", interrupted_send, also=page_threads)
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

    def _await_brokers(self, name: str, partition_count: int) -> None:
        def count_leaders(broker: Client) -> int:
            return sum(state.leader >= 0 for state in broker.metadata([name]).topics[name].partitions)

        wait_until(
            lambda: all(count_leaders(broker) == partition_count for broker in self._each_broker),
            f"all brokers to learn of {name}",
            0.002,
        )

    def _create(self, name: str, partition_count: int) -> None:
        """All partitions are on one broker, so that a rebalance has work."""
        self._client.create_topics([name], assignment=[[1]] * partition_count, configs={}).checked()
        self._await_brokers(name, partition_count)

    def _delete_churned(self) -> None:
        self._is_intact = False
        self._client.delete_topics([CHURNED])
        self._await_brokers(CHURNED, 0)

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
        producer = Producer(self._client, told=lambda delivery: None)
        producer.put(CHURNED, 3, record(b"order"))
        producer.flush()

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

    def start_console(self) -> None:
        if not self._url:
            options = Options(writable=True, interval_s=3600)
            server = console(partial(Client, self._brokers), Site(bound("127.0.0.1:0")), options)
            self._url = self._stack.enter_context(server).url
            assert CHURNED in ask(f"{self._url}/group?group={STAYING}").text

    # -- rows

    def read_as_console(self) -> int:
        with Client(self._brokers) as client:
            snapshot = Watch(client, 3600)._taken(regular=True)
        print(*snapshot.topics, *snapshot.problems, snapshot.failure)
        return len(snapshot.problems) + len(snapshot.failure)

    def read_as_lag_monitor(self) -> int:
        with Client(self._brokers) as client:
            reading = Monitor().poll(client).reading
        print(*reading.cluster.topics, *reading.problems)
        return len(reading.problems)
