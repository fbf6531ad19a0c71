"""What every HTTP caller does with refusals, pauses, redirects and proxies. `first/test_http_trust.py` has their TLS,
and `test_outside_services.py` their retries."""

import ssl
from base64 import b64encode
from contextlib import ExitStack
from random import Random
from types import SimpleNamespace
from urllib.parse import quote

import pytest

from odradek.io.base import notices, oauth, outages
from odradek.io.base.http import endpoint, proxies
from odradek.io.base.http.replies import Reply
from odradek.io.base.http.urls import basic_login, login_of, split_url, split_urls, without_login
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.errors import RegistryError
from tests.support.http_callers import CALLERS, FORWARDING, PASSWORD, each_caller, without_proxies  # noqa: F401 - a fixture
from tests.support.http_servers import DROP, Scripted
from tests.support.pki import Authority

REGISTRY = CALLERS["a command's registry"]
FAR = "127.0.0.2"
"""An address on this machine that the fixture `proxy` passes off as that of another."""


@pytest.fixture
def serve():
    with ExitStack() as stack:
        yield lambda host="127.0.0.1", tls=None: stack.enter_context(Scripted(host, tls))


@pytest.fixture
def server(serve):
    return serve()


@pytest.fixture
def proxy(serve, monkeypatch):
    proxy = serve()
    monkeypatch.setattr(proxies, "is_loopback", lambda url: url.hostname != FAR)
    for name in ("http_proxy", "HTTPS_PROXY"):
        monkeypatch.setenv(name, f"http://a:b@{proxy.address}")
    return proxy


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    """The time of the retries, which passes only in their pauses."""
    clock = SimpleNamespace(now=0.0)
    for module in (outages, oauth, endpoint):
        monkeypatch.setattr(module, "monotonic", lambda: clock.now)
    monkeypatch.setattr(outages, "sleep", lambda seconds: setattr(clock, "now", clock.now + seconds))
    return clock


@pytest.fixture
def reported():
    texts = []
    with notices.listening(texts.append):
        yield texts


# The server's own words


@each_caller()
@pytest.mark.parametrize(
    ("body", "headers", "words"),
    [
        (b'{"error": "invalid_scope", "error_description": "no such scope"}', {}, "invalid_scope: no such scope"),
        (b'{"error": {"code": 403, "message": "the plan has ended"}}', {}, "the plan has ended"),
        (b"<html><head><style>p {}</style></head><h1>Use the &quot;VPN&quot;</h1></html>", {}, ': Use the "VPN"'),
        (b"closed\r\nfor \x1b[2Jrepairs" + b"!" * 9000, {}, "closed for \\x1b[2Jrepairs"),
        (b"", {"WWW-Authenticate": 'Bearer realm="a", error="invalid_token"'}, "invalid_token"),
    ],
    ids=["OAuth", "nested", "page", "text", "challenge"],
)
def test_a_refusal_has_the_status_and_the_servers_words_on_one_line(caller, server, body, headers, words):
    server.script = [(403, body, headers)]

    failure = caller.failure(server)

    assert "403" in failure
    assert words in failure
    assert failure.isprintable()
    assert len(failure) < 600


@each_caller(lambda caller: caller is not CALLERS["a node's signing keys"] and caller.has_tls)
def test_a_server_that_echoes_the_login_does_not_reveal_it(caller, server):
    encoded = b64encode(f"shop:{PASSWORD}".encode()).decode()
    server.script = [(401, f"wrong login {encoded} with {PASSWORD}".encode(), {})]

    failure = caller.failure(server)

    assert server.seen[0].headers["Authorization"] == f"Basic {encoded}"
    assert "wrong login" in failure
    assert encoded not in failure
    assert PASSWORD not in failure


def test_the_reason_for_the_right_encoding_of_a_secret_is_not_hidden_by_the_wrong_one(server):
    server.script = [(400, b'{"error": "invalid_scope"}', {}), (401, b'{"error": "invalid_client"}', {})]
    login = 'OAuthBearerLoginModule required clientId=shop clientSecret="a+b";'
    settings = oauth.ListenerSettings({oauth.TOKEN_URL: server.url, "sasl.jaas.config": login})

    with pytest.raises(oauth.ClientRejected, match=r"invalid_scope.*invalid_client"):
        oauth.TokenSource(settings).token()


