"""This module signs the assertion with which a client proves its identity to an identity provider (RFC 7523, KIP-1139),
from the settings `sasl.oauthbearer.assertion.*`.

Invariant: files are read for each assertion, so they can be replaced while a program runs.
"""

import json
from time import time
from typing import Any
from uuid import uuid4

import jwt

from odradek.core.config.authentication import ASSERTION, ListenerSettings
from odradek.io.base.encodings import NotUtf8, text_of
from odradek.io.base.tls.stores import content, private_key

FILE, KEY, TEMPLATE = f"{ASSERTION}file", f"{ASSERTION}private.key.file", f"{ASSERTION}template.file"
CLAIM = f"{ASSERTION}claim."


def assertion(settings: ListenerSettings) -> str:
    """Return the assertion in the configured file, or else sign a new one with the configured key. Raises
    `ConfigError`."""
    if settings[FILE]:
        return _text(settings, FILE).strip()
    if not settings[KEY]:
        raise settings.error(KEY, f"an assertion needs this setting, or {FILE}")
    key = private_key(settings, KEY, content(settings, KEY), f"{ASSERTION}private.key.passphrase")
    if key is None:
        raise settings.error(KEY, "it has no PEM block 'PRIVATE KEY'")

    header, payload = _template(settings)
    now, algorithm = int(time()), settings[f"{ASSERTION}algorithm"]
    claims = {name: settings[CLAIM + name] for name in ("aud", "iss", "sub") if settings[CLAIM + name]} | payload
    claims |= {"iat": now, "exp": now + settings[f"{CLAIM}exp.seconds"], "nbf": now - settings[f"{CLAIM}nbf.seconds"]}
    claims |= {"jti": str(uuid4())} if settings[f"{CLAIM}jti.include"] else {}
    try:
        signer: Any = jwt.get_algorithm_by_name(algorithm)
        bound_key = jwt.PyJWK(signer.to_jwk(signer.prepare_key(key), as_dict=True), algorithm)  # As PyJWT 3 requires.
        return jwt.encode(claims, bound_key, algorithm, header | {"alg": algorithm, "typ": "JWT"})
    except jwt.PyJWTError, TypeError, ValueError:
        raise settings.error(KEY, f"it is no key for {ASSERTION}algorithm={algorithm}, or a claim is invalid") from None


def _template(settings: ListenerSettings) -> tuple[dict[str, Any], dict[str, Any]]:
    if not settings[TEMPLATE]:
        return {}, {}
    text = _text(settings, TEMPLATE)
    try:
        template = json.loads(text)
        return {**template.get("header", {})}, {**template.get("payload", {})}
    except ValueError, TypeError, AttributeError, RecursionError:
        raise settings.error(TEMPLATE, 'it is not JSON of the form {"header": {...}, "payload": {...}}') from None


def _text(settings: ListenerSettings, name: str) -> str:
    """Return the text of the file that the setting `name` names. Raises `ConfigError`."""
    try:
        return text_of(content(settings, name), "the file")
    except NotUtf8 as error:
        raise settings.error(name, str(error)) from None
