"""This module finds the certificates of a PKCS#12 key store that Java trusts: the certificate of each key, and those
that are marked as trusted.

It parses the bags of RFC 7292 itself, because `cryptography` does not show their attributes.

Invariant: it only chooses among the certificates that `cryptography` has read from the same file, with its checks.
"""

import hashlib
from collections.abc import Iterator
from typing import Any, NamedTuple

from cryptography import x509
from cryptography.hazmat.decrepit.ciphers.algorithms import TripleDES
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.serialization import Encoding, pkcs12

_PKCS = "2a864886f70d"
PLAIN_DATA, CERTIFICATE_BAG = bytes.fromhex(f"{_PKCS}010701"), bytes.fromhex(f"{_PKCS}010c0a0103")
LOCAL_KEY_ID, TRUSTED_KEY_USAGE = bytes.fromhex(f"{_PKCS}010915"), bytes.fromhex("6086480186f966adca7b0101")
PBES2, SHA1_AND_3DES = bytes.fromhex(f"{_PKCS}01050d"), bytes.fromhex(f"{_PKCS}010c0103")
DIGESTS = {bytes.fromhex(f"{_PKCS}02{7 + at:02x}"): f"sha{bits}" for at, bits in enumerate((1, 224, 256, 384, 512))}
AES_KEY_BYTES = {bytes.fromhex(f"6086480165030401{2 + 20 * at:02x}"): size for at, size in enumerate((16, 24, 32))}
"""The key size of each AES cipher, by its object identifier. All object identifiers here are in DER."""


class Bag(NamedTuple):
    """A `Bag` is one entry of a PKCS#12 file, with its attributes. `certificate` is empty in the bag of a key."""

    certificate: bytes
    attributes: dict[bytes, bytes]


def trusted_by_java(store: pkcs12.PKCS12KeyAndCertificates, data: bytes, password: bytes) -> list[x509.Certificate]:
    """The certificates that Java trusts in `store`, which `cryptography` has read from `data`. The issuers in the chain
    of a key are not trusted."""
    own = [store.cert.certificate] if store.cert else []
    try:
        bags = list(_bags(data, password))
    except ValueError, LookupError:
        return own + _named_outside_of_the_chain(store)
    keys = {bag.attributes.get(LOCAL_KEY_ID) for bag in bags if not bag.certificate} - {None}
    chosen = {der for der, marks in bags if TRUSTED_KEY_USAGE in marks or marks.get(LOCAL_KEY_ID) in keys}
    others = (entry.certificate for entry in store.additional_certs)
    return own + [cert for cert in others if cert.public_bytes(Encoding.DER) in chosen]


def _named_outside_of_the_chain(store: pkcs12.PKCS12KeyAndCertificates) -> list[x509.Certificate]:
    """Guess which certificates Java trusts in a PKCS#12 file whose attributes this module cannot read, because the file
    is encoded in BER or encrypted with RC2. The guess is the certificates that have an alias and are not in the private
    key's chain. This works because Java stores each trusted certificate as a separate entry with an alias, even if it
    is also in a chain, while a chain's certificates are named by their subject or not at all."""
    others, last = list(store.additional_certs), store.cert
    while last is not None:
        issuer = last.certificate.issuer
        if last := next((entry for entry in others if entry.certificate.subject == issuer), None):
            others.remove(last)
            last = None if last.certificate.issuer == issuer else last
    return [entry.certificate for entry in others if entry.friendly_name and b"=" not in entry.friendly_name]


def _bags(data: bytes, password: bytes) -> Iterator[Bag]:
    for info in _values(_at(data, 0, 1, 1, 0, 0)):
        if _at(info, 0) == PLAIN_DATA:
            contents = _at(info, 1, 0)
        else:
            _, algorithm, encrypted = _values(_at(info, 1, 0, 1))
            contents = _decrypted(algorithm, encrypted, password)
        for bag in _values(_at(contents, 0)):
            kind, value, *attributes = _values(bag)
            marks = {_at(attribute, 0): _at(attribute, 1) for attribute in _values(b"".join(attributes))}
            yield Bag(_at(value, 0, 1, 0) if kind == CERTIFICATE_BAG else b"", marks)


def _decrypted(algorithm: bytes, data: bytes, password: bytes) -> bytes:
    kind, parameters = _values(algorithm)
    cipher: Any
    if kind == PBES2:
        salt, rounds, *optional = _values(_at(parameters, 0, 1))
        digest = next((DIGESTS[_at(field, 0)] for field in optional if len(field) > 1), "sha1")
        scheme, vector = _values(_at(parameters, 1))
        key = hashlib.pbkdf2_hmac(digest, password, salt, int.from_bytes(rounds), AES_KEY_BYTES[scheme])
        cipher = algorithms.AES(key)
    elif kind == SHA1_AND_3DES:
        salt, rounds = _values(parameters)
        key, vector = (_derived(password, salt, int.from_bytes(rounds), purpose) for purpose in (1, 2))
        cipher, vector = TripleDES(key[:24]), vector[:8]
    else:
        raise ValueError("another cipher")
    plain = Cipher(cipher, modes.CBC(vector)).decryptor().update(data)
    return plain[: -plain[-1]]


def _derived(password: bytes, salt: bytes, rounds: int, purpose: int) -> bytes:
    """Derive 40 bytes of key material from a password, by RFC 7292, appendix B.2, with SHA-1."""
    parts = (salt, (password.decode() + "\0").encode("utf-16-be"))
    text = b"".join((part * 64)[: -(-len(part) // 64) * 64] for part in parts)
    derived = b""
    for _ in range(2):
        digest = bytes([purpose]) * 64 + text
        for _ in range(rounds):
            digest = hashlib.sha1(digest).digest()
        derived += digest
        added = int.from_bytes((digest * 4)[:64]) + 1
        blocks = (int.from_bytes(text[at : at + 64]) for at in range(0, len(text), 64))
        text = b"".join(((block + added) % 2**512).to_bytes(64) for block in blocks)
    return derived


def _values(data: bytes) -> list[bytes]:
    """The contents of the DER values that follow each other in `data`."""
    values, at = [], 0
    while at < len(data):
        size, at = data[at + 1], at + 2
        if size == 0x80:
            raise ValueError("BER, not DER")
        if size > 0x80:
            size, at = int.from_bytes(data[at : at + size - 0x80]), at + size - 0x80
        values.append(data[at : at + size])
        at += size
    return values


def _at(data: bytes, *path: int) -> bytes:
    """Return the content of a nested DER value. Each number in `path` is the index of the value to descend into at that
    depth."""
    for index in path:
        data = _values(data)[index]
    return data
