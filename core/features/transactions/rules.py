"""This module is the state machine of one transactional id (KIP-98, KIP-360, KIP-890), as pure functions.

`decide` takes the id's state and a request, and returns the next state and the response. `shard.py` writes that state
to the log and runs the timers.

    EMPTY, COMPLETE_COMMIT or COMPLETE_ABORT --add--> ONGOING
    ONGOING --end, or fenced--> PREPARE_COMMIT or PREPARE_ABORT --completed--> COMPLETE_COMMIT or COMPLETE_ABORT

Invariant: the only change to a prepared transaction is its completion. No producer gets an epoch above `epoch_max`, so
one more is always left to fence it (KAFKA-19367).
"""

from typing import Final, NamedTuple

from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.transactions.schema import PREPARED, TRANSACTION_VERSION_2, TxnEntry, TxnPartition, TxnState
from odradek.core.types import NO_EPOCH, NO_PRODUCER, NO_TIMESTAMP, WallMs

ONGOING: Final = TxnState.ONGOING
COMMITTING: Final = (TxnState.PREPARE_COMMIT, TxnState.COMPLETE_COMMIT)


class TxnInitRequest(NamedTuple):
    """An InitProducerId request. A new instance of the application has no producer id yet."""

    producer_id: int
    epoch: int
    timeout_ms: int
    fresh_id: int = NO_PRODUCER
    """An unused producer id, supplied after a response with `TxnResponse.needs_id`."""
    waits_for_abort: bool = True
    """Whether the request waits while the transaction that it has aborted ends. Otherwise the client must retry."""


class TxnAddRequest(NamedTuple):
    """A request to add partitions to the transaction or, with `verify_only`, to report which are not in it."""

    producer_id: int
    epoch: int
    partitions: tuple[TxnPartition, ...]
    verify_only: bool = False


class TxnEndRequest(NamedTuple):
    """An EndTxn request."""

    producer_id: int
    epoch: int
    commit: bool
    bumps_epoch: bool
    """Whether the client takes a new epoch from the response (version 2 of the transaction protocol)."""
    fresh_id: int = NO_PRODUCER
    """An unused producer id, supplied after a response with `TxnResponse.needs_id`."""
    late_is_invalid: bool = False
    """Whether a commit of a transaction that the coordinator has aborted gets INVALID_TXN_STATE, as in Kafka 4.4."""


TxnRequest = TxnInitRequest | TxnAddRequest | TxnEndRequest


class TxnResponse(NamedTuple):
    """The transaction coordinator's response to a `TxnInitRequest`, a `TxnAddRequest` or a `TxnEndRequest`."""

    code: ErrorCode = ErrorCode.NONE
    producer_id: int = NO_PRODUCER
    epoch: int = NO_EPOCH
    missing: frozenset[TxnPartition] = frozenset()
    """The partitions of a verification that are not in the transaction."""
    needs_id: bool = False
    """If set, nothing was decided: repeat the request with an unused producer id as `fresh_id`."""

    def code_of(self, partition: TxnPartition) -> ErrorCode:
        """Return the result of a `TxnAddRequest` for one of its partitions."""
        return ErrorCode.TRANSACTION_ABORTABLE if partition in self.missing else self.code


class TxnDecision(NamedTuple):
    """The decision about one request."""

    entry: TxnEntry | None
    """The state to write; None if it does not change."""
    response: TxnResponse | None
    """The response. With None, the request waits until the transaction is complete, and is decided again."""


OK: Final = TxnResponse()
WAIT: Final = TxnDecision(None, None)
NEEDS_ID: Final = TxnDecision(None, TxnResponse(needs_id=True))


def decide(entry: TxnEntry | None, request: TxnRequest, wall: WallMs, epoch_max: int) -> TxnDecision:
    """Decide one request.  Raises `Refused`."""
    if isinstance(request, TxnInitRequest):
        return init(entry, request, wall, epoch_max)
    if entry is None:
        raise Refused(ErrorCode.INVALID_PRODUCER_ID_MAPPING)
    return (
        add(entry, request, wall, epoch_max)
        if isinstance(request, TxnAddRequest)
        else end(entry, request, wall, epoch_max)
    )


def init(entry: TxnEntry | None, request: TxnInitRequest, wall: WallMs, epoch_max: int) -> TxnDecision:
    """Decide InitProducerId: give the producer a new epoch, which fences all other producers with this transactional
    id. An open transaction is aborted first."""
    if entry is None:
        first = TxnEntry(request.fresh_id, 0, request.timeout_ms, updated=wall)
        return NEEDS_ID if request.fresh_id == NO_PRODUCER else _granted(first)
    if entry.state in PREPARED:
        return WAIT
    is_repeated = is_retry(entry, request)
    if not is_repeated and request.producer_id != NO_PRODUCER and request[:2] != entry[:2]:
        raise Refused(ErrorCode.PRODUCER_FENCED)
    if entry.state is ONGOING:
        response = None if request.waits_for_abort else TxnResponse(ErrorCode.CONCURRENT_TRANSACTIONS)
        return TxnDecision(fenced(entry, request.epoch, wall), response)
    empty = entry._replace(
        epoch=entry.epoch if is_repeated else entry.epoch + 1,
        timeout_ms=request.timeout_ms,
        state=TxnState.EMPTY,
        updated=wall,
        started=NO_TIMESTAMP,
        last_epoch=request.epoch,
    )
    return _granted(empty) if empty.epoch <= epoch_max else _rotate(empty, request.fresh_id)


