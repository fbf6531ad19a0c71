"""This module summarises the listing of a tier's folder, and decides whether the folder is ahead of the metadata.

A *tier* is the part of a partition's log that is in the bucket. Each *generation* of a tier, from switching tiering on
until switching it off, has one folder. A *manifest* lists the uploaded segments, and a *receipt* proves that the quorum
has committed a manifest (`receipts.py`).

One manifest beyond the metadata is normal: it belongs to an upload that is in progress, or that has failed. So it
counts only if the metadata is *in doubt*, which means that something else shows that it has gone back in time.
"""

from bisect import insort
from typing import Final, NamedTuple

from odradek.core.features.tiering.layout import names
from odradek.core.features.tiering.layout.names import ObjectName
from odradek.core.features.tiering.reconciling.receipts import Receipt
from odradek.core.log.partition.tier import Tier
from odradek.core.types import Offset

MANIFESTS_MAX: Final = 16


class ListedManifest(NamedTuple):
    name: ObjectName
    size: int


class ListedFolder:
    """What a listing has shown of one folder. `named` is the manifest that the metadata had when the listing began."""

    __slots__ = ("first", "generation", "highest_number", "manifests", "missing", "path", "receipt")

    def __init__(self, path: str, generation: int, named: str) -> None:
        self.path = path
        self.generation = generation
        self.missing = named if named.startswith(path) else ""
        """The manifest `named`, if it belongs into this folder and has not been listed; otherwise empty."""
        self.receipt: Receipt | None = None
        """The newest receipt."""
        self.manifests: list[ListedManifest] = []
        """The manifests with the highest end offsets, in ascending order."""
        self.first: Offset | None = None
        """The base offset of the first segment that still has its index."""
        self.highest_number = 0
        """The highest `Tier.number` in any name."""

    def add(self, listed: ObjectName | Receipt, size: int) -> None:
        """Take the next object of the listing."""
        self.highest_number = max(self.highest_number, listed.number)
        if isinstance(listed, Receipt):
            self.receipt = max(listed, self.receipt or listed)
        elif listed.kind == names.INDEX and self.first is None:
            self.first = listed.offset
        elif listed.kind == names.MANIFEST:
            if listed.text == self.missing:
                self.missing = ""
            insort(self.manifests, ListedManifest(listed, size))
            del self.manifests[:-MANIFESTS_MAX]

    @property
    def end(self) -> Offset:
        """The highest end offset of the manifests and the receipt; -1 if the folder has neither."""
        uploaded = self.manifests[-1].name.offset if self.manifests else -1
        return uploaded if self.receipt is None else max(uploaded, self.receipt.end)

    def lacks_manifest_of(self, tier: Tier) -> bool:
        return bool(self.missing) and self.missing == tier.manifest

    def has_receipt_for(self, manifest: ObjectName) -> bool:
        return self.receipt is not None and self.receipt.is_for(manifest)

    def proves_commit(self, manifest: ObjectName, tier: Tier) -> bool:
        """Whether a manifest shows that the quorum has committed more than `tier`. Without a receipt it does so if it
        is two numbers ahead, because an upload begins only when the one before it is committed."""
        receipted = 0 if self.receipt is None else self.receipt.number
        return self.has_receipt_for(manifest) or manifest.number > max(tier.number, _number_in(tier), receipted) + 1

    def successors(self, tier: Tier) -> list[ListedManifest]:
        """Return the manifests that may have replaced that of `tier`, with the newest last."""
        return [listed for listed in self.manifests if self._may_succeed(listed.name, tier)]

    def _may_succeed(self, manifest: ObjectName, tier: Tier) -> bool:
        is_decided = self.receipt is not None and manifest.number <= self.receipt.number
        if manifest.text == tier.manifest or (is_decided and not self.has_receipt_for(manifest)):
            return False
        # The last decision on a recovered disk may never have been committed. Another upload then took its number.
        has_replaced = self.lacks_manifest_of(tier) and manifest.number >= _number_in(tier)
        return has_replaced or (manifest.offset, manifest.number) > (tier.end, tier.number)

    def is_ahead_of(self, tier: Tier, is_in_doubt: bool) -> bool:
        """Whether the folder of `tier` shows a state that the metadata lacks."""
        receipt = self.receipt
        if receipt is not None and (
            receipt.number > tier.number or receipt.start > tier.start or receipt.end > tier.end
        ):
            return True
        successors = self.successors(tier)
        if self.lacks_manifest_of(tier):
            return is_in_doubt or any(listed.name.offset >= tier.end for listed in successors)
        return any(is_in_doubt or self.proves_commit(listed.name, tier) for listed in successors)


def _number_in(tier: Tier) -> int:
    """Return the number in the name of the tier's manifest. After a reconciliation it differs from `Tier.number`."""
    manifest = names.parse_name(tier.manifest)
    return 0 if manifest is None else manifest.number


def folder_ahead(folders: dict[int, ListedFolder], tier: Tier | None, is_in_doubt: bool) -> ListedFolder | None:
    """Return the folder with which a partition must be reconciled, or None if its metadata is up to date. `folders` are
    those that the metadata does not record as ended, by generation."""
    used = [generation for generation, folder in folders.items() if folder.end >= 0]
    newest = folders[max(used)] if used else None
    if tier is None:
        return newest
    own = folders.get(tier.generation)
    if newest is not None and newest.generation > tier.generation:
        is_gone = own is not None and own.end < 0
        if is_gone or newest.end > max(tier.end, -1 if own is None else own.end):
            return newest
    return own if own is not None and own.is_ahead_of(tier, is_in_doubt) else None
