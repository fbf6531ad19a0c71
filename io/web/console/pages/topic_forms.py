"""The forms that create, change, purge and delete topics.

Invariant: an existing topic changes only after a confirmation.
"""

import re

from starlette.responses import Response

from odradek.io.base.quantities import setting_value
from odradek.io.client import TopicPartition
from odradek.io.client.admin.configs import TOPIC, ConfigEntry, describe_configs
from odradek.io.client.admin.logs import delete_records
from odradek.io.client.admin.offsets import EARLIEST, LATEST, list_offsets
from odradek.io.client.admin.topics import alter_configs, create_topics, delete_topics, grow_topic
from odradek.io.client.tasks import sleep
from odradek.io.tools.destructive import steps
from odradek.io.tools.destructive.settings import changing_settings
from odradek.io.tools.destructive.steps import DestructiveStep
from odradek.io.tools.topics.retention import shortening
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.pages.topics import confirmed_topic
from odradek.io.web.console.rendering import url
from odradek.io.web.console.visit import OUTDATED, Visit
from odradek.io.web.console.wording import plural

PARTITIONS_MAX = 100_000
REPLICAS_MAX = 32_767
POLICIES = {
    "delete": "Delete old messages",
    "compact": "Compact: keep the latest of each key",
    "compact,delete": "Both",
}
RETENTIONS = ("retention.ms", "local.retention.ms", "retention.bytes")
DURATIONS = "Use for example 90m, 12h, 3d, 2w or forever."
COUNT_WAIT_S = 5.0
"""How long a hung broker can delay each of the two requests that count the messages of a purge."""
SPREAD_PAUSES_S = (0.02, 0.05, 0.1, 0.3, 0.5, 1.0)
"""The pauses between checks whether a broker shows a change yet. A broker learns of a change a moment after the
controller has accepted it."""


def create(visit: Visit) -> Response:
    def act() -> Response:
        name = visit.required("name").strip()
        partitions = visit.number("partitions", 1, PARTITIONS_MAX, -1)
        replicas = visit.number("replicas", 1, REPLICAS_MAX, -1)
        configs = dict(map(_pair, filter(str.strip, visit.text("settings").split("\n"))))
        for setting, value in {"retention.ms": _retention(visit), "cleanup.policy": visit.text("cleanup")}.items():
            if value and configs.setdefault(setting, value) != value:
                raise Rejected(f"{setting} has two different values: remove it from the settings.")
        with visit.client() as client:
            if error := create_topics(client, (name,), partitions=partitions, replicas=replicas, configs=configs)[name]:
                raise error
        return visit.done(f"Created topic {name}.", url("partitions", topic=name), lambda new: name in new.topics)

    return visit.form("create_topic", act, policies=POLICIES)


def _retention(visit: Visit) -> str:
    """The field "Retention" as a value of `retention.ms`. A number needs a unit, because 7 would delete at once."""
    text = visit.text("retention").replace(" ", "")
    if text not in ("", "-1") and _typed_value("retention.ms", text) == text:
        raise Rejected(f"Retention: “{text[:40]}” is not a duration. {DURATIONS}")
    return _typed_value("retention.ms", text)


def _typed_value(name: str, text: str) -> str:
    """The value of a setting as it is typed into any form. A retention below a second has probably lost its unit."""
    text = text.replace(" ", "") if name.endswith(".ms") else text.strip()
    if name in RETENTIONS and text.lower() == "forever":
        return "-1"
    if name in RETENTIONS and re.fullmatch("[1-9][0-9]{0,2}", text) and name.endswith(".ms"):
        raise Rejected(f"{name}: “{text}” is not a duration. {DURATIONS} For milliseconds, write {text}ms.")
    return setting_value(name, text)


def _pair(line: str) -> tuple[str, str]:
    name, equals, value = line.partition("=")
    if not equals:
        raise Rejected(f"The setting “{line[:60]}” is not of the form name=value.")
    return name.strip(), _typed_value(name.strip(), value)


def change(visit: Visit) -> Response:
    """Serve the form that changes one setting of a topic, in two steps. First the broker only validates the value, and
    the visitor reviews it. The visitor's confirmation then applies it, unless the setting has changed since the
    review, or the change was shown as harmless and no longer is."""
    topic = confirmed_topic(visit)
    old = _setting(visit, topic.name)
    visit.given.setdefault("value", old.value or "")

    def act() -> Response:
        value = None if visit.text("remove") else _typed_value(old.name, visit.text("value"))
        changes, removals = ({}, [old.name]) if value is None else ({old.name: value}, [])
        confirmed = "old" in visit.given
        if confirmed and visit.text("old") != (old.value or ""):
            raise Rejected("The setting was changed after your review. Review it again.", 409)
        with visit.client() as client:
            alter_configs(client, topic.name, changes, removals, dry=True)
            loss = shortening(client, topic.name, {old.name: value})
            step = changing_settings(client, TOPIC, topic.name, {old.name: value}, loss)
            deletes_nothing_yet = loss is None or loss.records == 0
            if not visit.shows(step is None, deletes_nothing_yet) or not confirmed:
                failure = Rejected(OUTDATED, 409) if confirmed else None
                return visit.render("review_setting", failure=failure, topic=topic, old=old, value=value, step=step)
            alter_configs(client, topic.name, changes, removals)
        for pause in SPREAD_PAUSES_S:
            if _setting(visit, topic.name) != old:
                break
            sleep(pause)
        how = "its default" if value is None else "a new value" if old.value is None else value
        return visit.done(f"Set {old.name} of {topic.name} to {how}.", url("settings", topic=topic.name))

    return visit.form("change_setting", act, topic=topic, old=old)


