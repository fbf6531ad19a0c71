"""A cluster with the teams `shop` and `pay`, which own their prefixes, and a registry that its users log in to."""

from contextlib import contextmanager
from functools import partial

from odradek.core.config.access import STANDARD_AUTHORIZER
from odradek.core.security.acl import PatternType
from odradek.io.client import Client
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.site import Site, bound
from tests.support.secured import acl

USERS = ("admin", "registry", "shop", "pay", "reader", "node")
JAAS = "org.apache.kafka.common.security.plain.PlainLoginModule required {};".format(
    " ".join(['username="admin" password="admin-secret"', *(f'user_{user}="{user}-secret"' for user in USERS)])
)
SETTINGS = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:admin",
    "audit.log.enable": "true",
}


def login(user, mechanism="SCRAM-SHA-512"):
    properties = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism}
    return properties | {"sasl.username": user, "sasl.password": f"{user}-secret"}


def allowed(user, *texts):
    """The ACLs for texts such as `READ TOPIC t`. A name that ends with a dot or a slash is a prefix."""
    patterns = [PatternType.PREFIXED if text[-1] in "./" else PatternType.LITERAL for text in texts]
    return [
        acl(text, principal=f"User:{user}", pattern_type=pattern) for text, pattern in zip(texts, patterns, strict=True)
    ]


ACLS = [
    *allowed("shop", "ALL TOPIC shop.", "ALL GROUP shop.", "WRITE TOPIC com.shop.", "WRITE TOPIC common/"),
    *allowed("pay", "ALL TOPIC pay.", "ALL GROUP pay."),
    *allowed("reader", "READ TOPIC shop.orders"),
    *allowed("node", "DESCRIBE TOPIC shop."),
    *allowed("registry", *(f"{name} TOPIC _schemas" for name in ("CREATE", "READ", "WRITE", "DESCRIBE_CONFIGS"))),
    *allowed("registry", "READ GROUP schema-registry"),
]


class Teams:
    """A running broker that has the `USERS` and the `ACLS`."""

    def __init__(self, broker, mechanism="SCRAM-SHA-512"):
        self.broker = broker
        self._mechanism = mechanism

    def client(self, user="admin"):
        return Client(self.broker.bootstrap_servers, security=login(user, self._mechanism), patience_s=60)

    def options(self, user):
        """The options with which a command logs in."""
        return ["-b", self.broker.bootstrap_servers, *(f"-X{name}={value}" for name, value in login(user).items())]

    def registry(self, listen="127.0.0.1:0", **options):
        return SchemaRegistry(partial(self.client, "registry"), Site(bound(listen), cluster_logins=True), **options)


@contextmanager
def running_teams(config=None):
    broker = Broker(config=SETTINGS | (config or {}))
    for user in USERS:
        broker.command += ("--add-scram", f"SCRAM-SHA-512=[name={user},password={user}-secret]")
    with broker:
        teams = Teams(broker)
        with teams.client() as admin:
            admin.create_acls(ACLS)
        yield teams


def as_user(url, user, password=None):
    """A client of the registry that does not wait out an outage."""
    client = RegistryClient(url.replace("//", f"//{user}:{password or user + '-secret'}@"))
    client.endpoint.request = partial(client.endpoint.request, retries=False)
    return client


def status_of(act, *arguments):
    try:
        act(*arguments)
    except RegistryError as error:
        return error.status
    return 200
