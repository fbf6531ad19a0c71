"""These tests check that the previous release reads what this one writes while the cluster has its feature level.

They make no assumption about which request writes what, and send the controller every request that they can.
"""

import subprocess
from pathlib import Path
from typing import Any

from odradek.core.config.broker import BROKER
from odradek.core.config.kafka import UNIMPLEMENTED
from odradek.core.config.topic import ACCEPTED
from odradek.core.controller.state import level
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE
from odradek.core.controller.state.records import ConfigRecord, MetadataRecord, encode
from odradek.core.controller.topics.settings import SET
from odradek.core.limits import Limits
from odradek.core.types import NodeId
from odradek.core.wire.brokers import BrokerRegistrationRequestFeature
from odradek.core.wire.configs import (
    IncrementalAlterConfigsRequestAlterableConfig,
    IncrementalAlterConfigsRequestAlterConfigsResource,
)
from tests.core.controller.controller_bench import Cluster
from tests.support.releases import PREVIOUS_CODE, running

HERE = Path(__file__).parent
TIMEOUT_S = 60
VALUES = ("", "0", "1", "true", "false", "x", "0:0", "0:0,", "-5", "delete,delete", "0.5d", "0" * 20 + "1")
"""Tried for every setting, beside its default: some are refused, the rest is written down."""

OWN = BrokerRegistrationRequestFeature(
    name=level.FEATURE, min_supported_version=level.OLDEST, max_supported_version=level.NEWEST
)


def asked_for_everything(reached: int) -> list[MetadataRecord]:
    """The records of a cluster at a level, of which every setting was changed in every way that is accepted."""
    cluster = Cluster(0, limits=Limits(level_max=reached))
    cluster.commit(cluster.controller.bootstrap(cluster.registration(0, features=(OWN,))))
    features = tuple(
        BrokerRegistrationRequestFeature(name=name, min_supported_version=0, max_supported_version=feature)
        for name, feature in cluster.image.features.items()
        if name != level.FEATURE
    )
    for node in range(3):
        cluster.join(node, features=(OWN, *features))
    cluster.create("t")
    cluster.commit(cluster.controller.allocate_producer_ids(NodeId(0), cluster.image.brokers[NodeId(0)].epoch))
    cluster.fence(2)
    changeable = {name: row for name, row in UNIMPLEMENTED.items() if row.dynamic}
    settings = {TOPIC_RESOURCE: ACCEPTED, BROKER_RESOURCE: BROKER | changeable}
    for kind, name in ((TOPIC_RESOURCE, "t"), (BROKER_RESOURCE, ""), (BROKER_RESOURCE, "0")):
        for key, setting in [*settings[kind].items(), ("plugin.setting", None)]:
            for value in dict.fromkeys([*VALUES, *([setting.default or ""] if setting else [])]):
                change(cluster, kind, name, key, value)
    return cluster.log


def change(cluster: Cluster, kind: int, name: str, key: str, value: str) -> None:
    one = IncrementalAlterConfigsRequestAlterableConfig(name=key, config_operation=SET, value=value)
    resource = IncrementalAlterConfigsRequestAlterConfigsResource(
        resource_type=kind, resource_name=name, configs=(one,)
    )
    cluster.commit(cluster.controller.incremental_alter_configs([resource]))


def unreadable(home: Path, written: list[MetadataRecord]) -> list[Any]:
    """The records at which a node of the previous release ends, each with the reason."""
    *command, _ = running(str(PREVIOUS_CODE), home)
    lines = "".join(encode(record).hex() + "\n" for record in written)
    done = subprocess.run(
        [*command, str(HERE / "reader.py")],
        input=lines,
        stdout=subprocess.PIPE,
        text=True,
        check=True,
        timeout=TIMEOUT_S,
    )
    ends = [line.partition(" ") for line in done.stdout.splitlines()]
    return [(written[int(number)], why) for number, _, why in ends]


def test_the_previous_release_reads_all_that_is_written_at_its_level(tmp_path: Path) -> None:
    written = asked_for_everything(reached=level.OLDEST)

    assert len(written) > 100
    assert unreadable(tmp_path, written) == []


def test_the_previous_release_would_end_at_a_topic_setting_that_it_does_not_know(tmp_path: Path) -> None:
    unknown = ConfigRecord(resource_type=TOPIC_RESOURCE, resource_name="t", name="not.in.any.release", value="1")

    assert [record for record, _ in unreadable(tmp_path, [*asked_for_everything(level.OLDEST), unknown])] == [unknown]
