"""`Node` is the whole broker as one pure state machine: events go in, and effects come out.

The node has no clock, sockets or files.  A driver feeds it one event at a time, and performs the effects that it
returns.  This module only routes: it passes each event to the machine that it belongs to, and then each fact that the
machines emit, until none is left.  The meaning of requests is in `requests`, and the order of starting and stopping is
in `kernel/lifecycle.py`.

Invariant: the result of `step` depends only on the node's state, the event and the time.
"""

from collections.abc import Callable
from functools import partial
from random import Random
from typing import Any, Final

from odradek.core import events as ev
from odradek.core.base.facts import (
    CallSoon,
    HighWatermarkMoved,
    IsrProposed,
    LeaderDisputed,
    LocalResponse,
    ReplicaDamaged,
)
from odradek.core.base.machine import FileToken, Label, Out
from odradek.core.base.observations import Observed
from odradek.core.base.work import CallbackTask
from odradek.core.cluster.controllers import Controllers
from odradek.core.cluster.damaged_replicas import DamagedReplicas
from odradek.core.cluster.isr_changes import IsrChanges
from odradek.core.cluster.links import RequestFailure
from odradek.core.cluster.producer_ids import ProducerIds
from odradek.core.config.values import BrokerConfig
from odradek.core.connections.accept import Acceptor
from odradek.core.connections.session import Call, CallUnblocked, Session
from odradek.core.controller.state.erasure_records import STAMPS_FILE
from odradek.core.controller.state.identity import Identity
from odradek.core.effects import Effect
from odradek.core.errors import Broken, ErrorCode
from odradek.core.features.installed import CLIENT_APIS, CONTROLLER_APIS, DELEGATED, INSTALLED
from odradek.core.kernel.broker import Broker
from odradek.core.kernel.features import Features
from odradek.core.kernel.lifecycle import Lifecycle, Stage
from odradek.core.kernel.machine_settings import bounded_by
from odradek.core.kernel.retention_changes import RETENTION_FILE
from odradek.core.limits import Limits
from odradek.core.log import facts as log_facts
from odradek.core.log.files.tokens import Appended, Copied, ProducersRead
from odradek.core.log.journal.rounds import FileSynced
from odradek.core.log.partition.tier import CACHE
from odradek.core.log.store import Store
from odradek.core.maintenance.scrub import SCRUB_FILE
from odradek.core.metadata.metadata_log import FACTS, METADATA_LOG, TOKENS, is_quorum_file
from odradek.core.replica.leader import Leader
from odradek.core.requests import store_reloads
from odradek.core.requests.declaration import Api
from odradek.core.requests.dispatch import receive
from odradek.core.requests.produce import fast as fast_produce
from odradek.core.requests.serving import (
    for_clients,
    for_controllers,
    for_delegation,
    for_own_requests,
    serve_own_request,
)
from odradek.core.trash.tokens import MAY_FAIL, TRASH_TOKENS, EffectFailed
from odradek.core.types import MS, Instant, Now
from odradek.core.watchdog import memory, processor

SCANNED_BYTES_PER_WORK: Final = 100
"""Scanning this many bytes of a log for producer state counts as one unit of work (see `work`)."""

FACTS_PER_LOG: Final = 8
"""The limit on the internal messages (facts) that one event may cause grows by this number for each log, because a
start or a group commit may concern the log of every partition."""

RECORD_TOKENS: Final = (Appended, FileSynced)
"""The tokens of the disk effects that every record causes. They are tested first."""

EXTRA_TIMERS_PER_STEP: Final = 16
"""One step lets at most this many more timers expire than were set when it began. A timer that is always set again for
the present therefore cannot keep the node from serving its clients."""


def _is_known(file: str) -> bool:
    """Return whether a file that belongs to no log is one that the node itself keeps in its data directory: quorum
    metadata, the state of the scrub, of retention or of erasures, or the tier cache."""
    return is_quorum_file(file) or file in (RETENTION_FILE, SCRUB_FILE, STAMPS_FILE) or file.startswith(CACHE)


