"""This module performs one simulated run: it builds the world from a plan, runs it, and returns the outcome.

A run has two phases. In the safety phase, clients work while faults strike, and checkers examine every step. Then the
faults end and the liveness phase begins: every client must finish, and the cluster must settle (every partition has a
leader, and all live replicas are in sync). Last, final readers read the logs, and the history checker examines
everything that the clients saw.

Invariant: the outcome is a function of the plan, except for the measured time `tied_ns`.
"""

import time
import traceback
from collections.abc import Callable, Collection
from contextlib import nullcontext
from functools import partial
from operator import attrgetter

import attrs

from odradek.core.types import MS, Instant
from odradek.sim.checkers.account.anomalies import Anomalies
from odradek.sim.checkers.account.created import CreatedTopics
from odradek.sim.checkers.account.evidence import Evidence
from odradek.sim.checkers.account.exposure import Exposure
from odradek.sim.checkers.account.generations import LostGenerations
from odradek.sim.checkers.account.leader_logs import LeaderLogs
from odradek.sim.checkers.account.ledger import Ledger
from odradek.sim.checkers.account.truncations import Truncations
from odradek.sim.checkers.amnesia import LastFrame
from odradek.sim.checkers.clocks import ClockFaults
from odradek.sim.checkers.cluster import ClusterChecks
from odradek.sim.checkers.early import Early
from odradek.sim.checkers.late import Late
from odradek.sim.checkers.model import Model
from odradek.sim.checkers.owners import Owners
from odradek.sim.checkers.refinement.backlog import batched
from odradek.sim.checkers.refinement.tied import Tied
from odradek.sim.checkers.refinement.ties import Ties
from odradek.sim.checkers.waits import Waits
from odradek.sim.checkers.watch import Watch
from odradek.sim.clients.admins import admin, setup
from odradek.sim.clients.auditor import Auditor
from odradek.sim.clients.client import FINAL_OPS, Client, Login, Program
from odradek.sim.clients.committers import committer
from odradek.sim.clients.consumers import consumer, final_reader
from odradek.sim.clients.history import Entry, History
from odradek.sim.clients.hostile import hostile
from odradek.sim.clients.idempotent import idempotent
from odradek.sim.clients.intruders import intruder
from odradek.sim.clients.members import member
from odradek.sim.clients.monitors import monitor
from odradek.sim.clients.movers import mover
from odradek.sim.clients.producers import plain, steady
from odradek.sim.clients.registrars import registrar
from odradek.sim.history.findings import Finding
from odradek.sim.history.judge import judge
from odradek.sim.history.terms import Terms
from odradek.sim.operating.acts import Operator
from odradek.sim.operating.aftermath import repair_and_read
from odradek.sim.operating.service import return_to_service
from odradek.sim.plans.plan import ClientPlan, Plan
from odradek.sim.workloads.table import WORKLOADS
from odradek.sim.world import Step, Violation, World
from odradek.sim.world.canon import canonical_text
from odradek.sim.world.faults import LOSING_THE_CACHE, Faults
from odradek.sim.world.formatting import format_disks
from odradek.sim.world.host import Host, describe
from odradek.sim.world.net import Net
from odradek.sim.world.settled import lagging, unsettled
from odradek.sim.world.windows import RoleChanges, Traffic

OK, CRASH, WRONG, STUCK = 0, 1, 2, 3
ACTIONS_MAX = 6_000_000
FINAL_MS = 60_000
"""The timeout of each final program, counted from the last time that it made progress."""
SETTLING_MS = 60_000
COPYING_MS = 5_000
"""While the run waits for the cluster to settle, a lagging replica that appends no record for this long counts as
making no progress."""
STALLED_MS = 20_000
"""The time without a completed client operation after which a phase of the run ends, if the faults are over and some of
them may have destroyed data. A partition may then never serve again, and its clients back off."""
SHORT_FINAL_OPS = 4
"""The most operations that a client begins after the faults, in a plan with a short ending."""
POLL_MS = 500
"""The interval at which a phase checks whether client operations have completed."""
UNFINISHED = "unfinished beyond the budget"
"""The name of the counter of phases that ended before their clients had finished."""

is_done = attrgetter("done")


