"""TLS on a real broker: who gets in, what each side is told, renewal, and bounds."""

import os
import shutil
import socket
import ssl
import subprocess
import sys
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from random import Random

import pytest

from odradek.core.limits import KIB, MIB, Limits
from odradek.io.client import Client
from odradek.io.client.admin.configs import BROKER, change_configs
from odradek.io.client.admin.tokens import create_token
from odradek.io.client.errors import ClientError, NotAuthenticated
from odradek.io.testing import Broker, BrokerFailed
from tests.security.outside import ALIVE, PATIENCE_S, Peer, request, resident
from tests.support.exchanges import batch, creation, fetched, fetching, produced, production, values
from tests.support.pki import Authority
from tests.support.waiting import wait_until

LISTENER = {"listeners": "SSL://127.0.0.1:0"}


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("tls"))


@pytest.fixture(scope="module")
def broker(ca):
    config = LISTENER | ca.settings("node") | {"ssl.client.auth": "required", "delegation.token.secret.key": "k"}
    with Broker(config=config, log_level="info") as running:
        yield running


def connect(broker, ca):
    context, peer = ssl.create_default_context(cafile=ca.file), Peer(broker)
    context.load_cert_chain(ca.issue("peer"))
    peer.sock = context.wrap_socket(peer.sock, server_hostname=broker.host)
    return peer


def logged(broker, text):
    wait_until(lambda: text in broker.log(), f"{text!r} in the log", 0.02, details=broker.log)
    return broker.log().count(text)


@pytest.mark.parametrize("version", ["TLSv1.2", "TLSv1.3"])
def test_batches_of_any_size_are_written_and_read_with_many_requests_in_flight(broker, ca, version):
    chance = Random(1)
    written = [chance.randbytes(chance.choice((1, 100, 16_300, 40_000, 66_000, 900_000))) for _ in range(100)]
    with Client(broker.bootstrap_servers, security=ca.settings("c") | {"ssl.enabled.protocols": version}) as client:
        link = client.any()
        link.ask(creation(version, retention_ms="-1"))
        tickets = [link.send(production(version, batch(value), timeout_ms=60_000), highest=12) for value in written]
        assert [produced(link.receive(ticket)).base_offset for ticket in tickets] == list(range(100))
        whole = fetching(version, (0, 0), max_bytes=50 * MIB, part_bytes=50 * MIB)
        tickets = [link.send(fetching(version, (0, n), part_bytes=1), highest=12) for n in range(100)]
        assert [values(fetched(link.receive(ticket)))[0] for ticket in tickets] == written
        found = values(fetched(link.ask(whole, highest=12)))
        assert found == written[: max(2, len(found))]
        assert link._socket.version() == version


def test_the_principal_is_the_subject_as_java_writes_it(broker, ca):
    security = ca.settings("c", subject=r"1.2.840.113549.1.9.1=a@b,CN=a\,O=b,OU=Größe,C=DE")
    with Client(broker.bootstrap_servers, security=security) as client:
        assert create_token(client).owner == r"User:1.2.840.113549.1.9.1=#1603614062,CN=a\,O\=b,OU=Größe,C=DE"


def test_every_blank_at_the_ends_of_a_value_is_escaped_in_the_principal(broker, ca):
    security = ca.settings("c", subject=r"CN=\  a  b \ ,O=\  \ ")
    with Client(broker.bootstrap_servers, security=security) as client:
        assert create_token(client).owner == r"User:CN=\ \ a  b\ \ ,O=\ \ \ "


def test_each_side_is_told_why_a_handshake_failed_and_the_log_says_it_once(broker, ca):
    other, trust = Authority(ca.folder, "other"), {"ssl.truststore.location": ca.file}
    for security, told, noted in (
        (trust, "requires a client certificate", "the client has no certificate"),
        (other.settings("c") | trust, "does not trust the issuer", "unable to get local issuer"),
        ({"ssl.ca.location": other.file}, "add its issuer to ssl.truststore.location", "does not trust the issuer"),
        ({}, "security.protocol must match", "does not speak TLS"),
    ):
        for _ in range(3):
            with pytest.raises(ClientError, match=told):
                Client(broker.bootstrap_servers, security=security).any()
        assert logged(broker, noted) in (1, 2)  # A new minute may have begun.


