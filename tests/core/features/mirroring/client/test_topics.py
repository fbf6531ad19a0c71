"""How the mirror creates the copies of topics."""

from tests.support import tiers
from tests.support.exchanges import batch, create, fetched, fetched_records, fetching, produce
from tests.support.two_clusters import TwoClusters, ready_cluster


def tiered_source(**target_settings):
    two = TwoClusters(ready_cluster(**tiers.STORE), ready_cluster(**target_settings))
    create(two.old, "t", **tiers.TIERED)
    tiers.fill(two.source.labs[1], two.old, range(32))
    assert two.run(20_000, lambda: tiers.log_of(two.source.labs[1]).start == 30)
    return two


def values(cluster, count):
    found = []
    while len(found) < count:
        records = fetched_records(fetched(cluster.request(1, fetching("t", (0, len(found)), wait_ms=500), 12)))
        assert records
        found += [record.value for record in records]
    return found


def test_a_tiered_topic_is_created_tiered_and_is_uploaded_before_its_promotion():
    two = tiered_source(**tiers.STORE)
    target = two.target.labs[1]
    two.mirror()
    assert two.run(20_000, lambda: two.status() is not None and two.status().high_watermark == 32)

    assert two.run(20_000, lambda: tiers.log_of(target).start > 0), "the disk gives up what is in the bucket"
    assert tiers.stored(target)
    promotion = two.promote()
    assert (promotion.failure, promotion.warnings) == ("", [])
    assert produce(two.new, "t", batch(b"new")).base_offset == 32
    assert values(two.target, 33) == [*map(tiers.value, range(32)), b"new"]


def test_a_target_without_a_bucket_gets_all_records_and_the_difference_is_named():
    two = tiered_source()
    mirror = two.mirror()
    assert two.run(20_000, lambda: two.status() is not None and two.status().high_watermark == 32)

    assert any("copied without tiered storage" in news.text and news.warning for news in mirror.notices)
    promotion = two.promote()
    assert promotion.failure == ""
    assert any("remote.storage.enable=true at the source" in warning for warning in promotion.warnings)
    assert values(two.target, 32) == list(map(tiers.value, range(32)))