@attrs.define(kw_only=True)
class Outcome:
    """The result of one run, with its counters and the history that the clients saw."""

    code: int
    """The exit code: OK, CRASH, WRONG or STUCK."""
    rule: str
    """The name of the violated rule, or of the exception that crashed the run."""
    what: str
    """The description of the failure."""
    digest: str
    steps: int
    happenings: int
    """The number of scheduled actions that ran."""
    simulated_ms: int
    tallies: dict[str, int]
    """The counters of the run, by name."""
    notes: dict[str, int]
    """How often the nodes emitted each `Note` (an effect that marks a notable occurrence in the core), by its text."""
    history: list[Entry]
    where: str
    """The simulated time at which the run ended, as text."""
    traceback_text: str
    """The traceback of a crash."""
    tied_ns: int = 0
    """Processor time that the comparison with the specifications took."""
    losses: dict[str, int] = attrs.field(factory=dict)
    """The number of acknowledged records that were lost, by a text that names their partition and the faults."""


class Run:
    """A run holds everything that one plan needs: the world, the hosts, the faults, the clients and the checkers."""

    def __init__(self, plan: Plan, listener: Callable[[Step], None] | None = None, hashed: bool = True) -> None:
        self.plan = plan
        self.world = world = World(plan.seed, hashed)
        world.listener = listener
        self.net = Net(world, plan.net)
        alone = len(plan.nodes) == 1
        self.model = Model(world, False, alone)
        self.owners = Owners(world, False)
        self.history = History(world)
        self.watch = Watch(world, False, alone)
        self.hosts = {node.name: Host(world, self.net, node, plan.disk, self.watch) for node in plan.nodes}
        format_disks([self.hosts[name] for name in plan.voters])
        self.faults = Faults(world, self.net, self.hosts, plan)
        evidence = Evidence(world, plan.topics, self.hosts, self.watch.marks)
        self.ledger = Ledger(evidence)
        self.created = CreatedTopics(evidence)
        self.ledgers = [self.ledger, self.created]
        """All ledgers of the account of records. A workload with a second cluster adds one."""
        self.risks = evidence.risks
        self.exposure = Exposure(self.hosts, self.risks)
        self.watch.others += [evidence, self.created.evidence, self.exposure]
        self._follow_risks()
        self.leader_logs = LeaderLogs(evidence)
        offsets_evidence = self._follow_losses()
        self.operator = Operator(self.faults, evidence, self.created.evidence, offsets_evidence)
        self._follow_faults()
        self.ties = Ties(self.faults)
        """The checkers that compare the steps of the nodes with the TLA+ specifications."""
        if plan.tied and alone:
            tied = self.model.witness = self.owners.witness = Tied(world, self.observed_offsets, self.ties.damage)
            self.ties.add(tied)
        elif plan.tied:
            self.ties.add_cluster(self.model.partitions, self.watch.marks)
        self.watch.others.append(self.ties)
        if not alone:
            self._add_cluster_checks()
        elif plan.beyond:
            self.watch.others.append(LastFrame(self.faults.give_up))
        clocks = ClockFaults(world, self.hosts, plan.dead)
        self.watch.others += [clocks, Early(world, plan, self.watch.marks, self.model.deletions, clocks.must_wait)]
        self.watch.others.append(Late(self.watch, clocks))
        self._watch_windows()
        self._expectations()
        self.waits = Waits(world, list(self.model.partitions), plan.next_ack_ms, lambda: not self._unsettled())
        if plan.next_ack_ms:
            self.watch.others.append(self.waits)
        self.login: Login | None = None
        self.setup = self._client(_plain_plan("setup", 0))
        self.clients = [self._client(client) for client in plan.clients]
        self.disturbers = [client for client in self.clients if client.plan.kind in ("mover", "registrar")]
        """The clients that keep changing the cluster, such as by reassigning partitions or changing voters. They must
        finish before the run expects the cluster to settle."""
        self.injectors: list[Client] = []
        """The clients that inject faults. The safety phase lasts until they have finished; they bound their waits."""
        self.programs: dict[str, Callable[[Client], Program]] = {}
        """The programs that workloads add, by `ClientPlan.kind`."""
        self.final_programs: dict[str, Callable[[Client], Program]] = {
            "reader": lambda reader: final_reader(reader, self.model)
        }
        """Programs that run one after the other when the cluster has settled, by the name of their client."""
        self.last_programs: list[tuple[str, Callable[[Client], Program]]] = []
        """Programs that run one after the other after those in `final_programs`, each with the name of its client."""
        self.on_settled: list[Callable[[], None]] = []
        """The functions that are called when the cluster has settled, before the final programs."""
        self.unjudged_processes: list[Callable[[], Collection[int]]] = []
        """Each of these functions returns processes of the history whose operations cannot be judged in this run."""
        for name in plan.workloads:
            WORKLOADS[name].attach(self)

    def _watch_windows(self) -> None:
        """Report the windows that open to the faults that wait for them."""
        self.watch.others.append(RoleChanges(self.faults.opened))
        if self.faults.needs_traffic:
            self.watch.others.append(Traffic(self.faults.opened))

    def _follow_faults(self) -> None:
        """Notify the checks of nodes and clients of power cuts, damage, and the loss of a coordinator's state."""
        self.faults.on_power_cut += [self.model.power_cut, self.watch.power_cut]
        self.faults.damaged.append(self._damaged)
        self.faults.one_machine_damaged.append(self.watch.damaged)
        self.watch.on_death += [self.owners.crashed]
        self.watch.on_groups_loaded += [self.owners.crashed]
        self.watch.on_group_removed += [self.owners.removed]

    def _add_cluster_checks(self) -> None:
        """Add the checkers that compare the nodes with each other, and subscribe them to the faults."""
        cluster = ClusterChecks(self.world, self.watch.marks, self.risks.incomplete)
        cluster.agreement.on_loss = self.owners.records_lost
        cluster.agreement.exposed = self.exposure.after_power_cut
        cluster.agreement.led = self.model.led
        self.watch.others += [cluster, Truncations(self.ledger)]
        self.faults.on_power_cut.append(cluster.agreement.power_cut)
        self.faults.wiped += [self.watch.wiped, cluster.superset.wiped, cluster.quorum.wiped]
        self.faults.wiped.append(cluster.amnesia.wiped)
        for host in self.hosts.values():
            host.disk.fault_observers.append(partial(cluster.amnesia.around_fault, host))
        self.faults.repaired.append(cluster.repaired)
        self.model.in_sync = cluster.in_sync.has

    def _follow_risks(self) -> None:
        """Let the checks of clients accept losses in the logs that are at risk, and only there."""
        risks = self.risks
        self.faults.on_risk.append(risks.operator_took_risk)
        self.model.is_at_risk = risks.affect_partition
        self.model.may_forget_topic = risks.may_forget_topic
        self.model.has_outage = lambda: risks.has_outage
        exposed = self.watch.exposed = self.exposure.after_power_cut
        self.model.is_exposed = lambda partition: not exposed.isdisjoint(risks.logs[partition])
        self.owners.offsets_partition = risks.offsets_partition
        self.owners.is_at_risk = lambda group, partition: risks.affect_group(group) or risks.affect_partition(partition)

    def _follow_losses(self) -> Evidence:
        """In a plan beyond the fault budget, add the watchers that can explain a repeated record or generation by a
        loss. Return the evidence for `__consumer_offsets`."""
        generations = LostGenerations(self.ledger.evidence, self.owners)
        if self.plan.beyond:
            self.watch.others += [self.leader_logs, generations]
            self.faults.repaired.append(generations.repaired)
        return generations.evidence

    def _damaged(self) -> None:
        """Relax the checkers: from now on a disk may lose or change anything."""
        self.model.beyond = self.owners.beyond = True
        self.watch.damaged()

    def _client(self, plan: ClientPlan) -> Client:
        brokers = tuple([node.name for node in self.plan.nodes if node.is_broker])
        client = Client(self.world, self.net, plan, brokers, self.history)
        client.login = self.login
        client.ledgers = (self.ledger, self.created)
        leads = self.model.leads
        client.metadata.on_leader = lambda partition, lead: leads.update({(partition, lead.node): lead.epoch})
        return client

    def observed_offsets(self, topic: str, index: int) -> frozenset[int]:
        """Return the offsets of a partition that were acknowledged to a producer or seen by a consumer."""
        partition = self.model.partitions.get((topic, index))
        return frozenset(partition.acked) | frozenset(partition.seen) if partition is not None else frozenset()

    def _expectations(self) -> None:
        power = any(fault.kind in LOSING_THE_CACHE for fault in self.plan.faults)
        for topic in self.plan.topics:
            shrinks = "retention.bytes" in topic.config
            survives = topic.config["durability"] == "sync"
            for index in range(topic.partitions):
                judged = not shrinks and (survives or not power)
                self.model.expect((topic.name, index), survives or not power, shrinks, judged)

    def program(self, client: Client) -> Program:
        model = self.model
        match client.plan.kind:
            case "plain":
                return plain(client, model)
            case "steady":
                return steady(client, model, self.waits.acked)
            case "idempotent":
                return idempotent(client, model)
            case "consumer":
                return consumer(client, model)
            case "member":
                return member(client, model, self.owners)
            case "admin":
                return admin(client, model)
            case "monitor":
                return monitor(client, self.owners)
            case "committer":
                return committer(client, model, self.owners)
            case "intruder":
                return intruder(client, model)
            case "hostile":
                return hostile(client, model)
            case "mover":
                return mover(client)
            case "registrar":
                return registrar(client, self._disks)
            case kind if kind in self.programs:
                return self.programs[kind](client)
        raise ValueError(f"no program is called {client.plan.kind!r}")

    def _disks(self) -> dict[str, bytes]:
        """Return the current directory id of each host."""
        return {name: host.identity.directory_id for name, host in self.hosts.items()}

    # Phases ------------------------------------------------------------------------------------------------------

    def all(self) -> None:
        """Run both phases, the final readers and the history checker. Raises Violation or Stuck."""
        for host in self.hosts.values():
            host.start()
        self._create_topics()
        for client in self.clients:
            client.begin(self.program(client))
        over = self.plan.safety_ms * MS
        self._until(lambda: self.world.now >= over, self.plan.safety_ms + 1, "", OK, poll_from=over)
        for client in self.injectors:
            self._wait_for(client)
        self.faults.heal()
        for client in self.clients:
            client.backs_off = self.faults.beyond
        for client in self.disturbers:
            client.finish()
        self._until(lambda: all(map(is_done, self.disturbers)), SETTLING_MS, "ending moves and overload", STUCK)
        if self.plan.dead:
            self._settle()
            self.faults.kill_permanently()
        for client in self.clients:
            client.finish(SHORT_FINAL_OPS if self.plan.short_ending else FINAL_OPS)
        self._until(lambda: all(map(is_done, self.clients)), self.plan.liveness_ms, "finishing", STUCK)
        self._settle()
        for callback in self.on_settled:
            callback()
        self._read_back()
        for name, program in self.last_programs:
            self._read(name, program)
        self._read_back_created()
        self._check_history()
        for ledger in self.ledgers:  # They come last, because the other checkers name a more specific rule.
            ledger.check()
        if self.faults.beyond:
            client = self._client(_plain_plan("prober", self.world.now // MS))
            client.ledgers = ()  # The account is closed.
            self._run_to_its_end(client, return_to_service(client, self.operator, self.model))

    def _read_back(self) -> None:
        """Run the final readers, and account for every acknowledged record. After damage, the operator comes first."""
        auditor = Auditor(self.ledger)
        self.ledger.is_final = self.created.is_final = True
        if self.faults.beyond:
            self._audit(partial(repair_and_read, operator=self.operator, auditor=auditor), auditor)
            self.ledger.check()
        for name, program in self.final_programs.items():
            self._read(name, program)
        if not self.faults.beyond:
            self._audit(partial(auditor.read, patience_ms=FINAL_MS), auditor)

    def _read_back_created(self) -> None:
        """Account for the records of the topics that clients have created."""
        self.created.note_deleted_topics()
        auditor = Auditor(self.created)
        if not self.created.has_unread():
            self.created.close({})
        elif self.faults.beyond:
            self._audit(partial(repair_and_read, operator=self.operator, auditor=auditor), auditor)
        else:
            self._audit(partial(auditor.read, patience_ms=FINAL_MS), auditor)

    def _audit(self, program: Callable[[Client], Program], auditor: Auditor) -> None:
        """Run a program that reads with the auditor, and close the account."""
        client = self._client(_plain_plan("auditor", self.world.now // MS))
        self._run_to_its_end(client, program(client))
        auditor.ledger.close(auditor.unreadable)

    def _run_to_its_end(self, client: Client, program: Program) -> None:
        """Run a program that bounds its own waits."""
        client.begin(program)
        self._wait_for(client)

    def _wait_for(self, client: Client) -> None:
        while not client.done:
            if self.world.happenings > ACTIONS_MAX:
                raise Stuck(f"{self.world.happenings} actions without finishing: {client.activity}")
            self.world.pop()

    def close(self) -> None:
        """Free the state of the checkers. It is most of a run's memory, and the cyclic garbage collector would take ten
        times as long to free it."""
        for part in (*self.ties, *self.watch.others, self.watch, self.model):
            vars(part).clear()

    def _create_topics(self) -> None:
        """Create the topics of the plan. If the faults prevent that for too long, end the faults early."""
        self.setup.begin(setup(self.setup, self.plan.topics))
        self._until(lambda: self.setup.done, max(self.plan.safety_ms, SETTLING_MS), "", OK)
        if not self.setup.done:
            self.world.count("runs without topics until the faults ended")
            self.faults.heal()
            self._until(lambda: self.setup.done, SETTLING_MS, "the topics of the plan", STUCK)

    def _settle(self) -> None:
        """Wait for the cluster to settle: longer than `SETTLING_MS` only while every lagging replica makes progress."""
        began, hosts = self.world.now, self.hosts.values()
        self._until(lambda: not self._unsettled(), SETTLING_MS - COPYING_MS, "", OK, poll_from=0)
        while self._unsettled():
            before = lagging(hosts)
            self._until(lambda: not self._unsettled(), COPYING_MS, "", OK, poll_from=0)
            after = lagging(hosts)
            copies = after and all(end > before.get(replica, end) for replica, end in after.items())
            if self._unsettled() and not copies:
                seconds = (self.world.now - began) / MS / 1000
                raise Stuck(f"settling took longer than {seconds:.0f} s: {self._unfinished()}")

    def _read(self, name: str, program: Callable[[Client], Program]) -> None:
        reader = self._client(_plain_plan(name, self.world.now // MS))
        reader.backs_off, reader.settled = self.faults.beyond, not self.faults.beyond
        self.clients.append(reader)
        reader.begin(program(reader))
        while not reader.done:
            self._until(partial(_has_advanced, reader, reader.advances), FINAL_MS, "the final reading", STUCK)

    def _until(
        self, reached: Callable[[], bool], ms: int, what: str, late: int, poll_from: Instant | None = None
    ) -> None:
        """Let the world run until a condition holds, at most `ms` simulated milliseconds.  The condition is tested
        when a client has finished, and from `poll_from` on after every action."""
        world = self.world
        latest = world.now + ms * MS
        stall_limit = STALLED_MS * MS if self.faults.beyond and self.faults.ended else ms * MS
        active, operations = world.now, world.tallies.get("client operations")
        while not reached():
            if world.tallies.get("client operations") != operations:
                active, operations = world.now, world.tallies["client operations"]
            due, limit = world.next, min(latest, active + stall_limit)
            if due is None or due > limit or self.faults.given_up:
                if late == OK:
                    return
                if self.faults.beyond:
                    world.count(UNFINISHED)
                    for client in self.clients:
                        client.done = True
                    return
                raise Stuck(f"{what} took longer than {ms / 1000:g} s: {self._unfinished()}")
            if world.happenings > ACTIONS_MAX:
                raise Stuck(f"{world.happenings} actions without finishing: {self._unfinished()}")
            if poll_from is not None and due >= poll_from:
                world.pop()
            else:
                end = min(limit + 1, due + POLL_MS * MS)
                world.run_before(end if poll_from is None else min(end, poll_from), ACTIONS_MAX + 1)

    def _unsettled(self) -> str:
        """Return the reason why the cluster has not settled, or an empty string if it has."""
        return "" if self.faults.beyond else unsettled(self.hosts.values(), self.faults.gone)

    def _unfinished(self) -> str:
        doing = [f"{client.name} ({client.activity})" for client in [self.setup, *self.clients] if not client.done]
        doing = doing or [self._unsettled()]
        nodes = [f"{name} {describe(host)}" for name, host in self.hosts.items()]
        return "; ".join(doing + nodes)

    @property
    def was_cut_short(self) -> bool:
        """Whether a phase has ended before its clients had finished, as it may beyond the fault budget."""
        return UNFINISHED in self.world.tallies

    def _check_history(self) -> None:
        """Run the independent history checker."""
        # The excused findings of one partition must not crowd out those of another.
        terms = Terms(examples_max=len(self.history.entries)) if self.faults.beyond else Terms()
        safe_keys = {
            str(key) for partition, key in self.history.keys.items() if not self.risks.affect_partition(partition)
        }
        unjudged = {process for processes in self.unjudged_processes for process in processes()}
        entries = [entry for entry in self.history.entries if entry["process"] not in unjudged]
        for finding in judge(entries, terms).findings:
            if not finding.allowed and not self._is_excused(finding, is_at_risk=finding.key not in safe_keys):
                raise Violation(finding.error, finding.text)

    def _is_excused(self, finding: Finding, is_at_risk: bool) -> bool:
        """Return whether faults beyond the budget explain a finding. `is_at_risk` is about its partition."""
        if not self.faults.beyond:
            return False
        if finding.error in ABOUT_GENERATIONS:
            return self.owners.may_repeat_generations(finding.detail["group"])
        if finding.error == "committed-offset-regressed":
            return self.risks.affect_group(finding.detail["group"])
        if finding.error in ALLOWED_BEYOND_BUDGET:
            return True
        return is_at_risk and (finding.error in ALLOWED_AT_RISK or self._is_explained_by_a_loss(finding))

    def _is_explained_by_a_loss(self, finding: Finding) -> bool:
        """Return whether the account explains a finding by the loss of one of the records that it names."""
        for partition, key in self.history.keys.items():
            if str(key) == finding.key:
                return Anomalies(self.ledger, self.leader_logs).is_explained(partition, finding)
        return False


ALLOWED_BEYOND_BUDGET = ("unseen", "vanished")
"""The findings of the history checker that damage anywhere may cause. It may keep a final reader from finishing, whose
records the auditor then reads."""
ABOUT_GENERATIONS = ("zombie-commit", "group-exclusivity")
"""The findings that assume that a group never repeats a generation."""
ALLOWED_AT_RISK = (
    "lost-write",
    "int-poll-skip",
    "poll-skip",
    "offset-gap",
    "end-offset-below-ack",
    "end-offset-regressed",
    "inconsistent-offsets",
    "offset-reuse",
    "zero-offset",
)
"""What a client may see in a partition that damage or an operator has touched: missing records and reused offsets, but
no wrong record. The account judges each missing record."""


class Stuck(Exception):
    """This exception reports that a client has not finished, or the cluster has not settled, in the time allowed after
    the faults ended."""


class Enough(Exception):
    """A listener raises this exception to end a run early, as a success."""


def _has_advanced(client: Client, advances: int) -> bool:
    return client.done or client.advances > advances


def _plain_plan(name: str, start_ms: int) -> ClientPlan:
    return ClientPlan(name=name, kind="", start_ms=start_ms, ops=1, gap_ms=50, options={})


def perform(
    plan: Plan, listener: Callable[[Step], None] | None = None, hashed: bool = True, exact: bool = True
) -> Outcome:
    """Run a plan to its end, or to the first rule that does not hold, or until the listener raises `Enough`.
    Without `hashed` it takes the same steps in less time, and the outcome has no digest.  Without `exact` it takes
    still less, but a failure may be reported late and without its cause (see `backlog`)."""
    began, began_cpu = time.perf_counter_ns(), time.process_time_ns()
    code, rule, what, traceback_text, run = OK, "", "", "", None
    try:
        with nullcontext() if exact else batched():
            run = Run(plan, listener, hashed)
            run.all()
    except Violation as violation:
        code, rule, what = WRONG, violation.rule, violation.what
    except Enough:
        pass
    except Stuck as stuck:
        code, rule, what = STUCK, "EveryoneFinishes", str(stuck)
    except Exception as error:
        last = traceback.extract_tb(error.__traceback__)[-1]
        code, rule = CRASH, type(error).__name__
        node_name, event = run.world.failed_step if run is not None else ("", None)
        what = f"{error} at {last.filename.rpartition('/')[2]}:{last.lineno} in {last.name}"
        what += f", {node_name} took {canonical_text(event)}" if node_name else ""
        traceback_text = traceback.format_exc()
    assert run is not None, what
    world = run.world
    for tie in run.ties:
        tie.ends()
    notes: dict[str, int] = {}
    for host in run.hosts.values():
        for text, count in host.notes.items():
            notes[text] = notes.get(text, 0) + count
    running = (time.process_time_ns() - began_cpu) / (time.perf_counter_ns() - began)
    tied_ns = round(running * sum([tie.spent_ns for tie in run.ties]))
    run.close()
    return Outcome(
        code=code,
        rule=rule,
        what=what,
        digest=world.digest,
        steps=world.steps,
        happenings=world.happenings,
        simulated_ms=world.now // MS,
        tallies=world.tallies,
        notes=notes,
        history=run.history.entries,
        where=world.clock,
        traceback_text=traceback_text,
        tied_ns=tied_ns,
        losses={text: count for ledger in run.ledgers for text, count in ledger.losses.items()},
    )


__all__ = ["Enough", "Outcome", "Run", "perform"]
