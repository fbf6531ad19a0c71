"""Names, manifests and indexes of tiers."""

from random import Random

import pytest

from odradek.core.features.tiering.layout import formats, manifest, names
from odradek.core.features.tiering.layout.formats import ChunkEntry, DamagedObject, ManifestEntry, SegmentIndex
from odradek.core.log.producers.producer_txns import Aborted
from odradek.core.types import TopicPartition

FOLDER = names.folder_of(bytes(range(16)), TopicPartition(b"t" * 16, 7), 1234)


def some_segments(rng, count):
    base, position = rng.randrange(2**40), 0
    for number in range(count):
        end, size, time = base + rng.randint(1, 2**33), rng.randint(61, 2**31), rng.randrange(-1, 2**41)
        yield ManifestEntry(0, base, end, position, size, 1, time, time, number, number, rng.getrandbits(64), 99)
        base, position = end, position + size


def some_index(rng):
    def big():
        return rng.randrange(2**62)

    chunks = [ChunkEntry(big(), big(), big(), n, big(), big(), rng.getrandbits(32)) for n in range(rng.randrange(5))]
    aborted = [Aborted(big(), big(), big()) for _ in range(rng.randrange(4))]
    return SegmentIndex(tuple(chunks), tuple((n, big()) for n in range(rng.randrange(4))), tuple(aborted), big())


@pytest.mark.parametrize("seed", range(10))
def test_objects_are_read_as_written_and_any_damage_is_found(seed):
    rng = Random(seed)
    for value, encode, decode in (
        (tuple(some_segments(rng, rng.randrange(5))), formats.encode_manifest, formats.decode_manifest),
        (some_index(rng), formats.encode_index, formats.decode_index),
    ):
        data = encode(value)
        assert decode(data) == value
        for at in range(len(data)):
            for wrong in (data[:at], data[:at] + bytes([data[at] ^ 1 << rng.randrange(8)]) + data[at + 1 :]):
                with pytest.raises(DamagedObject):
                    decode(wrong)


def test_an_object_of_another_kind_is_refused():
    with pytest.raises(DamagedObject, match="format"):
        formats.decode_index(formats.encode_manifest(()))


@pytest.mark.parametrize(("fanout", "count"), [(2, 33), (3, 100), (64, 10_000)])
def test_a_manifest_stays_small_and_finds_every_segment(fanout, count):
    rng, root, stored = Random(count), [], {}
    every = list(some_segments(rng, count))
    for segment in every:
        root, pages = manifest.with_segment(root, segment, fanout)
        for page, data in pages:
            assert page.name(FOLDER) not in stored
            stored[page.name(FOLDER)] = data

    def open_page(page):
        return formats.decode_manifest(stored[page.name(FOLDER)])

    assert len(root) <= (fanout - 1) * (root[0].level + 1)
    assert sum(entry.size for entry in root) == sum(entry.size for entry in every)
    assert list(manifest.segments(root, lambda entry: True, open_page)) == every
    for segment in rng.sample(every, 20):
        *_, (entries, at) = manifest.path_to(root, rng.randrange(segment.base, segment.next), open_page)
        assert entries[at] == segment
        time = segment.max_time
        found = next(manifest.segments(root, lambda entry, time=time: entry.max_time >= time, open_page))
        assert found == next(entry for entry in every if entry.max_time >= time)


def test_names_are_parsed_and_sort_by_offset():
    every = list(some_segments(Random(1), 20))
    texts = [entry.name(FOLDER, names.part_kind(3)) for entry in every]
    assert texts == sorted(texts)
    assert [names.parse_name(text).offset for text in texts] == [entry.base for entry in every]
    assert names.parse_name(texts[0]).generation == 1234
    for foreign in ("", FOLDER, FOLDER + "notes.txt", texts[0] + "x", "x" + texts[0], texts[0].replace("-0-", "-00-")):
        assert names.parse_name(foreign) is None