def test_any_response_gives_one_bounded_line():
    random = Random(1)
    pieces = [
        "<",
        ">",
        "<script",
        "{",
        "}",
        '"error":',
        '"',
        "[",
        "\n",
        "\0",
        "é",
        "&#",
        "9" * 30,
        "//[",
        "Thu, 1 Jan ",
        ":",
    ]
    for _ in range(2000):
        body, *values = ("".join(random.choices(pieces, k=random.randrange(12))) for _ in range(5))
        headers = dict(zip(("location", "retry-after", "date", "www-authenticate"), values, strict=True))
        remarks = Reply(random.choice((302, 400, 503)), body.encode(), headers, "http://127.0.0.1/").remarks()
        assert remarks.isprintable()
        assert len(remarks) < 2000


# Retry-After


@each_caller(lambda caller: caller.retries)
@pytest.mark.parametrize("status", [429, 503])
@pytest.mark.parametrize(
    "headers",
    [{"Retry-After": 4}, {"Date": "Thu, 01 Jan 1998 00:00:00 GMT", "Retry-After": "Thu, 01 Jan 1998 00:00:04 GMT"}],
)
def test_a_requested_pause_is_announced_and_kept(caller, server, clock, reported, status, headers):
    server.script = [(status, b"", headers)]

    assert caller.failure(server) == ""
    assert (len(server.seen), clock.now) == (2, 4)
    assert reported == [f"{server.url} is busy, and has asked for a pause: waiting 4 s."]


@pytest.mark.parametrize("name", ["a command's registry", "a token"])
def test_requested_pauses_may_take_the_whole_timeout_but_no_more(name, server, clock):
    server.script = [(429, b"", {"Retry-After": 14})] * 10

    assert "asks to wait 14 s" in CALLERS[name].failure(server)
    assert (len(server.seen), clock.now) == (3, 28)


@each_caller(lambda caller: caller.has_tls)
def test_a_pause_that_is_too_long_fails_at_once_and_spares_the_server_for_a_minute(caller, server, clock):
    server.script = [(429, b"over the limit", {"Retry-After": 7200})]
    call = caller.at(server)

    assert ["over the limit; it asks to wait 2 h" in call() for _ in range(3)] == [True] * 3
    assert (len(server.seen), clock.now) == (1, 0)
    clock.now += endpoint.BUSY_S_MAX
    assert call() == ""


def test_a_deletion_that_a_rate_limit_has_refused_is_repeated(server):
    server.script = [(429, b"", {"Retry-After": 1}), (200, b"[1]", {})]

    assert RegistryClient(server.url).delete("orders") == [1]


def test_a_deletion_skips_a_server_that_has_asked_an_earlier_call_for_a_pause(serve, clock):
    first, second = serve(), serve()
    first.usual, second.usual = (503, b"", {"Retry-After": 999}), (503, b"", {})
    client = RegistryClient(f"{first.url},{second.url}")
    with pytest.raises(RegistryError):
        client.subjects()
    second.usual = (200, b"[1]", {})

    assert client.delete("orders") == [1]
    assert [seen.method for seen in first.seen] == ["GET"]


# Redirects


@each_caller()
def test_a_redirect_to_another_origin_is_named_and_not_followed(caller, serve):
    server, other = serve(), serve()
    server.script = [(307, b"", {"Location": f"{other.url}/new-place?ticket=private"})]

    failure = caller.failure(server)

    assert f"it redirects to {other.url}/new-place" in failure
    assert "private" not in failure
    assert other.seen == []


@each_caller()
def test_a_redirect_within_the_origin_is_followed_with_the_login_or_named(caller, server):
    server.script = [(308, b"", {"Location": "/new-place?a=1"})]

    failure = caller.failure(server)

    if caller.follows_redirects:
        assert (failure, server.seen[1].target) == ("", "/new-place?a=1")
        assert server.seen[1].headers == server.seen[0].headers
    else:
        assert (f"{server.url}/new-place" in failure, len(server.seen)) == (True, 1)


def test_a_loop_of_redirects_ends(server):
    server.script = [(302, b"", {"Location": "/again"})] * 100

    assert "redirects to" in REGISTRY.failure(server)
    assert len(server.seen) == 1 + endpoint.REDIRECTS_MAX


