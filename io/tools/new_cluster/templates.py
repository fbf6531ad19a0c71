"""This module has the text of the settings, the start scripts and the ACLs of a new cluster.

Invariant: every path in these files is relative to the server's own folder, so the folder works wherever it is moved.
"""

import shlex

from odradek.core.config.access import STANDARD_AUTHORIZER
from odradek.io.broker.startup.process import escaped
from odradek.io.tools.new_cluster.authority import NODE_NAME
from odradek.io.tools.new_cluster.layout import Layout, Node, bind_address

ADMIN = "admin"
SASL = {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512"}

SERVICES_YAML = """\
# The permissions of the schema registry and the console: odradek apply services.yaml --execute
# Their visitors log in as users of the cluster, so neither server needs to read the records of applications.
users:
  - {name: admin}
  - {name: registry}
  - {name: console}
acls:
  - {allow: "User:registry", operations: [Create, Read, Write, DescribeConfigs], topic: _schemas}
  - {allow: "User:registry", operations: [Read], group: schema-registry}
  - {allow: "User:console", operations: [Describe, DescribeConfigs], cluster: true}
  - {allow: "User:console", operations: [Describe, DescribeConfigs], topic: "*"}
  - {allow: "User:console", operations: [Describe, DescribeConfigs], group: "*"}
  - {allow: "User:console", operations: [Describe], transactional_id: "*"}
  # To show lag in seconds, the console must read timestamps. With this ACL, its password can read every record.
  # - {allow: "User:console", operations: [Read], topic: "*"}
"""


def node_settings(layout: Layout, node: Node) -> str:
    """Return the node's server.properties."""
    rack = f"broker.rack={escaped(node.rack)}" if node.rack else "# broker.rack=ZONE"
    return f"""\
# Paths are relative to the working directory, which start.sh sets to this folder.
node.id={node.id}
process.roles={"broker,controller" if node.is_controller else "broker"}
log.dirs=data
{rack}
controller.quorum.bootstrap.servers={layout.bootstrap_servers("QUORUM")}
default.replication.factor=3
min.insync.replicas=2

# Clients log in with SCRAM. The other two listeners are for nodes, which present their certificates.
listeners={",".join(f"{name}://{bind_address(address)}" for name, address in node.listeners.items())}
advertised.listeners={",".join(f"{name}://{address}" for name, address in node.listeners.items())}
listener.security.protocol.map=CLIENTS:SASL_SSL,QUORUM:SSL,BROKERS:SSL
controller.listener.names=QUORUM
inter.broker.listener.name=BROKERS
sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256
ssl.keystore.type=PEM
ssl.keystore.location=tls.pem
ssl.truststore.type=PEM
ssl.truststore.location=ca.pem
ssl.client.auth=required

authorizer.class.name={STANDARD_AUTHORIZER}
super.users=User:CN={NODE_NAME};User:{ADMIN}
audit.log.enable=true
"""


def login(user: str, password: str) -> dict[str, str]:
    """Return the properties with which a client logs in, apart from its trust store."""
    return SASL | {"sasl.username": user, "sasl.password": password}


def addresses(layout: Layout) -> dict[str, str]:
    """Return the properties that name the brokers and the registry."""
    return {"bootstrap.servers": layout.bootstrap_servers(), "schema.registry.url": f"https://{layout.registry}"}


def embedded_trust(certificate_pem: str) -> dict[str, str]:
    """Return the trust stores for the brokers and the registry, for a file that must work wherever it is."""
    trust = {"ssl.truststore.type": "PEM", "ssl.truststore.certificates": certificate_pem}
    return trust | {f"schema.registry.{name}": value for name, value in trust.items()}


def client_settings(layout: Layout, certificate_pem: str) -> str:
    """Return the client.properties for all users, which lacks only their names and passwords."""
    return _lines(addresses(layout) | SASL | embedded_trust(certificate_pem))


def node_client_settings(layout: Layout) -> str:
    """Return the client.properties for commands on a node's machine, which has no password. They log in as the node."""
    properties = {"bootstrap.servers": layout.bootstrap_servers("BROKERS"), "security.protocol": "SSL"}
    stores = {"ssl.keystore.location": "tls.pem", "ssl.truststore.location": "ca.pem"}
    return _lines(properties | stores | {"ssl.keystore.type": "PEM", "ssl.truststore.type": "PEM"})


def web_server_settings(layout: Layout, name: str, password: str) -> str:
    """Return the client.properties with which the registry or the console connects to the nodes and the registry."""
    trust = {"ssl.truststore.location": "ca.pem", "schema.registry.ssl.truststore.location": "ca.pem"}
    return _lines(addresses(layout) | login(name, password) | trust)


def _lines(properties: dict[str, str]) -> str:
    return "".join(f"{name}={value.replace('\n', r'\n')}\n" for name, value in properties.items())


def node_script() -> str:
    return _script("odradek serve --config server.properties")


def web_server_script(layout: Layout, name: str) -> str:
    """Return the start.sh of the registry or the console."""
    address = layout.web_servers[name]
    options = {"--command-config": "client.properties"}
    options |= {"--listen": str(bind_address(address)), "--https-cert": "tls.pem"}
    if name == "registry":
        options |= {"--advertise": f"https://{address}", "--peer-ca": "ca.pem"}
    lines = [f"odradek {name}", *(shlex.join(option) for option in options.items())]
    return _script(" \\\n    ".join(lines))


def _script(command: str) -> str:
    # Variables override a file, so those of an administrator's shell would replace the server's own login.
    return f"""\
#!/bin/sh
set -e
cd "$(dirname "$0")"
unset ODRADEK_BROKERS ODRADEK_SASL_USERNAME ODRADEK_SASL_PASSWORD ODRADEK_SSL_TRUSTSTORE_LOCATION
export ODRADEK_PROFILE=
exec {command} "$@"
"""