class Node:
    """A node is one broker, one controller, or both.

    `config` has been validated.  `limits` bound every table.  `rng` is the only source of randomness.  `identity` is
    the identity of the data directory.  Outside of tests, a node with SASL needs `secret`: 32 bytes from the operating
    system, for values that no client may predict.
    """

    def __init__(
        self, config: BrokerConfig, limits: Limits, rng: Random, identity: Identity, secret: bytes = b""
    ) -> None:
        assert __debug__, "asserts check the invariants: run Python without -O"
        limits = bounded_by(limits, config)
        self.limits = limits
        self.labels: list[Label] | None = None
        """The actions of the specifications that the steps have taken, if a checker has put a list here."""
        self.store = Store(limits, Random(rng.getrandbits(64)), _is_known)
        self.broker = Broker(config, limits, Random(rng.getrandbits(64)), self.store, identity.cluster_id)
        self.broker.features = Features(self.broker, INSTALLED, Random(rng.getrandbits(64)))
        self.broker.features.load_at_start()
        self.broker.producer_ids = ProducerIds(self.broker)
        as_controller = partial(serve_own_request, for_own_requests(CONTROLLER_APIS), self.broker)
        self.broker.controllers = Controllers(self.broker, as_controller)
        self._isr_changes = IsrChanges(self.broker)
        self._damaged = DamagedReplicas(self.broker)
        self.broker.handlers_by_listener = (
            for_clients(self._as_served(CLIENT_APIS), config),
            for_controllers(self._as_served(CONTROLLER_APIS), config),
        )
        self.broker.own_request_handlers = for_own_requests(CLIENT_APIS)
        self.broker.feature_handlers = for_delegation(DELEGATED)
        self._acceptor = Acceptor(self.broker, *self.broker.handlers_by_listener, self._receive_kept)
        self.life = life = Lifecycle(self.broker, identity, rng)
        self.broker.authorizer.is_current = life.is_current
        self._events = self._event_handlers()
        self._facts: dict[type, Callable[[Any, Now, Out], None]] = {
            log_facts.LogMoved: self._log_moved,
            log_facts.StartDurable: self._start_durable,
            log_facts.SpaceChanged: self._space_changed,
            HighWatermarkMoved: self._high_watermark_moved,
            LocalResponse: self._returned,
            CallSoon: self._soon,
            Observed: self.broker.observations.record,
            CallUnblocked: self._call_unblocked,
            IsrProposed: self._isr_changes.propose,
            LeaderDisputed: life.leader_disputed,
            ReplicaDamaged: self._damaged.found,
            log_facts.AppendsUndone: self._appends_undone,
            log_facts.LogQuarantined: self._log_quarantined,
            log_facts.DirectoryOpened: life.directory_opened,
            log_facts.LogOpened: life.log_opened,
            log_facts.DirectoryReady: life.directory_ready,
            log_facts.DirectoryFailed: life.directory_failed,
            log_facts.DirectoryClosed: life.directory_closed,
            **dict.fromkeys(FACTS, self._quorum_fact),
        }
        self.broker.identity = identity
        if config.secured or "delegation.token.secret.key" in config.properties:
            self._secure(secret or rng.randbytes(32))
        for feature in INSTALLED:
            feature.node_created(self.broker)

    def _event_handlers(self) -> dict[type, Callable[[Any, Now, Out], None]]:
        return {
            ev.Received: self._received,
            ev.Offered: self._offered,
            ev.Done: self._done,
            ev.AllDone: self._all_done,
            ev.Opened: self._opened,
            ev.Transferring: self._acceptor.transferring,
            ev.TrafficMeasured: self.broker.links.traffic_measured,
            ev.InputEnded: self._acceptor.input_ended,
            ev.Closed: self._closed,
            ev.Woke: self._woke,
            ev.Unreadable: self._unreadable,
            ev.SpaceMeasured: self._space_measured,
            ev.DiskMeasured: self.broker.watchdog.disk_measured,
            ev.CertificateLoaded: self._certificate_loaded,
            ev.LoadsFailing: self._loads_failing,
            ev.MemoryMeasured: self._memory_measured,
            ev.ProcessorMeasured: self._processor_measured,
            ev.Spent: self._spent,
            ev.Failed: self._failed,
            ev.ObjectDone: self._object_completed,
            ev.ObjectFailed: self._object_completed,
            ev.SchemaLookedUp: self._schema_looked_up,
            ev.Started: self.life.started,
            ev.Stopping: self.life.stopping,
        }

    def _as_served(self, apis: dict[int, Api]) -> dict[int, Api]:
        for feature in INSTALLED:
            apis = {key: feature.as_served(self.broker, api) for key, api in apis.items()}
        return apis

    def _secure(self, secret: bytes) -> None:
        from odradek.core.connections.authenticator import Authenticator  # noqa: PLC0415 - costs time and memory

        authenticator = self.broker.authenticator = Authenticator(self.broker, secret)
        self.broker.links.secure(self.broker.config, authenticator.own)
        self._events[ev.Provided] = authenticator.provided
        self._events[ev.StoresReloaded] = partial(store_reloads.reloaded, self.broker)
        self._events[ev.HandshakeFailed] = authenticator.handshake_failed

    # The border --------------------------------------------------------------------------------------------------

    def step(self, event: ev.Event, now: Now) -> list[Effect]:
        """Take one event, and return the effects that it causes, in order."""
        out = Out(self.labels)
        if self.life.halted:
            return out.effects
        clock = self.broker.watchdog.clock
        if now.wall - now.mono // MS not in clock.usual_offsets_ms:
            now = clock.read(now, out)
        self._events[type(event)](event, now, out)
        facts = out.facts
        if facts:
            self._route(now, out)
        self.store.settle(now, out)
        if facts:
            self._route(now, out)
        return out.effects

    @property
    def deadline(self) -> Instant | None:
        """When the node must be woken, None for never."""
        if self.life.halted:
            return None
        due = self.broker.timers.first
        for machine in self.broker.clocked:
            other = machine.deadline
            if other is not None and (due is None or other < due):
                due = other
        return due

    @property
    def stage(self) -> Stage:
        """The current stage of the node's life."""
        return self.life.stage

    def _route(self, now: Now, out: Out) -> None:
        """Deliver each internal message (fact) that the parts of the node have emitted to the parts that it concerns.
        That may cause further facts; this continues until none is left."""
        facts, handlers = out.facts, self._facts
        for routed, fact in enumerate(facts):  # Facts that are emitted meanwhile are appended, and routed too.
            if routed >= self.limits.facts_per_step and routed >= FACTS_PER_LOG * (len(self.store.logs) - 1):
                raise Broken(f"{routed} facts in one step")
            handlers[type(fact)](fact, now, out)
        facts.clear()

    # Connections: those that this node opened have negative numbers -----------------------------------------------

    def _opened(self, event: ev.Opened, now: Now, out: Out) -> None:
        if event.conn < 0:
            self.broker.links.opened(event.conn, now, out)
        else:
            self._acceptor.opened(event, now, out)

    def _received(self, event: ev.Received, now: Now, out: Out) -> None:
        conn, frame = event
        session = self.broker.sessions.get(conn)
        if session is None:
            if conn < 0:
                self.broker.links.received(conn, frame, now, out)
        elif session.closing or session.is_draining or self.broker.refuses_requests:
            return
        elif session.pending_login is None or session.pending_login.admits(frame, now, out):
            receive(self.broker, session, frame, now, out)

    def _receive_kept(self, session: Session, frame: memoryview, now: Now, out: Out) -> None:
        """Serve a request that has arrived while its connection waited for a rate."""
        if not (session.closing or session.is_draining or self.broker.refuses_requests):
            receive(self.broker, session, frame, now, out)

    def _offered(self, event: ev.Offered, now: Now, out: Out) -> None:
        fast_produce.take(self.broker, event.frames, now, out)

    def _closed(self, event: ev.Closed, now: Now, out: Out) -> None:
        if event.conn < 0:
            self.broker.links.closed(event.conn, now, out, event.was_refused)
        else:
            self._acceptor.closed(event, now, out)

    # Time --------------------------------------------------------------------------------------------------------

    def _woke(self, event: ev.Woke, now: Now, out: Out) -> None:
        broker = self.broker
        for _ in range(len(broker.timers) + EXTRA_TIMERS_PER_STEP):
            due = broker.timers.pop_due(now.mono)
            if due is None:
                break
            if isinstance(due, Call):
                parked = broker.parked.get(due)
                assert parked is not None, "a timer of a call that is not parked"
                parked.expire(now, out)
            else:
                due.expire(now, out)  # type: ignore[attr-defined]
        for machine in tuple(broker.clocked):
            when = machine.deadline
            if when is not None and when <= now.mono:
                machine.wake(now, out)

    def _spent(self, event: ev.Spent, now: Now, out: Out) -> None:
        self.broker.throttler.spent(self.broker.sessions.get(event.conn), event.nanoseconds, now.mono, out)

    # Completions -------------------------------------------------------------------------------------------------

    def _done(self, event: ev.Done, now: Now, out: Out) -> None:
        token, value = event
        if type(token) in RECORD_TOKENS:
            self.store.done(token, value, now, out)
        elif type(token) is FileToken:
            reader = self.broker.reader_of(token.ticket)
            if reader is not None:
                reader.read_done(token.ticket, value, now, out)
        elif type(token) is Copied:
            assert self.broker.cleaner is not None
            self.broker.cleaner.done(value, now, out)
        elif type(token) in TOKENS:
            self.broker.metadata.done(token, now, out)
        elif type(token) in TRASH_TOKENS:
            self.broker.open_trash().completed(token, value, now, out)
        elif type(token) is ProducersRead:
            # Each of these reads starts the next one, through a whole log.
            task = CallbackTask(
                self.broker.scheduler, len(value) // SCANNED_BYTES_PER_WORK, partial(self.store.done, token, value)
            )
            self.broker.scheduler.run(self.store, task, now, out)
        else:
            self.store.done(token, value, now, out)

    def _all_done(self, event: ev.AllDone, now: Now, out: Out) -> None:
        committer = self.store.committer
        for done in event.dones:
            token = done.then
            if type(token) is Appended and not committer.refusal:
                committer.appended(token, now, out)
            else:
                self._done(done, now, out)
            if len(out.facts) * FACTS_PER_LOG >= self.limits.facts_per_step:
                self._route(now, out)  # One log may have written many files, and that is no endless loop.

    def _failed(self, event: ev.Failed, now: Now, out: Out) -> None:
        token = event.then
        if type(token) is FileToken:
            reader = self.broker.reader_of(token.ticket)
            if reader is not None:
                reader.read_failed(token.ticket, event.why, now, out)
        elif type(token) is Copied:
            assert self.broker.cleaner is not None
            self.broker.cleaner.failed(event.why, now, out)
        elif type(token) in TRASH_TOKENS and (type(token) in MAY_FAIL or event.why == "ENOSPC"):
            self.broker.open_trash().completed(token, EffectFailed(event.why), now, out)
        elif type(token) in TOKENS and event.why == "ENOSPC":
            self.broker.metadata.failed(token, now, out)
        else:
            self.store.failed(token, event.why, now, out)

    def _object_completed(self, event: ev.ObjectDone | ev.ObjectFailed, now: Now, out: Out) -> None:
        self.broker.features.remote_storage().request_completed(event, now, out)

    def _schema_looked_up(self, event: ev.SchemaLookedUp, now: Now, out: Out) -> None:
        self.broker.features.schema_checks().lookup_completed(event, now, out)

    def _unreadable(self, event: ev.Unreadable, now: Now, out: Out) -> None:
        """Quarantine the log whose bytes could not be read for a response, as for any other read. A segment that was
        removed meanwhile belongs to no log."""
        log = self.store.logs.get(event.file.partition("/")[0])
        if log is not None and any(segment.file == event.file for segment in log.segments):
            log.quarantine(f"sending {event.file} from byte {event.at} failed: {event.why}", out)

    def _space_measured(self, event: ev.SpaceMeasured, now: Now, out: Out) -> None:
        self.broker.disk_space = event._replace(usable=self.store.committer.fullness.usable_bytes(event.usable))
        if self.broker.trash is not None:
            self.broker.trash.space_changed(now, out)

    def _memory_measured(self, event: ev.MemoryMeasured, now: Now, out: Out) -> None:
        config = self.broker.config
        if observed := memory.shortage(config.node_id, config.memory_target_bytes, event):
            out.emit(observed)

    def _processor_measured(self, event: ev.ProcessorMeasured, now: Now, out: Out) -> None:
        if observed := processor.overload(self.broker.config.node_id, event):
            out.emit(observed)

    def _certificate_loaded(self, event: ev.CertificateLoaded, now: Now, out: Out) -> None:
        self.broker.certificates[event.listener] = event

    def _loads_failing(self, event: ev.LoadsFailing, now: Now, out: Out) -> None:
        self.broker.loads_failing = event

    # Facts -------------------------------------------------------------------------------------------------------

    def _log_moved(self, fact: log_facts.LogMoved, now: Now, out: Out) -> None:
        name = fact.name
        broker = self.broker
        if name == METADATA_LOG:
            broker.metadata.moved(now, out)
            return
        broker.replicas.moved(name, now, out)

    def _start_durable(self, fact: log_facts.StartDurable, now: Now, out: Out) -> None:
        self.broker.replicas.start_kept(fact.name, now, out)

    def _space_changed(self, fact: log_facts.SpaceChanged, now: Now, out: Out) -> None:
        self.broker.replicas.space_changed(fact.full, now, out)
        if self.broker.trash is not None:
            self.broker.trash.space_changed(now, out)
        if fact.full:
            for feature in self.broker.features.hooks:
                feature.disk_full(self.broker, out)

    def _quorum_fact(self, fact: object, now: Now, out: Out) -> None:
        self.broker.metadata.on_fact(fact, now, out)

    def _soon(self, fact: CallSoon, now: Now, out: Out) -> None:
        fact.action(now, out)

    def _returned(self, fact: LocalResponse, now: Now, out: Out) -> None:
        if isinstance(fact.body, RequestFailure):
            fact.requester.on_no_response(fact.body, now, out)
        else:
            fact.requester.on_response(fact.body, now, out)

    def _high_watermark_moved(self, fact: HighWatermarkMoved, now: Now, out: Out) -> None:
        leader = self.broker.replicas.by_partition.get(fact.partition)
        host = self.broker.host_at(leader) if isinstance(leader, Leader) else None
        if host is not None:
            host.committed(fact.high_watermark, now, out)

    def _call_unblocked(self, fact: CallUnblocked, now: Now, out: Out) -> None:
        if not fact.call.session.closing:
            fact.handler(self.broker, fact.call, now, out)

    def _appends_undone(self, fact: log_facts.AppendsUndone, now: Now, out: Out) -> None:
        if fact.name == METADATA_LOG:
            self.broker.metadata.undone(fact.to, now, out)
            return
        replica = self.broker.replicas.by_log.get(fact.name)
        if not isinstance(replica, Leader):
            if replica is not None and not replica.log.closed:
                replica.undone(now, out)
            return
        replica.appends_undone(fact.to, out)
        host = self.broker.host_at(replica)
        if host is not None:
            host.undone(fact.to, now, out)

    def _log_quarantined(self, fact: log_facts.LogQuarantined, now: Now, out: Out) -> None:
        if fact.name == METADATA_LOG:
            self.life.lost(fact.why, now, out)
            return
        replica = self.broker.replicas.damaged(fact.name, now, out)
        if replica is not None:
            out.emit(ReplicaDamaged(replica.partition))
        host = self.broker.host_at(replica) if isinstance(replica, Leader) else None
        if host is not None:
            host.close(ErrorCode.COORDINATOR_NOT_AVAILABLE, now, out)
