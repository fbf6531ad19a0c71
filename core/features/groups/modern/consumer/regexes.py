"""This module resolves the regular expressions of a consumer group to topics.

Matching every topic may take long, so it is done in slices by a timer, and never while a request is handled.

The record of an expression has the topics that any of its subscribers may describe. With ACLs, `group.visible` has
those of each principal; it is only in memory, as the principals are.

Invariant: a member gets only those of the matching topics that its own principal may describe.
"""

from contextlib import suppress
from typing import Final

from odradek.core.config.pattern import Pattern, PatternTooLarge
from odradek.core.coordinator.out import Budget
from odradek.core.errors import BoundExceeded, ErrorCode, Refused
from odradek.core.features.groups.context.cluster_view import ClusterView, Viewer
from odradek.core.features.groups.context.shard_context import ShardContext, Timer
from odradek.core.features.groups.modern.consumer import members
from odradek.core.features.groups.modern.consumer.group import ConsumerGroup, ConsumerMember
from odradek.core.features.groups.modern.consumer.members import MEMBERSHIP
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.stored import consumer_schema as schema

STEPS_PER_WORK: Final = 10
COMPILE_WORK: Final = 100


def check(regex: str) -> None:
    """Raise `Refused(INVALID_REGULAR_EXPRESSION)` unless the expression compiles."""
    try:
        Pattern(regex)
    except ValueError as error:
        why = f"SubscribedTopicRegex `{regex[:200]}` is not a valid regular expression: {error}."
        refusal = BoundExceeded if isinstance(error, PatternTooLarge) else Refused
        raise refusal(ErrorCode.INVALID_REGULAR_EXPRESSION, why) from None


def is_resolved(cluster: ClusterView, group: ConsumerGroup, member: ConsumerMember) -> bool:
    """Return whether the member's regular expression has been matched against the topics, even if that result is out of
    date."""
    if cluster.has_authorizer:
        return member.viewer is not None and (member.regex, member.viewer.principal) in group.visible
    return member.regex in group.resolved


def watch(ctx: ShardContext, group: ConsumerGroup, member: ConsumerMember, viewer: Viewer) -> None:
    """On a member's heartbeat, schedule a resolution if its expression is new, or if topics or ACLs have changed."""
    member.viewer = viewer
    if group.resolved_at != _versions(ctx.cluster) or not is_resolved(ctx.cluster, group, member):
        timer = Timer(members.RESOLVE, group.id)
        if timer not in ctx.timers:
            ctx.arm(timer, 1)


def _versions(cluster: ClusterView) -> tuple[int, int]:
    return cluster.version, cluster.acls_version


class RegexResolution:
    """One pass that matches every topic against every regular expression of a group."""

    __slots__ = ("_at", "_left", "_names", "_pattern", "found", "versions", "viewers", "visible")

    def __init__(self, cluster: ClusterView, group: ConsumerGroup) -> None:
        self.versions = _versions(cluster)
        """The versions of the metadata and of the ACLs when the pass began."""
        self.viewers: dict[str, dict[str, Viewer]] = {regex: {} for regex in group.regexes}
        """The identities of the subscribers for ACL checks, by expression and principal."""
        for member in group.members.values() if cluster.has_authorizer else ():
            if member.regex and member.viewer is not None:
                self.viewers[member.regex].setdefault(member.viewer.principal, member.viewer)
        self.found: dict[str, list[str]] = {regex: [] for regex in group.regexes}
        """The topics that each expression has matched so far."""
        self.visible: dict[tuple[str, str], list[str]] = {
            (regex, principal): [] for regex, viewers in self.viewers.items() for principal in viewers
        }
        """By expression and principal, the matched topics that the principal may describe."""
        self._names = sorted(cluster.image.topics)
        self._left = list(group.regexes)
        """The expressions that are not finished. The current one is the last."""
        self._pattern: Pattern | None = None
        self._at = 0
        """The index in `_names` of the next topic to match."""

    def work(self, cluster: ClusterView, budget: Budget) -> bool:
        """Match topics until the budget is spent. Returns whether the resolution is complete."""
        while self._left and budget.left > 0:
            regex = self._left[-1]
            if self._pattern is None:
                budget.spend(COMPILE_WORK)
                self._pattern, self._at = _compiled(regex), 0
            if self._pattern is None or self._at == len(self._names):
                self._left.pop()
                self._pattern = None
                continue
            name = self._names[self._at]
            self._at += 1
            budget.spend(1 + self._pattern.steps(name) // STEPS_PER_WORK)
            if self._pattern.matches(name):
                self.found[regex].append(name)
                budget.spend(len(self.viewers[regex]))
                for principal, viewer in self.viewers[regex].items():
                    if cluster.may_describe(viewer, name):
                        self.visible[regex, principal].append(name)
        return not self._left


def _compiled(regex: str) -> Pattern | None:
    """Compile an expression. One that another broker has stored may be too large here: then it matches nothing."""
    try:
        return Pattern(regex)
    except ValueError:
        return None


def resolve(ctx: ShardContext, group: ConsumerGroup, budget: Budget) -> None:
    """Handle the timer RESOLVE: do one slice of the resolution, and store the result when it is complete."""
    if group.resolution is None:
        budget.spend((len(group.members) + len(ctx.cluster.image.topics)) // STEPS_PER_WORK)
        group.resolution = RegexResolution(ctx.cluster, group)
    resolution: RegexResolution = group.resolution
    budget.left = max(budget.left, 1)  # The timer alone may take all of a small budget.
    if not resolution.work(ctx.cluster, budget):
        ctx.arm(Timer(members.RESOLVE, group.id), 1)
        return
    group.resolution, group.resolved_at = None, resolution.versions
    draft = Draft(ctx, group)
    with suppress(Refused), MEMBERSHIP.discarding_if_refused(draft, group):
        _store(draft, group, resolution)
        draft.write()
    budget.spend(sum(map(len, resolution.found.values())) // STEPS_PER_WORK)


def _store(draft: Draft, group: ConsumerGroup, resolution: RegexResolution) -> None:
    ctx = draft.ctx
    visible = {key: tuple(names) for key, names in resolution.visible.items() if key[0] in group.regexes}
    changed = any(group.visible.get(key) != names for key, names in visible.items())
    group.visible = visible
    unheard = frozenset([member.regex for member in group.members.values() if member.viewer is None])
    for regex, names in resolution.found.items():
        if regex not in group.regexes:
            continue
        if ctx.cluster.has_authorizer:
            # After a fail-over, a topic may be stored for a member whose principal is not known yet.
            earlier = group.resolved.get(regex, ()) if regex in unheard else ()
            allowed = frozenset(earlier).union(*[visible[regex, principal] for principal in resolution.viewers[regex]])
            names = list(filter(allowed.__contains__, names))
        if group.resolved.get(regex) != tuple(names):
            changed = True
            value = schema.ConsumerGroupRegularExpressionValue(topics=tuple(names), timestamp=ctx.now.wall)
            draft.put(schema.REGEX, regex, value)
    if not draft.fits_budget():
        ctx.report(group, "topics of regular expressions would make groups too large")
        raise Refused(ErrorCode.GROUP_MAX_SIZE_REACHED)
    if changed:
        MEMBERSHIP.begin_epoch(draft, group, "regular expression resolved")
