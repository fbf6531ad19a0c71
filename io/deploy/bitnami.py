"""This module lets the container image take the variables and paths of the image `bitnami/kafka`.

Bitnami's image reads settings from `KAFKA_CFG_*` variables, and derives the settings for TLS and SASL from variables of
its own, such as KAFKA_CLIENT_USERS.  `Translation` turns both kinds into the variables of Apache's image, so the node
itself knows nothing of Bitnami's.

Invariant: a derived setting never replaces one that the user has set.  No message contains a password.
"""

import os
import re
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from odradek.core.config.foreign import variable_for
from odradek.core.config.node import protocols_named
from odradek.core.config.setting import ConfigError
from odradek.io.base.paths import exists, is_file, names_in
from odradek.io.base.properties import read_properties
from odradek.io.broker.startup.environment import read_named_file, variables
from odradek.io.broker.startup.process import escaped
from odradek.io.deploy.settings_file import write_settings

PREFIX = "KAFKA_CFG_"
DATA = "bitnami/kafka/data"
MOUNTED_CONFIG = "bitnami/kafka/config"
CONFIG = "opt/bitnami/kafka/config"
INIT_SCRIPTS = "docker-entrypoint-initdb.d"
INIT_SCRIPTS_DONE = "bitnami/kafka/.user_scripts_initialized"

TYPICAL_VARIABLES = ("ALLOW_PLAINTEXT_LISTENER", "KAFKA_ENABLE_KRAFT", "KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLIENT_USERS")
"""Each of these shows that the container was configured for Bitnami's image, also without a `KAFKA_CFG_*` variable."""

MECHANISMS = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
PUBLIC_PASSWORD = "bitnami"
"""The password that Bitnami's image uses for each one that is not set. Here it applies only if a variable names it."""
OWN_VARIABLES = {
    "KAFKA_CERTIFICATE_PASSWORD": "",
    "KAFKA_CLIENT_LISTENER_NAME": "CLIENT",
    "KAFKA_CLIENT_PASSWORDS": "",
    "KAFKA_CLIENT_SASL_MECHANISM": "",
    "KAFKA_CLIENT_USERS": "user",
    "KAFKA_CLUSTER_ID": "",
    "KAFKA_CONTROLLER_PASSWORD": "",
    "KAFKA_CONTROLLER_USER": "controller_user",
    "KAFKA_ENABLE_KRAFT": "",
    "KAFKA_INITIAL_CONTROLLERS": "",
    "KAFKA_INTER_BROKER_PASSWORD": "",
    "KAFKA_INTER_BROKER_USER": "user",
    "KAFKA_KRAFT_CLUSTER_ID": "",
    "KAFKA_MOUNTED_CONF_DIR": "",
    "KAFKA_TLS_CLIENT_AUTH": "required",
    "KAFKA_TLS_TRUSTSTORE_FILE": "",
    "KAFKA_TLS_TYPE": "JKS",
}
"""The variables of Bitnami's image that are not settings of Kafka, with their defaults.  The value of each can also be
in a file, which the variable with the suffix `_FILE` names."""

COMMANDS = {
    "KAFKA_BROKER_ID_COMMAND": "KAFKA_BROKER_ID",
    "KAFKA_NODE_ID_COMMAND": "KAFKA_NODE_ID",
    "KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND": "KAFKA_CONTROLLER_QUORUM_VOTERS",
}
"""Variables that hold a shell command, each with the variable that gets the command's output."""

Login = tuple[str, str]
"""A user name and its password."""


def is_used(root: Path, environment: Mapping[str, str]) -> bool:
    """Return whether the container was configured for Bitnami's image."""
    has_variable = any(name.startswith(PREFIX) or name in TYPICAL_VARIABLES for name in environment)
    return has_variable or config_file(root, environment, "server.properties") is not None


def config_file(root: Path, environment: Mapping[str, str], name: str) -> Path | None:
    """Return the path of a file in one of the two directories where users of Bitnami's image mount files, or None."""
    directories = (environment.get("KAFKA_MOUNTED_CONF_DIR") or MOUNTED_CONFIG, CONFIG)
    return next((root / directory / name for directory in directories if is_file(root / directory / name)), None)


