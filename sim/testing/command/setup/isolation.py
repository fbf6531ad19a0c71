"""This module keeps services under `--real` or `--untraced` away from the real servers that the user's shell names.

With these options no system calls are intercepted, so an inherited `DATABASE_URL` could lead to a real database. An
environment variable that names a Kafka cluster therefore gets the address of the test's cluster. The same holds for a
store, schema registry or mail server, if the test has one of that kind. Addresses in a service's code or files are not
detected: the warning for `--real` only states that they can be reached.

Invariant: messages have the names of variables, and never their values, which may hold passwords.
"""

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final
from urllib.parse import urlencode

from odradek.sim.plans.plan import PORT
from odradek.sim.testing.judging.model import ServiceTest, TestedService
from odradek.sim.testing.network.addresses import LOCAL_NAMES, LOCALHOST, Endpoint, parse_endpoint
from odradek.sim.testing.scenarios.http_stand_in import address_of
from odradek.sim.testing.stores.description import DEFAULT_PORTS, PRODUCTS, Product, StoreUrl

URL: Final = re.compile(
    r"(?P<driver>(?:jdbc:|r2dbc:)?(?P<scheme>\w+)[\w+]*)://(?:[^/]*@)?(?P<hosts>[^/?;\s]*)(?P<rest>.*)"
)
ADDRESSES: Final = re.compile(r"[\w.-]*[a-z.][\w.-]*:\d{2,5}(, ?[\w.-]+:\d+)*", re.IGNORECASE)
ADDRESS_NAME: Final = re.compile(
    r"(.*?)(HOST(?:NAME|S)?|PORT|ADDR(?:ESS(?:ES)?)?|UR[LI]S?|DSN|SERVERS?|BROKERS?(?:_LIST)?)"
)
"""The name of a variable that holds an address or a part of one, split into its subject and that part."""
MAIL_NAME: Final = re.compile(r"SMTP|MAIL_(HOST|PORT)")
CLUSTER_NAME: Final = re.compile(
    r"(?!.*(REGISTRY|CONNECT_|REST_|UI_|JMX|METRICS|EXPORTER|ZOOKEEPER))(.*(KAFKA|REDPANDA|BOOTSTRAP|ODRADEK_BROKERS)|BROKER)"
)
REGISTRY_NAME: Final = re.compile(r"SCHEMA.?REGISTRY.*UR[LI]$|^ODRADEK_REGISTRY$")
STORE_NAMES: Final = {
    Product.REDIS: re.compile(r"REDIS"),
    Product.MONGODB: re.compile(r"MONGO"),
    Product.MYSQL: re.compile(r"MYSQL|MARIADB"),
    Product.POSTGRES: re.compile(r"^PG|_PG_|POSTGRES"),
}
DATABASE_NAME: Final = re.compile(r"(^|_)(DB|DATABASE)_")
"""A variable such as `DB_HOST`, which names no product, gets the address of the first store that is not Redis."""
CLIENT_SETTING: Final = re.compile(r"ODRADEK_(PROFILE|COMMAND_CONFIG|REGISTRY|(SECURITY|SASL|SSL)_.*)")
"""With such a variable, the command `odradek` would use another cluster, so it is removed."""
POSTGRES_OVERRIDES: Final = ("PGSERVICE", "PGHOSTADDR")
"""These variables would overrule an address, so they are removed."""
REAL_FILES: Final = "can change and delete your real files"
"""The words with which all warnings describe a service that has no private files."""
DSN_HOST: Final = re.compile(r"(?i)(?:^|(?<=[; ]))(host|server)=([^; ]+)")
DSN_PORT: Final = re.compile(r"(?i)(?:^|[; ])port=(\d+)")
DSN_DATABASE: Final = re.compile(r"(?i)\b(dbname|database|user|username|uid)=")
GO_DSN: Final = re.compile(r"(?<=@tcp\()[^)]*")
"""These four find the parts of a connection string, such as `host=db dbname=shop` or `ann@tcp(db:3306)/shop`."""

Replacements = dict[str, str | None]
"""The new value of each variable; None removes it."""


