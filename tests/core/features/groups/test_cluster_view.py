from tests.support.clusters import FakeCluster


def test_a_topic_has_its_id_its_size_and_the_racks_of_each_partition():
    cluster = FakeCluster(racks=("a", "b", None))
    topic_id = cluster.topic("t", 3)

    assert cluster.view.topic("t")[:4] == ("t", topic_id, 3, (("a",), ("b",), ()))
    assert cluster.view.name_of(topic_id) == "t"
    assert cluster.view.topic("other") is None


def test_the_digest_changes_only_with_the_topics_that_it_covers():
    cluster = FakeCluster()
    seen = [cluster.view.metadata_hash(["t"])]
    for change in (lambda: cluster.topic("t", 1), lambda: cluster.topic("t", 2)):
        change()
        seen.append(cluster.view.metadata_hash(["t"]))
    cluster.topic("other", 1)
    assert cluster.view.metadata_hash(["t"]) == seen[-1]

    cluster.delete("t")
    cluster.topic("t", 2)
    seen.append(cluster.view.metadata_hash(["t"]))

    assert seen[0] == 0
    assert len(set(seen)) == 4
    assert all(-(2**63) <= value < 2**63 for value in seen)
