---------------------------- MODULE TxnPartition ----------------------------
(* The transactions in one partition, as its leader knows them: open ones, aborted ones, and the last stable offset.

   The leader's knowledge is an image, a function of the log.  base is the image of the records below the high watermark,
   and tail holds the later ones, which may be lost.  The last stable offset follows from base alone: a marker ends a
   transaction for readers when it is committed.  A reader at read_committed gets records below that offset, and a list
   of aborted transactions.  It drops a producer's records from a listed offset to the next abort marker.

   The rules about readers are stated over the whole log, which only small models remember.  They show that the image is
   right; a real leader must have the same image.

   Sources.  KIP-98, KIP-890, KAFKA-9807.

   Not modelled.  Sequence numbers (IdempotentProducer), replication (PartitionReplication), and whether the coordinator
   knows of a transaction (TxnCoordinator). *)
EXTENDS Integers, Sequences

CONSTANTS
    Pids,       \* producer ids
    Epochs,     \* epochs of producers and of coordinators
    MaxEnd,     \* bound of the small model: records
    MaxTail,    \* bound of the small model: records that are not committed
    Remembers,  \* TRUE: history is kept, and each batch has one record
    Bug         \* "none", or a planted bug

VARIABLES
    base,       \* durable: the image of the committed records
    tail,       \* batches that are not committed: [kind, pid, epoch, term, size]; term is the coordinator's epoch
    image,      \* volatile: the image of the whole log
    start,      \* the log start offset
    history     \* ghost: the committed batches

vars == <<base, tail, image, start, history>>

-----------------------------------------------------------------------------
(* open: <<pid, first offset>>.  aborted: <<pid, first offset, offset of the marker>>.  known: <<pid, epoch, term>>. *)
Nothing == [end |-> 0, open |-> {}, aborted |-> {}, known |-> {}]

Of(S, p) == {t \in S : t[1] = p}
Min(S)   == CHOOSE x \in S : \A y \in S : x <= y
Known(i, p) == IF Of(i.known, p) = {} THEN <<p, -1, -1>> ELSE CHOOSE t \in Of(i.known, p) : TRUE

Plus(i, r) ==
    LET own == Of(i.open, r.pid)
        was == Known(i, r.pid)
    IN  IF r.kind = "plain" THEN [i EXCEPT !.end = @ + r.size]
        ELSE [end     |-> i.end + r.size,
              open    |-> IF r.kind # "data" THEN i.open \ own ELSE IF own = {} THEN i.open \union {<<r.pid, i.end>>} ELSE i.open,
              aborted |-> IF r.kind = "abort" THEN i.aborted \union {<<t[1], t[2], i.end>> : t \in own} ELSE i.aborted,
              known   |-> (i.known \ {was}) \union {<<r.pid, r.epoch, IF r.kind = "data" THEN was[3] ELSE r.term>>}]

RECURSIVE Fold(_, _)
Fold(i, q) == IF q = <<>> THEN i ELSE Fold(Plus(i, Head(q)), Tail(q))

Lso == Min({base.end} \union {t[2] : t \in IF Bug = "early" THEN image.open ELSE base.open})

Write(kind, p, e, c, n) ==
    LET r == [kind |-> kind, pid |-> p, epoch |-> e, term |-> c, size |-> n]
    IN  /\ tail' = Append(tail, r)
        /\ image' = Plus(image, r)
        /\ UNCHANGED <<base, start, history>>

Init == base = Nothing /\ tail = <<>> /\ image = Nothing /\ start = 0 /\ history = <<>>

-----------------------------------------------------------------------------
Plain(n) == Write("plain", -1, -1, -1, n)

TxnAppend(p, e, n) ==
    /\ e >= Known(image, p)[2]
    /\ Write("data", p, e, -1, n)

(* A marker without an open transaction is written too. *)
Marker(p, e, c, kind) ==
    /\ e >= Known(image, p)[2]
    /\ c >= Known(image, p)[3]
    /\ Write(kind, p, e, c, 1)

AdvanceHw(n) ==
    /\ base' = Fold(base, SubSeq(tail, 1, n))
    /\ tail' = SubSeq(tail, n + 1, Len(tail))
    /\ history' = IF Remembers THEN history \o SubSeq(tail, 1, n) ELSE history
    /\ UNCHANGED <<image, start>>

(* A leader begins with the log that it has, or a full disk undoes appends. *)
Load(b, q) ==
    /\ base \in {Nothing, b}     \* defensive: replication keeps committed records
    /\ base' = b /\ tail' = q /\ image' = Fold(b, q)
    /\ UNCHANGED <<start, history>>

(* By retention, or by DeleteRecords. *)
Delete(o) ==
    /\ o <= Lso
    /\ start' = o
    /\ UNCHANGED <<base, tail, image, history>>

NextAppend ==
    \/ Plain(1)
    \/ \E p \in Pids, e \in Epochs : TxnAppend(p, e, 1) \/ \E c \in Epochs, kind \in {"commit", "abort"} : Marker(p, e, c, kind)

Next ==
    \/ \E room \in {image.end < MaxEnd /\ Len(tail) < MaxTail} \ {FALSE} : NextAppend
    \/ \E n \in 1 .. Len(tail) : AdvanceHw(n) \/ Load(base, SubSeq(tail, 1, n - 1))
    \/ Delete(1)

Spec == Init /\ [][Next]_vars

-----------------------------------------------------------------------------
At(o)   == history[o + 1]
Offsets == 0 .. Len(history) - 1
Data    == {o \in Offsets : At(o).kind = "data"}
Ends(o) == {m \in Offsets : m > o /\ At(m).pid = At(o).pid /\ At(m).kind \in {"commit", "abort"}}
Fate(o) == IF Ends(o) = {} THEN "open" ELSE At(Min(Ends(o))).kind

(* Whether a reader that fetched from this offset drops the record at o. *)
Dropped(from, o) ==
    \E t \in Of(image.aborted, At(o).pid) :
        /\ t[3] >= from /\ t[2] <= o
        /\ \A m \in from .. o : m > t[2] => ~(At(m).pid = t[1] /\ At(m).kind = "abort")

ReadCommitted ==
    \A o \in Data : o < (IF Bug = "T9" THEN base.end ELSE Lso) => \A from \in start .. o : Dropped(from, o) = (Fate(o) # "commit")

LsoIsFirstOpen == Remembers => Lso = Min({Len(history)} \union {o \in Data : Fate(o) = "open"})

AbortedIndexExact ==
    Remembers => base.aborted = {<<At(o).pid, Min({d \in Data : Ends(d) = Ends(o)}), Min(Ends(o))>> : o \in {d \in Data : Fate(d) = "abort"}}

LogStartWithinLso == start <= Lso

LsoStep   == Lso' >= Lso
EpochStep == \A t \in base.known \ base'.known : Known(base', t[1])[2] >= t[2]
TermStep  == \A t \in base.known \ base'.known : Known(base', t[1])[3] >= t[3]

LsoMonotone              == [][LsoStep]_vars
EpochFence               == [][EpochStep]_vars
MarkerFencedByCoordEpoch == [][TermStep]_vars

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

AbortedBesideOpen == base.aborted # {} /\ base.open # {}
FencingMarker     == \E i, j \in DOMAIN history : i < j /\ history[j].kind = "abort" /\ history[j].term = 1 /\ history[i].epoch = 0 /\ history[j].epoch = 1
=============================================================================