def replacements_for(test: ServiceTest, inherited: Mapping[str, str]) -> Replacements:
    """Return the changes with which the inherited addresses lead to the servers of the test."""
    stores = [store.url for store in test.stores if store.url]
    has_postgres = any(store.product is Product.POSTGRES for store in stores)
    served = _served(test)
    replacements: Replacements = {}
    for name, value in inherited.items():
        url = URL.fullmatch(value)
        if not value or _endpoint_in(name, inherited) in served:
            continue
        if test.registry_url and REGISTRY_NAME.search(name.upper()):
            replacements[name] = test.registry_url
        elif CLIENT_SETTING.fullmatch(name) or (has_postgres and name in POSTGRES_OVERRIDES):
            replacements[name] = None
        elif url and (store := _store_of_url(url, stores)):
            replacements[name] = _url_to(store, url)
        elif _address_in_dsn(value) and (store := _store_of_name(f"DB_{name.upper()}", stores)):
            replacements[name] = _dsn_to(store, value)
        elif CLUSTER_NAME.match(name.upper()):
            replacements |= _pointed_at(parse_endpoint(_cluster_addresses(test)[0]), name, value)
        elif test.mail_servers and MAIL_NAME.search(name.upper()):
            replacements |= _pointed_at(parse_endpoint(test.mail_servers[0]), name, value)
        elif not url and (store := _store_of_name(name.upper(), stores)):
            replacements |= _pointed_at(store.address, name, value)
    return {name: value for name, value in replacements.items() if value != inherited.get(name)}


def with_replacements(
    service: TestedService, inherited: Mapping[str, str], replacements: Replacements
) -> TestedService:
    """Return the service with the replacements applied to its own variables that copy an inherited value.

    With `--env DB=$DATABASE_URL`, `DB` gets the new value of `DATABASE_URL`. A copy under the same name is dropped, so
    that the service inherits the replacement from `environment_with`.
    """
    new_values = {old: new for name, new in replacements.items() if new and ":" in (old := inherited.get(name, ""))}
    environment = {
        name: new_values.get(value, value)
        for name, value in service.environment.items()
        if name not in replacements or value != inherited.get(name)
    }
    return service._replace(environment=environment)


@contextmanager
def environment_with(replacements: Replacements) -> Iterator[None]:
    """Change the variables of this process for a while. All services, migrations and tools inherit them."""
    original = {name: os.environ.get(name) for name in replacements}
    _set_variables(replacements)
    try:
        yield
    finally:
        _set_variables(original)


def reach_in_real_time(test: ServiceTest) -> str:
    """Return the warning that says what the services can reach under `--real`."""
    served = _served(test)
    hosts = {service.name.lower() for service in test.services}
    names = set()
    for service in test.services:
        variables = {**os.environ, **service.environment}
        for name in variables:
            if (endpoint := _endpoint_in(name, variables)) and endpoint not in served and endpoint.host not in hosts:
                names.add(name)
    text = f"with --real, a service {REAL_FILES}, and can reach each real server in its command, code or files"
    if names:
        text += f". The addresses in these variables are real too, and get no faults: {', '.join(sorted(names))}"
    return text


def _set_variables(variables: Replacements) -> None:
    for name, value in variables.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value


def _cluster_addresses(test: ServiceTest) -> list[str]:
    return test.cluster_addresses or [f"{LOCALHOST}:{PORT}"]


def _served(test: ServiceTest) -> set[Endpoint]:
    urls = filter(None, (test.registry_url, *(reply.origin for reply in test.replies)))
    addresses = [*_cluster_addresses(test), *test.refused_addresses, *test.mail_servers, *map(address_of, urls)]
    return {_canonical(*parse_endpoint(address)) for address in addresses} | {
        store.url.address for store in test.stores if store.url
    }


def _canonical(host: str, port: int) -> Endpoint:
    return Endpoint(LOCALHOST if host and host in LOCAL_NAMES else host.lower(), port)


