"""This module checks the defaults of brokers by the rules of the topics and groups that inherit them.

The defaults must be valid as the settings of a topic, of a tiered topic if there is a bucket, and of each type of
group.  Only the minimums and maximums for the settings of single groups do not bind a default.

* A client's change is refused if it causes a violation (`DefaultsCheck`).
* A new cluster does not register a broker whose file has one (`brokers.register`).
* In any other cluster the node starts, because earlier releases accepted such values.  Health reports them.

Invariant: a violation that exists already never prevents its own correction, or a change of other settings.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from odradek.core.config.broker import BROKER
from odradek.core.config.groups import GROUP, classic_violations, session_violations
from odradek.core.config.setting import ConfigError, Violation, as_text
from odradek.core.config.tiering import tiered_violations
from odradek.core.config.topic import TOPIC
from odradek.core.config.values import (
    BrokerConfig,
    check_default,
    compaction_violations,
    stored_in_effect,
    topic_config,
    with_dynamic,
)
from odradek.core.controller.state.image import BROKER_RESOURCE, Image
from odradek.core.controller.state.view import View
from odradek.core.errors import ErrorCode, Refused

CLUSTER: Final = ""
"""The name of the broker resource that has the cluster-wide defaults."""


def violations(config: BrokerConfig, stored: Mapping[str, str] | None = None) -> list[Violation]:
    """Return the rules that the defaults in `config` break.  Each violation names settings of the broker, and their
    values.  `stored` are the dynamic settings that `config` includes."""
    texts = {**config.properties, **stored_in_effect(stored or {})}
    found = list(_invalid_values(texts))
    found += classic_violations(config.group_min_session_timeout_ms, config.group_max_session_timeout_ms)
    topic = topic_config({}, config)
    found += [_of_topic(config, "a topic", violation) for violation in compaction_violations(topic)]
    if config.remote_storage_url:
        found += [_of_topic(config, "a tiered topic", violation) for violation in tiered_violations(topic)]
    for violation in session_violations(lambda name: getattr(config, BROKER[f"group.{name}"].field)):
        found.append(_inherited(config, "a group", [GROUP[name].synonyms[0][0] for name in violation.names], violation))
    return found


def violations_in_force(config: BrokerConfig, image: Image) -> list[Violation]:
    """Return the violations of a node's file together with the stored settings.  An invalid value of the cluster is
    listed even if the node has a value of its own, because a new broker would inherit it."""
    cluster = image.settings(BROKER_RESOURCE, CLUSTER)
    own = image.settings(BROKER_RESOURCE, str(config.node_id))
    return list(dict.fromkeys([*_violations_with(config, cluster, own), *_invalid_values(stored_in_effect(cluster))]))


def _violations_with(config: BrokerConfig, cluster: Mapping[str, str], own: Mapping[str, str]) -> list[Violation]:
    return violations(with_dynamic(config, cluster, own), {**stored_in_effect(cluster), **stored_in_effect(own)})


def _invalid_values(texts: Mapping[str, str]) -> Iterator[Violation]:
    for name, text in texts.items():
        try:
            check_default(name, text)
        except ConfigError as error:
            yield Violation((name,), error.message)


def _of_topic(config: BrokerConfig, heir: str, violation: Violation) -> Violation:
    return _inherited(config, heir, [TOPIC[name].synonyms[0][0] for name in violation.names], violation)


def _inherited(config: BrokerConfig, heir: str, defaults: list[str], violation: Violation) -> Violation:
    """Restate the violation of a topic or a group for the broker settings `defaults`, from which it has inherited."""
    values = " and ".join([f"{name}={as_text(getattr(config, BROKER[name].field))}" for name in defaults])
    return Violation(tuple(defaults), f"The defaults {values} contradict each other in {heir}: {violation.message}")


class DefaultsCheck:
    """This class checks the changes of broker settings in one AlterConfigs or IncrementalAlterConfigs request.  Each
    resource is judged together with those that were accepted before it.

    The controller knows only its own file, and takes that for the file of every node.
    """

    def __init__(self, view: View) -> None:
        self._view = view
        self._accepted: dict[str, Mapping[str, str]] = {}
        """The new settings of the resources that this request changes, by resource name."""

    def accept(self, resource: str, texts: Mapping[str, str]) -> None:
        """Take note that a broker, or `CLUSTER`, gets these dynamic settings.  Raises `Refused(INVALID_REQUEST)`
        instead if they break a rule on some node."""
        config, image = self._view.config, self._view.image
        cluster = self._settings(CLUSTER)
        if resource == CLUSTER:
            nodes = sorted({config.node_id, *image.brokers, *image.controllers})
            # Most nodes have no settings of their own, so one of them stands for all.
            distinct = {tuple(self._settings(str(node)).items()): node for node in reversed(nodes)}
            for node in distinct.values():
                own = self._settings(str(node))
                before, after = _violations_with(config, cluster, own), _violations_with(config, texts, own)
                _check_change(before, after, f"With the own settings of broker {node}: " if own else "")
        else:
            before = _violations_with(config, cluster, self._settings(resource))
            _check_change(before, _violations_with(config, cluster, texts), "")
        self._accepted[resource] = texts

    def _settings(self, resource: str) -> Mapping[str, str]:
        return self._accepted.get(resource, self._view.image.settings(BROKER_RESOURCE, resource))


def _check_change(before: list[Violation], after: list[Violation], context: str) -> None:
    """Raise `Refused` if a change causes a violation, or gives one other values.  The latter is allowed if the change
    corrects another violation, because two of them may share a setting."""
    caused = [violation.message for violation in after if violation not in before]
    corrects = {violation.names for violation in after} < {violation.names for violation in before}
    if caused and not corrects:
        advice = "Choose another value, or change the settings together."
        raise Refused(ErrorCode.INVALID_REQUEST, f"{context}{'; '.join(caused)}. {advice}")
