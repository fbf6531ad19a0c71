"""This module recognises a service that cannot work as it was set up, and reports that with the service's own error."""

import re
from collections.abc import Sequence
from typing import Final

from odradek.sim.testing.command.profile.profile import largest_commit
from odradek.sim.testing.command.trial.starting import instances_of, the_service
from odradek.sim.testing.command.verdict.coverage import counted
from odradek.sim.testing.judging.model import SETUP, Observation, Response, Role, ServiceTest
from odradek.sim.testing.judging.roles import Roles
from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.observed import Event, Partition
from odradek.sim.testing.reporting.exceptions import first_exception
from odradek.sim.testing.reporting.report import last_output
from odradek.sim.testing.scenarios.runs import Run
from odradek.sim.testing.scenarios.world import PromiseBroken, World
from odradek.sim.testing.traced.commands import PROCESSORS_VARIABLE

ERROR_LINE: Final = re.compile(r"error|exception|fatal|panic|fail|cannot|invalid", re.IGNORECASE)
"""What a line of output may look like that reports an error without an exception. It only selects what is shown."""
LOGGED_ERROR: Final = re.compile(r"^Traceback |^[Ee]rror\b|\bERROR\b|\w(Error|Exception)[:(]")
MISSING_TOPIC: Final = "If it lacks a topic, name that with --output or --dead-letters"
ONE_PROCESSOR: Final = f". It sees one processor: if its workers need more, give --env {PROCESSORS_VARIABLE}=2"
STOPS: Final = "the service stops consuming at the sample records"


def check_effects(
    test: ServiceTest, world: World, observation: Observation, events: list[Event], changed: set[str]
) -> None:
    """Raise `PromiseBroken` if the plain reference shows that nothing can be tested. `changed` has the names of the
    databases whose data has changed."""
    for name, instances in instances_of(world).items():
        crashes = [instance.crashes for instance in instances]
        if min(crashes) >= (2 if observation.effects else 1) or (not observation.effects and max(crashes) >= 2):
            text = f"{the_service(test, name)} crashes on the sample records, without any fault"
            raise PromiseBroken(f"{SETUP}: {text}. {MISSING_TOPIC}")
    is_idle = test.traced and not observation.effects and not own_error(events)
    hint = ONE_PROCESSOR * (is_idle and all(PROCESSORS_VARIABLE not in own.environment for own in test.services))
    _check_roles(test, observation, hint)
    for database in world.databases:
        own = [event for event in events if event.detail == database.name]
        if database.name in changed or any(event.kind == observed.DATABASE_COMMIT for event in own):
            continue
        has_failed = any(event.tag == observed.FAILED or event.kind == observed.DATABASE_ROLLBACK for event in own)
        reads = [event for event in own if event.tag == observed.READS]
        if has_failed or not (
            reads or (observation.effects and any(service.name in database.clients for service in world.services))
        ):
            text = f"the service stored nothing in the database at {database.name} for {len(test.inputs)} records"
            raise PromiseBroken(f"{SETUP}: {text}, without any fault. Check the samples, the URL and the tables{hint}")
        world.warnings.append(f"the service stores nothing in the database at {database.name}, so that is not checked")
    errors = sum(event.kind == observed.OUTPUT and bool(LOGGED_ERROR.search(event.text)) for event in events)
    may_be_echoes = any(LOGGED_ERROR.search(str(record.fields)) for record in test.inputs)
    if not observation.effects and errors >= len(test.inputs) and not may_be_echoes:
        raise PromiseBroken(
            f"{SETUP}: the service logs an error for each record, and writes nothing. Check the samples"
        )
    if (not observation.effects or any(service.crashes for service in world.services)) and (error := own_error(events)):
        world.warnings.append(f"without any fault, {error}")


def check_responses(test: ServiceTest, world: World, journeys: dict[int, tuple[Response, ...]]) -> None:
    """Raise `PromiseBroken` if a route accepts none of its requests in the plain reference."""
    by_route: dict[str, list[Response]] = {step.route: [] for spare in test.spare_requests for step in spare.steps}
    for index, responses in journeys.items():
        for step, response in zip(test.inputs[index].steps, responses, strict=False):
            by_route[step.route].append(response)
    for route, own in by_route.items():
        failed = [response for response in own if not response.is_success]
        if len(failed) == len(own):
            result = f"the first got {failed[0]}" if failed else "no instance has accepted a connection"
            raise PromiseBroken(f"{SETUP}: {route} accepts no request, and {result}. Check the samples and the URL")
        if failed:
            world.warnings.append(f"without any fault, {len(failed)} requests to {route} failed, one with {failed[0]}")


