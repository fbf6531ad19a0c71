"""This module checks a rule that needs no fault: a member of a consumer group commits its offsets."""

from collections.abc import Sequence
from typing import Final

from odradek.sim.testing.command.profile.profile import Profile
from odradek.sim.testing.judging.model import Role, ServiceTest
from odradek.sim.testing.judging.roles import matches
from odradek.sim.testing.observing.observed import ASSIGNED, NO_COMMIT, Event, Partition, spans
from odradek.sim.testing.scenarios.client import ScenarioClient
from odradek.sim.testing.scenarios.world import PromiseBroken

CONSEQUENCE: Final = (
    "So each restart and each rebalance repeats all records or, with auto.offset.reset=latest, skips some. Commit "
    "after the work. If the service commits only after more records, raise --count"
)


async def check_commits(
    test: ServiceTest, profile: Profile, client: ScenarioClient, events: Sequence[Event], lag: dict[Partition, range]
) -> None:
    """Raise `PromiseBroken` if a group has members and records, and has committed nothing at the end of a run without
    faults. A group whose name changes with each start is exempt, because it could never use its offsets."""
    joined = {event.detail for event in events if event.kind == ASSIGNED}
    for group, partitions in profile.groups.items():
        uncommitted = {partition: lag[partition] for partition in partitions if partition in lag}
        is_ignored = any(matches(name, f"the group {group}") for name in test.demands.names(Role.IGNORED))
        if group in joined and uncommitted and not is_ignored and not any((await client.committed(group)).values()):
            text = f"the group {group} has received {spans(uncommitted)}, and has committed no offset"
            exception = f"If it keeps its offsets elsewhere, give --ignore 'group {group}'"
            raise PromiseBroken(f"{NO_COMMIT}: {text}. {CONSEQUENCE}. {exception}")
