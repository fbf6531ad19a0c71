"""A promotion cannot be undone, so it does not begin while groups of the source may be hidden from its user."""

from odradek.core.security.acl import CLUSTER_NAME, Operation, ResourceType
from odradek.io.client import Client, TopicPartition
from odradek.io.testing import Broker
from tests.io.tools.test_backup_cut import SETTINGS, deny

REFUSAL = "may have groups that this user cannot see"


def test_hidden_groups_stop_a_promotion_unless_the_groups_are_named_or_waived(odradek):
    with Broker(config=SETTINGS) as source, Broker() as target, Client(source.bootstrap_servers) as client:
        client.create_topics(["orders"], partitions=1, configs={}).checked()
        for group in ("ours", "theirs"):
            client.commit(group, {TopicPartition("orders", 0): 0})
        deny(client, Operation.DESCRIBE, ResourceType.CLUSTER, CLUSTER_NAME)

        def error_of(*options):
            clusters = ("--from", source.bootstrap_servers, "-b", target.bootstrap_servers)
            return odradek("mirror", "promote", *clusters, *options).err

        assert "no mirrored topic" in error_of()
        deny(client, Operation.DESCRIBE, ResourceType.GROUP, "theirs")
        assert REFUSAL in error_of()
        assert "no mirrored topic" in error_of("--group", "ours")
        assert "no mirrored topic" in error_of("--no-groups")


def test_hidden_topics_stop_a_mirror_and_a_promotion_unless_the_topics_are_named(odradek):
    with Broker(config=SETTINGS) as source, Broker() as target, Client(source.bootstrap_servers) as client:
        client.create_topics(["ours", "theirs"], partitions=1, configs={}).checked()
        deny(client, Operation.DESCRIBE, ResourceType.TOPIC, "theirs")
        clusters = ("--from", source.bootstrap_servers, "-b", target.bootstrap_servers)

        for verb in ("promote", "run"):
            assert "may have topics that this user cannot see" in odradek("mirror", verb, *clusters).err
        assert "no mirrored topic" in odradek("mirror", "promote", *clusters, "--topic", "ours").err