def test_a_peer_that_closes_during_its_handshake_gets_a_warning_only_if_it_keeps_doing_so(ca):
    def begin_and_close():
        with socket.create_connection((node.host, node.port), PATIENCE_S) as sock:
            sock.sendall(b"\x16\x03\x01")
        return node.log()

    with Broker(config=LISTENER | ca.settings("closed"), log_level="debug") as node:
        begin_and_close()
        logged(node, "as it does when it stops")
        assert "WARNING TLS handshake failed" not in node.log()

        wait_until(lambda: "WARNING TLS handshake failed" in begin_and_close(), "a warning")
        assert "keeps closing" in node.log()


def test_an_expired_certificate_is_refused(broker, ca):
    context = ssl.create_default_context(cafile=ca.file)
    context.load_cert_chain(ca.issue("old", days=-1))
    with pytest.raises(ssl.SSLError, match="EXPIRED"):
        context.wrap_socket(Peer(broker).sock, server_hostname=broker.host).recv(1)
    assert logged(broker, "certificate has expired")


def test_the_host_name_is_checked_unless_that_is_switched_off(broker, ca):
    address, security = f"localhost:{broker.port}", ca.settings("c")
    with pytest.raises(NotAuthenticated, match="not valid for 'localhost'"):
        Client(address, security=security).any()
    with Client(address, security=security | {"ssl.endpoint.identification.algorithm": ""}) as client:
        assert client.nodes()


def test_damaged_bytes_end_only_their_connection(broker, ca):
    healthy, chance = connect(broker, ca), Random(1)
    for size in (0, 5, 500, 200_000):
        for peer in (Peer(broker), connect(broker, ca)):
            with suppress(OSError):
                os.write(peer.sock.fileno(), b"\x16\x03\x03" + chance.randbytes(size))
            peer.close()
    assert healthy.is_served()


def test_a_client_that_ends_tls_in_order_is_answered_first(broker, ca):
    peer = connect(broker, ca)
    peer.send(request(18, ALIVE, 3) * 2)
    assert peer.frame() == peer.frame()
    assert peer.sock.unwrap().recv(1) == b""


def test_a_client_that_shuts_down_its_sending_side_gets_a_response_that_has_to_wait(broker, ca):
    peer = connect(broker, ca)
    peer.request(19, creation("half-closed"), 7)
    peer.send(request(1, fetching("half-closed", (0, 0), wait_ms=200), 12))
    with socket.fromfd(peer.sock.fileno(), socket.AF_INET, socket.SOCK_STREAM) as below_tls:
        below_tls.shutdown(socket.SHUT_WR)
    assert peer.frame() is not None
    assert peer.frame() is None


def test_a_slow_reader_of_a_large_response_is_not_closed(ca):
    limits = {"connections.max.stall.ms": "3000", "connections.max.idle.ms": "3000"}
    with Broker(config=LISTENER | ca.settings("other-node") | limits) as broker:
        peer = connect(broker, ca)
        peer.request(19, creation("large"), 7)
        for _ in range(10):
            peer.request(0, production("large", batch(bytes(900_000))), 9)
        peer.send(request(1, fetching("large", (0, 0), max_bytes=10 * MIB, part_bytes=10 * MIB), 12))
        size = int.from_bytes(peer.exactly(4), "big")
        for _ in range(50):  # In all, less than the third of the send buffer that makes the socket writable.
            assert peer.exactly(20_000) is not None
            time.sleep(0.1)

        assert size > 9_000_000
        assert peer.exactly(size - 50 * 20_000) is not None
        assert peer.is_served()


