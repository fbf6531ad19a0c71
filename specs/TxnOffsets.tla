----------------------------- MODULE TxnOffsets -----------------------------
(* The offsets that transactions commit for one group, and why a consume-transform-produce loop processes each record once.

   An offset of a transaction is pending until its marker.  A commit marker makes it visible, unless an offset that was
   written later is visible already.  The coordinator applies each record when it appends it, so a marker has its effect
   before it is acknowledged.  base is the image of the committed records, and tail holds the later ones.

   The loop.  In each generation one member owns all partitions; the member has its own producer.  It begins at the stable
   offset, and commits the next one with its generation.  It may not notice that its generation is over.  Two rules make
   this safe (KIP-447): the coordinator refuses old generations, and gives no offset while another one is pending.

   Sources.  KIP-98, KIP-447, KAFKA-9346, KAFKA-9365, KAFKA-17507.

   Not modelled.  How generations come about (GroupClassic), epochs and decisions (TxnCoordinator).  A read first waits
   for the commit of the tail; here it may be answered at any time. *)
EXTENDS Integers, Sequences

CONSTANTS
    Pids,       \* producer ids; in small models they name members too
    Parts,      \* what the group consumes
    Others,     \* TRUE: offsets are also committed without a transaction, and deleted
    MaxGen,     \* bound of the small model: generations
    MaxEnd,     \* bound of the small model: records
    Bug         \* "none", or a planted bug

VARIABLES
    base,       \* durable: the image of the committed records
    tail,       \* records that are not committed: [kind, pid, part, offset]
    image,      \* volatile: the image of the whole log
    gen,        \* the generation
    members,    \* its members
    loops,      \* clients: [pid, gen, part, offset], each about to commit that offset
    outputs     \* ghost: the committed results of loops, <<part, offset, number of the record>>

vars == <<base, tail, image, gen, members, loops, outputs>>

-----------------------------------------------------------------------------
(* visible and pending hold [pid, part, offset, at]; at numbers the records.  A deleted offset is -1. *)
Nothing == [end |-> 0, visible |-> {}, pending |-> {}]

Newest(S)   == {x \in S : \A y \in S : y.part = x.part => y.at <= x.at}
Own(i, p)   == {x \in i.pending : x.pid = p}
Offset(q)   == IF \E x \in base.visible : x.part = q THEN (CHOOSE x \in base.visible : x.part = q).offset ELSE -1

(* The pending offsets that a commit would make visible. *)
UnstableIn(i) == {x \in i.pending : x \in Newest(i.visible \union Own(i, x.pid))}
Unstable      == UnstableIn(image)

Plus(i, r) ==
    LET x == [pid |-> r.pid, part |-> r.part, offset |-> r.offset, at |-> i.end]
    IN  [end     |-> i.end + 1,
         visible |-> CASE r.kind = "plain"  -> Newest(i.visible \union {x})
                       [] r.kind = "commit" -> Newest(i.visible \union Own(i, r.pid))
                       [] OTHER             -> i.visible,
         pending |-> IF r.kind = "data" THEN i.pending \union {x} ELSE i.pending \ Own(i, r.pid)]

RECURSIVE Fold(_, _)
Fold(i, q) == IF q = <<>> THEN i ELSE Fold(Plus(i, Head(q)), Tail(q))

Write(kind, p, q, o) ==
    LET r == [kind |-> kind, pid |-> p, part |-> q, offset |-> o]
    IN  /\ tail' = Append(tail, r)
        /\ image' = IF Bug = "T12" /\ kind = "commit" THEN image ELSE Plus(image, r)
        /\ UNCHANGED <<base, gen, members, outputs>>

Init == base = Nothing /\ tail = <<>> /\ image = Nothing /\ gen = 0 /\ members = {} /\ loops = {} /\ outputs = {}

-----------------------------------------------------------------------------
Rebalance(g, S) ==
    /\ gen' = g /\ members' = S
    /\ UNCHANGED <<base, tail, image, loops, outputs>>

