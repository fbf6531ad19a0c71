"""The workload `monitoring` adds a client that describes and lists everything, as consoles and exporters do. Such
requests reach coordinators while they load, and replicas while they move.

The APIs are Metadata and those that the core declares as changing nothing, so a new one is included automatically. Each
is sent in a random version to any node, with the names that the other clients of the plan use.

Invariant: no response has UNKNOWN_SERVER_ERROR, or denies a super user (`ReadsAreServed`). As for every request, the
node must not halt, and must respond once the cluster has settled.
"""

from functools import partial
from random import Random
from typing import Any, Final

import attrs

from odradek.core.controller.state.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.features.installed import CLIENT_APIS
from odradek.core.requests.declaration import READS_ONLY
from odradek.core.wire.registry import APIS, NAMES, ApiSchema
from odradek.sim.clients import mixed_members, share_consumers, stream_threads
from odradek.sim.clients.client import Client, Program
from odradek.sim.clients.contents import codes, filled
from odradek.sim.clients.options import options_of
from odradek.sim.plans.plan import ClientPlan, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.workloads.user_rights import DENIALS
from odradek.sim.world import Violation
from odradek.sim.world.randomness import between, chosen

KIND: Final = "describer"
REQUESTS: Final = 200
SERVED: Final = "responses to requests that describe or list"
GROUPS: Final = {"mixed": mixed_members.GROUP, "shares": share_consumers.GROUP, "streams": stream_threads.GROUP}
"""By workload, the group whose name stands in the code of its clients, and not in their options."""
WEIGHT: Final = 3
"""How much likelier Metadata is than another API, and one of `GROUPS` than the group of one other client."""
METADATA_WITHOUT_CREATION: Final = 4
"""The first version of Metadata that can forbid the creation of topics."""


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the client."""
    gap_ms = max(1, plan.safety_ms // REQUESTS)
    client = ClientPlan(name=KIND, kind=KIND, start_ms=1000, ops=REQUESTS, gap_ms=gap_ms, options={})
    return attrs.evolve(plan, clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    """Register the client's program."""
    run.programs[KIND] = partial(_describe, run.plan)


def _describe(plan: Plan, client: Client) -> Program:
    apis = [APIS[key] for key, declared in CLIENT_APIS.items() if declared.audit is READS_ONLY]
    apis += [NAMES["Metadata"]] * WEIGHT
    # Without a login, the client is a super user wherever there is an authorizer.
    forbidden = {ErrorCode.UNKNOWN_SERVER_ERROR, *(DENIALS if client.login is None else ())}
    while client.more():
        yield client.gap()
        api, node = chosen(client.rng, apis), chosen(client.rng, client.nodes)
        version = between(client.rng, METADATA_WITHOUT_CREATION if api.name == "Metadata" else api.lowest, api.settled)
        if not (yield from client.reached(node)):
            continue
        response = yield from client.request(_request(plan, api, version, node, client.rng), version=version, at=node)
        if response is not None and not forbidden.isdisjoint(codes(response)):
            raise Violation("ReadsAreServed", f"{node} responds to {api.name} v{version} with {response}")
        client.world.count(SERVED, response is not None)


def _request(plan: Plan, api: ApiSchema, version: int, node: str, rng: Random) -> Any:
    """Build a request about one topic, group and transactional id of the plan, or one without any filter."""
    if rng.random() < 0.2 and api.name != "Metadata":
        return api.request()
    groups = [client.options["group"] for client in plan.clients if "group" in client.options]
    groups += [group for workload, group in GROUPS.items() if workload in plan.workloads] * WEIGHT
    group, topic = chosen(rng, groups or ["unknown"]), chosen(rng, plan.topics).name
    transactional_id = options_of(chosen(rng, plan.clients)).transactional_id or "unknown"
    resources = ((TOPIC_RESOURCE, topic), (GROUP_RESOURCE, group), (BROKER_RESOURCE, node.removeprefix("n")))
    resource_type, resource_name = chosen(rng, resources)
    values: dict[str, Any] = {"resource_type": resource_type, "resource_name": resource_name}
    values |= {"configuration_keys": None, "include_synonyms": True, "allow_auto_topic_creation": False}
    values["include_authorized_operations"] = rng.random() < 0.5

    def text(field: str) -> str:
        return group if field.startswith("group") else transactional_id if "transactional" in field else topic

    return filled(api.request, version, text, **values)
