"""Subscriptions to client metrics in the APIs for settings."""

import pytest

from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource, ListConfigResourcesRequest
from tests.support.exchanges import alter, altering, booted
from tests.support.lab import Lab
from tests.support.pushing import subscribe


def listed(client, version=0):
    request = ListConfigResourcesRequest(resource_types=(16,) if version else ())
    return [resource.resource_name for resource in client.request(request, version).config_resources]


def described(client, name):
    request = DescribeConfigsRequest(resources=(DescribeConfigsResource(resource_type=16, resource_name=name),))
    return {config.name: (config.value, config.config_source) for config in client.request(request).results[0].configs}


def test_a_subscription_is_listed_and_described_after_a_restart_until_its_last_setting_is_deleted():
    lab, client = booted()
    assert subscribe(client, "s", "a.") == 0
    appending = altering(16, "s", metrics="b.")
    appending.resources[0].configs[0].config_operation = 2
    assert client.request(appending).responses[0].error_code == 0

    client = Lab(lab.files).boot().connect()
    assert listed(client) == listed(client, 1) == ["s"]
    assert described(client, "s") == {"interval.ms": ("1000", 7), "match": ("", 5), "metrics": ("a.,b.", 7)}
    assert subscribe(client, "s", None, None) == 0
    assert (listed(client), described(client, "s")["interval.ms"]) == ([], ("300000", 5))


@pytest.mark.parametrize(
    ("name", "settings", "code"),
    [
        ("", {"metrics": "*"}, 42),
        *(("s", configs, 42) for configs in ({"other": "1"}, {"interval.ms": "99"}, {"metrics": "x" * 9000})),
        *(("s", {"match": pattern}, 40) for pattern in ("client_id", "user=a", "client_id=(", r"client_id=(a)\1")),
    ],
)
def test_an_invalid_subscription_is_refused(name, settings, code):
    _, client = booted()
    assert (alter(client, 16, name, **settings).error_code, listed(client)) == (code, [])
