"""This walkthrough checks the records that a real follower sets aside after an unclean election."""

from collections.abc import Callable
from functools import partial
from typing import Final

from odradek.core.errors import ErrorCode
from odradek.core.log.files.losses import LOSSES_FILE
from odradek.core.log.files.trash_names import TRASH_FOLDER
from odradek.core.types import MS
from odradek.core.wire.losses import DismissLossesRequest
from odradek.sim.walkthroughs.replication.partition_follower import (
    FULL_RETRY_MS,
    RECENT_BATCHES,
    RECORDS_PER_BATCH,
    VALUE_BYTES,
    FollowedTopic,
)
from odradek.sim.walkthroughs.replication.peers import NODE, SOON_MS, in_turn
from odradek.sim.walkthroughs.replication.scripted_quorum import (
    batch_of,
)
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk

BATCH_BYTES: Final = len(batch_of([bytes(VALUE_BYTES)] * RECORDS_PER_BATCH, offset=0, epoch=0))
KEPT_MS: Final = 100_000
EXPIRY_CHECK_MS: Final = 60_000
"""The interval at which a node looks for files that have expired."""
LIST_RETRY_MS: Final = 5000
"""The pause before a node tries again to write its list of losses."""
SAVED_BATCHES_MAX: Final = 10
AMPLE_BATCHES: Final = 99
"""A limit on the saved batches that no script reaches."""
UNKNOWN_LOSS: Final = -1
"""A number that no loss has. A dismissal must ignore it."""
UNKNOWN_END: Final = -1


class LossyTopic(FollowedTopic):
    """This adds a model of the losses that the broker must list, and of the files that it must keep."""

    def __init__(self, sandbox: Sandbox, batches_max: int) -> None:
        settings = {"log.set.aside.bytes": batches_max * BATCH_BYTES, "log.set.aside.ms": KEPT_MS}
        super().__init__(sandbox, settings)
        for peer in (self, *self.brokers.values()):
            peer.report_time(lambda: self.node.host.now.wall)
        self.node.restart()  # New connections find that the peers serve the checks.
        self.batches_max = batches_max
        self.listed: list[tuple[int, int, int, bytes]] = []
        """The partition, first offset, end offset and saved bytes of each loss."""
        self.files: list[bytes] = []
        self.unlisted = 0

    def lose(self, batches: dict[int, int], before: Callable[[], None] = lambda: None) -> None:
        """Elect a leader that lacks the last committed batches of some partitions. `before` runs when the
        follower has them."""
        for index, count in batches.items():
            self.append(index, count + 1)
            self.committed[index] = self.logs[index].end
        self.synchronize()
        before()
        self.elect(unclean=True)
        for index, count in batches.items():
            log = self.logs[index]
            first = self.committed[index] = log.end - RECORDS_PER_BATCH * count
            saved = log.read(first)[: self.batches_max * BATCH_BYTES - sum(map(len, self.files))]
            self.listed.append((index, first, log.end, saved))
            self.files += [saved] if saved else []
            log.truncate(first)
        self.synchronize()
        self.compare("an unclean election")

    def drop_files(self) -> None:
        self.files.clear()
        self.listed = [(index, first, end, b"") for index, first, end, _ in self.listed]

    def dismiss(self, *, position: int) -> None:
        """Dismiss the loss at this position of `listed`."""
        dismissed = self.listed.pop(position)[:3]
        numbers = [loss.number for loss in self.losses()[0] if (loss.partition, loss.first, loss.end) == dismissed]
        self.client.expect(DismissLossesRequest(numbers=(*numbers, UNKNOWN_LOSS)))
        self.compare("a dismissal")

    def compare(self, after: str) -> None:
        disk = self.node.host.disk
        losses, unlisted = self.losses()
        files = {
            name: disk.read(name, 0, size) or b""
            for name, size in disk.listing()
            if name.startswith(TRASH_FOLDER) and "-lost-" in name
        }
        self.sandbox.expect(f"the saved records after {after}", sorted(files.values()), sorted(self.files))
        shown = [(loss.partition, loss.first, loss.end, files.get(loss.file, loss.file.encode())) for loss in losses]
        self.sandbox.expect(f"the losses after {after}", sorted(shown), sorted(self.listed))
        self.sandbox.expect(f"the unlisted losses after {after}", unlisted, self.unlisted)
        for loss in losses:
            if loss.file:
                self.sandbox.expect(
                    "the end of the saved records",
                    loss.kept_end,
                    loss.first + RECORDS_PER_BATCH * len(files[loss.file]) // BATCH_BYTES,
                )


