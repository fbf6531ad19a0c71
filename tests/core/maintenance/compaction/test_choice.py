"""When a log gets a pass, and how far."""

from tests.support.compacting import LARGE, Compacted


def test_nothing_above_the_high_watermark_is_compacted() -> None:
    topic = Compacted().write("a=1", LARGE, "a=2", LARGE)
    topic.lab.checks.lower_high_watermark(topic.lab.node.broker.leader_of("t", 0), 2)
    assert topic.wait().log.cleaned.end == 2
