"""Apache Kafka and Odradek with one file that Java has written, as key store and trust store."""

import socket
import ssl
import struct
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, pkcs12

from odradek.io.testing import Broker, held_port
from tests.jvm.twin.differences import accepted_by
from tests.support.apache_kafka import ApacheKafka, run_tool
from tests.support.peers import need
from tests.support.pki import Authority
from tests.support.waiting import wait_until

PASSWORD = "changeit"
API_VERSIONS = struct.pack(">ihhih", 10, 18, 0, 1, -1)


class Nodes:
    """Both nodes, each with a TLS listener that requires a certificate. Kafka comes first in each list."""

    def __init__(self, home: Path, stack: ExitStack) -> None:
        self.root = Authority(home, "root")
        self.issuer = Authority(home, "issuer", self.root)
        self.expired_root = Authority(home, "expired", days=-1)
        self.store = home / "node.p12"
        self.renew()
        config = {"node.id": "1", "ssl.client.auth": "required"}
        for kind in ("keystore", "truststore"):
            config |= {f"ssl.{kind}.location": str(self.store), f"ssl.{kind}.password": PASSWORD}
        self.ports = [stack.enter_context(held_port()).getsockname()[1] for _ in range(2)]
        kafka = ApacheKafka(
            config | {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL"}
        )
        kafka.config["listeners"] += f",SSL://127.0.0.1:{self.ports[0]}"
        listeners = f"PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:{self.ports[1]}"
        self.odradek = Broker(config=config | {"listeners": listeners}, log_level="info")
        self.addresses = [stack.enter_context(node).bootstrap_servers for node in (kafka, self.odradek)]

    def renew(self) -> None:
        """Replace the store by one with a new key, whose certificates are then in `chain`."""
        key, own = self.issuer.pair("CN=node")
        issuers = [self.issuer.certificate, self.root.certificate]
        self.chain = [certificate.public_bytes(Encoding.PEM).decode() for certificate in (own, *issuers)]
        new = self.store.with_suffix(".new")
        new.write_bytes(
            pkcs12.serialize_key_and_certificates(
                b"node", key, own, issuers, BestAvailableEncryption(PASSWORD.encode())
            )
        )
        keytool = ["keytool", "-J-XX:TieredStopAtLevel=1", "-noprompt", "-storepass", PASSWORD, "-keystore", new]
        for file in (self.root.file, self.expired_root.file):
            subprocess.run([*keytool, "-importcert", "-alias", file, "-file", file], check=True, timeout=120)
        new.replace(self.store)

    def chains_for(self, identity: str) -> list[list[str] | None]:
        """Return the certificates that each node sends to a client, or None if it does not serve that client."""
        context = ssl.create_default_context(cafile=self.root.file)
        context.set_ciphers("DEFAULT:@SECLEVEL=1")  # This client may have a short key.
        context.load_cert_chain(identity)
        return [_chain_if_served(context, port) for port in self.ports]


def _chain_if_served(context: ssl.SSLContext, port: int) -> list[str] | None:
    try:
        with context.wrap_socket(socket.create_connection(("127.0.0.1", port), 60), server_hostname="127.0.0.1") as tls:
            tls.sendall(API_VERSIONS)
            return [entry.public_bytes() for entry in tls._sslobj.get_unverified_chain()] if tls.recv(4) else None
    except ssl.SSLError, ConnectionError:
        return None


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    need("keytool")
    with ExitStack() as stack:
        yield Nodes(tmp_path_factory.mktemp("stores"), stack)


def test_both_send_only_the_chain_of_their_key(nodes):
    assert nodes.chains_for(nodes.root.issue("client")) == [nodes.chain] * 2


def test_both_refuse_strangers_expired_clients_and_those_of_an_issuer_that_is_only_in_the_chain(nodes, tmp_path):
    for identity in (Authority(tmp_path, "root").issue("a"), nodes.root.issue("b", days=-1), nodes.issuer.issue("c")):
        assert nodes.chains_for(identity) == [None, None], identity


def test_what_only_kafka_accepts_is_a_listed_difference_and_the_log_has_its_cause(nodes):
    for identity, cause in {
        nodes.root.issue("short_key", key=rsa.generate_private_key(65537, 1024)): "at least 2,048 bits",
        nodes.expired_root.issue("expired_root"): "also counts for a root",
        nodes.root.issue("issuers_subject", "CN=root", key_ids=False): "same subject as its issuer",
    }.items():
        kafka, here = ("served" if chain else "refused" for chain in nodes.chains_for(identity))

        assert accepted_by(f"TLS {Path(identity).stem}: {kafka} -> {here}")
        wait_until(lambda cause=cause: cause in nodes.odradek.log(), cause)


def test_kafkas_tool_reloads_the_store_of_both(nodes):
    nodes.renew()
    change = ("--alter", "--broker=1", "--add-config", f"listener.name.ssl.ssl.keystore.location={nodes.store}")
    for address in nodes.addresses:
        result = run_tool("org.apache.kafka.tools.ConfigCommand", "--bootstrap-server", address, *change)
        assert result.returncode == 0, result.stderr

    wait_until(lambda: nodes.chains_for(nodes.root.issue("client")) == [nodes.chain] * 2, "the new certificates")
