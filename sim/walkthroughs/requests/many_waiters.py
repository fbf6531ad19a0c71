"""This walkthrough lets one event end the waits of more requests than a node resumes in one step."""

from typing import Final

from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.members import ShareMember
from odradek.sim.walkthroughs.peer import nearby_node
from odradek.sim.walkthroughs.sandbox import Sandbox

JOBS: Final = ("jobs", 0)
FACTS_PER_STEP: Final = 50
RESUMED_PER_STEP: Final = FACTS_PER_STEP // 10
"""A node resumes at most this many waiters in one step, and the others in later steps."""
GROUPS: Final = 2 * RESUMED_PER_STEP + 2
WAIT_MS: Final = 5000
ARRIVAL_MS: Final = 200
"""The time in which all fetches begin to wait."""


def one_record_wakes_every_group(sandbox: Sandbox) -> None:
    """Many share groups wait for the same partition. Each gets a new record at once, and only once."""
    cluster = nearby_node(sandbox, facts_per_step=FACTS_PER_STEP)
    client = SandboxClient(cluster)
    client.create_topic(JOBS[0])
    members = [ShareMember(cluster, f"group-{number}", f"worker-{number}", JOBS).join() for number in range(GROUPS)]
    for offset in range(2):
        for member in members:
            member.send(member.next_fetch(wait_ms=WAIT_MS), JOBS)
        sandbox.sleep(ARRIVAL_MS)
        with sandbox.takes("the delivery of a record to all groups", 0):
            client.produce(JOBS)
            sandbox.expect("the deliveries", [member.receive_records() for member in members], [{offset: 1}] * GROUPS)
        for member in members:
            member.acknowledge({offset: "accept"})