def test_a_change_follows_only_a_redirect_that_keeps_its_method(server):
    server.script = [(307, b"", {"Location": "/a"}), (302, b"", {"Location": "/b"})]

    with pytest.raises(RegistryError, match=r"redirects to .*/b"):
        RegistryClient(server.url).set_level(None, "FULL")
    assert [(seen.method, seen.target) for seen in server.seen] == [("PUT", "/config"), ("PUT", "/a")]


# Proxies


@each_caller(callers=CALLERS | FORWARDING)
def test_only_the_callers_that_should_use_the_proxy_do(caller, serve, proxy):
    server = serve(FAR)
    proxy.usual = (200, caller.result, {})

    assert caller.failure(server) == ""

    if not caller.uses_proxy:
        assert proxy.seen == []
    else:
        (seen,) = proxy.seen
        assert (seen.target.startswith(server.url), seen.headers["Proxy-Authorization"]) == (True, "Basic YTpi")
        assert server.seen == []


@each_caller(lambda caller: caller.uses_proxy)
def test_https_is_tunnelled_and_neither_side_sees_the_others_login(caller, serve, proxy, tmp_path):
    ca, context = Authority(tmp_path), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(ca.issue("server", host=FAR))
    server = serve(FAR, context)
    proxy.tunnel_to = server.server_address

    assert caller.failure(server, ca=ca.file) == ""
    assert [(seen.method, "Authorization" in seen.headers) for seen in proxy.seen] == [("CONNECT", False)]
    assert "Proxy-Authorization" not in server.seen[0].headers


@pytest.mark.parametrize(
    ("host", "no_proxy", "is_direct"),
    [
        *[(host, "", True) for host in ("localhost", "LOCALHOST", "127.0.0.1", "127.0.0.2", "[::1]")],
        ("192.0.2.1", "", False),
        ("192.0.2.1", "*", True),
        ("192.0.2.1", "other.test, 192.0.0.0/8", True),
        ("192.0.2.1", "192.1.0.0/16", False),
        ("registry.corp.test", ".corp.test", True),
        ("registry.corp.test", "other.test, *.Corp.test", True),
        ("registry.corp.test", "*.corp.test:8081", True),
        ("registry.corp.test", "*.corp.test:8082", False),
        ("registry.notcorp.test", "*.corp.test", False),
        ("192.0.2.1", "other.test,*", True),
    ],
)
def test_this_machine_and_the_hosts_of_no_proxy_have_no_proxy(monkeypatch, host, no_proxy, is_direct):
    monkeypatch.setenv("http_proxy", "127.0.0.1:1")
    monkeypatch.setenv("no_proxy", no_proxy)

    assert (proxies.proxy_for(split_url(f"{host}:8081", "a registry")) is None) == is_direct


PROXY_FAILURES = {
    "closes": DROP,
    "wants a login": (407, b"", {}),
    "forbids": (403, b'{"message": "blocked"}', {}),
    "cannot connect": (503, b"", {}),
    "shows a page": (200, b"<html>Blocked</html>", {}),
    "redirects to a portal": (302, b"", {"Location": "http://127.0.0.3/portal"}),
}


@pytest.mark.parametrize("failure", PROXY_FAILURES)
def test_a_proxy_that_fails_is_bypassed_only_by_no_proxy_which_the_error_names(serve, proxy, monkeypatch, failure):
    server, proxy.usual = serve(FAR), PROXY_FAILURES[failure]

    assert f"through the proxy {proxy.address}: to bypass it, add the host to no_proxy" in REGISTRY.failure(server)
    assert server.seen == []

    monkeypatch.setenv("no_proxy", FAR)
    assert REGISTRY.failure(server) == ""


@each_caller(lambda caller: caller.uses_proxy)
@pytest.mark.parametrize("start", ["https://", "socks5://", "http://["])
def test_a_proxy_that_cannot_be_used_gets_nothing_and_is_not_bypassed(caller, serve, proxy, monkeypatch, start):
    monkeypatch.setenv("http_proxy", f"{start}user:{PASSWORD}@{proxy.address}")
    server = serve(FAR)

    failure = caller.failure(server)

    assert "http_proxy must be http://HOST:PORT" in failure
    assert "no_proxy" in failure
    assert PASSWORD not in failure
    assert (proxy.seen, server.seen) == ([], [])


def test_a_refusal_of_the_registry_itself_is_not_blamed_on_the_proxy(serve, proxy):
    server, proxy.usual = serve(FAR), (401, b'{"error_code": 401, "message": "Unauthorized"}', {})

    assert (REGISTRY.failure(server), server.seen) == ("Unauthorized", [])


