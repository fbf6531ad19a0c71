"""This module turns a `System` into a `ServiceTest`. Its functions raise ValueError for options that cannot work."""

import json
import os
import re
from argparse import Namespace
from typing import Final
from urllib.parse import urlsplit

from odradek.io.base.file_owners import is_foreign
from odradek.sim.service_options import Url
from odradek.sim.testing.command.profile.profile import QUIET_S_MAX
from odradek.sim.testing.command.setup.approvals import SUFFIX, read_approvals
from odradek.sim.testing.command.setup.inputs import before_of, inputs_of, schemas_of, spare_requests_of
from odradek.sim.testing.command.setup.mechanism import entry_point_of, service_name
from odradek.sim.testing.command.setup.samples import read_file
from odradek.sim.testing.command.setup.store_options import input_table, stores_of
from odradek.sim.testing.command.setup.system import FULL, System, assignments, redaction_of, with_defaults
from odradek.sim.testing.judging.model import HOUR_S, Approvals, Demands, Reply, Role, ServiceTest, TestedService
from odradek.sim.testing.network.addresses import parse_endpoint
from odradek.sim.testing.observing.observed import is_table
from odradek.sim.testing.scenarios.http_stand_in import address_of
from odradek.sim.testing.traced.commands import processors_of

DEFAULT_REGISTRY: Final = "http://localhost:8081"
STATUS: Final = re.compile(r"([2-5]\d\d)(?::|$)")
SMTPS_PORT: Final = 465
LATE_VARIABLE: Final = "SIM_LATE_SECONDS"
REAL_QUIET_S: Final = 10.0
QUIET_OPTION_S_MAX: Final = 300
"""A run with faults is taken for stalled after little more than this time."""


def service_test(system: System, defaults: dict[str, int] = FULL) -> ServiceTest:
    """Validate the options, and read the files that they name. `defaults` give the test its size."""
    system = with_defaults(system, defaults)
    options = system.options
    services = [_service(name, own_options) for name, own_options in system.services.items()]
    if options.quiet_seconds and options.quiet_seconds > QUIET_OPTION_S_MAX:
        raise ValueError(f"--quiet-seconds takes at most {QUIET_OPTION_S_MAX}, not {options.quiet_seconds}")
    cluster_addresses = [address.strip() for addresses in options.cluster_address for address in addresses.split(",")]
    mail_servers = dict(map(_mail_server, options.smtp))
    for address in (*cluster_addresses, *options.refuse):
        parse_endpoint(address)
    schemas = schemas_of(system)
    replies = list(map(_reply, options.http))
    registry_url = options.registry or (DEFAULT_REGISTRY if schemas else None)
    if registry_url and address_of(registry_url) in [address_of(reply.origin) for reply in replies]:
        raise ValueError(f"--http names the address of the schema registry, {registry_url}")
    web_addresses = map(address_of, filter(None, (registry_url, *(reply.origin for reply in replies))))
    if taken := {*web_addresses, *cluster_addresses, *options.refuse}.intersection(mail_servers):
        raise ValueError(f"--smtp names {min(taken)}, which another option names too")
    inputs = inputs_of(system, schemas)
    distinct = {(record.topic, record.key, record.value, record.headers, repr(record.steps)) for record in inputs}
    if options.exactly_once and len(distinct) < len(inputs):
        raise ValueError("--exactly-once needs records that differ: put {n} into the samples")
    approvals = _approvals(options, approved_file_of(options, system.name or services[0].name))
    stores = stores_of(system)
    destinations = [source.destination for source in system.sources if not isinstance(source.destination, Url)]
    return ServiceTest(
        services=services,
        traced=False,
        topics=[name for name in destinations if not is_table(name)],
        tables={name: input_table(name, stores) for name in destinations if is_table(name)},
        declared_topics=system.topics,
        inputs=inputs,
        spare_requests=spare_requests_of(system),
        group=options.group,
        partitions=options.partitions,
        seconds=options.seconds,
        quiet_s=options.quiet_seconds or (REAL_QUIET_S if options.real else QUIET_S_MAX),
        demands=Demands(
            _roles(options),
            options.exactly_once,
            options.strict,
            approvals,
            options.approve,
            _late_s_max(),
            redaction_of(system),
        ),
        passwords=dict(map(_user, options.user)),
        cluster_addresses=cluster_addresses,
        refused_addresses=options.refuse,
        stores=stores,
        replies=replies,
        registry_url=registry_url,
        schemas=schemas,
        before=before_of(system),
        mail_servers=list(mail_servers),
        implicit_tls=[address for address, begins_with_tls in mail_servers.items() if begins_with_tls],
        sees_all_calls=not options.real,
    )


