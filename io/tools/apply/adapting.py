"""This module adapts the declarations of a production cluster to a small one for development and tests, for `--init`.

Invariant: a declaration is changed only if this cluster could not follow it, and each kind of change gets a warning.
"""

from collections.abc import Callable, Iterator

from odradek.core.config.schemas import REGISTRY_URL, VALIDATION
from odradek.core.config.topic_policy import MIN_FACTOR_RULE, MIN_ISR_RULE
from odradek.core.errors import ErrorCode
from odradek.io.base.text import plural
from odradek.io.client.admin.configs import ALL_BROKERS, BROKER
from odradek.io.tools.apply.declarations import Declared, Secret
from odradek.io.tools.apply.deleting_settings import values_in_force
from odradek.io.tools.apply.principals import listener_protocols
from odradek.io.tools.apply.reading import ACLS, ClusterState
from odradek.io.tools.topics.retention import TIERED

NEEDING_BROKERS = (MIN_FACTOR_RULE, MIN_ISR_RULE, "default.replication.factor")
"""No topic can be created while one of these settings of the brokers is above their number."""


def adapt(declared: Declared, state: ClusterState, fixed_origin: str) -> list[str]:
    """Change the declarations so that this cluster can follow them, and return the warnings. Topics of the origin
    `fixed_origin` stay as they are."""
    return [
        *_fit_replicas(declared, state, fixed_origin),
        *_fit_features(declared, state),
        *_fit_access(declared, state),
    ]


def _fit_replicas(declared: Declared, state: ClusterState, fixed_origin: str) -> Iterator[str]:
    count = len(state.metadata.nodes)
    reason = f"The cluster has {plural(count, 'broker')}"
    wide = [name for name, topic in declared.topics.items() if topic.replicas > count and topic.origin != fixed_origin]
    for name in wide:
        declared.topics[name] = declared.topics[name]._replace(replicas=count)
    if wide:
        yield f"{reason}, so the replication factor is {count} for {plural(len(wide), 'topic')} with a higher one."

    present = (ALL_BROKERS, *map(str, state.metadata.nodes))
    for resource in [resource for resource in declared.settings if resource.kind == BROKER]:
        if resource.name not in present:
            del declared.settings[resource]
            yield f"The cluster has no {resource}, so its settings are skipped."

    def needs_more_brokers(name: str, value: str | Secret) -> bool:
        return name in NEEDING_BROKERS and isinstance(value, str) and value.isdecimal() and int(value) > count

    if skipped := _skip_settings(declared, needs_more_brokers):
        yield f"{reason}, so these settings are skipped: {skipped}."


def _fit_features(declared: Declared, state: ClusterState) -> Iterator[str]:
    features = (
        ("bucket", (TIERED,), "remote.storage.url"),
        ("schema registry", VALIDATION, REGISTRY_URL),
    )
    for feature, settings, broker_setting in features:
        users = [topic for topic in declared.topics.values() if topic.configs.keys() & settings]
        if users and state.brokers and not _is_set(state, broker_setting):
            for topic in users:
                for name in settings:
                    topic.configs.pop(name, None)
            yield f"The brokers have no {feature}, so these settings are skipped: {', '.join(settings)}."


def _fit_access(declared: Declared, state: ClusterState) -> Iterator[str]:
    error = state.errors.get(ACLS)
    if declared.acls and error is not None and error.code == ErrorCode.SECURITY_DISABLED:
        yield "The cluster has no authorizer and allows everything, so the ACLs are skipped."
        declared.acls.clear()

    lacking = [name for name, user in declared.users.items() if user.password and not user.password.is_available]
    has_secret_settings = any(
        isinstance(value, Secret) for settings in declared.settings.values() for value in settings.configs.values()
    )
    if not (lacking or has_secret_settings) or _may_have_logins(state):
        return
    for name in lacking:
        del declared.users[name]
    if lacking:
        yield f"No listener has logins, so users whose passwords are missing are skipped: {', '.join(lacking)}."
    if skipped := _skip_settings(declared, lambda _, value: isinstance(value, Secret) and not value.is_available):
        yield f"No listener has logins, so settings whose secrets are missing are skipped: {skipped}."


def _skip_settings(declared: Declared, is_skipped: Callable[[str, str | Secret], bool]) -> str:
    """Remove settings of groups and brokers, and return their names with commas between them."""
    skipped: dict[str, None] = {}
    for resource, settings in declared.settings.items():
        kept = {name: value for name, value in settings.configs.items() if not is_skipped(name, value)}
        skipped |= dict.fromkeys(name for name in settings.configs if name not in kept)
        declared.settings[resource] = settings._replace(configs=kept)
    return ", ".join(skipped)


def _is_set(state: ClusterState, name: str) -> bool:
    return any(name in entries and not entries[name].default for entries in state.brokers.values())


def _may_have_logins(state: ClusterState) -> bool:
    listeners = [listener_protocols(values_in_force(entries)) for entries in state.brokers.values()]
    return not listeners or any(protocol.startswith("SASL") for by_name in listeners for protocol in by_name.values())
