------------------------- MODULE IdempotentProducer -------------------------
(* One partition and the idempotent producers that write to it: why a retry is never stored twice, and nothing is stored
   out of order.

   A producer has an id and an epoch, and numbers the records of a partition 0, 1, 2, ... modulo Sequences.  It sends at
   most Window batches, counted from the oldest unanswered one.  They may arrive late, twice or in any order, even after
   the producer has moved to a newer epoch.  For each producer id the leader remembers the epoch and the last Kept
   batches.  It uses only these to decide on a batch b:

       nothing is known of the producer            b is taken, whatever its number
       b's epoch is older                          refused (INVALID_PRODUCER_EPOCH)
       b's epoch is newer                          taken if it begins at 0, else refused
       b follows the last batch                    taken
       b is remembered, and no marker follows it   answered with what the first attempt got; nothing is stored
       else                                        refused (OUT_OF_ORDER_SEQUENCE_NUMBER or TRANSACTION_ABORTABLE)

   The producer state must equal the replay of the log's batches: after an append, after a full disk undid appends, after
   a crash, and after records were deleted from the start.  In the last case the log is not enough: a snapshot must be
   durable before the files are removed.

   client, sent and acked are ghosts: which batches clients sent, and which offsets they received.  In a message and in a
   stored batch, k is the client's record number without the modulus, and fresh says that it is the client's first batch
   of this epoch; the leader reads neither.  answers holds the answers to retries that are in flight.

   Four assumptions.  (1) No message is still in flight after Sequences further records (2^31 in the protocol; see
   KAFKA-6683).  (2) When an idle producer is forgotten (Expire), none of its messages is in flight:
   producer.id.expiration.ms must exceed delivery.timeout.ms.  The same holds when a leader rebuilds its producers
   (Reread) and their files are gone.  (3) A leader that does not know a producer receives its first record first.  Since
   KIP-360 such a leader accepts any number, so a second batch that overtakes the first leaves a gap; the first is then
   refused, never stored after it.  (4) No two producers have one id.  After a cluster has lost its metadata, or has
   returned to a snapshot, that is only very probable (core/controller/brokers/producer_blocks.py).

   Sources.  KIP-98 (exactly once delivery), KIP-360 (unknown producers begin anywhere; epochs are bumped by clients),
   KAFKA-5494 (five batches in flight, five remembered), KAFKA-7190 (producers outlive the deletion of their
   records), KAFKA-9892 (a snapshot is synced before it is relied on), KAFKA-6683.

   Transactions.  The same rules hold for the batches of a transaction.  Its marker has no sequence number; a marker with
   a newer epoch fences the older one, and the next batch must begin at 0.  A marker with the same epoch leaves the
   numbers as they are, but a client may use those of an aborted batch again, for other records.  So no batch before a
   marker is the first attempt of a retry.  NextInTxns explores these actions.

   Not modelled.  Which transactions are open or aborted (see TxnPartition).  Replication: a new leader is modelled as one
   that crashed, lost what was not committed, and replays the rest. *)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
    Pids,       \* producer ids
    Sizes,      \* how many records a batch may have
    Sequences,  \* sequence numbers are 0 .. Sequences - 1
    Window,     \* batches a client keeps in flight
    Kept,       \* batches a leader remembers of each producer
    Expires,    \* TRUE: silent producers may be forgotten
    Deletes,    \* TRUE: the log may lose records at its start
    Others,     \* TRUE: there are also batches without a producer id
    MaxLen,     \* bound of the small model: batches in the log
    MaxEpoch,   \* bound of the small model: producer epochs
    MaxSent     \* bound of the small model: records of one producer and epoch

VARIABLES
    up,         \* whether the leader serves
    log,        \* sequence of [pid, epoch, first, last, k, fresh, base, next]: the batches of producers, and markers
    end,        \* offset after all batches, also those that name no producer
    hw,         \* high watermark: what lies below it survives
    files,      \* offset where the files begin: batches below it cannot be replayed
    prodState,  \* volatile: pid -> [epoch, batches], for the producers that are known
    snapshot,   \* durable: [at, state]: what prodState was when the log ended at offset `at`
    client,     \* ghost: pid -> [epoch, next, fresh, pending]: what the client behind it does
    sent,       \* ghost: messages that may still arrive: [pid, epoch, k, n, fresh]
    answers,    \* answers to retries that were not received yet: [m, offset]
    acked,      \* ghost: <<pid, epoch, k, n, offset>>: what clients were told
    forgotten   \* ghost: producers that were expired, so that the log says more than the leader knows