def _service(name: str, options: Namespace) -> TestedService:
    directory = os.path.abspath(options.working_dir) if options.working_dir else ""
    if directory and not os.path.isdir(directory):
        raise ValueError(f"there is no working directory {options.working_dir}")
    entry_point = entry_point_of(options.entry_point, directory)
    environment = dict(assignments("--env", options.env))
    processors_of({**os.environ, **environment})  # It raises the error for a wrong value.
    return TestedService(
        name=name or service_name(entry_point),
        entry_point=entry_point,
        instances=options.instances,
        environment=environment,
        directory=directory,
        migration=options.migrate,
        healthy_dependencies=tuple(getattr(options, "healthy_dependencies", ())),  # Only a system file has them.
    )


def approved_file_of(options: Namespace, name: str) -> str:
    """Return the file of approved outcomes for the system file or the service with this name."""
    return options.approved_file or name + SUFFIX


def _approvals(options: Namespace, path: str) -> Approvals | None:
    if options.approve and not os.access(os.path.dirname(path) or os.curdir, os.W_OK):
        raise ValueError(f"--approve cannot write {path}: its directory is missing or read-only")
    if not options.approved_file and is_foreign(path):
        raise ValueError(f"{path} belongs to another user: name it, or another file, with --approved-file")
    is_required = options.approved_file and not options.approve
    return read_approvals(path) if is_required or os.path.lexists(path) else None


def _late_s_max() -> int:
    text = os.environ.get(LATE_VARIABLE) or str(HOUR_S)
    if not text.isdecimal() or int(text) > HOUR_S:
        raise ValueError(f"{LATE_VARIABLE} takes a number from 0 to {HOUR_S}, not {text!r}")
    return int(text)


def _roles(options: Namespace) -> dict[str, Role]:
    roles: dict[str, Role] = {}
    for role in Role:
        for name in getattr(options, role.value.replace("-", "_")):
            if not name.strip():
                raise ValueError(f"--{role.value} takes the name of a topic, a table, a key or a route")
            if roles.setdefault(name, role) is not role:
                raise ValueError(f"{name} can have only one role: give either --{roles[name].value} or --{role.value}")
    return roles


def _user(setting: str) -> tuple[str, str]:
    name, _, password = setting.partition(":")
    if not (name and password):
        raise ValueError(f"--user takes NAME:PASSWORD, not {setting!r}")
    return name, password


def _mail_server(setting: str) -> tuple[str, bool]:
    """Parse `[smtp[s]://]HOST:PORT`. Returns the address, and whether its clients begin with TLS."""
    scheme, _, address = setting.rpartition("://")
    if scheme not in ("", "smtp", "smtps"):
        raise ValueError(f"--smtp takes HOST:PORT or smtps://HOST:PORT, not {setting!r}")
    port = parse_endpoint(address).port
    return address, scheme == "smtps" or (not scheme and port == SMTPS_PORT)


def _reply(setting: str) -> Reply:
    """Parse `URL[=[STATUS:]BODY]`, where the body may be `@FILE`."""
    url, _, response = setting.partition("=")
    parts = urlsplit(url if "//" in url else f"http://{url}")
    if parts.query:
        raise ValueError(f"--http takes a URL without a query, not {setting!r}")
    origin = f"{parts.scheme}://{parts.netloc}"
    address_of(origin)
    status = STATUS.match(response)
    text = response[status.end() :] if status else response
    body = read_file(text[1:]) if text.startswith("@") else os.fsencode(text or "{}")
    try:
        json.loads(body)
        media_type = "application/json"
    except ValueError, RecursionError:
        media_type = "text/plain; charset=utf-8"
    return Reply(origin, parts.path, int(status[1]) if status else 200, body, media_type)