def test_an_identity_provider_is_never_reached_past_its_proxy(serve, proxy):
    server, proxy.usual = serve(FAR), (407, b"", {})

    failure = CALLERS["a token"].failure(server, f"https://{server.address}")

    assert f"HTTP status 407 (through the proxy {proxy.address}:" in failure
    assert server.seen == []


# Several URLs


@each_caller(lambda caller: caller.follows_redirects)
@pytest.mark.parametrize("failure", [DROP, (503, b"", {}), (429, b"", {"Retry-After": 999})])
def test_the_next_server_of_a_list_takes_over_without_a_pause_and_stays(caller, serve, clock, failure):
    first, second = serve(), serve()
    first.usual = failure
    call = caller.at(second, f"{first.url}, {second.url}")

    assert (call(), call()) == ("", "")
    assert (len(first.seen), len(second.seen), clock.now) == (1, 2, 0)


def test_a_deletion_that_may_have_happened_goes_to_no_other_server(serve):
    first, second = serve(), serve()
    first.usual = DROP

    with pytest.raises(RegistryError):
        RegistryClient(f"{first.url},{second.url}").delete("orders")
    assert (len(first.seen), second.seen) == (1, [])


@pytest.mark.parametrize(
    ("text", "urls"),
    [
        ("a:1, b:2,", ["http://a:1", "http://b:2"]),
        ("https://u:p,q@a/x/,HTTP://[::1]:2", ["https://a/x", "http://[::1]:2"]),
        ("http://a/x,y", ["http://a/x,y"]),
    ],
)
def test_a_list_is_split_only_between_urls(text, urls):
    assert list(map(without_login, split_urls(text, "a registry"))) == urls


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        *[(f"https://key:{secret}@a", "%2F for /") for secret in ("priv/ate", "priv?ate", "12#priv")],
        ("a,b", "begin each URL"),
        ("ftp://u:priv@a", "use http://"),
    ],
)
def test_a_bad_url_gets_its_cause_and_is_not_repeated(text, advice):
    with pytest.raises(ValueError, match=advice) as raised:
        split_urls(text, "a registry")
    assert "priv" not in str(raised.value)


def test_any_escaped_password_arrives_whole():
    random = Random(2)
    for _ in range(500):
        password = "".join(random.choices(",/@:?#[]% é1h", k=random.randrange(12)))
        first, second = split_urls(f"https://u:{quote(password, safe='')}@a:1,b:2", "a registry")
        assert (login_of(first), login_of(second)) == (basic_login(f"u:{password}"), "")


# The variables of commands


@pytest.mark.parametrize(
    ("name", "value", "header"),
    [("BEARER_AUTH_TOKEN", "abc", "Bearer abc"), ("BASIC_AUTH_USER_INFO", "key:a/b", basic_login("key:a/b"))],
)
def test_a_variable_gives_the_registry_a_login(odradek, server, monkeypatch, name, value, header):
    monkeypatch.setenv(f"ODRADEK_REGISTRY_{name}", value)
    monkeypatch.setenv("ODRADEK_REGISTRY_PORT", "tcp://127.0.0.1:1")  # Kubernetes sets it for a service of this name.

    odradek.ok("schema", "list", "--registry", server.url)

    assert server.seen[0].headers["Authorization"] == header


@pytest.mark.parametrize("name", ["BEARER_TOKEN", "BEARER_AUTH_TOKEN", "BASIC_AUTH_USER_INFO", "SSL_KEYSTORE_LOCATION"])
def test_a_bad_variable_is_named(odradek, server, monkeypatch, name):
    monkeypatch.setenv(f"ODRADEK_REGISTRY_{name}", "not this")

    failed = odradek("schema", "list", "--registry", f"https://{server.address}")

    assert (failed.code, failed.err.startswith(f"odradek: ODRADEK_REGISTRY_{name}")) == (1, True)


def test_a_command_says_on_standard_error_what_it_waits_for(odradek, server):
    server.script = [(429, b"", {"Retry-After": 15})]

    done = odradek.ok("schema", "list", "--timeout", "60", "--registry", server.url)

    assert done.err == f"odradek: {server.url} is busy, and has asked for a pause: waiting 15 s.\n"
