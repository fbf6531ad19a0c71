"""This module tells OpenSSL two things about the trusted issuers, for which the module `ssl` has no functions.

* A listener names them when it requests a certificate, so that a client can choose one, or send none.
* Of several with one name, the one whose key has signed a certificate is its issuer. Unless the certificate has key
  identifiers, OpenSSL would try only the first.

OpenSSL is called through ctypes, which depends on where CPython keeps the `SSL_CTX` of a context.

Invariant: both only guide a choice. OpenSSL still verifies the whole chain.
"""

import _ssl
import ssl
import sys
from functools import cache
from typing import Any

from cryptography import x509

NAMES_BYTES_MAX = 24 * 1024
"""The maximum total size of the issuer names. Java's clients refuse a handshake message above 32 KiB."""

NEWEST_PYTHON = (3, 15)
"""The newest Python in which the `SSL_CTX` is known to be the first field of an `SSLContext`."""


def name_issuers(context: ssl.SSLContext, trusted: list[x509.Certificate]) -> bool:
    """Set the issuer names that the context sends to clients. Returns False if there are too many names, or if this
    Python does not expose its OpenSSL."""
    openssl, names = _openssl(), _names(trusted)
    if openssl is None or sum(len(name) + 2 for name in names) > NAMES_BYTES_MAX:
        return False
    from ctypes import byref, c_char_p  # noqa: PLC0415 - a Python may have no ctypes

    stack = openssl.OPENSSL_sk_new_null()
    for name in names:
        if parsed := openssl.d2i_X509_NAME(None, byref(c_char_p(name)), len(name)):
            openssl.OPENSSL_sk_push(stack, parsed)
    openssl.SSL_CTX_set_client_CA_list(_native(context), stack)  # The context frees the stack and its names.
    return True


def tell_namesakes_apart(context: ssl.SSLContext, trusted: list[x509.Certificate]) -> None:
    """If trusted certificates share a subject, make the context choose among them by the signature. This has no effect
    if this Python does not expose its OpenSSL."""
    try:
        has_namesakes = len({certificate.subject.rfc4514_string().casefold() for certificate in trusted}) < len(trusted)
    except ValueError:
        return  # OpenSSL reads more than this library.
    if has_namesakes and (openssl := _openssl()) is not None:
        openssl.X509_STORE_set_check_issued(openssl.SSL_CTX_get_cert_store(_native(context)), _signature_check())


@cache
def _signature_check() -> Any:
    """The callback with which OpenSSL decides whether a candidate is the issuer of a certificate. The cache keeps it
    alive, because OpenSSL has only its address."""
    from ctypes import CFUNCTYPE, c_int, c_void_p  # noqa: PLC0415 - a Python may have no ctypes

    openssl = _openssl()

    def has_issued(store_context: int, certificate: int, candidate: int) -> bool:
        openssl.ERR_set_mark()  # An error that stayed in OpenSSL's queue would fail the handshake.
        is_named = openssl.X509_check_issued(candidate, certificate) == 0
        has_signed = is_named and openssl.X509_verify(certificate, openssl.X509_get0_pubkey(candidate)) == 1
        openssl.ERR_pop_to_mark()
        return bool(has_signed)

    return CFUNCTYPE(c_int, c_void_p, c_void_p, c_void_p)(has_issued)


def _native(context: ssl.SSLContext) -> Any:
    """The `SSL_CTX` of a context."""
    from ctypes import c_void_p  # noqa: PLC0415 - a Python may have no ctypes

    return c_void_p.from_address(id(context) + object.__basicsize__)


def _names(trusted: list[x509.Certificate]) -> list[bytes]:
    """Return, in DER, the issuer names that a TLS listener sends when it requests a client certificate: the subject of
    each trusted certificate. For a trusted certificate that is not a CA, its issuer is added too, because a client
    sends its certificate only if an issuer of its chain is named."""
    try:
        names = [*(cert.subject for cert in trusted), *(cert.issuer for cert in trusted if not _is_authority(cert))]
        return list(dict.fromkeys(name.public_bytes() for name in names))
    except ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType:
        return []  # OpenSSL reads more than this library; a list without one issuer would lock its clients out.


def _is_authority(certificate: x509.Certificate) -> bool:
    return any(
        isinstance(extension.value, x509.BasicConstraints) and extension.value.ca
        for extension in certificate.extensions
    )


@cache
def _openssl() -> Any:
    """Load the OpenSSL library that the module `ssl` uses, through ctypes. Returns None if its functions cannot be
    called."""
    if sys.implementation.name != "cpython" or sys.version_info[:2] > NEWEST_PYTHON:
        return None
    try:
        from ctypes import CDLL, c_int, c_long, c_ulong, c_void_p  # noqa: PLC0415 - a Python may have no ctypes

        library = CDLL(getattr(_ssl, "__file__", None))
        for name, result, arguments in (
            ("OpenSSL_version_num", c_ulong, ()),
            ("OPENSSL_sk_new_null", c_void_p, ()),
            ("OPENSSL_sk_push", c_int, (c_void_p, c_void_p)),
            ("d2i_X509_NAME", c_void_p, (c_void_p, c_void_p, c_long)),
            ("SSL_CTX_set_client_CA_list", None, (c_void_p, c_void_p)),
            ("SSL_CTX_get_cert_store", c_void_p, (c_void_p,)),
            ("X509_STORE_set_check_issued", None, (c_void_p, c_void_p)),
            ("X509_check_issued", c_int, (c_void_p, c_void_p)),
            ("X509_get0_pubkey", c_void_p, (c_void_p,)),
            ("X509_verify", c_int, (c_void_p, c_void_p)),
            ("ERR_set_mark", c_int, ()),
            ("ERR_pop_to_mark", c_int, ()),
        ):
            function = getattr(library, name)
            function.restype, function.argtypes = result, arguments
    except ImportError, OSError, AttributeError:
        return None
    return library if library.OpenSSL_version_num() == ssl.OPENSSL_VERSION_NUMBER else None
