"""This module parses the option `--add-scram`, which names the users that a cluster begins with (KIP-900).

Invariant: no error repeats a part of the option's text, which contains passwords.
"""

import re
from base64 import b64decode

from odradek.core.controller.access.users import credential
from odradek.core.errors import Refused
from odradek.core.security.sasl.records import UserScramCredentialRecord
from odradek.core.security.sasl.scram import ITERATIONS_MAX, ITERATIONS_MIN
from odradek.io.client.admin.users import upsertion

USERS_MAX = 25
FORM = "write SCRAM-SHA-512=[name=NAME,password=PASSWORD]; a value with a comma or a bracket goes into double quotes"

_PAIR = re.compile(r'\s*+(name|password|salt|saltedpassword|iterations)=(?:"([^"]*+)"|([^,\]]*+))\s*+(?:,|(?=\]|\Z))')
_USER = re.compile(rf"(SCRAM-SHA-(?:256|512))=\[((?:{_PAIR.pattern})+)\][\s,;]*")


def first_users(texts: list[str]) -> tuple[UserScramCredentialRecord, ...]:
    """Parse the values of `--add-scram` into credentials; a value may name several users. Raises ValueError."""
    users: list[UserScramCredentialRecord] = []
    rest = " ".join(texts).strip()
    while rest:
        match = _USER.match(rest)
        if match is None or len(users) == USERS_MAX:
            raise ValueError(FORM if match is None else f"at most {USERS_MAX} users: add more with odradek user create")
        users.append(_user(match[1], {name: quoted or bare for name, quoted, bare in _PAIR.findall(match[2])}))
        rest = rest[match.end() :]
    return tuple(users)


def _user(mechanism: str, fields: dict[str, str]) -> UserScramCredentialRecord:
    iterations = fields.get("iterations", str(ITERATIONS_MIN))
    if not re.fullmatch("[0-9]{4,5}", iterations) or not ITERATIONS_MIN <= int(iterations) <= ITERATIONS_MAX:
        raise ValueError(f"use {ITERATIONS_MIN} to {ITERATIONS_MAX} iterations")
    try:
        salt, salted = (b64decode(fields.get(name, ""), validate=True) for name in ("salt", "saltedpassword"))
    except ValueError:
        raise ValueError("salt and saltedpassword are base64") from None
    if bool(fields.get("password")) == bool(salted) or (salted and not salt):
        raise ValueError("give either a password, or saltedpassword and salt")
    request = upsertion(fields.get("name", ""), fields.get("password", ""), mechanism, int(iterations), salt)
    request.salted_password = salted or request.salted_password
    try:
        return credential(request)
    except Refused as refused:
        raise ValueError(refused.message) from None
