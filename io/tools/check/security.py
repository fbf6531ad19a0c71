"""These checks find listeners without TLS or without a login, and missing ACLs.

They read the brokers' settings, and connect to no listener other than the one that the user has named.
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from odradek.core.config.access import STANDARD_AUTHORIZER
from odradek.core.config.authentication import PREFIX, UNSIGNED
from odradek.core.config.node import PROTOCOLS, protocols_named
from odradek.core.errors import ErrorCode
from odradek.core.security.acl import WILDCARD, Acl, PatternType, Permission, ResourceType
from odradek.io.client.errors import ClientError
from odradek.io.tools.check.evidence import Evidence
from odradek.io.tools.check.findings import CLUSTER, Command, Findings, Gap, Unchecked, broker_resource, unchecked

PROTOCOL_MAP = "listener.security.protocol.map"
ALLOW_EVERYONE = "allow.everyone.if.no.acl.found"


class Listener(NamedTuple):
    """This is a listener that a broker opens, or the listener of the controllers to which it connects."""

    name: str
    protocol: str
    broker_settings: Mapping[str, str | None]

    def setting(self, name: str, mechanism: str = "") -> str:
        """Return the value that is in force for this listener, in lower case, or "" if the broker reports none."""
        own = f"{PREFIX}{self.name.lower()}."
        for prefix in (f"{own}{mechanism}.", own, ""):
            if prefix + name in self.broker_settings:
                return (self.broker_settings[prefix + name] or "").strip().lower()
        return ""


def tls(evidence: Evidence) -> Findings:
    return _check_listeners(evidence, _listener_tls)


def _listener_tls(listener: Listener) -> Findings:
    if "SSL" not in listener.protocol:
        advice = (
            f"In each node's file, give the listener the protocol SASL_SSL or SSL in {PROTOCOL_MAP}, set "
            "ssl.keystore.location, and restart the node."
        )
        yield Gap(listener.name, f"listener {listener.name} ({listener.protocol}) has no TLS", advice)


def authentication(evidence: Evidence) -> Findings:
    return _check_listeners(evidence, _listener_authentication)


def _listener_authentication(listener: Listener) -> Findings:
    text = f"listener {listener.name} ({listener.protocol}) requires no login"
    client_auth = listener.setting("ssl.client.auth")
    if "SASL" in listener.protocol:
        has_tokens = "oauthbearer" in listener.setting("sasl.enabled.mechanisms")
        if has_tokens and listener.setting(UNSIGNED, "oauthbearer") == "true":
            advice = f"In each node's file, replace {UNSIGNED} by sasl.oauthbearer.jwks.endpoint.url, and restart it."
            yield Gap(listener.name, f"listener {listener.name} accepts unsigned tokens", advice)
    elif listener.protocol != "SSL":
        advice = (
            f"Create users. Then give the listener the protocol SASL_SSL in {PROTOCOL_MAP} in each node's file, and "
            "restart the node."
        )
        yield Gap(listener.name, text, advice)
    elif not client_auth:
        yield Unchecked(listener.name, "the cluster does not report ssl.client.auth")
    elif client_auth != "required":
        setting = f"{PREFIX}{listener.name.lower()}.ssl.client.auth=required"
        advice = f"Give the clients certificates. Then set {setting} in each node's file, and restart the node."
        yield Gap(listener.name, text, advice)


def _check_listeners(evidence: Evidence, check: Callable[[Listener], Findings]) -> Findings:
    """Apply `check` to every listener of every broker.  A gap that several brokers share is yielded once."""
    brokers_by_gap: dict[Gap, list[str]] = {}
    for broker, settings in evidence.broker_settings.items():
        protocols = protocols_named({name: value for name, value in settings.items() if value})
        # A hosted service may hide its listeners, or the protocols that their names stand for.
        if not settings.get("listeners") or not (settings.get(PROTOCOL_MAP) or protocols.keys() <= set(PROTOCOLS)):
            yield Unchecked(broker_resource(broker), "the broker does not report its listeners")
            continue
        for name, protocol in protocols.items():
            for finding in check(Listener(name, protocol, settings)):
                if isinstance(finding, Gap):
                    brokers_by_gap.setdefault(finding, []).append(broker)
                else:
                    yield finding
    for gap, brokers in brokers_by_gap.items():
        yield gap._replace(text=f"{gap.text} on {'brokers' if len(brokers) > 1 else 'broker'} {', '.join(brokers)}")
    yield from evidence.unread_brokers()


def acls(evidence: Evidence) -> Findings:
    if not isinstance(evidence.acls, ClientError):
        yield from _topics_without_acl(evidence, evidence.acls)
        yield from _open_by_default(evidence)
    elif evidence.acls.code == ErrorCode.SECURITY_DISABLED:
        advice = (
            f"In each node's file, set authorizer.class.name={STANDARD_AUTHORIZER}, name the nodes and an "
            "administrator in super.users, and restart the node. Other clients then need ACLs."
        )
        yield Gap(CLUSTER, "the cluster has no authorizer, so every client may do everything", advice)
    else:
        yield unchecked(CLUSTER, evidence.acls, "Describe on the cluster")


def _topics_without_acl(evidence: Evidence, entries: list[Acl]) -> Findings:
    grants = [acl for acl in entries if acl.resource_type == ResourceType.TOPIC and acl.permission == Permission.ALLOW]
    names = {acl.name for acl in grants if acl.pattern_type == PatternType.LITERAL}
    prefixes = tuple({acl.name for acl in grants if acl.pattern_type == PatternType.PREFIXED})
    advice = (
        "Grant rights to all users of the topic at once, because its first ACL excludes the others. Replace NAME by "
        "the user; for a consumer, use --consumer and --group."
    )
    for topic in evidence.application_topics:
        if names.isdisjoint((topic, WILDCARD)) and not topic.startswith(prefixes):
            grant = Command("acl add", options=["--allow-principal", "User:NAME", "--producer", f"--topic={topic}"])
            yield Gap(topic, f"no ACL grants a right on topic {topic}", advice, [grant])
    yield from evidence.hidden_topics


def _open_by_default(evidence: Evidence) -> Findings:
    for broker, settings in evidence.broker_settings.items():
        value = settings.get(ALLOW_EVERYONE, "false")
        if value is None:  # Apache Kafka lists the settings of its authorizer, but without their values.
            yield Unchecked(broker_resource(broker), f"the broker sets {ALLOW_EVERYONE} and hides its value: remove it")
        elif value.strip().lower() == "true":
            advice = "A resource without ACLs is open to all. Remove the setting from the node's file, and restart it."
            yield Gap(broker_resource(broker), f"broker {broker} has {ALLOW_EVERYONE}=true", advice)
    yield from evidence.unread_brokers()
