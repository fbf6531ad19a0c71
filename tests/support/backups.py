"""These helpers read the bucket of a `Lab` or a `LabCluster` as a restore does."""

from odradek.core.events import MISSING
from odradek.core.records.batch import scan
from odradek.core.records.build import records
from odradek.io.broker.objects.store import StoreFailure
from odradek.io.tools.backup.bucket import Bucket
from odradek.io.tools.backup.from_bucket import clusters_in
from odradek.io.tools.backup.lost_cluster import LostCluster
from tests.support.compacting import records_text

ROUND_MS = 1000
WITH_BACKUP = {"remote.storage.description.interval.ms": str(ROUND_MS), "offsets.topic.num.partitions": "1"}


class StoreInMemory:
    """This is the part of `ObjectStore` that a restore uses, backed by a dictionary."""

    def __init__(self, objects: dict[str, bytes]) -> None:
        self.objects = objects

    def get(self, name: str, at: int, size: int) -> bytes:
        if name not in self.objects:
            raise StoreFailure(MISSING)
        return self.objects[name][at : at + size]

    def listing(self, folder: str, after: str, most: int) -> list[tuple[str, int]]:
        names = sorted(name for name in self.objects if name.startswith(f"{folder}/") and name > after)
        return [(name, len(self.objects[name])) for name in names[:most]]

    def folders(self) -> list[str]:
        return sorted({name.partition("/")[0] for name in self.objects})


def lost(objects: dict[str, bytes], all_uploads: bool = False) -> LostCluster:
    """Return the cluster that a restore would find in these objects, if the real one were lost now."""
    (found,) = clusters_in(Bucket(StoreInMemory(dict(objects)), 0), "", None, all_uploads)
    return found


def saved(objects: dict[str, bytes], topic: str = "t") -> str:
    """Return the records that a restore finds for a topic's first partition, formatted by `compacting.records_text`."""
    log = lost(objects).logs(topic)[0]
    data = b"".join(log.batches(log.start))
    found = (record for at, header in scan(data) if not header.is_control for record in records(data[at:]))
    return records_text(record for record in found if record.offset >= log.start)


def names(objects: dict[str, bytes], kind: str) -> list[str]:
    """The objects of the backup that are of one kind."""
    return sorted(name for name in objects if "/description/" in name and name.endswith(f".{kind}"))
