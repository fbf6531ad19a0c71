"""A plan is the list of changes that make a cluster match its declarations.

`odradek apply` makes the same plan with and without `--execute`: the cluster is read once, and each change is validated
as it is added. The preview prints the steps, and `--execute` runs them. So a change that fails its validation fails in
both, and nothing is changed that the preview does not show.

Resources of one kind are planned together, and their changes are made together, so that they share round trips. The
changes of one resource keep their order, and so do the kinds.

Invariant: planning changes nothing. A resource is removed only if all changes that are no removals have succeeded,
because its replacement may be among them.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from enum import Enum
from functools import cached_property
from typing import NamedTuple

from odradek.core.security.acl import Operation
from odradek.io.base.errors import Failed
from odradek.io.client.admin.acls import rights_on_cluster
from odradek.io.client.errors import ClientError, Unreachable
from odradek.io.client.tasks import TASKS_MAX, shared_property, together
from odradek.io.tools.apply.declarations import Declared
from odradek.io.tools.apply.last_applied import LastApplied
from odradek.io.tools.apply.reading import ClusterState
from odradek.io.tools.destructive.steps import DestructiveStep, named

HIDDEN = "(secret)"
"""What a difference shows in place of a password or a secret setting."""
NOT_REMOVED = "nothing is removed while other changes fail, because they may be what replaces it"


class Consent(Enum):
    """A kind of change that removes data, and is made only with this option of `odradek apply`."""

    SHORTER_RETENTION = "--allow-shorter-retention"
    FEWER_REPLICAS = "--allow-fewer-replicas"
    TOPIC_DELETION = "--allow-topic-deletion"

    @property
    def effect(self) -> str:
        """What such changes do, to follow "would"."""
        return {
            Consent.SHORTER_RETENTION: "let brokers delete records that they keep now",
            Consent.FEWER_REPLICAS: "remove replicas",
            Consent.TOPIC_DELETION: "delete topics with their records",
        }[self]


class Options(NamedTuple):
    """What the user allows a plan to do."""

    consents: Sequence[Consent] = ()
    prunes: bool = False
    protected: Sequence[str] = ()
    """Principals of the nodes and of this command, for when they cannot be found out."""
    last_applied: LastApplied | None = None
    """The values that the previous run declared, if they are known. If a value in the file is the same as then, and
    applying it would remove data, the cluster's value stays."""
    allows_changed: bool = False
    """Whether a declared value that has changed since `last_applied` needs no consent."""


class Difference(NamedTuple):
    """One property in which the cluster differs from the file."""

    resource: str
    property: str
    current: str | None
    """The value in the cluster, or None if it has none."""
    declared: str | None
    """The value in the file, or None if it has none."""
    is_certain: bool = True
    """False for a secret that the cluster has, but that cannot be compared. It is written, and is no drift."""


class Change(NamedTuple):
    """Differences that one operation resolves, and the function that performs it."""

    origin: str
    """Where the declaration stands, for messages."""
    differences: Sequence[Difference]
    execute: Callable[[], object]
    validate: Callable[[], object]
    """Raises the error that `execute` would meet after the earlier steps of the plan, and changes nothing."""
    needs: Consent | None = None
    consequence: str = ""
    """Whole sentences about what cannot be undone."""
    is_removal: bool = False
    """Whether it removes a resource that is not declared."""
    ended_protections: Sequence[str] = ()
    """A sentence for each protection that ends."""
    kind: str = ""
    """Consecutive changes of the same kind, such as "topic", do not depend on each other if their resources differ.
    A change without a kind is made alone."""
    precedes_its_kind: bool = False
    """Whether it is made alone, before the consecutive changes of its kind."""

    @property
    def is_destructive(self) -> bool:
        """Whether it removes or resets something, cannot be undone, or ends a protection."""
        resets = any(difference.declared is None for difference in self.differences)
        return resets or bool(self.consequence or self.ended_protections)


