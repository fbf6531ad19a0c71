"""This module plans the creation, the change and the deletion of topics."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import cached_property, partial

from odradek.core.config.topic_policy import DELETION_PROTECTION, MIN_FACTOR_RULE, MIN_ISR_RULE
from odradek.core.controller.state.names import metric_name
from odradek.core.security.acl import APPLICABLE, Operation, ResourceType
from odradek.io.base.errors import Failed
from odradek.io.base.text import lasting, plural
from odradek.io.client import TopicPartition
from odradek.io.client.admin.acls import rights_on_topics
from odradek.io.client.admin.configs import ALL_BROKERS, BROKER, TOPIC
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.admin.topics import create_topics, delete_topics, grow_topic
from odradek.io.client.errors import ClientError
from odradek.io.client.tasks import await_earlier_tasks, shared_property
from odradek.io.tools.apply.declarations import DEFAULT, ConfigResource, DeclaredSettings, DeclaredTopic
from odradek.io.tools.apply.last_applied import REPLICAS
from odradek.io.tools.apply.plan import Change, Consent, Difference, Plan
from odradek.io.tools.apply.reading import ORIGIN
from odradek.io.tools.apply.settings import UNCHANGED, check_units, plan_settings
from odradek.io.tools.balance.factor import with_factor
from odradek.io.tools.balance.model import Impossible, Load, Site
from odradek.io.tools.balance.survey import survey
from odradek.io.tools.destructive.steps import adding_partitions

TRASH_MS = "log.trash.ms"
KIND = "topic"

SetReplicas = Callable[[Mapping[str, int]], None]
"""This function gives topics these replication factors, and waits until the replicas are in sync."""


class TopicPlanner:
    """A `TopicPlanner` adds the steps for topics to a plan.

    The cluster validates each change against its present state. What depends on earlier steps is validated here: the
    cluster's limit on partitions, names that collide, and partitions that need new replicas first.
    """

    def __init__(self, plan: Plan, set_replicas: SetReplicas) -> None:
        self._plan = plan
        self._state = plan.state
        self._client = plan.client
        self._set_replicas = set_replicas
        self._partition_count = sum(len(topic.partitions) for topic in plan.state.metadata.topics.values())
        """How many partitions the cluster has after the steps so far."""
        self._new_names: dict[str, str] = {}
        """The topics that earlier steps create, by their names in metrics, which must differ."""
        self._new_factors: dict[str, int] = {}
        """The replication factors that the steps will set."""

    def plan_declared(self, name: str, declared: DeclaredTopic) -> None:
        """Plan the creation of the topic, or else the changes of its replicas, settings and partitions.

        Replicas come first, because a higher `min.insync.replicas` may need them.
        """
        resource = ConfigResource(TOPIC, name)
        if name not in self._state.topics:
            self._state.require(resource)
            self._plan_creation(name, declared)
            return
        changes_factor = self._plan_replicas(name, declared)
        plan_settings(self._plan, resource, DeclaredSettings(declared.origin, declared.configs))
        self._plan_partitions(name, declared, changes_factor)

    def plan_undeclared(self) -> None:
        """List or delete the topics within the scope that are not declared."""

        def plan_topic(name: str) -> None:
            topic = self._state.declared.topics[name]
            differences = [Difference(f"topic {name}", "partitions", str(topic.partitions), None)]
            if not self._plan.options.prunes or Consent.TOPIC_DELETION not in self._plan.options.consents:
                self._plan.leave(differences, f"deleting a topic needs {Consent.TOPIC_DELETION.value}")
                return
            validate = partial(self._check_deletion, name)
            consequence = self._deletion_text(name)
            execute = partial(self._delete, name)
            change = Change(ORIGIN, differences, execute, validate, consequence=consequence, is_removal=True, kind=KIND)
            self._plan.add(change)

        undeclared = [name for name in self._state.declared.topics if name not in self._plan.declared.topics]
        self._plan.plan_each(dict.fromkeys(undeclared, ORIGIN), plan_topic)

    # -- creation

    def _plan_creation(self, name: str, topic: DeclaredTopic) -> None:
        count = topic.partitions if topic.partitions != DEFAULT else self._broker_number("num.partitions") or 1

        def create(dry: bool = False) -> None:
            create_topics(
                self._client,
                [name],
                partitions=topic.partitions,
                replicas=topic.replicas,
                configs=topic.configs,
                dry=dry,
            ).checked()

        def validate() -> None:
            check_units(topic.configs)
            create(dry=True)
            self._check_partition_limit(name, count)
            if other := self._new_names.get(metric_name(name)):
                raise Failed(f"topic {name} collides with topic {other}: names must differ in more than . and _")

        counts = {"partitions": topic.partitions, REPLICAS: topic.replicas}
        properties = {key: "(default)" if value == DEFAULT else str(value) for key, value in counts.items()}
        differences = [
            Difference(f"topic {name}", key, None, text) for key, text in (properties | topic.configs).items()
        ]
        if self._plan.add(Change(topic.origin, differences, create, validate, kind=KIND)):
            self._partition_count += count
            self._new_names[metric_name(name)] = name

    def _check_partition_limit(self, name: str, added: int) -> None:
        """This check ends a validation, because it waits until the earlier topics have been planned."""
        limit = self._broker_number("limits.partitions")
        await_earlier_tasks()
        if limit and self._partition_count + added > limit:
            total = self._partition_count + added
            raise Failed(f"with topic {name}, the cluster would have {total} partitions: limits.partitions is {limit}")

    def _broker_number(self, name: str) -> int:
        """Return the highest value that a broker has for a setting, or 0 if none shows it."""
        return max((int(value) for value in self._state.broker_values(name) if value.strip().isdecimal()), default=0)

    # -- replicas and partitions

    def _plan_replicas(self, name: str, topic: DeclaredTopic) -> bool:
        """Returns whether the replication factor will change."""
        factors = self._state.factors[name]
        if topic.replicas == DEFAULT or factors == [topic.replicas]:
            return False
        resource = f"topic {name}"
        differences = [Difference(resource, REPLICAS, ",".join(map(str, factors)), str(topic.replicas))]
        removes = topic.replicas < factors[-1]
        last = self._plan.options.last_applied
        if removes and last is not None and not last.has_changed(resource, REPLICAS, str(topic.replicas)):
            self._plan.leave(differences, UNCHANGED, is_drift=False)
            return False

        def validate() -> None:
            self._plan.require_alter_right()
            try:
                sites, loads = self._survey
                with_factor(sites, [load for load in loads if load.topic == name], name, topic.replicas)
            except Impossible as error:
                raise Failed(str(error)) from None
            if removes:
                self._check_factor_rules(name, topic.replicas)

        needs = Consent.FEWER_REPLICAS if removes and not self._plan.options.allows_changed else None
        consequence = f"Brokers will delete their copies of {resource}, until each partition has {topic.replicas}."
        execute = partial(self._change_factor, name)
        change = Change(topic.origin, differences, execute, validate, needs, consequence * removes)
        if will_change := self._plan.add(change._replace(kind=KIND, precedes_its_kind=True)):
            self._new_factors[name] = topic.replicas
        return will_change

    def _change_factor(self, name: str) -> None:
        """The first call moves the replicas of all topics at once. If that fails, each topic is tried by itself, so
        that an error is reported for the topic that has it."""
        if len(self._new_factors) == 1 or not self._have_all_factors_changed:
            self._set_replicas({name: self._new_factors[name]})

    @cached_property
    def _have_all_factors_changed(self) -> bool:
        try:
            self._set_replicas(dict(sorted(self._new_factors.items())))
        except ClientError, Failed:
            return False
        return True

    @shared_property
    def _survey(self) -> tuple[list[Site], list[Load]]:
        return survey(self._client, 0)

    def _check_factor_rules(self, name: str, factor: int) -> None:
        for rule in (MIN_FACTOR_RULE, MIN_ISR_RULE):
            if factor < (minimum := self._broker_number(rule)):
                raise Failed(f"topic {name} would have replication factor {factor}, which breaks {rule}={minimum}")

    def _plan_partitions(self, name: str, topic: DeclaredTopic, changes_factor: bool) -> None:
        count = self._state.declared.topics[name].partitions
        if topic.partitions in (DEFAULT, count):
            return
        if topic.partitions < count:
            raise Failed(
                f"topic {name} has {count} partitions, and cannot shrink to {topic.partitions}: declare {count}"
            )

        def grow(dry: bool = False) -> None:
            if error := grow_topic(self._client, name, topic.partitions, dry=dry):
                raise error

        def validate() -> None:
            if changes_factor:  # The cluster would judge the new partitions by the present factor.
                self._check_factor_rules(name, topic.replicas)
                self._check_right(name, Operation.ALTER)
            else:
                grow(dry=True)
            self._check_partition_limit(name, topic.partitions - count)

        differences = [Difference(f"topic {name}", "partitions", str(count), str(topic.partitions))]
        consequence = adding_partitions(self._client, [name]).text
        if self._plan.add(Change(topic.origin, differences, grow, validate, consequence=consequence, kind=KIND)):
            self._partition_count += topic.partitions - count

    # -- deletion

    @shared_property
    def _rights(self) -> dict[str, int]:
        return rights_on_topics(self._client, list(self._state.topics))

    def _check_right(self, name: str, operation: Operation) -> None:
        if name in self._rights and not self._rights[name] >> operation & 1:
            right = operation.name.capitalize()
            raise Failed(f"this change needs the right {right} on topic {name} (TOPIC_AUTHORIZATION_FAILED)")

    def _check_deletion(self, name: str) -> None:
        """DeleteTopics has no mode for validation, so this repeats the checks of the brokers."""
        self._state.require(ConfigResource(TOPIC, name))
        protection = DELETION_PROTECTION.name
        if self._state.declared.topics[name].configs.get(protection) == "true":
            raise Failed(f"topic {name} has {protection}=true: declare the topic, or turn that off by hand")
        if "false" in self._state.broker_values("delete.topic.enable"):
            raise Failed(f"topic {name} cannot be deleted, because the brokers have delete.topic.enable=false")
        if self._plan.cluster_rights != APPLICABLE[ResourceType.CLUSTER]:  # All on the cluster deletes any topic.
            self._check_right(name, Operation.DELETE)

    def _delete(self, name: str) -> None:
        delete_topics(self._client, [name]).checked()

    def _trash_ms(self) -> int:
        """Return how long the trash keeps a topic after the plan has changed the brokers' settings."""
        defaults = self._plan.declared.settings.get(ConfigResource(BROKER, ALL_BROKERS))
        declared = defaults.configs.get(TRASH_MS) if defaults else None
        return int(declared) if isinstance(declared, str) and declared.isdecimal() else self._broker_number(TRASH_MS)

    def _deletion_text(self, name: str) -> str:
        records = "all its records"
        partitions = [TopicPartition(name, partition.number) for partition in self._state.topics[name].partitions]
        if all(partition.leader >= 0 for partition in self._state.topics[name].partitions):
            with suppress(ClientError):
                ends = offsets_at(self._client, dict.fromkeys(partitions, LATEST))
                starts = offsets_at(self._client, dict.fromkeys(partitions, EARLIEST))
                records = f"about {plural(sum(ends[at] - start for at, start in starts.items()), 'record')}"
        text = f"This deletes topic {name} with {records}, and the offsets that groups have committed for it"
        if trash_ms := self._trash_ms():
            return f"{text}. The trash keeps its records for at most {lasting(trash_ms / 1000)}."
        return f"{text}, for good."
