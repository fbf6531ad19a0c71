"""The table of all code that calls an HTTP service, with what each caller is meant to do."""

import argparse
import os
from collections.abc import Callable
from typing import NamedTuple
from unittest.mock import patch

import pytest

from odradek.core.config.authentication import KEYS_URL, TOKEN_URL, ListenerSettings
from odradek.core.config.schemas import TOPIC_NAME
from odradek.core.config.setting import ConfigError
from odradek.core.features.schema_validation.registry import RegistryFailure, SchemaQuery, SubjectRule
from odradek.io.base.errors import Failed
from odradek.io.base.http.commands import security_of_command
from odradek.io.base.oauth import Provider, TokenSource
from odradek.io.broker.schema_lookups import RegistryInstance
from odradek.io.cli.shared.registry_options import registry_client
from odradek.io.deploy import waiting
from odradek.io.web.console.connect_client import ConnectClient
from odradek.io.web.console.errors import Rejected
from odradek.io.web.registry.client import forward
from odradek.io.web.registry.errors import RegistryError

PASSWORD = "pass-phrase"
ERRORS = (ConfigError, ConnectionError, Failed, RegistryError, RegistryFailure, Rejected)


class Caller(NamedTuple):
    make: Callable
    """`make(url, ca, certificate)` returns a function that makes one call, with a login if the caller has one."""
    result: bytes
    """The body of a good response."""
    uses_proxy: bool = False
    follows_redirects: bool = False
    retries: bool = False
    has_tls: bool = True

    def at(self, server, url=None, ca=None, certificate=None):
        """Make the caller for a server. Returns a function that calls it, and returns the error's text or ""."""
        server.usual = (200, self.result, {})
        call = self.make(url or server.url, ca, certificate)

        def failure():
            try:
                call()
            except ERRORS as error:
                return str(error)
            return ""

        return failure

    def failure(self, server, url=None, **files):
        return self.at(server, url, **files)()


def _with_login(url):
    return url.replace("://", f"://shop:{PASSWORD}@")


def _tls(ca, certificate):
    return {
        name: file for name, file in (("ssl.truststore.location", ca), ("ssl.keystore.location", certificate)) if file
    }


def _registry(url, ca, certificate):
    with patch.dict(os.environ, ODRADEK_REGISTRY_SSL_KEYSTORE_LOCATION=certificate or ""):
        options = argparse.Namespace(registry=_with_login(url), registry_named=True, registry_ca=ca, timeout=30)
        options.command_config, options.client_properties = None, []
        return registry_client(options).subjects


def _connect(url, ca, certificate):
    with patch.dict(os.environ, ODRADEK_CONNECT_SSL_KEYSTORE_LOCATION=certificate or ""):
        security = security_of_command(ca, "--connect-ca", "ODRADEK_CONNECT_")
    return ConnectClient(_with_login(url), security)._read_connectors


def _provider_settings(name, url, ca, certificate):
    options = "".join(f' {option}="{file}"' for option, file in _tls(ca, certificate).items())
    login = f'OAuthBearerLoginModule required clientId=shop clientSecret="{PASSWORD}"{options};'
    return ListenerSettings({name: url, "sasl.jaas.config": login})


def _token(url, ca, certificate):
    return TokenSource(_provider_settings(TOKEN_URL, url, ca, certificate), patience_s=30).token


def _keys(url, ca, certificate):
    return Provider(_provider_settings(KEYS_URL, url, ca, certificate), KEYS_URL).download


def _lookup(url, ca, certificate):
    instance = RegistryInstance(
        _with_login(url), {f"confluent.{name}": file for name, file in _tls(ca, certificate).items()}
    )
    return lambda: instance._look_up(SchemaQuery(SubjectRule("t", "value", TOPIC_NAME, ""), 7))


def _readiness(url, ca, certificate):
    return lambda: waiting.main(["sr-ready", *url.removeprefix("http://").split(":"), "0"])


def _forwarding(url, ca, certificate):
    trust = security_of_command(ca, "--peer-ca")
    return lambda: forward(url, trust, "GET", "/subjects", b"", {}, 30)


CALLERS = {
    "a command's registry": Caller(_registry, b"[]", uses_proxy=True, follows_redirects=True, retries=True),
    "Kafka Connect": Caller(_connect, b"{}", follows_redirects=True, retries=True),
    "a token": Caller(_token, b'{"access_token": "a.b.c"}', uses_proxy=True, retries=True),
    "a node's signing keys": Caller(_keys, b"{}", uses_proxy=True),
    "a node's schema lookup": Caller(_lookup, b'["t-value"]'),
    "the image's sr-ready": Caller(_readiness, b"{}", has_tls=False),
}
FORWARDING = {"a registry's leader": Caller(_forwarding, b"[]")}
"""This caller passes every response on to its own client, so only the tests of connections apply to it."""


def each_caller(condition=lambda caller: True, callers=CALLERS):
    chosen = {name: caller for name, caller in callers.items() if condition(caller)}
    return pytest.mark.parametrize("caller", chosen.values(), ids=chosen)


each_caller_with_tls = each_caller(lambda caller: caller.has_tls, CALLERS | FORWARDING)


@pytest.fixture(autouse=True)
def without_proxies(monkeypatch):
    """The proxy variables of the machine do not apply."""
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