class Step(NamedTuple):
    """A change in a plan, or the error of a declaration for which no change could be planned."""

    origin: str
    change: Change | None
    error: str = ""
    """Why the change cannot succeed."""
    missing_consent: Consent | None = None

    @property
    def refusal(self) -> str:
        """Why the change may not be made, or ""."""
        if self.change is None or self.missing_consent is None:
            return ""
        consent = self.missing_consent
        if self.change.is_removal:
            return f"nothing is removed while other changes lack {consent.value}"
        return f"the change of {self.change.differences[0].resource} would {consent.effect}: it needs {consent.value}"

    @property
    def is_removal(self) -> bool:
        return self.change is not None and self.change.is_removal

    @property
    def will_run(self) -> bool:
        return not self.error and self.missing_consent is None


class Leftover(NamedTuple):
    """A difference that the plan leaves in the cluster."""

    difference: Difference
    reason: str
    """Why it stays. It is empty if the only reason is that `--prune` was not given."""
    is_drift: bool = True
    """False for what must stay, such as the login of this command."""


class _Part(NamedTuple):
    """What one task of `Plan.plan_each` adds to the plan."""

    steps: list[Step]
    leftovers: list[Leftover]


_PART: ContextVar[_Part] = ContextVar("part of the plan")


class Plan:
    """The steps for one cluster, in their order, and what will still differ after them."""

    def __init__(self, declared: Declared, state: ClusterState, options: Options) -> None:
        self.declared = declared
        self.state = state
        self.client = state.client
        self.options = options
        self.steps: list[Step] = []
        self.leftovers: list[Leftover] = []
        self.manual: list[tuple[Difference, str]] = []
        """The drift that no step removes, each with a sentence that says how the user can."""
        self.unread_secrets = 0
        """How many optional secrets were not compared, because their source is missing."""
        self.uncompared: list[str] = []
        """What else was read, but not compared."""
        self.locks_out = False
        """Whether a step ends the right of this client to make the later ones."""

    def add(self, change: Change) -> bool:
        """Validate a change, and append it. Returns whether it will be made."""
        missing_consent = None if change.needs in self.options.consents else change.needs
        error = ""
        try:
            change.validate()
        except (ClientError, Failed) as failure:
            error = self._explained(failure)
        if change.is_removal and not error:
            if any(step.error for step in self._obstacles_to_removals):
                error = NOT_REMOVED
            elif self.locks_out:
                error = "nothing is removed, because the new ACLs end this command's right to do so"
            elif self._obstacles_to_removals:
                missing_consent = self._obstacles_to_removals[0].missing_consent
        step = Step(change.origin, change, error, missing_consent)
        self._part.steps.append(step)
        return step.will_run

    @property
    def _part(self) -> _Part:
        return _PART.get(_Part(self.steps, self.leftovers))

    def plan_each[K](self, origins: Mapping[K, str], plan_one: Callable[[K], object], at_once: int = TASKS_MAX) -> None:
        """Plan resources together, each within `planning` for its origin. Their steps get the order of `origins`."""

        def plan_part(key: K) -> _Part:
            part = _Part([], [])
            _PART.set(part)  # Each task has its own context.
            with self.planning(origins[key]):
                plan_one(key)
            return part

        for part in together(origins, plan_part, at_once=at_once).checked().values():
            self.steps += part.steps
            self.leftovers += part.leftovers

    @cached_property
    def _obstacles_to_removals(self) -> list[Step]:
        """The steps that will not run and are no removals. This list is computed once, so callers add all other
        changes before the first removal."""
        return [step for step in self.steps if not step.will_run and not step.is_removal]

    @contextmanager
    def planning(self, origin: str) -> Iterator[None]:
        """Plan one declaration. An error becomes a step, and does not keep the others from being planned."""
        try:
            yield
        except (ClientError, Failed) as error:
            self._part.steps.append(Step(origin, None, self._explained(error)))

    def leave(self, differences: Sequence[Difference], reason: str = "", is_drift: bool = True) -> None:
        """Record things that the file does not declare, and that stay. Without `--prune`, that needs no reason."""
        shown_reason = reason if self.options.prunes or not is_drift else ""
        self._part.leftovers.extend(Leftover(difference, shown_reason, is_drift) for difference in differences)

    @shared_property
    def cluster_rights(self) -> int | None:
        """The bit set of the operations that this client may do with the cluster, if the brokers report it."""
        return rights_on_cluster(self.client)

    def require_alter_right(self) -> None:
        """Validate a request that has no mode for validation, and needs the right Alter on the cluster."""
        if self.cluster_rights is not None and not self.cluster_rights >> Operation.ALTER & 1:
            raise Failed("this change needs the right Alter on the cluster (CLUSTER_AUTHORIZATION_FAILED)")

    def destructive_step(self, preview: bool) -> DestructiveStep | None:
        """Summarize the valid changes that destroy something, or return None if there are none. Only a `preview`
        includes those that lack a consent."""
        steps = [step for step in self.steps if step.will_run or (preview and not step.error)]
        changes = [step.change for step in steps if step.change and step.change.is_destructive]
        if not changes:
            return None
        resources = dict.fromkeys(item.resource for change in changes for item in change.differences)
        way_back = "The plan shows the present values, which can be declared again."
        if any(change.consequence for change in changes):
            way_back = "The following warnings say what cannot be undone."
        protections = tuple(dict.fromkeys(text for change in changes for text in change.ended_protections))
        return DestructiveStep(f"This removes or changes the {named('resource', resources)}.", way_back, protections)

    def execute(self) -> Iterator[Step]:
        """Run the steps, and yield each with the error that it has met. Raises `ClientError` if no broker is left."""
        has_failed = False
        for steps in _independent_runs(self.steps):
            errors: dict[int, str] = {}
            try:
                if has_failed and steps[0].is_removal:
                    errors = {
                        index: NOT_REMOVED if step.will_run else self._run(step) for index, step in enumerate(steps)
                    }
                else:
                    self._run_together(steps, errors)
            except ClientError, KeyboardInterrupt:  # The changes that were made must still be reported.
                yield from (steps[index]._replace(error=errors[index]) for index in sorted(errors))
                raise
            has_failed |= any(errors.values()) and not steps[0].is_removal
            yield from (step._replace(error=errors[index]) for index, step in enumerate(steps))

    def _run_together(self, steps: Sequence[Step], errors: dict[int, str]) -> None:
        """Run the steps of one of the `_independent_runs`. Each step that has ended gets its error, or "", in `errors`
        under its index."""
        by_resource: dict[str, list[int]] = {}
        for index, step in enumerate(steps):
            if step.change is None or step.change.precedes_its_kind:
                errors[index] = self._run(step)
            else:
                by_resource.setdefault(step.change.differences[0].resource, []).append(index)
        outages: list[ClientError] = []

        def run_in_order(resource: str) -> None:
            try:
                for index in by_resource[resource]:
                    if not outages:
                        errors[index] = self._run(steps[index])
            except ClientError as outage:
                outages.append(outage)

        together(by_resource, run_in_order)
        if outages:
            raise outages[0]

    def _run(self, step: Step) -> str:
        """Make the change of a step if it may be made. Returns its error, or ""."""
        if step.change is None or not step.will_run:
            return step.refusal or step.error
        try:
            step.change.execute()
        except (ClientError, Failed) as error:
            return self._explained(error)
        return ""

    def _explained(self, error: ClientError | Failed) -> str:
        if isinstance(error, Unreachable):
            self.client.cluster(())  # If no broker is left, this ends the run, or each step would time out.
        return str(error)


def _independent_runs(steps: Sequence[Step]) -> Iterator[list[Step]]:
    """Split the steps into runs of consecutive changes of one kind, of which all or none are removals. A run is
    reported when it has ended, so its length is limited."""
    run: list[Step] = []
    run_kind: tuple[str, bool] | None = None
    for step in steps:
        if step.change is None and run and not run[0].is_removal:  # It changes nothing, so it need not end the run.
            run.append(step)
            continue
        kind = (step.change.kind, step.is_removal) if step.change and step.change.kind else None
        if run and (kind is None or kind != run_kind or len(run) >= TASKS_MAX):
            yield run
            run = []
        run.append(step)
        run_kind = kind
    if run:
        yield run
