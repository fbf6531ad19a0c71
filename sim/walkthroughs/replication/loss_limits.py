"""This walkthrough makes a real follower lose records when its list of losses, or its disk, is full or broken."""

from typing import Final

from odradek.core.events import SpaceMeasured
from odradek.core.log.files.losses import LOSSES_FILE, Loss, LossList, decode
from odradek.core.log.files.trash_names import TRASH_FOLDER
from odradek.sim.walkthroughs.replication.disk_faults import delay_file, make_unreadable
from odradek.sim.walkthroughs.replication.losses import AMPLE_BATCHES, BATCH_BYTES, LossyTopic
from odradek.sim.walkthroughs.replication.partition_follower import PARTITIONS, RECORDS_PER_BATCH
from odradek.sim.walkthroughs.replication.peers import NODE, SOON_MS, in_turn
from odradek.sim.walkthroughs.sandbox import Sandbox

LISTED_MAX: Final = 1000
"""The most losses that a node lists."""
SLOW_MS: Final = 2000


def _saved_files(topic: LossyTopic) -> list[str]:
    return [name for name, _ in topic.node.host.disk.listing() if name.startswith(TRASH_FOLDER)]


def _elect_shorter_log(topic: LossyTopic) -> tuple[int, int, bytes]:
    """Elect a leader that lacks the last two batches of partition 0, and return their offsets and bytes. The follower
    learns of the divergence with the next call of `serve`."""
    log = topic.logs[0]
    topic.append(0, batches=3)
    end = topic.committed[0] = log.end
    topic.synchronize()
    first = topic.committed[0] = end - 2 * RECORDS_PER_BATCH
    lost = log.read(first)
    log.truncate(first)
    topic.elect(unclean=True)
    topic.serve()
    return first, end, lost


def _full_list_counts_losses(sandbox: Sandbox) -> None:
    """A loss that does not fit into the list is counted, and keeps its file. The list forgets deleted partitions."""
    topic = LossyTopic(sandbox, batches_max=AMPLE_BATCHES)
    disk = topic.node.host.disk
    # The stored list has space for one more loss, and remembers elections of partitions that no longer exist.
    stored = LossList()
    stored.by_number = {
        number: Loss(number, "old", partition=0, first=0, end=1, at=0) for number in range(1, LISTED_MAX)
    }
    stored.last_number = LISTED_MAX
    stored.reported_epochs = {f"deleted-{number}": 1 for number in range(20)}
    disk.replace(LOSSES_FILE, stored.encode())
    topic.crash()
    for _ in range(2):
        _elect_shorter_log(topic)
        topic.synchronize()
    # The second truncation does not fit into the list, nor do the node's own unclean elections in both partitions.
    topic.elect(NODE, unclean=True)
    losses, unlisted = topic.losses()
    sandbox.expect("the listed and the unlisted losses", (len(losses), unlisted), (LISTED_MAX, 1 + PARTITIONS))
    sandbox.expect("the files of a full list", len(_saved_files(topic)), 2)
    written = decode(disk.read(LOSSES_FILE, 0, 1 << 20) or b"")
    sandbox.expect(
        "the partitions whose elections are remembered", written and len(written.reported_epochs), PARTITIONS
    )


def _list_is_read_first(sandbox: Sandbox) -> None:
    """A loss waits until the list is read. An unreadable list counts as a loss, and its files stay."""
    topic = LossyTopic(sandbox, batches_max=AMPLE_BATCHES)
    host = topic.node.host
    topic.lose({0: 2})
    first, end, lost = _elect_shorter_log(topic)
    # A new process finds the next divergence while it still reads the list, and keeps the earlier loss.
    topic.node.stop()
    host.start()
    delay_file(host, LOSSES_FILE, SLOW_MS)
    topic.serve()
    sandbox.sleep(SLOW_MS)
    topic.synchronize()
    topic.listed.append((0, first, end, lost))
    topic.files.append(lost)
    topic.compare("a loss while the list is read")
    # A list that cannot be read leaves one unlisted loss, and all files.
    make_unreadable(host, LOSSES_FILE)
    topic.crash()
    topic.listed.clear()
    topic.unlisted = 1
    topic.compare("a failed read of the list")


def _copy_leaves_free_space(sandbox: Sandbox) -> None:
    """A copy takes whole batches, and at most half of the free space. If the disk fills up nevertheless, the copy is
    given up, and the follower goes on."""
    topic = LossyTopic(sandbox, batches_max=2)
    host = topic.node.host
    # Half of the free space holds no batch in the first two cases, and one and a half in the third.
    for free_bytes, batches in ((0, 0), (BATCH_BYTES, 0), (3 * BATCH_BYTES, 1)):
        host.post(SpaceMeasured(total=1 << 30, usable=free_bytes))
        topic.batches_max = batches
        topic.lose({0: 3})
    # The disk is full only during the copy. The loss is listed without a file.
    first, end, _ = _elect_shorter_log(topic)
    delay_file(host, LOSSES_FILE, 3 * SOON_MS)
    host.disk.capacity = 0
    topic.serve()
    host.disk.capacity = host.capacity
    topic.synchronize()
    topic.listed.append((0, first, end, b""))
    topic.compare("a copy that did not fit")


def _failed_copy_keeps_the_log(sandbox: Sandbox) -> None:
    """An I/O error in a copy stops the node before it truncates anything. Its next process saves the records."""
    topic = LossyTopic(sandbox, batches_max=AMPLE_BATCHES)
    host = topic.node.host
    first, end, lost = _elect_shorter_log(topic)
    sandbox.sleep(SLOW_MS)
    # The first write of the copy fails, so the node halts without a truncation.
    topic.node.may_halt = True
    host.timed_disk.armed["write_eio"] = 1
    topic.serve()
    sandbox.eventually("whether a node with a failed disk runs", lambda: host.running, promised=False)
    sandbox.expect("the reports of a truncation", topic.node.logged("records that may have been committed"), [])
    sandbox.sleep(SOON_MS)
    # The next process still has the records, and saves them.
    topic.node.start()
    topic.synchronize()
    topic.listed.append((0, first, end, lost))
    topic.files.append(lost)
    topic.compare("a failed copy")


def losses_are_reported_despite_faults(sandbox: Sandbox) -> None:
    """A follower reports each loss, whatever happens to its list of losses and to the copy of the records."""
    in_turn(sandbox, _full_list_counts_losses, _list_is_read_first, _copy_leaves_free_space, _failed_copy_keeps_the_log)
