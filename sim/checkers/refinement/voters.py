"""This module checks the metadata quorum against the specification KRaft, step by step.

It keeps the current and the earlier states of all voters. `voter.py` maps a node to the variables, and `ballots.py`
finds the actions of a step. After a crash, a voter keeps its last state until the next process has read the files.

Invariant: actions of the specification explain every change of a voter. The invariants are checked in every state, and
the action properties on every action.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache
from pathlib import Path
from time import perf_counter_ns
from typing import Final

from odradek import specs
from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.config.node import CONTROLLER_ROLE
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.sim.checkers.refinement.ballots import Ballots, MessageOrigin
from odradek.sim.checkers.refinement.branches import Branches
from odradek.sim.checkers.refinement.copies import BATCHES_MAX, Batches, shared
from odradek.sim.checkers.refinement.damage import Damage
from odradek.sim.checkers.refinement.logs import appended_pieces
from odradek.sim.checkers.refinement.past import Past
from odradek.sim.checkers.refinement.stages import Piece
from odradek.sim.checkers.refinement.tie import Tie
from odradek.sim.checkers.refinement.voter import NO_ONE, Part, Voter, fingerprint
from odradek.sim.checkers.refinement.walk import Seen, Walk
from odradek.sim.world import World
from odradek.sim.world.host import AMONG_NODES, Host
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Value, function

VARIABLES: Final = Part()._fields[:10]
"""The names of the variables of the specification that have one value for each voter."""


@lru_cache(maxsize=16)
def module(voters: frozenset[int]) -> Spec:
    """The specification for some voters; its coverage counts over all runs of this process."""
    given = {"Voters": set(voters), "None": NO_ONE, "Runners": set(voters)}
    return Spec.load(Path(specs.__path__[0]) / "KRaft.tla", constants=given)


class Voters(Tie):
    """This class checks the quorum of one run, for as long as the set of voters does not change.

    `on_risk` is called when a voter loses records or a vote that the quorum cannot do without. KRaft then promises
    nothing, and its comparison ends.
    """

    modules = ("KRaft",)

    def __init__(self, world: World, damage: Damage, on_risk: Callable[[], None]) -> None:
        self.world = world
        self.damage = damage
        self.on_risk = on_risk
        self.count: Callable[[str], None] = world.count
        self.walk: Walk | None = None
        self.voters: dict[int, Voter] = {}
        self.parts: dict[int, Part] = {}
        """The last mapped state of each voter."""
        self.views: dict[str, object] = {}
        """By host, the state that this checker read after the host's last step."""
        self.accounts: dict[int, Ballots] = {}
        self.past: Past[Part] = Past()
        self.nodes: dict[str, int] = {}
        self.died: dict[int, None] = {}
        """Voters that crashed, and whose next process was not mapped yet."""
        self.first = 0
        """The number of batches that are left out at the start of the logs."""
        self.committed = Batches()
        self.branches: Branches | None = None

    def ends(self) -> None:
        """At the end of the run, add the branches of the specification that it passed to the run's counters."""
        for name, count in self.branches.passed().items() if self.branches is not None else ():
            self.world.count(name, count)

    def began(self, host: Host) -> None:
        """Do nothing: a new process is mapped when it takes a step."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check a step of a voter against the specification."""
        node = host.node
        raft = node.broker.metadata.raft if node is not None and node.life.stage in AMONG_NODES else None
        if node is None or raft is None:
            return
        if CONTROLLER_ROLE not in node.broker.config.process_roles:
            return  # The module has no observers.
        log = node.broker.metadata.log
        view = (fingerprint(raft, log), raft.history.entries[-1], raft.snapshots.latest, log.quarantined)
        new: Sequence[Piece] = ()
        for effect in effects:
            if type(effect) is ef.Append:
                new = appended_pieces(effects, (METADATA_LOG,)).get(METADATA_LOG, ())
                break
        if not new and view == self.views.get(host.name):
            return
        self.views[host.name] = view
        began = perf_counter_ns()
        if self.walk is None:
            self._begin(frozenset([voter.key.id for voter in raft.voters.voters]))
        here = self.nodes[host.name] = raft.me.key.id
        voter = self.voters.get(here)
        if voter is None or len(raft.history.current.voters) != len(self.voters):
            self._leave("its voters changed")
        elif raft.snapshots.latest is not None:
            self._leave("a snapshot stands for a part of the log")
        elif not log.quarantined:  # Otherwise the node halts.
            is_damaged = here in self.died and self.damage.affects(host, METADATA_LOG)
            if is_damaged:
                self._begin_at(0)
            part = voter.look(raft, log, host.disk, new, self.committed, self.first)
            if part is not None and is_damaged:
                self._shorten(here, part.length)
            if part is not None and not self.stopped:
                self._explain(here, host, part, effects)
        self.spent_ns += perf_counter_ns() - began

    def dies(self, host: Host, power: bool) -> None:
        """Record that a process is about to die, or that the power is cut on a machine without a running process."""
        here = self.nodes.get(host.name, NO_ONE)
        if here in self.voters:
            self.voters[here].dies(power)
            self.died[here] = None

    def wiped(self, host: Host) -> None:
        """Take the action Wipe for a voter whose disk was replaced."""
        here = self.nodes.get(host.name, NO_ONE)
        if self.walk is None or here not in self.voters:
            return
        self._begin_at(0)
        if not self.walk.could("Wipe", (here,)):
            self._leave("a fixed voter lost a disk that the quorum needed")
            return
        self.walk.take([("Wipe", (here,))], {})
        self.voters[here] = Voter()
        self.parts[here] = Part()
        self.accounts[here] = Ballots(self.walk, self.past, self.parts, self._to_values, here)
        self.died.pop(here, None)

    def _shorten(self, here: int, length: int) -> None:
        """Take the action Shorten if a voter with a damaged disk restarts with fewer batches than were durable."""
        assert self.walk is not None
        if length >= self.parts[here].disk:
            return
        if self.walk.could("Shorten", (here, length)):
            self.walk.take([("Shorten", (here, length))], {})
        else:
            self._leave("damage took records from a fixed voter that the quorum needed")

    def _leave(self, why: str) -> None:
        """Stop checking the quorum, because the specification no longer applies."""
        self.stopped = True
        self.on_risk()
        self.count(f"spec quorum left alone: {why}")

    def _begin(self, ids: frozenset[int]) -> None:
        spec = module(ids)
        self.voters = {voter_id: Voter() for voter_id in sorted(ids)}
        self.parts = {voter_id: Part() for voter_id in self.voters}
        self.branches = Branches((spec,))
        self.walk = walk = Walk(spec, "quorum", spec.initial()[0], self.count)
        self.accounts = {
            voter_id: Ballots(walk, self.past, self.parts, self._to_values, voter_id) for voter_id in self.voters
        }

    def _explain(self, here: int, host: Host, part: Part, effects: list[ef.Effect]) -> None:
        sent = host.sent
        origin = (
            MessageOrigin(self.nodes[sent.by], sent.by, sent.step)
            if sent is not None and sent.by in self.nodes
            else None
        )
        self.shows(here, host.name, part, effects, origin)
        self.committed.extend(self.voters[here].log.batches, part.hw)
        self._leave_out()

    def shows(self, here: int, name: str, part: Part, effects: list[ef.Effect], origin: MessageOrigin | None) -> None:
        """Explains the state of a voter after its step by actions. Raises Violation if that is not possible."""
        account, step = self.accounts[here], self.world.steps
        account.explain(step, part, effects, origin, here in self.died)
        self.died.pop(here, None)
        self.parts[here] = part
        if account.meanwhile is not None:
            self.past.keep(name, step, account.meanwhile)
        self.past.keep(name, step, part)
        self.count("spec KRaft states")

    def _to_values(self, part: Part) -> Seen:
        return part.seen(self.first, self.voters, self.committed)

    def _leave_out(self) -> None:
        """Adjust the number of leading batches that are dropped from the state of the specification, if the logs are
        long. This is not an action of the specification."""
        first, lengths = self.first, [part.length for part in self.parts.values()]
        if min(lengths) < first:
            first = 0
        elif max(lengths) - first > BATCHES_MAX:
            first = shared([voter.log for voter in self.voters.values()], len(self.committed.ends))
        self._begin_at(first)

    def _begin_at(self, first: int) -> None:
        """Drop the first `first` batches of each log from the state of the specification."""
        if first == self.first:
            return
        self.first = first
        by_voter = {voter: self._to_values(part) for voter, part in self.parts.items()}
        seen: dict[str, Value] = {
            variable: function({voter: values[variable] for voter, values in by_voter.items()})
            for variable in VARIABLES
        }
        assert self.walk is not None
        self.walk.stand({**seen, "committed": tuple(self.committed.values[first:])})
