"""A small application behind the shared web server, reached over real sockets."""

import http.client
import socket
from base64 import b64encode
from contextlib import closing, contextmanager
from random import Random

import bcrypt
import pytest
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route

from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.services.web_options import add_server_options, site
from odradek.io.cli.shared.terminal import Parser, add_cluster_options
from odradek.io.client.security import ClientSecurity
from odradek.io.web import extras, guard, server
from odradek.io.web.users import credentials, read_users
from tests.support.pki import Authority
from tests.support.waiting import BOUND_S


async def echo(request):
    return PlainTextResponse(f"{request.user} {len(await request.body())}")


@contextmanager
def running(*options):
    parser = Parser("test", "", "")
    add_cluster_options(parser)
    add_server_options(parser, "127.0.0.1:0")
    app = Starlette(routes=[Route("/", echo, methods=["GET", "POST"])])
    with server.WebServer(app, site(parser.parse_args(options)), body_bytes_max=100) as web:
        yield int(web.url.rpartition(":")[2])


@pytest.fixture(scope="module")
def port():
    with running("--allow-host", "Proxy.example") as port:
        yield port


def ask(port, body=None, **headers):
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        connection.request("GET" if body is None else "POST", "/", body, named)
        response = connection.getresponse()
        return response.status, response.read().decode()


def test_a_loopback_server_answers_only_under_its_own_names(port):
    own = ("localhost:1", "[::1]:8", "127.0.0.1", "proxy.example")
    assert [ask(port, host=host)[0] for host in own] == [200] * 4
    assert [ask(port, host=host)[0] for host in ("other.example", "localhost.example", "[")] == [403] * 3


def test_a_page_of_another_site_cannot_post(port):
    assert ask(port, b"x", origin=f"http://127.0.0.1:{port}") == (200, "None 1")
    assert ask(port, b"x", origin="https://proxy.example")[0] == 200
    assert ask(port, b"x", origin="http://127.0.0.1:1")[0] == 403
    assert ask(port, b"x", origin="null")[0] == 403
    assert ask(port, b"x", sec_fetch_site="same-site")[0] == 403
    assert ask(port, sec_fetch_site="cross-site")[0] == 200


def test_a_body_above_the_limit_is_rejected_whether_announced_or_not(port):
    assert ask(port, bytes(100)) == (200, "None 100")
    assert ask(port, bytes(101))[0] == 413
    assert ask(port, iter([bytes(60), bytes(60)]))[0] == 413


@pytest.mark.parametrize(
    ("sent", "answer"), [(b"", b""), (b"POST / HTTP/1.0\r\nContent-Length: 5\r\n\r\n", b"HTTP/1.1 408")]
)
def test_an_unfinished_request_does_not_hold_its_connection(port, monkeypatch, sent, answer):
    monkeypatch.setattr(*((guard, "BODY_WAIT_S") if sent else (server, "HEAD_WAIT_S")), 0.05)
    with socket.create_connection(("127.0.0.1", port), timeout=BOUND_S) as sock:
        sock.sendall(sent)
        assert sock.recv(12) == answer


def test_a_connection_beyond_the_bound_is_closed(port, monkeypatch):
    monkeypatch.setattr(server, "CONNECTIONS_MAX", 0)
    with pytest.raises(ConnectionError):
        ask(port)


def test_only_users_of_the_file_are_admitted(tmp_path):
    hashed = bcrypt.hashpw(b"two", bcrypt.gensalt(4)).decode().replace("$2b$", "$2y$")
    (tmp_path / "users").write_text(f"# users\r\napp: ö:ne\r\nci:{hashed}\r\n", "utf-8-sig")
    with running("--users", str(tmp_path / "users")) as port:

        def login(pair):
            return ask(port, authorization=f"Basic {b64encode(pair.encode()).decode()}")

        assert [login(pair)[1] for pair in ("app:ö:ne", "ci:two", "ci:two")] == ["app 0", "ci 0", "ci 0"]
        assert {login(pair)[0] for pair in ("app:two", "ci:", "x:two", f"ci:{hashed}", "ci:" + "x" * 99)} == {401}
        assert ask(port)[0] == 401


@pytest.mark.parametrize(
    ("text", "why"), [("", "no users"), ("a", "line 1"), ("a:$apr1$x", "bcrypt"), ("a:b\na:c", "twice")]
)
def test_a_bad_file_of_users_is_explained(tmp_path, text, why):
    (tmp_path / "users").write_text(text)
    with pytest.raises(Failed, match=why):
        read_users(str(tmp_path / "users"))


def test_any_password_survives_the_header_and_noise_is_no_credentials():
    chance = Random(1)
    for _ in range(300):
        noise = chance.randbytes(chance.randrange(20))
        assert credentials(f"basic {b64encode(b'a:' + noise).decode()}") == ("a", noise)
        assert credentials(f"Basic !{noise.decode('latin-1')}") is None


def test_bad_options_are_explained(port):
    for options, why in [
        (("--listen", "8081"), "HOST:PORT"),
        (("--listen", f"127.0.0.1:{port}"), "in use"),
        (("--https-key", __file__), "needs --https-cert"),
        (("--https-cert", __file__), "PEM"),
    ]:
        with pytest.raises((Usage, Failed), match=why), running(*options):
            pass


def test_a_missing_extra_is_one_sentence(monkeypatch):
    extras.require("console", "odradek console")
    monkeypatch.setattr(extras, "find_spec", lambda name: name != "uvicorn")
    with pytest.raises(Failed, match=r"pip install .*'uvicorn"):
        extras.require("registry", "odradek registry")


def test_server_and_client_adopt_renewed_certificates_and_ignore_unusable_files(tmp_path, capsys):
    def expiry():
        with socket.create_connection(("127.0.0.1", port), 30) as plain, security.wrap(plain, "127.0.0.1") as secured:
            return security.validity(secured)[1]

    authority = Authority(tmp_path)
    security = ClientSecurity({"ssl.ca.location": authority.file})
    with running("--https-cert", authority.issue("web", days=2)) as port:
        first = expiry()
        authority.written("web", b"half a file")
        assert expiry() == first
        assert "the old one stays in force" in capsys.readouterr().err
        Authority(tmp_path).issue("web", days=20)
        assert expiry() > first


def test_a_changed_file_of_users_takes_effect(tmp_path):
    users = tmp_path / "users"
    users.write_text("ann:old")
    logins = [f"Basic {b64encode(login).decode()}" for login in (b"ann:old", b"ann:newer")]
    with running("--users", str(users)) as port:
        assert [ask(port, authorization=login)[0] for login in logins] == [200, 401]
        users.write_text("ann:newer")
        assert [ask(port, authorization=login)[0] for login in logins] == [401, 200]
