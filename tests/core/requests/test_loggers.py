"""The log level as a config resource."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.requests.configs import LOGGERS_APART
from odradek.core.requests.loggers import BROKER_LOGGER
from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource
from tests.support.exchanges import alter, altering, booted, create
from tests.support.lab import Client, Lab
from tests.support.lab_cluster import LabCluster


def levels(client: Client, node: int = 0) -> dict[str, str] | int:
    """The loggers, or the error code."""
    resource = DescribeConfigsResource(resource_type=BROKER_LOGGER, resource_name=str(node), configuration_keys=None)
    (result,) = client.request(DescribeConfigsRequest(resources=(resource,))).results
    return result.error_code or {config.name: config.value for config in result.configs}


def test_a_level_holds_until_the_next_start() -> None:
    lab, client = booted(config={"logger.level": "info"})
    assert levels(client) == {"root": "INFO"}
    assert alter(client, BROKER_LOGGER, "0", root="TRACE").error_code == 0
    assert (levels(client), lab.notes[-1].fields["to"]) == ({"root": "TRACE"}, "debug")
    assert levels(Lab(files=lab.stop()).boot().connect()) == {"root": "WARN"}


@pytest.mark.parametrize(
    ("node", "settings", "code"),
    [
        ("1", {"root": "INFO"}, ErrorCode.INVALID_REQUEST),
        ("", {"root": "INFO"}, ErrorCode.INVALID_REQUEST),
        ("0", {"root": None}, ErrorCode.INVALID_REQUEST),
        ("0", {"root": "LOUD"}, ErrorCode.INVALID_CONFIG),
        ("0", {"root": "INFO", "kafka": "INFO"}, ErrorCode.INVALID_CONFIG),
    ],
)
def test_an_invalid_change_is_refused(node: str, settings: dict[str, str | None], code: ErrorCode) -> None:
    _, client = booted()
    assert alter(client, BROKER_LOGGER, node, **settings).error_code == code
    assert levels(client) == {"root": "WARN"}


def test_a_change_that_is_only_validated_repeated_or_mixed_with_others_is_not_made() -> None:
    _, client = booted()
    create(client, "t")
    validated, repeated, mixed = (altering(BROKER_LOGGER, "0", root="INFO") for _ in range(3))
    validated.validate_only = True
    repeated.resources *= 2
    mixed.resources += altering(2, "t", retention_ms="5").resources

    assert [response.error_code for response in client.request(validated).responses] == [0]
    assert [response.error_code for response in client.request(repeated).responses] == [ErrorCode.INVALID_REQUEST]
    assert [response.error_message for response in client.request(mixed).responses] == [LOGGERS_APART, None]
    assert levels(client) == {"root": "WARN"}


@pytest.mark.parametrize("among_nodes", [False, True])
def test_a_node_changes_its_own_level_without_a_controller(among_nodes: bool) -> None:
    cluster = LabCluster(2)
    assert cluster.run(10_000, lambda: cluster.ready)
    cluster.kill(gone := cluster.controller)
    (node,) = cluster.labs
    client = cluster.client(node, among_nodes)

    assert client.request(altering(BROKER_LOGGER, str(node), root="DEBUG")).responses[0].error_code == 0
    assert (levels(client, node), levels(client, gone)) == ({"root": "DEBUG"}, ErrorCode.INVALID_REQUEST)