def _losses_are_listed(sandbox: Sandbox) -> None:
    """Before a follower truncates committed records, it saves as many as `log.set.aside.bytes` allows. Each loss is
    listed until it is dismissed, also after crashes. Its file stays until `log.set.aside.ms` has passed or the disk is
    full. A replica that is elected uncleanly reports that once."""
    topic = LossyTopic(sandbox, batches_max=SAVED_BATCHES_MAX)
    host = topic.node.host
    # It is no error to dismiss a loss that does not exist.
    topic.client.expect(DismissLossesRequest(numbers=(1,)))
    began_ms = sandbox.now_ms
    # The first two losses fit the limit together, the third fits only in part, and nothing of the fourth is saved.
    half = SAVED_BATCHES_MAX // 2
    topic.lose({0: sandbox.rng.randint(half - 2, half), 1: sandbox.rng.randint(1, half - 2)})
    topic.lose({0: half + 2}, before=topic.crash)  # After a crash, the follower does not know what was committed.
    topic.lose({1: 1})
    # A dismissal removes only the entry of its loss, whether that has a file or not.
    with_file, without_file = 0, len(topic.listed) - 1
    topic.dismiss(position=without_file)
    topic.dismiss(position=with_file)
    # The list and the files outlast a crash. The files go with the first check after `log.set.aside.ms`.
    topic.crash()
    sandbox.sleep(began_ms + KEPT_MS - sandbox.now_ms)
    topic.compare("a crash")
    sandbox.sleep(EXPIRY_CHECK_MS)
    topic.drop_files()
    topic.compare("log.set.aside.ms")

    # A loss stays listed if an operator removes its file.
    topic.lose({0: 1})
    removed = topic.losses()[0][-1].file
    damaged_disk(host).remove(removed)
    host.disk.sync(removed)  # A later power cut would otherwise bring the file back.
    topic.drop_files()
    topic.node.restart()
    topic.compare("the removal of a file")
    # A damaged list counts as one unlisted loss, however often it is read. Its files stay, and new losses are listed.
    topic.lose({1: 2})
    damaged_disk(host).replace(LOSSES_FILE, b"{")
    topic.listed.clear()
    topic.unlisted = 1
    for _ in range(2):
        topic.crash()
        topic.compare("damage to the list")
    topic.lose({0: 1, 1: 1})
    topic.dismiss(position=0)

    # On a full disk, the saved records give way to the log, and a dismissal reports that it is not durable.
    sandbox.sleep(FULL_RETRY_MS)
    host.disk.capacity = 0
    topic.append(0, batches=1)
    topic.serve()
    topic.client.expect(DismissLossesRequest(unlisted=True), ErrorCode.KAFKA_STORAGE_ERROR)
    topic.unlisted = 0
    topic.drop_files()
    topic.compare("a full disk")
    # With free space, the node writes the list again by itself, so the dismissal outlasts a crash.
    host.disk.capacity = host.capacity
    sandbox.sleep(LIST_RETRY_MS + 1000)
    topic.crash()
    topic.synchronize()
    # A replica that is elected uncleanly lists a loss of unknown size in each partition, and not again after a crash.
    topic.elect(NODE, unclean=True)
    topic.listed += [(index, log.end, UNKNOWN_END, b"") for index, log in enumerate(topic.logs)]
    topic.compare("its own unclean election")
    topic.crash()
    topic.compare("a crash of the elected replica")


def _copies_may_be_interrupted(sandbox: Sandbox) -> None:
    """A copy that a new leader epoch interrupts leaves no file, and is made again. Records that cannot be read are
    truncated without a copy, and their loss is still listed."""
    topic = LossyTopic(sandbox, batches_max=AMPLE_BATCHES)
    host = topic.node.host

    def begin_to_copy(batches: int) -> None:
        untruncated = [log.batches for log in topic.logs]
        topic.elect(unclean=True)
        for log in topic.logs:
            log.truncate(log.end - RECORDS_PER_BATCH * batches)
        topic.serve()  # This fetch is of the earlier epoch.
        host.timed_disk.hung_until = sandbox.world.now + 4 * SOON_MS * MS
        topic.serve()
        host.timed_disk.hung_until = 0  # Only the copy's first read hangs, so the next epoch begins before it ends.
        for log, kept in zip(topic.logs, untruncated, strict=True):
            log.batches = kept

    # The follower finds the first of these losses among its recent batches, and must search its disk for the second.
    for batches in (RECENT_BATCHES - 1, RECENT_BATCHES + 3):
        topic.lose({0: batches, 1: batches}, before=partial(begin_to_copy, batches))

    def fail_next_read() -> None:
        host.timed_disk.armed["read_eio"] = 1
        topic.batches_max = sum(map(len, topic.files)) // BATCH_BYTES

    for batches in (RECENT_BATCHES - 1, RECENT_BATCHES + 3):
        topic.lose({0: batches}, before=fail_next_read)


def lost_records_are_set_aside(sandbox: Sandbox) -> None:
    """A follower reports the committed records that it truncates, and saves them if it can."""
    in_turn(sandbox, _losses_are_listed, _copies_may_be_interrupted)
