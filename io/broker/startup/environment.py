"""This module reads settings from `KAFKA_*` variables, as the image `apache/kafka` does (KIP-975). The settings are
validated elsewhere.

Invariant: no message contains the value of a variable that may be a secret.
"""

import os
import re
from collections.abc import Mapping

from odradek.core.config.setting import ConfigError
from odradek.io.base.encodings import NotUtf8, text_of
from odradek.io.base.named_files import read_file
from odradek.io.base.properties import BYTES_MAX, BadProperties, parse

SECRETS = "/etc/kafka/secrets"

NO_SETTINGS = re.compile(
    r"KAFKA_(VERSION|HOME|CLUSTER_ID|(\w+_)?OPTS|JMX_\w+|(TOOLS_)?LOG4J_\w+|SSL_\w+_(FILENAME|CREDENTIALS)"
    r"|CREATE_TOPICS(_SEPARATOR)?|(\w+_)?(SERVICE_(HOST|PORT\w*)|PORT_[0-9]+_(TCP|UDP)\w*))"
)
"""The `KAFKA_*` variables that are not settings: those for Java and for the launcher, and those that Kubernetes makes
for a service named kafka."""

CLUSTER_ID = re.compile(r"""[A-Za-z0-9_.+/='"-]{1,255}""")
"""Some scripts make an id in the standard alphabet of base64, and compose keeps the quotes of a variable in a list.
As in Kafka, such quotes are a part of the id."""

LEVELS = {"TRACE": "debug", "WARN": "warning", "FATAL": "error", "OFF": "error", "ALL": "debug"}
MODULES = {"Plain": ("plain",), "Scram": ("scram-sha-256", "scram-sha-512"), "OAuthBearer": ("oauthbearer",)}

_QUOTED = r'"(?:[^"\\]|\\.)*+"'


def variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the settings in the `KAFKA_*` variables. In a variable's name, `_` stands for a dot, `__` for an
    underscore and `___` for a hyphen."""
    settings = {}
    for variable, value in environment.items():
        if variable.startswith("KAFKA_") and not NO_SETTINGS.fullmatch(variable) and not value.startswith("tcp://"):
            name = variable.removeprefix("KAFKA_").lower().replace("_", ".").replace("...", "-").replace("..", "_")
            if value or not name.endswith("listeners"):
                settings[name] = _value(variable, value)
    return settings


def with_environment(properties: Mapping[str, str], environment: Mapping[str, str]) -> dict[str, str]:
    """Return the `properties` of a config file, overridden by the settings in the `KAFKA_*` environment variables.
    Raises `ConfigError`."""
    settings = {**properties, **variables(environment), **_stores(environment)}
    if advertised := settings.get("advertised.listeners"):
        settings.setdefault("listeners", re.sub(r"://[^,]*:", "://0.0.0.0:", advertised))
    if level := environment.get("KAFKA_LOG4J_ROOT_LOGLEVEL"):
        settings.setdefault("logger.level", LEVELS.get(level.upper(), level.lower()))
    return settings


def with_jaas_file(properties: Mapping[str, str], environment: Mapping[str, str]) -> dict[str, str]:
    """The properties of a node, with the logins of the JAAS file that KAFKA_OPTS names as defaults, if a listener uses
    SASL. As in Kafka, the file may be missing if each listener has logins in its settings. Raises `ConfigError`."""
    protocols = properties.get("listener.security.protocol.map") or "sasl_plaintext:sasl_,sasl_ssl:sasl_"
    used = re.findall(r"[\w-]+", f"{properties.get('listeners')},{properties.get('controller.listener.names')}".lower())
    listeners = [name for name in re.findall(r"([\w-]+)\s*:\s*sasl_", protocols.lower()) if name in used]
    with_logins = re.findall(r"listener\.name\.([\w-]+)\.[\w-]+\.sasl\.jaas\.config", " ".join(properties).lower())
    try:
        sections = _jaas_sections(environment) if listeners else {}
    except ConfigError:
        if not set(listeners) <= set(with_logins):
            raise
        sections = {}
    logins = {}
    for listener in listeners:
        for module, mechanisms in _modules(sections.get(f"{listener}.KafkaServer") or sections.get("KafkaServer", "")):
            for mechanism in mechanisms:
                logins[f"listener.name.{listener}.{mechanism}.sasl.jaas.config"] = module
    return logins | dict(properties)


def client_login(mechanism: str, environment: Mapping[str, str]) -> str | None:
    """Return a value for `sasl.jaas.config` from the section `KafkaClient` of the JAAS file that KAFKA_OPTS names: the
    login module for this mechanism, else the first, else None. Raises `ConfigError`."""
    modules = _modules(_jaas_sections(environment).get("KafkaClient", ""))
    fitting = [module for module, mechanisms in modules if mechanism.strip().lower() in mechanisms]
    return next(iter(fitting or [module for module, _ in modules]), None)


def ignored_variables(environment: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return the Java-specific variables that are set but have no effect here, and whose effect a user would miss: a
    Java agent in KAFKA_OPTS, and a JMX port. Each item is the variable's name and an explanation."""
    ignored = []
    if "-javaagent:" in environment.get("KAFKA_OPTS", ""):
        ignored.append(("KAFKA_OPTS", "no Java agent is loaded; http.listener serves the metrics"))
    for variable in ("JMX_PORT", "KAFKA_JMX_PORT"):
        if environment.get(variable):
            ignored.append((variable, "there is no JMX; http.listener serves the metrics"))
    return ignored