(* A loop begins.  It gets the committed offset; one that a marker in the tail ends is still pending. *)
FetchStable(p, q) ==
    /\ (\A x \in Unstable \union UnstableIn(base) : x.part # q) \/ Bug = "T14"
    /\ loops' = {l \in loops : l.pid # p} \union {[pid |-> p, gen |-> gen, part |-> q, offset |-> Offset(q) + 1]}
    /\ UNCHANGED <<base, tail, image, gen, members, outputs>>

(* Old clients name no generation; they rely on one transactional id for each partition. *)
TxnOffsetCommit(p, m, g, q, o) ==
    /\ \/ g = -1
       \/ g = gen /\ m \in members
       \/ Bug = "T10"
    /\ Write("data", p, q, o)
    /\ loops' = {l \in loops : l.pid # p}

Marker(p, kind) == Write(kind, p, <<>>, -1) /\ UNCHANGED loops

CommitOffset(q, o) == Write("plain", -1, q, o) /\ UNCHANGED loops

RECURSIVE Results(_, _)
Results(i, q) ==
    IF q = <<>> THEN {}
    ELSE {<<x.part, x.offset, x.at>> : x \in IF Head(q).kind = "commit" THEN Newest(Own(i, Head(q).pid)) ELSE {}}
         \union Results(Plus(i, Head(q)), Tail(q))

AdvanceHw(n) ==
    /\ base' = Fold(base, SubSeq(tail, 1, n))
    /\ tail' = SubSeq(tail, n + 1, Len(tail))
    /\ outputs' = IF Others THEN outputs ELSE outputs \union Results(base, SubSeq(tail, 1, n))
    /\ UNCHANGED <<image, gen, members, loops>>

(* A coordinator reads the log that it has. *)
Load(b, q) ==
    /\ base \in {Nothing, b}     \* defensive: replication keeps committed records
    /\ base' = b /\ tail' = q /\ image' = Fold(b, q)
    /\ UNCHANGED <<gen, members, loops, outputs>>

NextAppend ==
    \/ \E l \in loops : TxnOffsetCommit(l.pid, l.pid, l.gen, l.part, l.offset)
    \/ \E x \in base.pending \intersect image.pending, kind \in {"commit", "abort"} : Marker(x.pid, kind)
    \/ \E q \in Parts, o \in IF Others THEN {-1, 9} ELSE {} : CommitOffset(q, o)

Next ==
    \/ \E room \in {image.end < MaxEnd /\ Len(tail) < 2} \ {FALSE} : NextAppend
    \/ \E p \in Pids, g \in {gen + 1} \intersect (1 .. MaxGen) : Rebalance(g, {p})
    \/ \E p \in members, q \in Parts : FetchStable(p, q)
    \/ \E n \in 1 .. Len(tail) : AdvanceHw(n) \/ Load(base, SubSeq(tail, 1, n - 1))

Spec == Init /\ [][Next]_vars

-----------------------------------------------------------------------------
(* No input is processed twice, and none is left out. *)
ExactlyOnce ==
    \A a \in outputs : /\ \A b \in outputs : a[1] = b[1] /\ a[2] = b[2] => a = b
                       /\ a[2] = 0 \/ \E b \in outputs : a[1] = b[1] /\ a[2] = b[2] + 1

OffsetVisibleIffCommitted ==
    Others \/ {<<x.part, x.offset, x.at>> : x \in base.visible} = {a \in outputs : \A b \in outputs : a[1] = b[1] => b[3] <= a[3]}

MaterializedBeforeMarkerAck == tail = <<>> => image = base

OrderStep   == \A x \in base.visible : \E y \in base'.visible : y.part = x.part /\ y.at >= x.at
OffsetOrder == [][OrderStep]_vars

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

TwoOutputs     == \E x, y \in outputs : x # y
ZombieLoop     == \E l \in loops : l.gen < gen
TailLost       == image'.end < image.end
PendingOvertaken == \E x \in image.pending, y \in image.visible : y.at > x.at
=============================================================================
