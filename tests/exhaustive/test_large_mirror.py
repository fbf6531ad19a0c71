"""A mirror copies and promotes a topic with thousands of partitions."""

from tests.support.exchanges import batch, create, produce
from tests.support.two_clusters import TwoClusters


def test_four_thousand_partitions_are_copied_and_promoted():
    two = TwoClusters()
    create(two.old, "t", 4000, retention_ms="-1")
    assert two.run(10_000, lambda: produce(two.old, "t", batch(b"a"), 3999).error_code == 0)
    mirror = two.mirror(interval_ms=5000)

    assert two.run(20_000, lambda: mirror.copied_offsets and all(copy.was_complete for copy in mirror.copies()))
    assert two.promote().failure == ""
    assert produce(two.new, "t", batch(b"own"), 3999).base_offset == 1
