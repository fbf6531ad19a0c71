"""This module translates the properties of Amazon MSK's IAM login, as AWS documents them for Java's client.

MSK offers this login on one port under two mechanisms: AWS_MSK_IAM, and OAUTHBEARER with a signed URL as the token.
This client takes the properties of either, and always uses OAUTHBEARER.  `msk_signer` makes the tokens.

Invariant: the name of a Java class only selects this login; no class is loaded.  An option of `sasl.jaas.config` that
would change the AWS identity is either applied or refused, never ignored.
"""

import re
from collections.abc import Mapping
from typing import NamedTuple

from odradek.core.config import jaas
from odradek.core.config.authentication import OAUTHBEARER, TOKEN_URL
from odradek.core.config.setting import ConfigError, shown

AWS_MSK_IAM = "AWS_MSK_IAM"
MECHANISM = "sasl.mechanism"
HANDLER_SETTINGS = ("sasl.client.callback.handler.class", "sasl.login.callback.handler.class")

_AWS_PACKAGE = "software.amazon.msk.auth.iam."
_HANDLERS = (f"{_AWS_PACKAGE}IAMClientCallbackHandler", f"{_AWS_PACKAGE}IAMOAuthBearerLoginCallbackHandler")
_LOGIN_MODULES = {"IAMLoginModule": (AWS_MSK_IAM,), "OAuthBearerLoginModule": (OAUTHBEARER,)}
_BROKER_HOST = re.compile(r"\.kafka(?:-serverless)?\.([a-z0-9-]+)\.amazonaws\.com(?:\.cn)?\.?$")

_FIELD_OF_OPTION = {
    "awsProfileName": "profile",
    "awsRoleArn": "role_arn",
    "awsRoleSessionName": "session_name",
    "awsRoleExternalId": "external_id",
    "awsStsRegion": "sts_region",
}
_OPTIONS_WITHOUT_EFFECT = ("awsDebugCreds", "awsMaxRetries", "awsMaxBackOffTimeMs", "awsAddDefaultProviders")
"""As with awsAddDefaultProviders=false, this client uses no other credentials if a profile or a role fails."""


class IamIdentity(NamedTuple):
    """This is the AWS identity with which a client logs in.  Without a profile, AWS's default credentials are used."""

    profile: str | None = None
    role_arn: str | None = None
    """The role that is assumed with those credentials.  The remaining fields apply only to it."""
    session_name: str = "odradek"
    """The default is not random: the name is part of the principal, which must not change at a re-authentication."""
    external_id: str | None = None
    sts_region: str | None = None


def iam_identity(properties: Mapping[str, str]) -> IamIdentity | None:
    """Return the identity for the IAM login, or None if the properties choose another login.  Raises `ConfigError`."""
    mechanism = properties.get(MECHANISM, "").strip().upper()
    names_aws_class = any(
        properties.get(name, "").lstrip().startswith(_AWS_PACKAGE) for name in (jaas.JAAS, *HANDLER_SETTINGS)
    )
    if mechanism != AWS_MSK_IAM and not names_aws_class:
        return None
    if mechanism not in ("", AWS_MSK_IAM, OAUTHBEARER):
        raise ConfigError(MECHANISM, f"AWS's classes need {AWS_MSK_IAM} or {OAUTHBEARER}, not '{shown(mechanism)}'")
    for name in HANDLER_SETTINGS:
        if properties.get(name, "").strip() not in ("", *_HANDLERS):
            raise ConfigError(name, f"the IAM login accepts only {' and '.join(_HANDLERS)}")
    for name in (TOKEN_URL, "sasl.username", "sasl.password"):
        if properties.get(name, "").strip():
            raise ConfigError(name, "the IAM login takes its credentials from AWS's variables and files: remove this")
    return _identity_in(properties.get(jaas.JAAS, ""))


def _identity_in(jaas_config: str) -> IamIdentity:
    try:
        options = jaas.parse(jaas_config, _LOGIN_MODULES)[1] if jaas_config.strip() else {}
    except ValueError as error:
        raise ConfigError(jaas.JAAS, str(error)) from None
    if not options.keys() <= {*_FIELD_OF_OPTION, *_OPTIONS_WITHOUT_EFFECT}:
        raise ConfigError(jaas.JAAS, f"the IAM login supports only the options {', '.join(_FIELD_OF_OPTION)}")
    forbids_default = options.get("awsAddDefaultProviders", "true").lower() != "true"
    if forbids_default and options.keys().isdisjoint(("awsProfileName", "awsRoleArn")):
        raise ConfigError(jaas.JAAS, "awsAddDefaultProviders leaves no credentials: add awsProfileName or awsRoleArn")
    for option in _FIELD_OF_OPTION:
        if options.get(option) == "":
            raise ConfigError(jaas.JAAS, f"{option} is empty")
    return IamIdentity(**{field: options[option] for option, field in _FIELD_OF_OPTION.items() if option in options})


def as_oauthbearer(properties: Mapping[str, str]) -> dict[str, str]:
    """Return the properties of an IAM login with OAUTHBEARER as the mechanism, and without AWS's classes."""
    kept = {name: value for name, value in properties.items() if name not in (jaas.JAAS, *HANDLER_SETTINGS)}
    return kept | {MECHANISM: OAUTHBEARER}


def region_in(host: str) -> str | None:
    """Return the region in the host name of an MSK broker, or None for any other name."""
    match = _BROKER_HOST.search(host.lower())
    return match[1] if match else None
