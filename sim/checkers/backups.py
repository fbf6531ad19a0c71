"""This checker verifies, after every change of the bucket, that the cluster could be restored from the bucket.

It reads only the bucket. The cluster's metadata is restored from one object, its backup. A compacted log is
stored as a copy, which consists of parts. A part may contain bytes that were corrupted just after the node had
verified them; the simulated host checks how long after.

Invariant (DescriptionWhole): once a cluster has a backup, it always has one. Its newest backup, and the
newest copy of each of its compacted logs, refer only to objects that exist.
"""

from collections.abc import Iterator

from odradek.core.controller.state.image import TOPIC_RESOURCE, Image
from odradek.core.effects import DeleteObject, PutObject
from odradek.core.features.tiering.layout import backup_objects, formats, names
from odradek.core.features.tiering.layout.backup_objects import CLUSTER, COPY, PART, BackupObjectName
from odradek.core.records.batch import Damage, check_all
from odradek.sim.world import Violation
from odradek.sim.world.bucket import SimulatedBucket


class BackupChecker:
    """This class tracks which objects of the bucket a restore needs, and reports the loss of any of them."""

    def __init__(self, bucket: SimulatedBucket) -> None:
        self.bucket = bucket
        self.image: Image | None = None
        self.needed: dict[str, tuple[BackupObjectName, frozenset[str]]] = {}
        """For each subject (the cluster, or a compacted log): the name of its newest backup, and all objects that
        the backup refers to."""
        bucket.on_change.append(self.changed)

    def changed(self, effect: PutObject | DeleteObject) -> None:
        if isinstance(effect, DeleteObject):
            for subject, (_, objects) in self.needed.items():
                if effect.name in objects and self._exists(subject):
                    raise Violation("DescriptionWhole", f"{effect.name} was deleted, and {subject} needs it")
            return
        name = backup_objects.parse_name(effect.name)
        if name is None or name.kind not in (CLUSTER, COPY):
            return
        if name.subject not in self.needed or self.needed[name.subject][0] < name:
            try:
                named = self._of_cluster(name) if name.kind == CLUSTER else self._of_copy(name)
                self.needed[name.subject] = name, frozenset((effect.name, *named))
            except KeyError as missing:
                if self._exists(name.subject):
                    raise Violation("DescriptionWhole", f"{effect.name} names {missing}, which is gone") from None
            self.bucket.world.count("descriptions checked")

    def _exists(self, subject: str) -> bool:
        if subject == CLUSTER:
            return True
        topic = None if self.image is None else self.image.topics_by_id.get(bytes.fromhex(subject[:32]))
        if self.image is None or topic is None:
            return False
        return "compact" in self.image.settings(TOPIC_RESOURCE, topic.name).get("cleanup.policy", "")

    def _of_cluster(self, name: BackupObjectName) -> Iterator[str]:
        self.image = backup_objects.decode_cluster(self.bucket.objects[name.text]).image
        for partition, tier in self.image.tiers.items():
            if tier.manifest:
                folder = names.folder_of(name.incarnation, partition, tier.generation)
                yield from self._of_page(tier.manifest, folder, tier.start)

    def _of_page(self, page: str, folder: str, start: int) -> Iterator[str]:
        """Yield the names of a manifest page and of all objects that it needs for offsets from `start` on. Raises
        KeyError for an object that is gone."""
        objects = self.bucket.objects
        yield page
        for entry in formats.decode_manifest(objects[page]):
            if entry.next > start and entry.level:
                yield from self._of_page(entry.name(folder), folder, start)
            elif entry.next > start:
                index = formats.decode_index(objects[entry.name(folder)])
                parts = dict.fromkeys(names.part_kind(chunk.part) for chunk in index.chunks)
                for kind in (names.INDEX, *parts, *((names.PRODUCERS,) if index.producers else ())):
                    if entry.name(folder, kind) not in objects:
                        raise KeyError(entry.name(folder, kind))
                    yield entry.name(folder, kind)

    def _of_copy(self, name: BackupObjectName) -> Iterator[str]:
        copy = backup_objects.decode_copy(self.bucket.objects[name.text])
        reached = copy.start
        for part in copy.parts:
            text = name._replace(stamp=part.stamp, kind=PART).text
            data = self.bucket.objects[text]
            if text not in self.bucket.corrupt:
                _check_part(text, data, reached, part.next)
            reached = part.next
            yield text


def _check_part(name: str, data: bytes, first: int, end: int) -> None:
    try:
        runs = check_all(data)
    except Damage as damage:
        raise Violation("DescriptionWhole", f"{name} is damaged: {damage}") from None
    if not runs[0].first <= first < runs[-1].next == end:
        raise Violation("DescriptionWhole", f"{name} does not continue its log at offset {first}")