def run_init_scripts(root: Path) -> None:
    """Run the user's scripts in /docker-entrypoint-initdb.d, at the first start only.  Raises `ConfigError`."""
    scripts = [root / INIT_SCRIPTS / name for name in names_in(root / INIT_SCRIPTS) if name.endswith(".sh")]
    if not scripts or exists(root / INIT_SCRIPTS_DONE):
        return
    for script in scripts:
        if exit_code := subprocess.call(["bash", script]):
            raise ConfigError(str(script), f"the script ended with exit code {exit_code}")
    (root / INIT_SCRIPTS_DONE).touch()


class Translation:
    """The variables of a container for Bitnami's image, translated for Apache's.  Creating it raises `ConfigError`."""

    def __init__(self, root: Path, original: Mapping[str, str], settings_file: Path | None) -> None:
        self._root = root
        self._original = original
        self.own = {name: _own_variable(name, original) for name in OWN_VARIABLES}
        """The value of each of the `OWN_VARIABLES`."""
        self.environment = _without_prefix(original)
        """The result: all variables with which the node runs."""
        self._settings = read_properties(str(settings_file)) if settings_file else {}
        self._settings |= variables(self.environment)

        if cluster_id := self.own["KAFKA_CLUSTER_ID"] or self.own["KAFKA_KRAFT_CLUSTER_ID"]:
            self.environment["KAFKA_CLUSTER_ID"] = cluster_id
        self._derive_listeners()
        self._protocols = protocols_named(
            {"listeners": self._settings.get("advertised.listeners", "")} | self._settings
        )
        """The security protocol of each listener, by its name."""
        if jaas_file := config_file(root, original, "kafka_jaas.conf"):
            options = original.get("KAFKA_OPTS", "")
            self.environment["KAFKA_OPTS"] = f"-Djava.security.auth.login.config={jaas_file} {options}"
        if any("SSL" in protocol for protocol in self._protocols.values()):
            self._derive_tls()
        if any("SASL" in protocol for protocol in self._protocols.values()):
            self._derive_sasl(may_use_defaults=settings_file is None)

    def write_client_files(self) -> None:
        """Write producer.properties and consumer.properties, with which Kafka's tools connect to the listener that
        KAFKA_CLIENT_LISTENER_NAME names.  A file that exists is kept, because it may be mounted."""
        protocol = self._protocols.get(self.own["KAFKA_CLIENT_LISTENER_NAME"].upper(), "PLAINTEXT")
        properties = {"security.protocol": protocol}
        if "SSL" in protocol:
            stores = ("ssl.key", "ssl.certificate.", "ssl.truststore.")
            properties |= {name: value for name, value in self._settings.items() if name.startswith(stores)}
        if "SASL" in protocol:
            enabled = _split(self._settings.get("sasl.enabled.mechanisms", "")) or ["SCRAM-SHA-512"]
            properties["sasl.mechanism"] = self.own["KAFKA_CLIENT_SASL_MECHANISM"] or enabled[0]
            if self.own["KAFKA_CLIENT_PASSWORDS"]:
                properties["sasl.username"], properties["sasl.password"] = self._client_logins()[0]
        for name in ("producer.properties", "consumer.properties"):
            path = self._root / CONFIG / name
            if os.access(path.parent, os.W_OK) and not exists(path):
                write_settings(path, properties)

    def _set_default(self, name: str, value: str) -> None:
        if name not in self._settings:
            self._settings[name] = value
            self.environment[variable_for(name)] = escaped(value)

    def _derive_listeners(self) -> None:
        """Apply the defaults of Bitnami's settings file.  Unlike Apache's image, it does not advertise localhost."""
        if "advertised.listeners" not in self._settings:
            self._set_default("listeners", "PLAINTEXT://:9092")
        if "CONTROLLER" in protocols_named(self._settings):
            self._set_default("controller.listener.names", "CONTROLLER")

    def _derive_tls(self) -> None:
        """Derive the TLS settings from the files in the directory `certs`, if there is a key store."""
        if self.own["KAFKA_TLS_TYPE"].upper() == "PEM":
            files = {"certificate": "keystore.pem", "key": "keystore.key", "truststore": "truststore.pem"}
            protected = ["key"]
        else:
            files = {"keystore": "keystore.jks", "truststore": "truststore.jks"}
            protected = ["keystore", "truststore"]
        if truststore := self.own["KAFKA_TLS_TRUSTSTORE_FILE"]:
            self._set_default("ssl.truststore.location", truststore)
        for kind, name in files.items():
            if path := config_file(self._root, self._original, f"certs/kafka.{name}"):
                self._set_default(f"ssl.{kind}.location", str(path))
                self._set_default("ssl.client.auth", self.own["KAFKA_TLS_CLIENT_AUTH"])
        if self._original.get("KAFKA_TLS_CLIENT_AUTH"):
            self._set_default("ssl.client.auth", self.own["KAFKA_TLS_CLIENT_AUTH"])
        if password := self.own["KAFKA_CERTIFICATE_PASSWORD"]:
            for kind in protected:
                self._set_default(f"ssl.{kind}.password", password)
        for listener in self._protocols:
            if client_auth := self.environment.pop(f"KAFKA_TLS_{listener}_CLIENT_AUTH", ""):
                self._set_default(f"listener.name.{listener.lower()}.ssl.client.auth", client_auth)

    def _derive_sasl(self, may_use_defaults: bool) -> None:
        """Give each SASL listener its users: in its settings for PLAIN, and as the cluster's first users for SCRAM.

        Unless KAFKA_CLIENT_PASSWORDS or its `_FILE` is set, users are derived only if Bitnami's default users apply.
        `may_use_defaults` is false if the user has mounted a settings file, which rules those out.
        """
        names_users = any(name.startswith("KAFKA_CLIENT_PASSWORDS") for name in self._original)
        if not names_users and not (may_use_defaults and self._needs_default_users()):
            if self._has_jaas_logins() and f"{PREFIX}LISTENERS" in self._original:
                self._set_default("sasl.enabled.mechanisms", MECHANISMS)
            return
        self._set_default("sasl.enabled.mechanisms", MECHANISMS)
        scram_users: dict[tuple[str, str], str] = {}
        for listener, protocol in self._protocols.items():
            if "SASL" not in protocol:
                continue
            prefix = f"listener.name.{listener.lower()}"
            node_login, users = self._logins_of(listener)
            if PUBLIC_PASSWORD in users.values():
                print(f"odradek: warning: the listener {listener} accepts Bitnami's default password", file=sys.stderr)
            enabled = self._settings.get(f"{prefix}.sasl.enabled.mechanisms", self._settings["sasl.enabled.mechanisms"])
            for mechanism in _split(enabled.upper()):
                setting = f"{prefix}.{mechanism.lower()}.sasl.jaas.config"
                if mechanism == "PLAIN":
                    self._set_default(setting, _login_module("Plain", node_login, users))
                elif mechanism.startswith("SCRAM"):
                    self._set_default(setting, _login_module("Scram", node_login, {}))
                    scram_users |= {(mechanism, user): password for user, password in users.items()}
        first_users = [_first_user(mechanism, user, password) for (mechanism, user), password in scram_users.items()]
        self.environment["ODRADEK_ADD_SCRAM"] = " ".join(
            [*first_users, self._original.get("ODRADEK_ADD_SCRAM", "")]
        ).strip()

    def _needs_default_users(self) -> bool:
        """Return whether Bitnami's default users apply.  They do only if KAFKA_CFG_LISTENERS is set, and the
        container has no other source of users."""
        return (
            f"{PREFIX}LISTENERS" in self._original
            and "ODRADEK_ADD_SCRAM" not in self._original
            and not self._has_jaas_logins()
        )

    def _has_jaas_logins(self) -> bool:
        has_file = "java.security.auth.login.config" in self.environment.get("KAFKA_OPTS", "")
        return has_file or any(name.endswith("sasl.jaas.config") for name in self._settings)

    def _logins_of(self, listener: str) -> tuple[Login | None, dict[str, str]]:
        """Return the login with which nodes connect to a listener, if they do, and the passwords of all its users."""
        if listener in _split(self._settings.get("controller.listener.names", "").upper()):
            login = self.own["KAFKA_CONTROLLER_USER"], self._password("KAFKA_CONTROLLER_PASSWORD")
            return login, dict([login])
        users = dict(self._client_logins())
        by_protocol = self._settings.get("security.inter.broker.protocol", "INTERNAL")
        if listener != self._settings.get("inter.broker.listener.name", by_protocol).upper():
            return None, users
        node_user = self.own["KAFKA_INTER_BROKER_USER"]
        if node_user not in users:
            users[node_user] = self._password("KAFKA_INTER_BROKER_PASSWORD")
        elif self.own["KAFKA_INTER_BROKER_PASSWORD"] not in ("", users[node_user]):
            why = f"{node_user} is a client's user too, and has that password; set another KAFKA_INTER_BROKER_USER"
            print(f"odradek: warning: KAFKA_INTER_BROKER_PASSWORD is not used, because {why}", file=sys.stderr)
        return (node_user, users[node_user]), users

    def _password(self, variable: str) -> str:
        if not self.own[variable]:
            why = "a SASL listener needs it, and the password that Bitnami's image would use is public"
            raise ConfigError(variable, f"{why}: set this variable, or {variable}_FILE")
        return self.own[variable]

    def _client_logins(self) -> list[Login]:
        users = _split(self.own["KAFKA_CLIENT_USERS"])
        passwords = _split(self._password("KAFKA_CLIENT_PASSWORDS"))
        if not users or len(users) != len(passwords):
            problem = f"it has {len(passwords)} passwords for the {len(users)} users of KAFKA_CLIENT_USERS"
            raise ConfigError("KAFKA_CLIENT_PASSWORDS", f"{problem}: give one for each, separated by commas")
        return list(zip(users, passwords, strict=True))


