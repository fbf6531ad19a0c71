"""The test authority of a run: the TLS contexts of its servers, and the ways in which a service comes to trust it.

A service gets the authority through the variables that runtimes read. On simulated time it also finds the authority in
each file of authorities that it opens, so a path from its production settings works too.

Invariant: no file of the user is changed. A run without TLS and without a real process makes no certificate.
"""

import ctypes
import os
import re
import ssl
from collections.abc import Mapping
from contextlib import suppress
from functools import cache, cached_property
from pathlib import Path
from random import Random
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from odradek.sim.testing.network.security.certificates import Issuer

PEM_VARIABLES: Final = ("SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")
PEM_SUFFIXES: Final = (".pem", ".crt", ".cer", "cert")
PEM_BYTES_MAX: Final = 4 << 20
TRUST_STORE_NAME: Final = re.compile(r"cacerts|.*truststore|.*trust.*\.(jks|p12|pfx)", re.IGNORECASE)


class Authority:
    """This is the test authority of the run whose directory is `home`."""

    def __init__(self, home: str, is_simulated: bool) -> None:
        self._directory = Path(home, ".authority")
        self._is_simulated = is_simulated
        self._contexts: dict[str, ssl.SSLContext] = {}
        self._substitutes: dict[bytes, str | None] = {}
        """The results of `substitute`, by the content of the original file."""

    @cached_property
    def pem_file(self) -> str:
        """The path of the authority's certificate."""
        return self._write("authority.pem", self._issuer.authority_pem())

    @cached_property
    def trust_store(self) -> str:
        """The path of a trust store for Java with that certificate."""
        return self._write("authority.p12", self._issuer.trust_store())

    def with_variables(self, environment: Mapping[str, str]) -> dict[str, str]:
        """Return the variables of a service, together with those that make its runtime trust the authority."""
        own_options = environment.get("JAVA_TOOL_OPTIONS", os.environ.get("JAVA_TOOL_OPTIONS", ""))
        java_options = f'-Djavax.net.ssl.trustStore="{self.trust_store}" {own_options}'.rstrip()
        return {**dict.fromkeys(PEM_VARIABLES, self.pem_file), **environment, "JAVA_TOOL_OPTIONS": java_options}

    def substitute(self, path: str) -> str | None:
        """Return the file that a service reads in place of `path`; None unless `path` holds authorities to trust."""
        if TRUST_STORE_NAME.fullmatch(os.path.basename(path)) and os.path.isfile(path):
            return self.trust_store
        if not (path.endswith(PEM_SUFFIXES) and os.path.isfile(path)) or path == self.pem_file:
            return None
        from odradek.sim.testing.network.security.certificates import holds_authorities  # noqa: PLC0415 - start-up time

        try:
            with open(path, "rb") as file:
                content = file.read(PEM_BYTES_MAX)
        except OSError:
            return None
        if content not in self._substitutes and holds_authorities(content):
            extended = content + b"\n" + self._issuer.authority_pem()
            self._substitutes[content] = self._write(f"extended-{len(self._substitutes)}", extended)
        return self._substitutes.get(content)

    def server_context(self, host: str) -> ssl.SSLContext:
        """Return the context of the server that a client knows as `host`. It requests no certificate of the client."""
        if host not in self._contexts:
            if self._is_simulated:
                _seed_openssl()
            context = self._contexts[host] = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.options |= ssl.OP_NO_TICKET  # A session ticket would contain the real time.
            context.num_tickets = 0
            context.load_cert_chain(self._write("server", self._issuer.server_pem(host)))
        return self._contexts[host]

    @property
    def _issuer(self) -> Issuer:
        from odradek.sim.testing.network.security.certificates import issuer  # noqa: PLC0415 - start-up time

        return issuer(is_simulated=self._is_simulated)

    def _write(self, name: str, content: bytes) -> str:
        self._directory.mkdir(exist_ok=True)
        (self._directory / name).write_bytes(content)
        return str(self._directory / name)


@cache
def _seed_openssl() -> object:
    """Give Python's OpenSSL a generator that repeats, so that a client computes with the same keys in each run. The
    cache keeps the result, which OpenSSL points to, alive.

    Some builds of Python hide OpenSSL's functions. There the keys differ, but the sizes of all messages still repeat.
    """
    generator = Random("TLS")

    def fill(buffer: int, size: int) -> int:
        ctypes.memmove(buffer, generator.randbytes(size), size)
        return 1

    draw = ctypes.cast(ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_int)(fill), ctypes.c_void_p)
    rand_method = (ctypes.c_void_p * 6)(None, draw, None, None, draw, None)
    with suppress(AttributeError, OSError):
        ctypes.CDLL(getattr(vars(ssl)["_ssl"], "__file__", None)).RAND_set_rand_method(rand_method)
    return draw, rand_method
