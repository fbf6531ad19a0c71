"""The assignor of share groups."""

from collections import Counter
from random import Random

from odradek.core.features.groups.modern.share.assignor import ShareCandidate, assign
from odradek.core.types import TopicPartition


def places(name, count):
    return [TopicPartition(name.encode(), index) for index in range(count)]


def test_targets_are_balanced_whatever_members_had_and_stay_if_nothing_changes():
    rng = Random(2)
    for _ in range(400):
        those, count = places("t", rng.randint(1, 12)), rng.randint(1, 12)
        had = [rng.sample(those, rng.randint(0, len(those))) for _ in range(count)]
        targets = assign([ShareCandidate(("t",), it) for it in had], {"t": those})
        sizes, readers = [len(set(it)) for it in targets], Counter(place for it in targets for place in it)
        assert sizes == list(map(len, targets))
        assert 1 <= min(sizes) >= max(sizes) - 1
        assert sorted(readers) == those
        assert max(readers.values()) == -(-count // len(those))
        assert assign([ShareCandidate(("t",), it) for it in targets], {"t": those}) == targets
