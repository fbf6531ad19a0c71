"""A call to an outside service fails for good only when it is refused, and a slow response arrives."""

import json
import time
from types import SimpleNamespace

import pytest

from odradek.core.config.authentication import TOKEN_URL, ListenerSettings
from odradek.io.base import oauth, outages
from odradek.io.base.http import endpoint
from odradek.io.base.http.exchange import NoResponse, send_request
from odradek.io.web.console.connect_client import ConnectClient
from odradek.io.web.console.errors import Rejected
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.errors import RegistryError
from tests.support.loopback_server import LoopbackServer, QuietHandler

DROP, CUT = "closes the connection at once", "closes it inside the response"
HANG = "closes it when more than any timeout has passed on the clock of the retries"


class Service(QuietHandler):
    """It responds with each of the server's `failures` once, and then with its `document`."""

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append(self.path)
        status = self.server.failures.pop(0) if self.server.failures else 200
        body = json.dumps(self.server.document).encode()
        if status == HANG:
            self.server.clock.now += 100
        elif status != DROP:
            self.send_response_only(200 if status == CUT else status)
            self.send_header("Content-Length", str(len(body) + (status == CUT)))
            self.end_headers()
            for position in range(0, len(body), 1000):
                time.sleep(0.05 if position else 0)
                self.wfile.write(body[position : position + 1000])

    do_POST = do_DELETE = do_GET


@pytest.fixture
def service(clock):
    with LoopbackServer(Service) as server:
        server.requests, server.failures = [], []
        server.document = {}
        server.clock = clock
        yield server


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    """The time of the retries, which passes only in their pauses and while a request hangs."""
    clock = SimpleNamespace(now=1000.0)
    for module in (outages, oauth, endpoint):
        monkeypatch.setattr(module, "monotonic", lambda: clock.now)
    monkeypatch.setattr(outages, "sleep", lambda seconds: setattr(clock, "now", clock.now + seconds))
    return clock


def token_call(service, url=None):
    service.document = {"access_token": "a.b.c", "expires_in": 100}
    login = "OAuthBearerLoginModule required clientId=shop clientSecret=secret;"
    return oauth.TokenSource(ListenerSettings({TOKEN_URL: url or service.url, "sasl.jaas.config": login})).token


def registry_call(service):
    service.document = ["orders-value"]
    return RegistryClient(service.url).subjects


def connect_call(service):
    service.document = {"warehouse": {"status": {"type": "sink"}}}
    return ConnectClient(service.url)._read_connectors


each_service = pytest.mark.parametrize("make_call", [token_call, registry_call, connect_call])


@each_service
def test_a_passing_failure_is_retried(service, make_call):
    service.failures = [DROP, 503, 522, 429, CUT]

    assert make_call(service)()
    assert len(service.requests) == 6


@each_service
def test_a_request_that_has_hung_leaves_the_whole_time_for_retries(service, make_call):
    service.failures = [HANG, DROP, 503]

    assert make_call(service)()


@each_service
def test_a_service_that_keeps_hanging_gets_one_retry_for_all_calls(service, make_call):
    call = make_call(service)
    service.failures = [HANG] * 100

    for _ in range(3):
        with pytest.raises((oauth.ProviderUnavailable, RegistryError, Rejected)):
            call()

    assert len(service.requests) == 4


@each_service
def test_a_refusal_is_not_retried(service, make_call):
    service.failures = [401]

    with pytest.raises((oauth.ClientRejected, RegistryError, Rejected), match="401"):
        make_call(service)()


@each_service
def test_only_the_first_call_of_each_long_outage_waits(service, make_call, clock):
    call = make_call(service)
    waits = []
    for idle_s in (0, 1, 1, 3600):
        service.failures = [503] * 100
        began = clock.now = clock.now + idle_s
        with pytest.raises((oauth.ProviderUnavailable, RegistryError, Rejected), match="503"):
            call()
        waits.append(clock.now - began)

    assert [wait_s > 0 for wait_s in waits] == [True, False, False, True]
    assert max(waits) <= outages.RETRY_S


@pytest.mark.parametrize("failure", [DROP, HANG, 504])
def test_a_delete_that_may_have_happened_is_not_repeated(service, failure):
    service.failures = [failure]

    with pytest.raises(RegistryError):
        RegistryClient(service.url).delete("orders-value")
    assert len(service.requests) == 1


def test_a_token_outlives_an_outage_of_its_provider_until_it_expires(service, clock):
    token = token_call(service)
    token()
    service.failures = [503] * 100
    clock.now += 60
    assert (token(), token(), len(service.requests)) == ("a.b.c", "a.b.c", 2)

    clock.now += 40
    with pytest.raises(oauth.ProviderUnavailable):
        token()


def test_an_id_token_serves_if_there_is_no_access_token(service):
    token = token_call(service)
    service.document = {"id_token": "i.d.t"}

    assert token() == "i.d.t"


def test_a_response_that_keeps_arriving_may_take_longer_than_the_timeout(service):
    service.document = "x" * 160_000  # It takes 8 s.

    assert len(send_request("GET", service.url, b"", {}, None, 4.0).body) == 160_002
    with pytest.raises(NoResponse, match="more than 500 bytes"):
        send_request("GET", service.url, b"", {}, None, 60, bytes_max=500)
