"""This is the part of `kafka-configs.sh` for users, clients and addresses: quotas and SCRAM credentials.

An entity is named by Kafka's word for each of its types, with a name, "" for the default, or None for all.
"""

import re
from collections.abc import Mapping
from decimal import Decimal

from odradek.core.security.quota import CLIENT_ID, IP, USER, Entity
from odradek.io.base.errors import Usage
from odradek.io.base.text import shown
from odradek.io.cli.shared.destructive import announce
from odradek.io.client import Client
from odradek.io.client.admin.quotas import alter_quotas, list_quotas
from odradek.io.client.admin.users import delete_user, set_password, users
from odradek.io.tools.destructive import steps

TYPES = {"users": USER, "clients": CLIENT_ID, "ips": IP}
SHOWN = {USER: "user-principal", CLIENT_ID: "client-id", IP: "ip"}
SCRAM = ("SCRAM-SHA-256", "SCRAM-SHA-512")

Named = Mapping[str, str | None]


def describe(client: Client, named: Named) -> None:
    for entity, quotas in list_quotas(client, _entity(named)).items():
        parts = dict(entity)
        if parts.keys() == {TYPES[kind] for kind in named}:
            words = [(word, parts[kind]) for kind, word in SHOWN.items() if kind in parts]
            entity_text = ", ".join(
                f"the default {word}" if name is None else f"{word} '{shown(name)}'" for word, name in words
            )
            print(
                f"Quota configs for {entity_text} are "
                f"{', '.join(f'{key}={_double(value)}' for key, value in quotas.items())}"
            )
    if list(named) == ["users"] and named["users"] != "":
        for name, mechanisms in sorted(users(client).items()):
            if named["users"] in (None, name):
                text = ", ".join(f"{mechanism}=iterations={count}" for mechanism, count in mechanisms.items())
                print(f"SCRAM credential configs for user-principal '{shown(name)}' are {text}")


def alter(client: Client, named: Named, values: Mapping[str, str | None]) -> None:
    """Set the quotas or SCRAM credentials in `values`; a value of None removes one."""
    if values.keys().isdisjoint(SCRAM):
        try:
            quotas = {key: None if value is None else float(value) for key, value in values.items()}
        except ValueError:
            raise Usage(f"a quota must be a number; credentials are named {' and '.join(SCRAM)}") from None
        alter_quotas(client, _entity(named), quotas)
        if removed := [key for key, value in quotas.items() if value is None]:
            entity = ", ".join(f"{kind[:-1]} {name or '<default>'}" for kind, name in named.items())
            announce(client, steps.removing_quotas(removed, entity))
        return
    user = named.get("users")
    if not user or len(named) > 1 or values.keys() - SCRAM:
        raise Usage("SCRAM credentials need the name of one user, and a command without quotas")
    for mechanism, credential in [(key, None if text is None else _credential(text)) for key, text in values.items()]:
        if credential is None:
            delete_user(client, user, [mechanism])
            announce(client, steps.deleting_credentials(user, [mechanism]))
        else:
            set_password(client, user, credential[0], [mechanism], credential[1])


def _credential(text: str) -> tuple[str, int]:
    match = re.fullmatch(r"(?:iterations=(?:-1|([0-9]{1,5})),)?password=(.+)", text, re.DOTALL)
    if match is None or not 4096 <= int(match[1] or 4096) <= 16_384:
        raise Usage("Invalid credential property: use [iterations=N,password=TEXT], with N from 4096 to 16384")
    return match[2], int(match[1] or 4096)


def _entity(named: Named) -> Entity:
    return tuple(sorted((TYPES[kind], name or None) for kind, name in named.items() if name is not None))


def _double(value: float) -> str:
    """Format a number as Java prints a double: 1024.0, but 1.048576E7."""
    if not value or 1e-3 <= value < 1e7:
        return repr(value)
    digits, _, exponent = f"{Decimal(repr(value)).normalize():E}".partition("E")
    return f"{digits}{'' if '.' in digits else '.0'}E{exponent.lstrip('+')}"