def test_handshakes_that_stall_are_bounded_and_keep_no_client_out(broker, ca):
    before, most = resident(broker), Limits().handshakes_max
    with ExitStack() as stack:
        stalled = [stack.enter_context(Peer(broker).sock) for _ in range(most + 50)]
        for sock in stalled:
            with suppress(OSError):
                sock.send(b"\x16\x03\x01\x3f\xff\x01")
        assert connect(broker, ca).is_served()
        with suppress(ConnectionError):
            assert stalled[0].recv(1, socket.MSG_PEEK) == b""
        assert len(os.listdir(f"/proc/{broker.pid}/fd")) < most + 45
        assert resident(broker) - before < most * 128 * KIB


@pytest.mark.expects_errors("not renewed")
def test_a_certificate_is_renewed_without_a_restart_and_a_bad_one_is_not_taken(broker, ca):
    old = connect(broker, ca)
    Path(broker.config["ssl.keystore.location"]).write_text("half a file")
    logged(broker, "not renewed")
    assert connect(broker, ca).sock.getpeercert() == old.sock.getpeercert()

    ca.issue("node")
    logged(broker, "certificates renewed")

    assert connect(broker, ca).sock.getpeercert() != old.sock.getpeercert()
    assert old.is_served()


@pytest.mark.expects_errors("not renewed")
def test_kafkas_request_to_reload_a_store_responds_with_the_outcome_and_names_no_other_file(ca):
    settings = ca.settings("reloaded")
    path = settings["ssl.keystore.location"]
    with (
        Broker(config=LISTENER | settings | {"node.id": "1"}) as node,
        Client(node.bootstrap_servers, security=ca.settings("admin")) as client,
    ):

        def reload(location, listener="ssl", **options):
            prefix = f"listener.name.{listener}.ssl.keystore"
            change_configs(client, BROKER, "1", {f"{prefix}.location": location, f"{prefix}.type": "PEM"}, **options)

        old = connect(node, ca).sock.getpeercert()
        reload(ca.issue("reloaded"))
        assert connect(node, ca).sock.getpeercert() != old
        reload(path, dry=True)

        with pytest.raises(ClientError, match="read-only; replace the content"):
            reload(ca.issue("another"))
        with pytest.raises(ClientError, match="no such listener"):
            reload(path, "other")
        with pytest.raises(ClientError, match=r"expired.*the last version stays"):
            reload(ca.issue("reloaded", days=-1))
        with pytest.raises(ClientError, match="expired"):
            reload(path, dry=True)


def test_a_broker_does_not_start_with_an_expired_certificate(ca):
    with pytest.raises(BrokerFailed, match=r"odradek: ssl.keystore.location: the certificate expired at .*: renew it$"):
        Broker(config=LISTENER | ca.settings("old", days=-1)).start()


@pytest.mark.skipif(not shutil.which("openssl"), reason="needs the command openssl")
def test_the_handshake_names_trusted_issuers_and_the_issuer_of_a_trusted_client(ca, tmp_path):
    trusted = Path(ca.file).read_text() + Path(Authority(tmp_path, "other").issue("pinned")).read_text()
    config = LISTENER | {"ssl.keystore.location": ca.issue("asking"), "ssl.client.auth": "requested"}
    with Broker(config=config | {"ssl.truststore.location": ca.written("both", trusted.encode())}) as broker:
        command = ["openssl", "s_client", "-connect", broker.bootstrap_servers, "-nameopt", "RFC2253"]
        shown = subprocess.run(command, input="", capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert "Acceptable client certificate CA names\nCN=ca\nCN=pinned\nCN=other\n" in shown.stdout


def test_no_warning_of_python_reaches_the_user_unless_it_is_asked_for(ca):
    rules = {"ssl.principal.mapping.rules": "RULE:^CN=([[a-z]+)$/$1/"}  # Python warns of a possible nested set.
    for options in ((), ("-W", "default")):
        command = (sys.executable, *options, "-P", "-m", "odradek.io.main", "serve")
        with Broker(config=LISTENER | ca.settings("warned") | rules, command=command) as broker:
            assert ("FutureWarning" in broker.log()) == bool(options)