def _own_variable(name: str, environment: Mapping[str, str]) -> str:
    if path := environment.get(f"{name}_FILE"):
        if value := read_named_file(f"{name}_FILE", path).rstrip("\r\n"):
            return value
        raise ConfigError(f"{name}_FILE", f"{path} is empty")
    return environment.get(name) or OWN_VARIABLES[name]


def _without_prefix(original: Mapping[str, str]) -> dict[str, str]:
    """Return the environment with each `KAFKA_CFG_X` as `KAFKA_X`, and without Bitnami's own variables."""
    dropped = {*OWN_VARIABLES, *(f"{name}_FILE" for name in OWN_VARIABLES), *COMMANDS}
    environment = {name: value for name, value in original.items() if name not in dropped}
    for name in original:
        if name.startswith(PREFIX):
            # Bitnami's names have no way to write an underscore or a hyphen, so these known names are exceptions.
            setting = re.sub(r"SASL_(SSL|PLAINTEXT)", r"SASL__\1", name.removeprefix(PREFIX))
            environment[f"KAFKA_{setting.replace('SCRAM_SHA_', 'SCRAM___SHA___')}"] = environment.pop(name)
    for name, target in COMMANDS.items():
        if command := original.get(name):
            result = subprocess.run(["bash", "-c", command], stdout=subprocess.PIPE, text=True, check=False)
            if result.returncode:
                raise ConfigError(name, f"the command ended with exit code {result.returncode}")
            environment[target] = result.stdout.strip()
    return environment


def _split(text: str) -> list[str]:
    return re.findall(r"[^,;\s]+", text)


def _login_module(kind: str, node_login: Login | None, users: Mapping[str, str]) -> str:
    """Return a value for `sasl.jaas.config`."""
    options = {f"user_{user}": password for user, password in users.items()}
    if node_login:
        options["username"], options["password"] = node_login
    quoted = {name: re.sub(r'["\\]', r"\\\g<0>", value) for name, value in options.items()}
    return f"{kind}LoginModule required" + "".join(f' {name}="{value}"' for name, value in quoted.items()) + ";"


def _first_user(mechanism: str, user: str, password: str) -> str:
    """Return a user in the syntax of `--add-scram`, which has no way to escape a double quote."""
    if '"' in user + password:
        raise ConfigError(f"the user {user}", "a name or password for SCRAM cannot contain a double quote here")
    return f'{mechanism}=[name="{user}",password="{password}"]'
