"""Requests about the cluster as a whole.  None of them changes it."""

import contextlib

from tests.jvm.twin.comparison import METADATA_LOG
from tests.jvm.twin.messages import OK
from tests.jvm.twin.story import story
from tests.jvm.twin.twin import Diverged


@story(seeds=2)
def cluster(t):
    t.request(
        "ApiVersions", version=t.version("ApiVersions", 4), client_software_name="twin", client_software_version="1"
    )
    t.request("ApiVersions", client_software_name=t.pick("twin", "a b", ""), client_software_version="1")
    for kind in (1, 2, 3):
        flags = {"include_cluster_authorized_operations": t.chance(0.5), "include_fenced_brokers": t.chance(0.5)}
        t.request(
            "DescribeCluster", f"type {kind}", t.version("DescribeCluster", int(kind > 1)), endpoint_type=kind, **flags
        )
    for label, topic, index in (("", METADATA_LOG, 0), ("absent_topic", "x", 0), ("absent_partition", METADATA_LOG, 1)):
        asked = [{"topic_name": topic, "partitions": [{"partition_index": index}]}]
        t.request("DescribeQuorum", label, t.version("DescribeQuorum", 2 * (not label)), topics=asked)
    for kind in (0, 1, 9):
        key = t.pick(t.name("g"), "")
        t.request("FindCoordinator", f"type {kind}", key=key, key_type=kind, coordinator_keys=[key] * t.pick(0, 1, 2))


@story(seeds=2)
def refused_changes(t):
    absent = [{"feature": "absent", "max_version_level": 1}]
    t.request("UpdateFeatures", "absent", t.version("UpdateFeatures", 1), feature_updates=absent, validate_only=True)
    t.request("UnregisterBroker", "absent", broker_id=77)
    t.request("UnregisterController", "absent", controller_id=77)
    voter = {"cluster_id": None, "voter_id": 1, "voter_directory_id": bytes(range(16)), "timeout_ms": 1000}
    t.request(
        "AddRaftVoter",
        "static",
        listeners=[{"name": "CONTROLLER", "host": "127.0.0.1", "port": t.sides[0].address.port}],
        **voter,
    )
    t.request("RemoveRaftVoter", "static", **voter)
    for verb in ("Create", "Renew", "Expire", "Describe"):
        t.request(f"{verb}DelegationToken", "disabled")
    for api in ("SaslHandshake", "SaslAuthenticate"):
        with contextlib.suppress(Diverged):
            t.request(api, "plaintext", mechanism="PLAIN")


@story()
def telemetry(t):
    t.request("PushTelemetry", "no_instance")
    settings = [{"name": "metrics", "value": "org.apache.kafka."}, {"name": "interval.ms", "value": "60000"}]
    subscription = {"resource_type": 16, "resource_name": t.name("m"), "configuration_keys": None}
    t.request("IncrementalAlterConfigs", "client_metrics", resources=[subscription | {"configs": settings}])
    t.request("DescribeConfigs", "client_metrics", resources=[subscription])
    client = t.request("GetTelemetrySubscriptions")
    if client["error_code"] == OK:
        t.request("GetTelemetrySubscriptions", "early", **client)
        t.request("PushTelemetry", "other_subscription", **client | {"subscription_id": 7})
        t.request("PushTelemetry", "early", **client)
        t.request("PushTelemetry", "terminating", terminating=True, **client)
        t.request("PushTelemetry", "terminated", **client)
    t.request("AlterConfigs", "client_metrics", resources=[subscription])