vars == <<up, log, end, hw, files, prodState, snapshot, client, sent, answers, acked, forgotten>>

-----------------------------------------------------------------------------
Range(q)      == {q[i] : i \in DOMAIN q}
Restrict(f, S) == [x \in S |-> f[x]]
With(f, x, y) == [z \in DOMAIN f \union {x} |-> IF z = x THEN y ELSE f[z]]
Known         == DOMAIN prodState
NoState       == [p \in {} |-> <<>>]

(* The last n elements of q. *)
LastOf(q, n) == IF Len(q) <= n THEN q ELSE SubSeq(q, Len(q) - n + 1, Len(q))

First(m)   == m.k % Sequences
LastSeq(m) == (m.k + m.n - 1) % Sequences

(* What arrives, as the leader sees it. *)
Seen(b) == [first |-> b.first, last |-> b.last, offset |-> b.next - 1]

(* The batches of q that are not transaction markers. *)
NoSequence == -1
Data(q)    == SelectSeq(q, LAMBDA b : b.first # NoSequence)

(* The producer state after batch b. *)
After(state, b) ==
    LET before == IF b.pid \in DOMAIN state /\ state[b.pid].epoch = b.epoch THEN state[b.pid].batches ELSE <<>>
        after  == IF b.first = NoSequence THEN before ELSE LastOf(Append(before, Seen(b)), Kept)
    IN  With(state, b.pid, [epoch |-> b.epoch, batches |-> after])

(* The producer state after all batches of q, in order. *)
RECURSIVE Replay(_, _)
Replay(state, q) == IF q = <<>> THEN state ELSE After(Replay(state, SubSeq(q, 1, Len(q) - 1)), q[Len(q)])

Expected(s) == IF s.batches = <<>> THEN 0 ELSE (s.batches[Len(s.batches)].last + 1) % Sequences

Matches(s, first, last) == {x \in Range(s.batches) : x.first = first /\ x.last = last}

(* Whether a marker of producer p follows offset o. *)
Ended(p, o) == \E b \in Range(log) : b.pid = p /\ b.first = NoSequence /\ b.base > o

Repeats(p, first, last) == \E x \in Matches(prodState[p], first, last) : ~Ended(p, x.offset)

(* The leader's decision on a batch [pid, epoch, first, last]. *)
Verdict(p, e, first, last) ==
    IF p \notin Known THEN "taken"
    ELSE LET s == prodState[p] IN
         CASE e < s.epoch                     -> "old epoch"
           [] e > s.epoch /\ first = 0        -> "taken"
           [] e > s.epoch /\ first # 0        -> "out of order"
           [] e = s.epoch /\ first = Expected(s) -> "taken"
           [] e = s.epoch /\ first # Expected(s) /\ Repeats(p, first, last) -> "duplicate"
           [] OTHER                           -> "out of order"

-----------------------------------------------------------------------------
Init ==
    /\ up = TRUE
    /\ log = <<>>
    /\ end = 0
    /\ hw = 0
    /\ files = 0
    /\ prodState = NoState
    /\ snapshot = [at |-> 0, state |-> NoState]
    /\ client = NoState
    /\ sent = {}
    /\ answers = {}
    /\ acked = {}
    /\ forgotten = {}

-----------------------------------------------------------------------------
(* Clients.  From the oldest batch without an answer on, at most Window batches are sent. *)

(* A client is given producer id p, and will number from k on. *)
Begin(p, k) ==
    /\ p \notin DOMAIN client
    /\ client' = With(client, p, [epoch |-> 0, next |-> k, fresh |-> TRUE, pending |-> {}])
    /\ UNCHANGED <<up, log, end, hw, files, prodState, snapshot, sent, answers, acked, forgotten>>

Since(c, p) == UNION {{m \in sent : m.pid = p /\ m.k >= x.k /\ m.epoch = c.epoch} : x \in c.pending}

Send(p, n) ==
    LET c == client[p]
        m == [pid |-> p, epoch |-> c.epoch, k |-> c.next, n |-> n, fresh |-> c.fresh]
    IN  /\ p \in DOMAIN client
        /\ Cardinality(Since(c, p)) < Window
        /\ client' = [client EXCEPT ![p].next = @ + n, ![p].pending = @ \union {m}, ![p].fresh = FALSE]
        /\ sent' = sent \union {m}
        /\ UNCHANGED <<up, log, end, hw, files, prodState, snapshot, answers, acked, forgotten>>

(* A client begins a new epoch at sequence 0: after an error that a retry cannot fix (KIP-360), or after a restart. *)
BumpEpoch(p) ==
    /\ p \in DOMAIN client     \* defensive: nothing changes for an unknown client
    /\ client' = [client EXCEPT ![p] = [epoch |-> @.epoch + 1, next |-> 0, fresh |-> TRUE, pending |-> {}]]
    /\ UNCHANGED <<up, log, end, hw, files, prodState, snapshot, sent, answers, acked, forgotten>>

(* A transactional producer sends m.  Several instances may share its id, and a fenced one keeps its old epoch. *)
SendInTxn(m) ==
    /\ m.pid \in DOMAIN client
    /\ sent' = sent \union {m}
    /\ UNCHANGED <<up, log, end, hw, files, prodState, snapshot, client, answers, acked, forgotten>>

(* A message may still arrive. *)
Arrives(m) ==
    /\ m \in sent
    /\ m.epoch = client[m.pid].epoch => m.k + Sequences > client[m.pid].next
    /\ (m.pid \notin Known /\ m.pid \notin forgotten) => m.fresh

Batch(m, o) == [pid |-> m.pid, epoch |-> m.epoch, first |-> First(m), last |-> LastSeq(m), k |-> m.k, fresh |-> m.fresh,
                base |-> o, next |-> o + m.n]

(* The identity of a batch, independent of its offset. *)
Mark(b)  == <<b.pid, b.epoch, b.k>>
Marks(q) == {Mark(b) : b \in Range(q)}

(* What a client may be told of a batch. *)
Told(b)  == <<b.pid, b.epoch, b.k, b.next - b.base, b.next - 1>>

-----------------------------------------------------------------------------
(* The leader. *)

(* Message m is stored at offset o. *)
Take(m, o) ==
    /\ up
    /\ Arrives(m)
    /\ Verdict(m.pid, m.epoch, First(m), LastSeq(m)) = "taken"
    /\ o = end
    /\ log' = Append(log, Batch(m, o))
    /\ end' = o + m.n
    /\ prodState' = After(prodState, Batch(m, o))
    /\ UNCHANGED <<hw, files, snapshot, client, sent, answers, acked, forgotten, up>>

(* The marker that ends a transaction of producer p is stored with epoch e. *)
Marker(p, e) ==
    LET b == [pid |-> p, epoch |-> e, first |-> NoSequence, last |-> NoSequence, k |-> NoSequence, fresh |-> FALSE,
              base |-> end, next |-> end + 1]
    IN  /\ up
        /\ p \in Known => e >= prodState[p].epoch
        /\ log' = Append(log, b)
        /\ end' = end + 1
        /\ prodState' = After(prodState, b)
        /\ UNCHANGED <<up, hw, files, snapshot, client, sent, answers, acked, forgotten>>

(* n records without a producer id are written. *)
Other(n) ==
    /\ up
    /\ end' = end + n
    /\ UNCHANGED <<up, log, hw, files, prodState, snapshot, client, sent, answers, acked, forgotten>>

(* A message is neither accepted nor recognised: the only effect is an error. *)
Refuse(p, e, first, last) ==
    /\ up
    /\ Verdict(p, e, first, last) \in {"old epoch", "out of order"}
    /\ UNCHANGED vars

(* A retry is recognised: it is answered with the offset x that the first attempt got, once that is committed. *)
Recognise(m, x) ==
    /\ up     \* defensive: a stopped leader knows no producer
    /\ Arrives(m)     \* defensive: what is known was sent
    /\ Verdict(m.pid, m.epoch, First(m), LastSeq(m)) = "duplicate"
    /\ x \in Matches(prodState[m.pid], First(m), LastSeq(m))
    /\ answers' = answers \union {[m |-> m, offset |-> x.offset]}
    /\ UNCHANGED <<up, log, end, hw, files, prodState, snapshot, client, sent, acked, forgotten>>

(* A client receives the answer to m, the first attempt or a retry: its last record is at offset o, and committed. *)
Answer(m, o) ==
    /\ m.pid \in DOMAIN client     \* defensive: only clients send
    /\ o < hw
    /\ \/ \E b \in Range(log) : b.next - 1 = o /\ Mark(b) = Mark(m)
       \/ [m |-> m, offset |-> o] \in answers
    /\ acked' = acked \union {<<m.pid, m.epoch, m.k, m.n, o>>}
    /\ client' = [client EXCEPT ![m.pid].pending = @ \ {m}]
    /\ answers' = {a \in answers : a.m # m}
    /\ UNCHANGED <<up, log, end, hw, files, prodState, snapshot, sent, forgotten>>

AdvanceHw(h) ==
    /\ up
    /\ h > hw
    /\ h <= end
    /\ hw' = h
    /\ UNCHANGED <<up, log, end, files, prodState, snapshot, client, sent, answers, acked, forgotten>>

(* What lies below offset o of the log. *)
EndingBy(q, o) == SelectSeq(q, LAMBDA b : b.next <= o)
Below(o) == EndingBy(log, o)

(* Offset o is where a batch begins, or the end. *)
Boundary(o) == \A b \in Range(log) : b.next <= o \/ b.base >= o

(* Failed appends are undone: everything from offset o on, with its producer state and its pending answers.  A producer
   that the leader had forgotten stays forgotten. *)
Truncate(o) ==
    LET full == Replay(NoState, Below(o)) IN
    /\ up     \* defensive: a crash may have cut as much
    /\ o >= hw
    /\ o < end     \* defensive: a gap in offsets looks like records without a producer id
    /\ Boundary(o)     \* defensive: a batch is removed as a whole
    /\ log' = Below(o)
    /\ end' = o
    /\ prodState' = Restrict(full, {p \in DOMAIN full : p \in Known})
    /\ snapshot' = IF snapshot.at > o THEN [at |-> 0, state |-> NoState] ELSE snapshot
    /\ answers' = {a \in answers : a.offset < o}
    /\ UNCHANGED <<up, hw, files, client, sent, acked, forgotten>>

(* The messages still in flight when the producers S are forgotten: none of theirs. *)
OnItsWay(S) == {m \in sent : m.pid \notin S}

(* A truncation reaches further back than the remembered batches: the remaining files are read again. *)
Reread ==
    LET found == Replay(NoState, SelectSeq(log, LAMBDA b : b.base >= files))
        lost  == {p \in Known : p \notin DOMAIN found \/ found[p] # prodState[p]}
    IN  /\ up
        /\ prodState' = found
        /\ sent' = OnItsWay(lost)
        /\ forgotten' = forgotten \union lost
        /\ UNCHANGED <<up, log, end, hw, files, snapshot, client, answers, acked>>

(* The state when the log ended at offset o is durable. *)
Snapshot(o) ==
    LET full == Replay(NoState, Below(o)) IN
    /\ up
    /\ snapshot.at < o
    /\ o <= hw
    /\ Boundary(o)     \* defensive: a batch that is cut is not below
    /\ snapshot' = [at |-> o, state |-> Restrict(full, {p \in DOMAIN full : p \in Known})]
    /\ UNCHANGED <<up, log, end, hw, files, prodState, client, sent, answers, acked, forgotten>>

(* The files below offset o are removed. *)
Delete(o) ==
    /\ up
    /\ o > files
    /\ o <= hw     \* defensive: a snapshot is not beyond it
    /\ o <= snapshot.at
    /\ Boundary(o)     \* defensive: the snapshot has the whole batch
    /\ files' = o
    /\ UNCHANGED <<up, log, end, hw, prodState, snapshot, client, sent, answers, acked, forgotten>>

(* A producer was silent for so long that it is forgotten. *)
Expire(p) ==
    /\ up     \* defensive: a stopped leader knows no producer
    /\ p \in Known     \* defensive: only rules for p are weaker then
    /\ prodState' = Restrict(prodState, Known \ {p})
    /\ sent' = OnItsWay({p})
    /\ forgotten' = forgotten \union {p}
    /\ UNCHANGED <<up, log, end, hw, files, snapshot, client, answers, acked>>

(* The leader is lost, and with it everything from offset o on, none of it committed. *)
Crash(o) ==
    /\ o >= hw
    /\ o <= end
    /\ Boundary(o)     \* defensive: a batch is removed as a whole
    /\ up' = FALSE
    /\ log' = Below(o)
    /\ end' = o
    /\ prodState' = NoState
    /\ answers' = {a \in answers : a.offset < hw}
    /\ UNCHANGED <<hw, files, snapshot, client, sent, acked, forgotten>>

(* The next leader begins with the snapshot, if the log still reaches it, and replays the batches after it. *)
Rebuild ==
    LET usable == snapshot.at <= end
        old    == IF usable THEN snapshot.state ELSE NoState
        rest   == SelectSeq(log, LAMBDA b : b.base >= files /\ (usable => b.base >= snapshot.at))
    IN  /\ ~up     \* defensive: a rebuild gives the same state
        /\ up' = TRUE
        /\ prodState' = Replay(old, rest)
        /\ snapshot' = IF usable THEN snapshot ELSE [at |-> 0, state |-> NoState]
        /\ UNCHANGED <<log, end, hw, files, client, sent, answers, acked, forgotten>>

-----------------------------------------------------------------------------
(* Each action with the witnesses that small models try, including those that it must refuse. *)

Offsets == 0 .. MaxLen
Stranger == [pid |-> 0, epoch |-> 0, k |-> 0, n |-> 1, fresh |-> TRUE]

NextBegin  == \E p \in Pids : Begin(p, 0)
NextSend   == \E p \in Pids, n \in Sizes : Send(p, n)
NextBump   == \E p \in Pids : BumpEpoch(p)
NextTake   == \E m \in sent \union {Stranger}, o \in Offsets : m.pid \in DOMAIN client /\ Take(m, o)     \* defensive: Take refuses it
NextOther  == Others /\ \E n \in Sizes : Other(n)
NextRetry  == \E m \in sent : m.pid \in Known /\ \E x \in Range(prodState[m.pid].batches) : Recognise(m, x)
NextAnswer == \E m \in sent, o \in Offsets : Answer(m, o)
NextHw     == \E h \in Offsets : AdvanceHw(h)
NextUndo   == \E o \in Offsets : Truncate(o)
NextDelete == Deletes /\ (Reread \/ \E o \in Offsets : Snapshot(o) \/ Delete(o))
NextExpire == Expires /\ \E p \in Pids : Expire(p)
NextCrash  == \E o \in Offsets : Crash(o)

Next ==
    \/ NextBegin \/ NextSend \/ NextBump \/ NextTake \/ NextOther \/ NextRetry \/ NextAnswer \/ NextHw
    \/ NextUndo \/ NextDelete \/ NextExpire \/ NextCrash \/ Rebuild

(* By assumption (2), neither a forgotten producer nor its coordinator sends anything about its old transactions. *)
NextInTxns ==
    \/ \E p \in Pids \ forgotten, e \in 0 .. MaxEpoch :
           \/ Marker(p, e)
           \/ \E k \in 0 .. MaxSent - 1 : SendInTxn([pid |-> p, epoch |-> e, k |-> k, n |-> 1, fresh |-> k = 0])
    \/ NextBegin \/ NextTake \/ NextRetry \/ NextAnswer \/ NextHw \/ NextUndo \/ NextCrash \/ Rebuild
    \/ NextOther \/ NextDelete \/ NextExpire

Spec == Init /\ [][Next]_vars

Bounded ==
    /\ Len(log) <= MaxLen
    /\ end <= MaxLen
    /\ \A p \in DOMAIN client : client[p].epoch <= MaxEpoch /\ client[p].next <= MaxSent

-----------------------------------------------------------------------------
(* Invariants. *)

(* The batches of each producer, as they stand in the log. *)
ByPid(q) == [p \in {b.pid : b \in Range(q)} |-> SelectSeq(q, LAMBDA b : b.pid = p)]

NoDuplicate == Cardinality(Marks(Data(log))) = Len(Data(log))

(* Of one epoch nothing is skipped, and each epoch begins with its first record. *)
NoGap ==
    LET of == ByPid(Data(log)) IN
    \A p \in DOMAIN of \ forgotten : LET q == of[p] IN
        /\ q[1].fresh
        /\ \A i \in 1 .. Len(q) - 1 : IF q[i].epoch = q[i + 1].epoch
                                      THEN q[i + 1].k = q[i].k + (q[i].next - q[i].base)
                                      ELSE q[i + 1].fresh

(* Within an epoch numbers rise; no older epoch follows a newer one. *)
InOrderPerPid ==
    LET of == ByPid(Data(log)) IN
    \A p \in DOMAIN of : LET q == of[p] IN
        \A i \in 1 .. Len(q) - 1 : q[i].epoch = q[i + 1].epoch => q[i].k < q[i + 1].k

EpochFence ==
    LET of == ByPid(log) IN
    \A p \in DOMAIN of : LET q == of[p] IN \A i \in 1 .. Len(q) - 1 : q[i].epoch <= q[i + 1].epoch

OffsetsInOrder ==
    /\ \A i \in 1 .. Len(log) - 1 : log[i].next <= log[i + 1].base
    /\ log # <<>> => log[Len(log)].next <= end
    /\ hw <= end

Suffix(a, b) == Len(a) <= Len(b) /\ a = SubSeq(b, Len(b) - Len(a) + 1, Len(b))

StateEqualsReplayOfLog ==
    up => LET full == Replay(NoState, log) IN
          /\ Known \subseteq DOMAIN full
          /\ \A p \in DOMAIN full \ forgotten : p \in Known /\ prodState[p] = full[p]
          /\ \A p \in Known : prodState[p].epoch = full[p].epoch /\ Suffix(prodState[p].batches, full[p].batches)

SnapshotNotAheadOfOffset ==
    \A p \in DOMAIN snapshot.state : \A x \in Range(snapshot.state[p].batches) : x.offset < snapshot.at

(* What a client was told is true. *)
AckedIsInLog == acked \subseteq {Told(b) : b \in Range(log)}

(* A client that retries a pending batch gets an offset, not an error. *)
RetryIsRecognised ==
    up => \A p \in (Known \ forgotten) \intersect DOMAIN client : \A m \in client[p].pending :
              Mark(m) \in Marks(log) =>
                  \/ Verdict(m.pid, m.epoch, First(m), LastSeq(m)) = "duplicate"
                  \/ prodState[p].epoch > m.epoch

-----------------------------------------------------------------------------
(* Action properties. *)

CommittedStep == log' # log => EndingBy(log, hw) = EndingBy(log', hw)

AckedStep == acked \subseteq acked'

(* A retry is never answered with an offset in a transaction that had already ended. *)
RetryStep == \A a \in answers' \ answers : ~Ended(a.m.pid, a.offset)

(* A stopped leader does nothing, and the durable state outlives it. *)
UpStep ==
    /\ (~up /\ ~up') => end' <= end /\ UNCHANGED <<hw, files, prodState, snapshot>>
    /\ files' >= files /\ hw' >= hw
    /\ end' >= hw

CommittedStable == [][CommittedStep]_vars
AckedStable     == [][AckedStep]_vars
RetryInItsTxn   == [][RetryStep]_vars
OnlyALeaderActs == [][UpStep]_vars

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

RetryRecognised   == answers # {}
TwoEpochsRebuilt  == ~up /\ up' /\ \E i, j \in DOMAIN log : log[i].epoch # log[j].epoch
DeletedRemembered == ~up /\ up' /\ files = end /\ DOMAIN prodState' # {}
ProducerForgotten == forgotten # {}
ThreeProducers    == Cardinality({m.pid : m \in sent}) = 3 /\ Cardinality(DOMAIN prodState) > 1
FencedByMarker    == \E b \in Range(Data(log)) : up /\ prodState[b.pid].batches = <<>>
NumberUsedUp      == \E b \in Range(Data(log)) : up /\ prodState[b.pid].epoch = b.epoch /\ Ended(b.pid, b.base)
BatchWraps        == \E i \in DOMAIN log : log[i].last < log[i].first
=============================================================================
