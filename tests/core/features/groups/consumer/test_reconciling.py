from tests.support.consumers import Scene, owned_by


def test_a_partition_returns_to_the_member_that_was_revoking_it_and_is_its_own_again():
    """KAFKA-19449, KAFKA-16147."""
    scene = Scene(2)
    first, second = scene.joined("a"), scene.joined("b")
    first.beat()
    second.leave()

    first.beat()

    assert (first.numbers, scene.joined("c").numbers) == ([0, 1], [])


def test_an_old_target_does_not_hand_out_a_topic_after_the_member_unsubscribed():
    """KAFKA-19431."""
    scene = Scene(group_consumer_assignment_interval_ms=1_000)
    first, second = scene.joined("a"), scene.joined("b")

    first.fields["subscribed_topic_names"] = ()
    scene.settle(first, second)
    assert owned_by(first, second) == []

    scene.lab.sleep(1_000)
    scene.settle(first, second)
    assert second.numbers == [0, 1, 2, 3]
