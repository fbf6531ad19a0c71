"""The users of the cluster of `secure-cluster.md`, as they reach its brokers, its registry and its console."""

import json
import socket
import ssl
from base64 import b64encode
from contextlib import closing, suppress
from http.client import HTTPSConnection

from confluent_kafka import Producer

from tests.docs.examples import Page
from tests.support.waiting import wait_until

REGISTRY = 8081
CONSOLE = 8080
WAIT_S_MAX = 120


class User:
    """A user whose password is in the cluster's directory."""

    def __init__(self, page: Page, name: str) -> None:
        self.name = name
        self._page = page
        self._password = (page.session.directory / f"prod/{name}.password").read_text().strip()

    def shell(self, commands: str) -> str:
        login = f"export ODRADEK_SASL_USERNAME={self.name} ODRADEK_SASL_PASSWORD={self._password}"
        return self._page.shell(f"({login}\n{commands}\n)")

    def write_in_transaction(self, transactional_id: str, topic: str) -> None:
        producer = Producer(
            {
                "bootstrap.servers": self._page.session.broker,
                "security.protocol": "SASL_SSL",
                "ssl.ca.location": str(self._page.session.directory / "prod/ca.pem"),
                "sasl.mechanism": "SCRAM-SHA-512",
                "sasl.username": self.name,
                "sasl.password": self._password,
                "transactional.id": transactional_id,
            }
        )
        producer.init_transactions(WAIT_S_MAX)
        producer.begin_transaction()
        producer.produce(topic, b"committed")
        producer.commit_transaction(WAIT_S_MAX)

    def request(self, port: int, path: str, method: str = "GET", body: object = None) -> tuple[int, str]:
        login = b64encode(f"{self.name}:{self._password}".encode()).decode()
        return request(self._page, port, path, method, body, Authorization=f"Basic {login}")

    def register(self, subject: str) -> int:
        """Register a schema that no other subject has, and return its id."""
        schema = json.dumps({"type": "record", "name": "Event", "doc": subject, "fields": []})
        status, text = self.request(REGISTRY, f"/subjects/{subject}/versions", "POST", {"schema": schema})
        assert status == 200, text
        return json.loads(text)["id"]


def request(
    page: Page, port: int, path: str, method: str = "GET", body: object = None, **headers: str
) -> tuple[int, str]:
    """Send a request over HTTPS, and return the status and the body of the response."""
    connection = HTTPSConnection("localhost", port + page.session.shift, timeout=WAIT_S_MAX, context=_trust(page))
    with closing(connection):
        content = None if body is None else json.dumps(body)
        connection.request(method, path, content, {"Content-Type": "application/json", **headers})
        response = connection.getresponse()
        return response.status, response.read().decode()


def presents_its_certificate(page: Page, folder: str, port: int) -> bool:
    """Whether a server runs, and has the certificate that is in its folder now."""
    pem = (page.session.directory / "prod" / folder / "tls.pem").read_text()
    expected = ssl.PEM_cert_to_DER_cert(pem[pem.index(ssl.PEM_HEADER) :])
    with (
        suppress(OSError),
        socket.create_connection(("localhost", port + page.session.shift), WAIT_S_MAX) as plain,
        _trust(page).wrap_socket(plain, server_hostname="localhost") as secured,
    ):
        return secured.getpeercert(binary_form=True) == expected
    return False


def _trust(page: Page) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=page.session.directory / "prod/ca.pem")
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    return context


def work_with_own_prefix(team: User) -> int:
    """Use a topic, its settings, a group, a transaction and a schema. Returns the id of the schema."""
    printed = team.shell(f"""
        odradek topic create {team.name}.events
        odradek topic alter {team.name}.events -p 2 -c retention.ms=30d
        echo secret-of-{team.name} | odradek produce {team.name}.events
        odradek consume {team.name}.events -g {team.name}.readers -n 1
    """)
    assert f"secret-of-{team.name}\n" in printed
    assert "Warning" not in team.shell(f"odradek topic describe {team.name}.events")
    team.write_in_transaction(f"{team.name}.writer", f"{team.name}.events")
    return team.register(f"{team.name}.events-value")


def check_brokers_hide(team: User, other: User) -> None:
    listed = team.shell("odradek topic list; odradek group list; odradek txn list")
    assert all(f"{team.name}.{name}" in listed for name in ("events", "readers", "writer"))
    assert f"{other.name}." not in listed
    for command in (
        f"consume {other.name}.events -e",
        f"topic alter {other.name}.events -c retention.ms=1",
        f"group describe {other.name}.readers",
        f"group alter {team.name}.jobs -c errors.deadletterqueue.topic.name=dlq.{other.name}",
        "consume _schemas -e",
    ):
        assert "AUTHORIZATION_FAILED" in team.shell(f"odradek {command} || true"), command


def check_registry_hides(team: User, other: User, other_schema_id: int, shared_subject: str) -> None:
    assert set(json.loads(team.request(REGISTRY, "/subjects")[1])) == {f"{team.name}.events-value", shared_subject}
    assert team.request(REGISTRY, f"/subjects/{shared_subject}/versions/1")[0] == 200
    for method, path, body in (
        ("GET", f"/subjects/{other.name}.events-value/versions/1", None),
        ("GET", f"/schemas/ids/{other_schema_id}", None),
        ("DELETE", f"/subjects/{other.name}.events-value", None),
        ("DELETE", f"/subjects/{shared_subject}", None),
        ("PUT", "/config", {"compatibility": "NONE"}),
    ):
        assert team.request(REGISTRY, path, method, body)[0] == 403, path


def check_console_hides(team: User, other: User) -> None:
    messages = "/messages?topic={}.events".format
    for path, own in (
        ("/topics", f"{team.name}.events"),
        ("/groups", f"{team.name}.readers"),
        ("/metrics", f"{team.name}.readers"),
        ("/schemas", f"{team.name}.events-value"),
        (messages(team.name), f"secret-of-{team.name}"),
    ):
        _, text = wait_until(
            lambda path=path: team.request(CONSOLE, path),
            f"{own} in {path}",
            accept=lambda response, own=own: own in response[1],
        )
        assert f"{other.name}." not in text, path
    assert f"secret-of-{other.name}" not in team.request(CONSOLE, messages(other.name))[1]
