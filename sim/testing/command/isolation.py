"""This module keeps a service that is not traced away from the real servers that the user's shell names.

A service inherits the variables of the shell. Those that hold the address of a cluster, or of a kind of server that
the test has, get the test's address. Addresses in code or in files are not seen here, so a warning mentions them.

Invariant: messages have the names of variables, and never their values, which may hold passwords.
"""

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from odradek.sim.plans.plan import PORT
from odradek.sim.testing.judging.model import ServiceTest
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
    r"(?!.*(REGISTRY|CONNECT_|REST_|UI_|JMX|ZOOKEEPER))(.*(KAFKA|REDPANDA|BOOTSTRAP|ODRADEK_BROKERS)|BROKER)"
)
REGISTRY_NAME: Final = re.compile(r"SCHEMA.?REGISTRY.*UR[LI]$|^ODRADEK_REGISTRY$")
STORE_NAMES: Final = {
    Product.REDIS: re.compile(r"REDIS"),
    Product.MONGODB: re.compile(r"MONGO"),
    Product.MYSQL: re.compile(r"MYSQL|MARIADB"),
    Product.POSTGRES: re.compile(r"^PG|_PG_|POSTGRES"),
}
DATABASE_NAME: Final = re.compile(r"(^|_)(DB|DATABASE)_")
"""Such a variable belongs to the first store that is not Redis."""
OTHER_CLUSTER: Final = re.compile(r"ODRADEK_(PROFILE|COMMAND_CONFIG|REGISTRY|(SECURITY|SASL|SSL)_.*)")
OTHER_POSTGRES: Final = ("PGSERVICE", "PGHOSTADDR")
"""These variables would overrule an address, so they are removed."""
REAL_FILES: Final = "can change and delete your real files"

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
        elif OTHER_CLUSTER.fullmatch(name) or (has_postgres and name in OTHER_POSTGRES):
            replacements[name] = None
        elif url and (store := _store_of_url(url, stores)):
            replacements[name] = _url_to(store, url["driver"])
        elif CLUSTER_NAME.match(name.upper()):
            replacements |= _pointed_at(parse_endpoint(_cluster_addresses(test)[0]), name, value)
        elif test.mail_servers and MAIL_NAME.search(name.upper()):
            replacements |= _pointed_at(parse_endpoint(test.mail_servers[0]), name, value)
        elif not url and (store := _store_of_name(name.upper(), stores)):
            is_dsn = re.search(r"\b(host|dbname)=|@tcp\(", value)
            replacements |= {name: store.text} if is_dsn else _pointed_at(store.address, name, value)
    return {name: value for name, value in replacements.items() if value != inherited.get(name)}


def with_replacements(test: ServiceTest, replacements: Replacements) -> ServiceTest:
    """Apply the replacements to the variables that only pass on an inherited URL or address, as `${DATABASE_URL}`
    does in a system file."""
    new_values = {old: new for name, new in replacements.items() if new and ":" in (old := os.environ.get(name, ""))}
    services = []
    for service in test.services:
        own = {
            name: value
            for name, value in service.environment.items()
            if name not in replacements or value != os.environ.get(name)
        }
        services.append(
            service._replace(environment={name: new_values.get(value, value) for name, value in own.items()})
        )
    return test._replace(services=services)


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
    text = f"with --real, a service {REAL_FILES}, and can reach each real server that its code or its files name"
    return (
        text
        + f". The addresses in these variables are real too, and get no faults: {', '.join(sorted(names))}"
        * bool(names)
    )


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


def _url_to(store: StoreUrl, driver: str) -> str:
    """Return the URL of a store for the driver that the service uses, such as `postgresql+asyncpg`."""
    if driver.startswith("jdbc:"):
        return f"{driver}://{store.host}:{store.port}/{store.database}"
    return store.text if driver in ("rediss", "mongodb+srv") else f"{driver}://{store.text.partition('://')[2]}"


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
    if not (parts := ADDRESS_NAME.fullmatch(name.upper())) or value.isdecimal() != (parts[2] == "PORT"):
        return {}
    if parts[2] in ("HOST", "HOSTNAME", "PORT"):  # The default of the other part may be that of a real server.
        return {name: server.host} | {f"{parts[1]}HOST": server.host, f"{parts[1]}PORT": str(server.port)}
    return {name: str(server)}