def cluster_id(environment: Mapping[str, str]) -> str | None:
    """The id in CLUSTER_ID, else in KAFKA_CLUSTER_ID, else None. Raises `ConfigError` if it is malformed."""
    text = environment.get("CLUSTER_ID") or environment.get("KAFKA_CLUSTER_ID")
    if text and not CLUSTER_ID.fullmatch(text):
        raise ConfigError("CLUSTER_ID", f"{text[:80]!r} is not a cluster id: use one that odradek random-uuid prints")
    return text or None


def _value(variable: str, text: str) -> str:
    """Resolve the backslash escapes in a variable's value. They work as in a properties file, because Kafka's image
    writes the value into one."""
    try:
        lines = parse(f"value={text}")
    except BadProperties:
        raise ConfigError(variable, "\\u needs four hexadecimal digits; write a backslash twice") from None
    return lines["value"] if len(lines) == 1 else text


def _stores(environment: Mapping[str, str]) -> dict[str, str]:
    settings = {}
    for store in ("keystore", "truststore", "key"):
        prefix = f"KAFKA_SSL_{store.upper()}"
        if name := environment.get(f"{prefix}_FILENAME"):
            settings[f"ssl.{store}.location"] = os.path.join(SECRETS, name)
        if name := environment.get(f"{prefix}_CREDENTIALS"):
            settings[f"ssl.{store}.password"] = read_named_file(
                f"{prefix}_CREDENTIALS", os.path.join(SECRETS, name)
            ).rstrip("\r\n")
    return settings


def _jaas_sections(environment: Mapping[str, str]) -> dict[str, str]:
    """The text of each section of the JAAS file that KAFKA_OPTS names, without comments."""
    paths = re.findall(r"-Djava\.security\.auth\.login\.config==?[\"']?([^\s\"']+)", environment.get("KAFKA_OPTS", ""))
    if not paths:
        return {}
    jaas = read_named_file("KAFKA_OPTS", paths[-1].removeprefix("file:"))  # As in Java, the last one counts.
    jaas = re.sub(rf"(?s)({_QUOTED})|//[^\n]*|/\*.*?(?:\*/|\Z)", lambda match: match[1] or " ", jaas)
    return dict(re.findall(rf'(?<![\w.])([\w.]++)\s*+\{{((?:{_QUOTED}|[^"{{}}])*+)\}}', jaas))


def _modules(section: str) -> list[tuple[str, tuple[str, ...]]]:
    """The login modules of a section, each with the mechanisms that it is for."""
    modules = []
    for module in re.findall(rf'(?:{_QUOTED}|[^";])++', section):
        if kind := re.match(r"\s*(?:\w+\.)*(\w+)LoginModule", module):
            modules.append((f"{module.strip()};", MODULES.get(kind[1], ())))
    return modules


def read_named_file(variable: str, path: str) -> str:
    """Return the text of the file that a variable names. Raises `ConfigError`."""
    try:
        return text_of(read_file(path, BYTES_MAX), path)
    except OSError as error:
        raise ConfigError(variable, f"cannot read {path}: {error.strerror}") from None
    except NotUtf8 as error:
        raise ConfigError(variable, str(error)) from None
