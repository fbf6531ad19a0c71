"""A mirror whose user has quotas at the target is slowed down, and still copies everything."""

from odradek.core.errors import ErrorCode
from odradek.core.wire.mirrors import AlterMirrorsRequest
from tests.support.exchanges import batch, create, produce
from tests.support.secured import codes, limiting
from tests.support.two_clusters import TwoClusters


def test_a_mirror_attaches_again_after_the_quota_on_partitions_has_rejected_a_topic():
    two = TwoClusters()
    for name in ("a", "b"):
        create(two.old, name, 14)
        produce(two.old, name, batch(b"value"))
    assert not codes(two.target.request(1, limiting({"user": None}, controller_mutation_rate=1)))
    errors = set()

    def collect_errors(ask, response):
        if isinstance(ask.body, AlterMirrorsRequest):
            errors.update(codes(response))
        return response

    two.tamper = collect_errors
    mirror = two.mirror()

    assert two.run(30_000, lambda: {"a", "b"} <= set(two.target.labs[1].node.broker.topics))
    assert len(two.catch_up("a")) == len(two.catch_up("b")) == 1
    assert (errors, mirror.ended) == ({ErrorCode.THROTTLING_QUOTA_EXCEEDED}, False)
