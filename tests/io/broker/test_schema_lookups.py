"""The settings of the connection to the schema registry, and lookups at several instances."""

import json
import threading
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest
import trio

from odradek.core.config.schemas import BEARER_TOKEN, REGISTRY_URL, TOPIC_NAME, USER_INFO
from odradek.core.config.setting import ConfigError
from odradek.core.features.schema_validation.registry import SchemaQuery, SubjectRule
from odradek.io.broker.schema_lookups import SchemaLookups

QUERY = SchemaQuery(SubjectRule("t", "value", TOPIC_NAME, ""), 7)


@pytest.fixture
def instance():
    """Starts a registry with a fixed response, and returns its address. `requests` has what all of them received."""

    def start(status, document):
        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                start.requests.append((self.path, self.headers["Authorization"]))
                self.send_response_only(status)
                self.end_headers()
                self.wfile.write(json.dumps(document).encode())

        server = stack.enter_context(HTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        stack.callback(server.shutdown)
        return f"127.0.0.1:{server.server_port}"

    start.requests = []
    with ExitStack() as stack:
        yield start


def lookups_with(properties):
    return SchemaLookups(SimpleNamespace(acts={}), properties)


def test_an_instance_that_lags_does_not_cause_a_rejection(instance):
    urls = f"http://{instance(200, ['other'])}, {instance(200, ['t-value'])}"

    assert trio.run(lookups_with({REGISTRY_URL: urls})._result, QUERY) == (QUERY, "", "")


def test_the_url_can_have_a_path_and_a_context(instance):
    url = f"http://{instance(200, [':.eu:t-value'])}/api/contexts/.eu/"

    assert trio.run(lookups_with({REGISTRY_URL: url, BEARER_TOKEN: "abc"})._result, QUERY) == (QUERY, "", "")
    assert instance.requests == [("/api/schemas/ids/7/subjects?subject=:.eu:", "Bearer abc")]


def test_a_rejected_login_is_a_failure_whose_text_has_no_password(instance):
    address = instance(401, {})

    result = trio.run(lookups_with({REGISTRY_URL: f"http://app:p%40ss@{address}"})._result, QUERY)

    assert result.failure == f"{address}: it rejects the broker's login with HTTP status 401"
    assert instance.requests[0][1] == "Basic YXBwOnBAc3M="


@pytest.mark.parametrize(
    ("name", "text"),
    [
        (REGISTRY_URL, "ftp://127.0.0.1:8081"),
        (REGISTRY_URL, "http://app:secret@127.0.0.1:port"),
        (REGISTRY_URL, "http://127.0.0.1:8081/?secret"),
        (USER_INFO, "secret"),
        (BEARER_TOKEN, "secret\r\nHost: other"),
        ("confluent.ssl.truststore.location", "missing.pem"),
    ],
)
def test_a_bad_setting_is_named_without_its_secret(name, text):
    with pytest.raises(ConfigError) as raised:
        lookups_with({REGISTRY_URL: "https://127.0.0.1:8081", name: text})

    assert raised.value.name == name
    assert "secret" not in raised.value.message