def _endpoint_in(name: str, variables: Mapping[str, str]) -> Endpoint | None:
    """Return the address that a variable holds, alone or as one of a pair such as `DB_HOST` and `DB_PORT`. Its port is
    0 if that is unknown, or if the variable lists several addresses."""
    address = variables[name]
    default_port = 0
    if url := URL.fullmatch(address):
        address = url["hosts"]
        default_port = DEFAULT_PORTS.get(url["scheme"], 0)
    elif in_dsn := _address_in_dsn(address):
        address = in_dsn
    elif not ADDRESSES.fullmatch(address):
        host = variables.get(f"{name[:-4]}HOST") if name.endswith(("HOST", "PORT")) else None
        address = f"{host}:{variables.get(f'{name[:-4]}PORT', '')}" if host else ""
    host, _, port = address.partition(":")
    return _canonical(host, int(port) if port.isdecimal() else 0 if port else default_port) if address else None


def _store_of_url(url: re.Match[str], stores: list[StoreUrl]) -> StoreUrl | None:
    """Return a store of the URL's kind, if possible one with the same database."""
    scheme = "redis" if url["scheme"] == "rediss" else url["scheme"]
    alike = [store for store in stores if store.product is PRODUCTS.get(scheme) or store.scheme == scheme]
    if scheme == "http":  # Too many things speak HTTP.
        alike = [store for store in alike if url["hosts"].endswith(f":{store.port}")]
    return max(alike, key=lambda store: url["rest"].partition("?")[0] == f"/{store.database}", default=None)


def _url_to(store: StoreUrl, url: re.Match[str]) -> str:
    """Return the URL of a store for the driver that `url` names, such as `postgresql+asyncpg`."""
    driver = url["driver"]
    if driver.startswith("jdbc:"):
        login = urlencode({"user": store.user, "password": store.password}) if "user=" in url["rest"] else ""
        return f"{driver}://{store.host}:{store.port}/{store.database}?{login}".removesuffix("?")
    return store.text if driver in ("rediss", "mongodb+srv") else f"{driver}://{store.text.partition('://')[2]}"


def _address_in_dsn(value: str) -> str:
    """Return the `host:port` of a connection string, or an empty string if the value is not a connection string."""
    if address := GO_DSN.search(value):
        return address[0]
    host = DSN_HOST.search(value)
    port = DSN_PORT.search(value)
    return f"{host[2]}:{port[1] if port else ''}" if host and DSN_DATABASE.search(value) else ""


def _dsn_to(store: StoreUrl, dsn: str) -> str:
    """Return a connection string with the address of a store."""
    if GO_DSN.search(dsn):
        return GO_DSN.sub(str(store.address), dsn)
    separator = ";" if ";" in dsn else " "
    return DSN_HOST.sub(rf"\g<1>={store.host}{separator}port={store.port}", DSN_PORT.sub("", dsn))


def _store_of_name(name: str, stores: list[StoreUrl]) -> StoreUrl | None:
    for product, pattern in STORE_NAMES.items():
        if pattern.search(name):
            return next((store for store in stores if store.product is product), None)
    return next((store for store in stores if DATABASE_NAME.search(name) and store.product is not Product.REDIS), None)


def _pointed_at(server: Endpoint, name: str, value: str) -> Replacements:
    """Return the changes with which a variable names this server; none if it holds no address."""
    if url := URL.fullmatch(value):
        is_served = re.fullmatch(r"smtps?|kafka|(sasl_)?(ssl|plaintext)", url["scheme"].lower())
        return {name: f"{url['driver']}://{server}"} if is_served else {}
    if ADDRESSES.fullmatch(value) and not re.search("PASS|SECRET|IMAGE", name.upper()):
        return {name: str(server)}
    if not (parts := ADDRESS_NAME.fullmatch(name.upper())):
        return {}
    subject, part = parts.groups()
    has_fitting_value = value.isdecimal() if part == "PORT" else not value.isdecimal()
    if not has_fitting_value:  # It is something like KAFKA_TRANSPORT or MIN_BROKERS.
        return {}
    if part not in ("HOST", "HOSTNAME", "PORT"):
        return {name: str(server)}
    # Both parts are set, since the default of the other one may be that of a real server.
    spelt = str.lower if name.islower() else str.upper
    if part == "PORT":
        return {spelt(f"{subject}HOST"): server.host, name: str(server.port)}
    return {name: server.host, spelt(f"{subject}PORT"): str(server.port)}
