"""What format 4 added to the stored data: a protected topic, a rule for the names of topics, a share group's pause
before retries, and an artifact of Apicurio's API in a group of its own.

The nodes need `contents_3.config`.
"""

import json

from confluent_kafka import admin as kafka

from tests.released import contents_3
from tests.released.contents import ANSWER_S, Found
from tests.released.contents_2 import command, registry

ARTIFACTS = "/apis/registry/v3/groups/shop/artifacts"
BASKET = {"type": "record", "name": "Basket", "fields": [{"name": "items", "type": "int"}]}
PAUSE = "share.retry.backoff.ms"


def fill(servers: str, replicas: int) -> None:
    """Store something of every kind."""
    contents_3.fill(servers, replicas)
    command(servers, "topic", "create", "protected", "-r", str(replicas), "-c", "deletion.protection=true")
    command(servers, "broker", "alter", "--defaults", "-c", "topic.policy.name.pattern=[a-z0-9_.-]+")
    admin = kafka.AdminClient({"bootstrap.servers": servers})
    pause = kafka.ConfigEntry(PAUSE, "500", incremental_operation=kafka.AlterConfigOpType.SET)
    workers = kafka.ConfigResource("GROUP", "workers", incremental_configs=[pause])
    admin.incremental_alter_configs([workers])[workers].result(ANSWER_S)
    version = {"content": {"content": json.dumps(BASKET), "contentType": "application/json"}}
    with registry(servers) as call:
        artifact = {"artifactId": "basket", "artifactType": "AVRO", "firstVersion": version}
        call(f"{ARTIFACTS}?ifExists=FIND_OR_CREATE_VERSION", artifact)


def end_protection(servers: str) -> None:
    """Allow the deletion of the protected topic."""
    command(servers, "topic", "alter", "protected", "-c", "deletion.protection=false")


def found(servers: str) -> Found:
    """Return all that can be read without a change of the data."""
    result = contents_3.found(servers)
    admin = kafka.AdminClient({"bootstrap.servers": servers})
    refused = admin.delete_topics(["protected"]) | admin.create_topics([kafka.NewTopic("UPPER", 1, 1)])
    result["refused"] = {topic: future.exception(ANSWER_S).args[0].name() for topic, future in refused.items()}
    workers = kafka.ConfigResource("GROUP", "workers")
    result[PAUSE] = admin.describe_configs([workers])[workers].result(ANSWER_S)[PAUSE].value
    with registry(servers) as call:
        version = f"{ARTIFACTS}/basket/versions/1"
        result["artifact"] = [call(version)["globalId"], call(f"{version}/content")]
    return result
