"""A copy of a copy: three clusters of sans-IO nodes, and a mirror between each two."""

from odradek.core.features.mirroring.client.interface import Side
from tests.support import exchanges
from tests.support.compacting import EAGER, keyed
from tests.support.exchanges import batch, create, produce
from tests.support.transacting import visible
from tests.support.two_clusters import TwoClusters, contents, ready_cluster


class Chain(TwoClusters):
    """The second half of a chain.  Its time passes in the first half too, whose mirror runs meanwhile."""

    def __init__(self, first):
        last = ready_cluster(log_cleaner_backoff_ms="100000000")
        last.run(max(0, first.target.mono - last.mono) // 1_000_000)
        super().__init__(first.target, last)
        self.first = first

    def _pass(self, ms):
        if ms:
            self.first.run(ms)
        self.source.run(0)
        self.target.run(ms)


def test_records_transactions_and_groups_pass_through_and_each_copy_is_promoted_in_turn():
    first = TwoClusters()
    create(first.old, "t", retention_ms="-1")
    producer = first.transactor()
    for value, commit in ((b"yes", True), (b"no", False), (b"open", None)):
        producer.write(value)
        assert commit is None or producer.end(commit) == 0
    exchanges.find(first.old, "g")
    first.run(500)
    assert exchanges.commit(first.old, "g", "t", 2) == 0
    first.mirror()
    wanted = first.catch_up()
    second = Chain(first)
    mirror = second.mirror()

    assert second.catch_up() == wanted
    assert second.run(10_000, lambda: mirror.group_writes)
    assert exchanges.committed(second.new, "g", "t").committed_offset == 2
    assert first.promote(force=True).failure == ""
    assert produce(first.new, "t", batch(b"middle")).error_code == 0
    assert second.catch_up() and second.promote().failure == ""
    assert produce(second.new, "t", batch(b"last")).error_code == 0
    assert visible(second.new) == [b"yes", b"middle", b"last"]


def test_a_copy_whose_source_was_copied_anew_does_not_keep_a_deleted_key_in_silence():
    first = TwoClusters(target=ready_cluster(log_cleaner_backoff_ms="100000000"))
    create(first.old, "t", **EAGER | {"delete_retention_ms": "3000"})

    def put(text):
        assert produce(first.old, "t", bytes(keyed(text, first.source.labs[1].wall))).error_code == 0

    put("gone=1 stays=1")
    early = first.mirror()
    first.catch_up()
    second = Chain(first)
    second.mirror()
    second.catch_up()
    first.kill(early)
    for text in ("gone other=1", *(f"other={number}{'x' * 700}" for number in range(6))):
        put(text)
        second.run(1500)
    second.tamper = lambda ask, response: None if ask.side is Side.SOURCE else response
    late = first.mirror()
    assert second.run(10_000, lambda: late.resets and first.status().high_watermark == 10)
    second.tamper = lambda ask, response: response

    assert second.run(20_000, lambda: "the source has lost its records" in second.status().problem), second.status()
    assert len(contents(second.target)) == 2
