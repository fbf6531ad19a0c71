"""A file of authorities means the same to every HTTP caller as to the Kafka client.

The defaults of Python's TLS contexts differ between versions, and this tier runs on each of them.
"""

import ssl
from contextlib import ExitStack

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, pkcs12

from tests.support.http_callers import each_caller, each_caller_with_tls, without_proxies  # noqa: F401 - a fixture
from tests.support.http_servers import Scripted
from tests.support.pki import Authority


@pytest.fixture
def serve():
    """`serve(file)` starts a server with the key and the certificates in a PEM file."""
    with ExitStack() as stack:

        def start(file, clients=None):
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(file)
            if clients:
                context.verify_mode = ssl.CERT_REQUIRED
                context.load_verify_locations(clients)
            return stack.enter_context(Scripted(tls=context))

        yield start


def pem(*authorities):
    return b"".join(authority.certificate.public_bytes(Encoding.PEM) for authority in authorities)


TRUST_FILES = {
    "an issuer without its root": lambda issuer, namesake: pem(issuer),
    "the second issuer of one name": lambda issuer, namesake: pem(namesake, issuer),
    "the first issuer of one name": pem,
    "saved by Windows": lambda issuer, namesake: pem(issuer).decode().replace("\n", "\r\n").encode("utf-8-sig"),
    "OpenSSL's own blocks": lambda issuer, namesake: pem(issuer).replace(b" CERT", b" TRUSTED CERT"),
    "DER": lambda issuer, namesake: issuer.certificate.public_bytes(Encoding.DER),
    "PKCS#12": lambda issuer, namesake: pkcs12.serialize_key_and_certificates(
        None, None, None, [issuer.certificate], NoEncryption()
    ),
}


@each_caller_with_tls
@pytest.mark.parametrize("form", TRUST_FILES)
def test_each_form_of_a_trust_file_serves_a_certificate_without_key_identifiers(caller, serve, tmp_path, form):
    root = Authority(tmp_path, "root")
    issuer, namesake = Authority(tmp_path, "issuer", root), Authority(tmp_path, "issuer", root)
    server = serve(issuer.issue("server", key_ids=False))

    assert caller.failure(server, ca=root.written("trusted", TRUST_FILES[form](issuer, namesake))) == ""


@each_caller_with_tls
@pytest.mark.parametrize("fault", ["another host", "another issuer of the same name", "expired", "no trust file"])
def test_a_wrong_certificate_gets_no_request(caller, serve, tmp_path, monkeypatch, fault):
    monkeypatch.setenv("ODRADEK_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM", "none")  # That concerns only brokers.
    first, second, stranger = (Authority(tmp_path) for _ in range(3))
    signer = stranger if fault == "another issuer of the same name" else second
    host = "127.0.0.9" if fault == "another host" else "127.0.0.1"
    server = serve(signer.issue("server", key_ids=False, host=host, days=-1 if fault == "expired" else 1))
    trusted = None if fault == "no trust file" else first.written("trusted", pem(first, second))

    assert "certificate is not trusted" in caller.failure(server, ca=trusted)
    assert server.seen == []


@each_caller(lambda caller: caller.has_tls)
def test_a_client_certificate_is_presented(caller, serve, tmp_path):
    ca = Authority(tmp_path)
    server = serve(ca.issue("server"), clients=ca.file)

    assert caller.failure(server, ca=ca.file, certificate=ca.issue("shop")) == ""
    assert server.seen[-1].client == "shop"
