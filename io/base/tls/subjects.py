"""This module writes the subject of a certificate as Java does (RFC 2253), so that rules and ACLs made for Kafka match.

Invariant: no value can pose as a further attribute.
"""

import re
from typing import Any

from cryptography import x509

_NAMED = ("CN", "C", "L", "ST", "STREET", "O", "OU", "DC", "UID")
_SPECIAL = re.compile(r'[,=+<>#;"\\]')
_BLANK = " \r"


def subject_of(certificate: bytes) -> str:
    """Return the subject of a DER-encoded certificate as a distinguished name. Raises ValueError."""
    try:
        parts = x509.load_der_x509_certificate(certificate).subject.rdns
    except (x509.InvalidVersion, TypeError, KeyError) as error:
        raise ValueError(str(error)) from None
    return ",".join("+".join(map(_attribute, part)) for part in reversed(parts))


def _attribute(attribute: Any) -> str:
    if attribute.rfc4514_attribute_name in _NAMED:
        return f"{attribute.rfc4514_attribute_name}={_escaped(attribute.value)}"
    pair = _der_content(
        _der_content(_der_content(x509.Name([attribute]).public_bytes()))
    )  # A sequence of sets of (type, value).
    return f"{attribute.oid.dotted_string}=#{pair[2 + pair[1] :].hex()}"


def _escaped(value: str) -> str:
    """Escape an attribute value as Java does: it escapes every blank at either end, where RFC 2253 requires only the
    outermost."""
    text = _SPECIAL.sub(r"\\\g<0>", value).replace("\0", "\\00")
    inner = range(len(text) - len(text.lstrip(_BLANK)), len(text.rstrip(_BLANK)))
    return "".join(char if at in inner else f"\\{char}" for at, char in enumerate(text))


def _der_content(element: bytes) -> bytes:
    """An element of DER without its tag and length."""
    return element[2 + (element[1] - 0x80 if element[1] > 0x80 else 0) :]