def check_consumption(
    observation: Observation, events: list[Event], lag: dict[Partition, range], unfetched: dict[Partition, range]
) -> None:
    """Raise `PromiseBroken` if the samples have stopped a consumer in the plain reference, while its process lives on.
    That is so if it leaves input behind, and has either committed nothing or logged an exception."""
    commits = [event for event in events if event.kind == observed.COMMIT]
    has_committed = any(offsets.start for event in commits for offsets in event.offsets.values())
    deliveries = [position for position, event in enumerate(events) if event.kind == observed.DELIVERY]
    is_unfetched = any(not observed.is_route(topic) for topic, _ in unfetched)
    if not (deliveries and (lag or is_unfetched)):
        return
    if not has_committed and is_unfetched:
        raise PromiseBroken(f"{SETUP}: {STOPS}, without any fault, and commits nothing. Check the samples")
    steps = [event.kind for event in events if event.kind in (observed.DELIVERY, observed.ASSIGNED, observed.LEFT)]
    # A lag of two commits is allowed, since some services commit only full batches.
    is_behind = has_committed and any(len(offsets) > 2 * largest_commit(events) for offsets in lag.values())
    is_stuck = is_unfetched or is_behind or steps[-1] == observed.LEFT or not (has_committed or observation.effects)
    if is_stuck and first_exception(events[deliveries[0] :]):
        raise PromiseBroken(f"{SETUP}: {STOPS} after an exception, without any fault. Check the samples")


def _check_roles(test: ServiceTest, observation: Observation, hint: str) -> None:
    roles = Roles(test.demands.roles, test.inputs, observation)
    records = counted(len(test.inputs), "sample")
    for target in roles.targets(Role.DEAD_LETTERS):
        if len(observation.effects[target]) >= len(test.inputs) or not roles.targets(Role.OUTPUT):
            reason = roles.assignments[target].reason
            text = f"the samples end as dead letters, without any fault: {target.name} holds those, {reason}"
            raise PromiseBroken(f"{SETUP}: {text}. Check the samples. If it is an output, name it with --output")
    for name in roles.unused_names(Role.OUTPUT):
        written = ", ".join(target.name for target in observation.effects) or "nothing"
        text = f"the service wrote nothing to {name} for {records}, without any fault. It wrote to {written}"
        advice = f"Check the samples. Name what only errors reach with --dead-letters{hint}"
        raise PromiseBroken(f"{SETUP}: {text}. {advice}")
    if test.tables and not roles.targets(Role.OUTPUT):  # Rows have no offsets that could show a stall or a skip.
        text = f"the service wrote no output for the rows of {', '.join(test.tables)}, without any fault"
        raise PromiseBroken(f"{SETUP}: {text}. Check that it takes the samples for new rows{hint}")


def own_error(events: Sequence[Event]) -> str:
    """Return the first failed login, crash or refused statement of the service, or else its first exception with the
    root cause, or its first other error. What it has logged since its first input comes before what its start has."""
    errors = [event for event in events if event.kind in (observed.LOGIN_REFUSED, observed.CRASH)]
    errors += [event for event in events if event.kind == observed.STATEMENT and event.tag == observed.FAILED]
    first_input = next((position for position, event in enumerate(events) if event.kind == observed.DELIVERY), 0)
    logged = first_exception(events[first_input:]) or first_exception(events)
    if errors:  # The line of a crash names an exception already, but only one of a chain.
        shown = errors[:1] + (logged if len(logged) > 1 else [])
    else:
        errors += [event for event in events if event.kind == observed.OUTPUT and ERROR_LINE.search(event.text)]
        errors += [event for event in events if event.kind == observed.WRITE_REFUSED or event.tag == observed.FAILED]
        shown = logged or errors[:1]
    return "\n".join(f"{event.who} {'printed: ' * (event.kind == observed.OUTPUT)}{event.text}" for event in shown)


def report(run: Run) -> str:
    """Return the report of a run without faults that could not be completed."""
    if run.rule == "process":  # Its text ends with the output.
        return f"Nothing was tested: {run.failure}".strip()
    problem = f"This is a problem of the set-up, and nothing was tested: {run.failure.removeprefix(f'{SETUP}: ')}"
    return "\n".join([own_error(run.events), "", problem, "", *last_output(run)]).strip()