def _setting(visit: Visit, topic: str) -> ConfigEntry:
    name = visit.required("setting")
    with visit.client() as client:
        found = [
            setting
            for setting in describe_configs(client, TOPIC, (topic,), synonyms=True)[topic]
            if setting.name == name
        ]
    if not found:
        raise Rejected(f"Topic {topic} has no setting “{name[:80]}”.", 404)
    return found[0]


def grow(visit: Visit) -> Response:
    topic = confirmed_topic(visit)
    name = topic.name

    def act() -> Response:
        count = visit.number("partitions", len(topic.partitions) + 1, PARTITIONS_MAX)
        visit.confirm(name)
        with visit.client() as client:
            if error := grow_topic(client, name, count):
                raise error
        notice, target = f"Topic {name} has {count} partitions now.", url("partitions", topic=name)
        return visit.done(notice, target, lambda new: name in new.topics and new.topics[name].width >= count)

    with visit.client() as client:
        step = steps.adding_partitions(client, [name])
    return visit.form("add_partitions", act, step, len(topic.partitions), step=step, topic=topic)


def delete(visit: Visit) -> Response:
    topic = confirmed_topic(visit)

    def act() -> Response:
        visit.confirm(topic.name)
        with visit.client() as client:
            if error := delete_topics(client, (topic.name,))[topic.name]:
                raise error
        return visit.done(f"Deleted topic {topic.name}.", url("topics"), lambda new: topic.name not in new.topics)

    with visit.client() as client:
        step = steps.deleting_topics(client, [topic.name])
    row = visit.snapshot().topics.get(topic.name)
    return visit.form("delete_topic", act, step, step=step, topic=topic, row=row)


def purge(visit: Visit) -> Response:
    """Serve the form that deletes the records of a topic or of one partition, up to the ends that its page has counted.
    If that succeeds for only some partitions, it is still logged as a change, and the notice says for how many."""
    topic = confirmed_topic(visit)
    every = [TopicPartition(topic.name, info.number) for info in topic.partitions]
    starts, ends = (_offsets(visit, every, when) for when in (EARLIEST, LATEST))
    visit.form_fields["ends"] = " ".join(str(ends.get(partition, "-")) for partition in every)

    def act() -> Response:
        only = visit.number("partition", 0, len(every) - 1, -1)
        visit.confirm(topic.name)
        chosen = [partition for partition in every if only in (-1, partition.partition)]
        shown = zip(every, (visit.text("ends") or visit.form_fields["ends"]).split(), strict=False)
        counted = {at: int(end) for at, end in shown if only in (-1, at.partition) and re.fullmatch("[0-9]{1,18}", end)}
        with visit.client() as client:
            errors = list(delete_records(client, counted).errors.values())
        why = errors[0] if errors else Rejected("Messages that the form could not count are not deleted.", 409)
        if not (purged := len(counted) - len(errors)):
            raise why
        notice = f"Purged topic {topic.name}." if only < 0 else f"Purged partition {only} of {topic.name}."
        if purged < len(chosen):
            notice = f"Purged only {purged} of {len(chosen)} partitions of {topic.name}: {why}"
        elif newer := sum(max(0, ends.get(at, 0) - end) for at, end in counted.items()):
            notice += f" It keeps the {plural(newer, 'message')} that arrived after the form was shown."
        return visit.done(notice, url("partitions", topic=topic.name), lambda new: True)

    step = DestructiveStep(f"These messages are deleted from topic {topic.name}. The topic and its settings stay.")
    count = sum(end - starts.get(partition, end) for partition, end in ends.items())
    row = visit.snapshot().topics.get(topic.name)
    return visit.form("purge_topic", act, step=step, topic=topic, count=count, row=row)


def _offsets(visit: Visit, partitions: list[TopicPartition], when: int) -> dict[TopicPartition, int]:
    with visit.client() as client, client.deadline.within(COUNT_WAIT_S):
        return list_offsets(client, dict.fromkeys(partitions, when)).available("the messages of some partitions")
