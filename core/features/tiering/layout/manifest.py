"""This module grows and searches the tree that lists the segments of a tier.

The manifest is the root, the inner nodes are pages, and the leaves are segments. When the manifest ends with `fanout`
entries of one level, they move into a new page, and one entry of the next level replaces them.

Invariant: a page never changes. A manifest has fewer than `fanout` entries of each level, so the cost of an upload or
of a search grows with the logarithm of the number of segments.
"""

from collections.abc import Callable, Iterator, Sequence

from odradek.core.features.tiering.layout.formats import ManifestEntry, encode_manifest

Entries = Sequence[ManifestEntry]
OpenPage = Callable[[ManifestEntry], Entries]
"""A function that returns the entries of a page, which is an inner node of the tree of uploaded segments. It may raise
if the page is not downloaded yet."""


def with_segment(
    entries: Entries, segment: ManifestEntry, fanout: int
) -> tuple[list[ManifestEntry], list[tuple[ManifestEntry, bytes]]]:
    """Append a segment to the entries of a manifest. Returns the new root entries, and the newly created pages, each
    with its encoded content."""
    root, pages = [*entries, segment], []
    while len(root) >= fanout and root[-fanout].level == root[-1].level:
        full = root[-fanout:]
        data = encode_manifest(full)
        page = full[-1]._replace(
            level=full[-1].level + 1,
            base=full[0].base,
            position=full[0].position,
            size=sum(entry.size for entry in full),
            segments=sum(entry.segments for entry in full),
            max_time=max(entry.max_time for entry in full),
            retention_time=max(entry.retention_time for entry in full),
            salt=(full[-1].salt + 1) % 2**64,  # Pages of several levels can end at one offset.
            object_size=len(data),
        )
        root[-fanout:] = [page]
        pages.append((page, data))
    return root, pages


def with_replacement(
    path: Sequence[tuple[Entries, int]], segment: ManifestEntry
) -> tuple[list[ManifestEntry], list[tuple[ManifestEntry, bytes]]]:
    """Replace the segment to which `path` leads (see `path_to`), and so each page on that path. Returns the same as
    `with_segment`."""
    (entries, at), *below = path
    if not below:
        return [*entries[:at], segment, *entries[at + 1 :]], []
    children, pages = with_replacement(below, segment)
    data = encode_manifest(children)
    page = entries[at]._replace(
        max_time=max(entry.max_time for entry in children),
        number=segment.number,
        salt=(segment.salt + entries[at].level) % 2**64,  # As in `with_segment`.
        object_size=len(data),
        origin=b"",
    )
    return [*entries[:at], page, *entries[at + 1 :]], [*pages, (page, data)]


def segments(entries: Entries, wanted: Callable[[ManifestEntry], bool], open_page: OpenPage) -> Iterator[ManifestEntry]:
    """Yield, in offset order, the segments for which `wanted` is true. A page for which it is false is skipped with all
    its entries."""
    for entry in entries:
        if not wanted(entry):
            continue
        if entry.level:
            yield from segments(open_page(entry), wanted, open_page)
        else:
            yield entry


def path_to(entries: Entries, offset: int, open_page: OpenPage) -> Iterator[tuple[Entries, int]]:
    """Yield the path from the root to the first segment that ends after `offset`; nothing if there is no such segment.

    Each item has the entries of one level, and the index of the entry that leads to the segment.
    """
    while True:
        at = next((at for at, entry in enumerate(entries) if entry.next > offset), None)
        if at is None:
            return
        yield entries, at
        if not entries[at].level:
            return
        entries = open_page(entries[at])
