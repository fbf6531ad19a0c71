"""The faults of the promise, for a real node. Each is a context manager, in whose block the fault lasts."""

import shutil
import time
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from odradek.io.testing import Broker, BrokerFailed, held_port

METADATA_LOG = f"{1:032}-0"


@contextmanager
def death(trial):
    trial.victim.kill()
    yield


@contextmanager
def hung_process(trial):
    trial.victim.pause()
    yield
    trial.victim.resume()


@contextmanager
def switched_on(name, trial):
    """Switch on one of the faults of `node.py`."""
    switch = Path(trial.victim.home, name)
    switch.touch()
    yield
    switch.unlink()


@contextmanager
def lost_disk(trial):
    trial.victim.kill()
    shutil.rmtree(trial.victim.data_dir)
    trial.cluster.start()
    yield


@contextmanager
def damaged_disk(trial):
    """Flip a bit in the first batch of each partition, while the node restarts."""
    trial.victim.kill()
    for segment in Path(trial.victim.data_dir).glob("*/*.log"):
        content = bytearray(segment.read_bytes())
        if len(content) > 200 and segment.parent.name != METADATA_LOG:
            content[65] ^= 1
            segment.write_bytes(content)
    trial.cluster.start()
    yield


@contextmanager
def failed_sync(trial):
    """Let a sync fail, and restart the node at once, as a supervisor does."""
    with switched_on("failing", trial), suppress(BrokerFailed):
        trial.within_timeout(lambda: trial.victim.exit_code is not None)
        trial.victim.stop()
    trial.cluster.start()
    yield


def copy_disk(node, target):
    """Copy the data directory of a running node as it is at one moment."""
    node.pause()
    time.sleep(0.1)
    shutil.copytree(node.data_dir, target)
    node.resume()


@contextmanager
def old_snapshot(trial, stops_all=False):
    snapshot = Path(trial.victim.home, "snapshot")
    copy_disk(trial.victim, snapshot)
    trial.load.commit_once("after-the-snapshot")
    assert trial.serves_after(3), "no record was written after the snapshot"
    for node in trial.cluster.nodes if stops_all else [trial.victim]:
        node.kill()
    shutil.rmtree(trial.victim.data_dir)
    snapshot.rename(trial.victim.data_dir)
    trial.cluster.start()
    yield


@contextmanager
def clone(trial):
    """Start a second process on a copy of the disk, with other ports."""
    with held_port() as for_quorum, held_port() as for_brokers:
        ports = for_quorum.getsockname()[1], for_brokers.getsockname()[1]
        listeners = "CONTROLLER://127.0.0.1:{},BROKERS://127.0.0.1:{}".format(*ports)
        addresses = {"listeners": listeners, "advertised.listeners": listeners}
        second = Broker(config=trial.victim.config | addresses, durability="sync")
        try:
            copy_disk(trial.victim, second.data_dir)
            second.launch()
            yield
        finally:
            second.close()


@contextmanager
def cut_off(trial, is_inbound):
    """End and refuse the connections that the other nodes open to the victim, or those that it opens to them."""
    for caller, called in trial.cluster.network.pairs():
        if trial.victim_id == (called if is_inbound else caller):
            trial.cluster.network.order(caller, called, "cut")
    yield
    trial.cluster.network.heal()


FAULTS = {
    "death": death,
    "hung-process": hung_process,
    "hung-disk": partial(switched_on, "hung"),
    "lost-disk": lost_disk,
    "damaged-disk": damaged_disk,
    "failed-sync": failed_sync,
    "old-snapshot": old_snapshot,
    "old-snapshot-all-down": partial(old_snapshot, stops_all=True),
    "clone": clone,
    "clock-ahead": partial(switched_on, "ahead"),
    "clock-behind": partial(switched_on, "behind"),
    "cut-off-inbound": partial(cut_off, is_inbound=True),
    "cut-off-outbound": partial(cut_off, is_inbound=False),
}
