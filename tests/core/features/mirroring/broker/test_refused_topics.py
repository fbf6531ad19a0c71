"""A mirror's reports about topics that it cannot create."""

from odradek.core.features.mirroring.broker.refused_topics import KEEP_MS
from odradek.core.wire.mirrors import DescribeMirrorsRequest
from tests.support.exchanges import create
from tests.support.two_clusters import TwoClusters


def refused(two):
    return {row.name: row.problem for row in two.target.request(1, DescribeMirrorsRequest()).refused_topics}


def test_a_refusal_is_shown_while_the_mirror_reports_it_and_the_topic_is_missing():
    two = TwoClusters()
    for name in "tu":
        create(two.old, name)
    mirror = two.mirror(replicas=3)
    two.run(2500)
    assert "INVALID_REPLICATION_FACTOR" in refused(two)["t"]

    two.kill(mirror)
    create(two.new, "t")
    assert list(refused(two)) == ["u"]
    two.target.run(KEEP_MS + 1000)
    assert refused(two) == {}