def add(entry: TxnEntry, request: TxnAddRequest, wall: WallMs, epoch_max: int) -> TxnDecision:
    """Add partitions to the transaction, or verify them. The first partitions begin a transaction."""
    prepared = entry.state in PREPARED
    if prepared and not request.verify_only:
        return WAIT
    check_current(entry, request, epoch_max)
    if prepared:
        raise Refused(ErrorCode.CONCURRENT_TRANSACTIONS)
    missing = frozenset(request.partitions).difference(entry.partitions)
    if not missing:
        return TxnDecision(None, OK)
    if request.verify_only:
        return TxnDecision(None, TxnResponse(missing=missing))
    partitions = tuple(sorted([*entry.partitions, *sorted(missing)]))
    started = entry.started if entry.state is ONGOING else wall
    return TxnDecision(TxnEntry(*entry[:3], ONGOING, partitions, wall, started, entry.previous_id), OK)


def end(entry: TxnEntry, request: TxnEndRequest, wall: WallMs, epoch_max: int) -> TxnDecision:
    """Decide EndTxn: prepare the commit or the abort of the transaction. A retry of a request that was already decided
    gets the same response again."""
    state = entry.state
    same_outcome = state is not TxnState.EMPTY and request.commit == (state in COMMITTING)
    if request.bumps_epoch and is_retry(entry, request):
        if not same_outcome and request.commit and request.late_is_invalid:
            raise Refused(ErrorCode.INVALID_TXN_STATE)
        if not same_outcome:
            # A correct producer's commit can meet the coordinator's abort after a timeout. INVALID_TXN_STATE would end
            # its application, whereas a fenced one begins again (KAFKA-20785).
            raise Refused(ErrorCode.INVALID_TXN_STATE if state in COMMITTING else ErrorCode.PRODUCER_FENCED)
        if entry.epoch <= epoch_max or entry.next_id != NO_PRODUCER:
            return TxnDecision(None, _next_epoch(entry))
        # It timed out in its last epoch.
        return WAIT if state in PREPARED else _rotate(entry._replace(updated=wall), request.fresh_id)
    if request.bumps_epoch and state in PREPARED:
        return WAIT  # KAFKA-18464
    check_current(entry, request, epoch_max)
    # A client of version 2 may abort without knowing whether any partition was added.
    if state is not ONGOING and (request.commit or not request.bumps_epoch):
        if request.bumps_epoch or not same_outcome:
            raise Refused(ErrorCode.INVALID_TXN_STATE)
        return TxnDecision(None, OK)

    outcome = TxnState.PREPARE_COMMIT if request.commit else TxnState.PREPARE_ABORT
    started = entry.started if state is ONGOING else wall
    prepared = TxnEntry(*entry[:3], outcome, entry.partitions, wall, started, entry.previous_id)
    if not request.bumps_epoch:
        return TxnDecision(prepared, OK)
    if entry.epoch == epoch_max:
        if request.fresh_id == NO_PRODUCER:
            return NEEDS_ID
        prepared = prepared._replace(next_id=request.fresh_id)
    return _granted(prepared._replace(epoch=entry.epoch + 1, last_epoch=entry.epoch, version=TRANSACTION_VERSION_2))


def fenced(entry: TxnEntry, last_epoch: int, wall: WallMs) -> TxnEntry:
    """Return the state in which the coordinator aborts the open transaction.

    The higher epoch keeps its producer from continuing it (KAFKA-6119). With `last_epoch`, that producer may request
    the new epoch (KIP-588).
    """
    assert entry.state is ONGOING
    return entry._replace(
        epoch=entry.epoch + 1,
        state=TxnState.PREPARE_ABORT,
        updated=wall,
        version=TRANSACTION_VERSION_2,
        last_epoch=last_epoch,
    )


def completed(entry: TxnEntry, wall: WallMs) -> TxnEntry:
    """Return the state of a prepared transaction after every partition has got its marker."""
    assert entry.state in PREPARED
    state = TxnState.COMPLETE_COMMIT if entry.state in COMMITTING else TxnState.COMPLETE_ABORT
    done = TxnEntry(*entry[:3], state, (), wall, *entry[6:])
    return done if entry.next_id == NO_PRODUCER else _with_id(done, entry.next_id)


def is_retry(entry: TxnEntry, request: TxnRequest) -> bool:
    """Return whether the request is a retry by the current producer, which still uses its previous epoch because it has
    not received the new one."""
    before = entry.previous_id if entry.epoch == 0 else entry.producer_id
    return entry.last_epoch != NO_EPOCH and (request.producer_id, request.epoch) == (before, entry.last_epoch)


def check_current(entry: TxnEntry, request: TxnRequest, epoch_max: int) -> None:
    """Raise `Refused` for a producer that does not have the current id and epoch."""
    if request.producer_id != entry.producer_id:
        replaced = request.producer_id == entry.previous_id != NO_PRODUCER
        raise Refused(ErrorCode.PRODUCER_FENCED if replaced else ErrorCode.INVALID_PRODUCER_ID_MAPPING)
    if request.epoch != entry.epoch or request.epoch > epoch_max:
        raise Refused(ErrorCode.PRODUCER_FENCED)


def _rotate(entry: TxnEntry, fresh_id: int) -> TxnDecision:
    return NEEDS_ID if fresh_id == NO_PRODUCER else _granted(_with_id(entry, fresh_id))


def _with_id(entry: TxnEntry, fresh_id: int) -> TxnEntry:
    return entry._replace(producer_id=fresh_id, epoch=0, previous_id=entry.producer_id, next_id=NO_PRODUCER)


def _granted(entry: TxnEntry) -> TxnDecision:
    return TxnDecision(entry, _next_epoch(entry))


def _next_epoch(entry: TxnEntry) -> TxnResponse:
    if entry.next_id != NO_PRODUCER:
        return TxnResponse(producer_id=entry.next_id, epoch=0)
    return TxnResponse(producer_id=entry.producer_id, epoch=entry.epoch)
