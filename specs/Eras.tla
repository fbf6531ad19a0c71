-------------------------------- MODULE Eras --------------------------------
(* Going back in time: foundings, recoveries and copies of a cluster, and second processes of one node.

   The module has four parts.  The constant Part chooses one.

   "history"    Disks take their metadata from each other.  An era is the sequence of its ancestors and itself.  Raft is
                left out: a founding is proposed, and then committed or replaced.
   "founding"   The steps of "history", but some disks must not found a cluster, and a node that meets another history
                may stop, but only before it has joined its own cluster.
   "inventory"  A recovered quorum chooses the leader of one partition.  A log is a sequence of leader epochs.  The
                metadata is arbitrarily old, so any replicas may be eligible in it.
   "process"    One node has two processes at different addresses, and another node admits one of them.              *)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS Part, Disks, MaxEras, Bug

VARIABLES era,        \* For each disk, its era; <<>> if it is empty.
          proposed,   \* The disks whose founding is not committed.
          issued,     \* The number of era ids so far.
          merged,     \* Whether a disk has lost its history without a recovery that replaces it.
          marked,     \* The disks that were formatted with --no-initial-controllers.
          founders,   \* The disks that have founded a cluster.
          joined,     \* The disks whose process has joined its cluster.
          stopped,    \* The disks whose process was stopped by another history.
          log, committed, eligible, reported,
          outcome,    \* "inventory", "waiting", "held" or "led"
          leader,     \* The elected replica, as a set.
          running,    \* The addresses at which a process of the node runs.
          known,      \* The address that the metadata has for the node.
          displaced   \* Whether a running process has lost its place.

history == <<era, proposed, issued, merged>>
founding == <<marked, founders, joined, stopped>>
inventory == <<log, committed, eligible, reported, outcome, leader>>
process == <<running, known, displaced>>
vars == <<era, proposed, issued, merged, marked, founders, joined, stopped, log, committed, eligible, reported,
          outcome, leader, running, known, displaced>>

StartsWith(long, short) == Len(short) <= Len(long) /\ \A i \in 1..Len(short) : long[i] = short[i]

-----------------------------------------------------------------------------
Begin(d, origin) ==
    /\ issued < MaxEras
    /\ issued' = issued + 1
    /\ era' = [era EXCEPT ![d] = Append(@, [id |-> issued + 1, origin |-> origin])]
    /\ UNCHANGED merged

Found(d) == era[d] = <<>> /\ Begin(d, "founding") /\ proposed' = proposed \union {d}

Confirm(d) == d \in proposed /\ proposed' = proposed \ {d} /\ UNCHANGED <<era, issued, merged>>

GoBack(d, origin) == era[d] # <<>> /\ d \notin proposed /\ Begin(d, origin) /\ UNCHANGED proposed

(* A node does not introduce itself with an id that may never be committed. *)
Introduced(d) == IF d \in proposed /\ Bug # "proposed" THEN <<>> ELSE era[d]

(* The check of an introduction.  It compares one id, not the whole history. *)
MayJoin(old, new) ==
    IF old = <<>> THEN TRUE
    ELSE /\ Len(old) <= Len(new)
         /\ Bug = "number" \/ new[Len(old)].id = old[Len(old)].id
         /\ Bug = "copy" \/ \A i \in (Len(old) + 1)..Len(new) : new[i].origin # "copy"

Replaces(new, old) == StartsWith(new, old) /\ \A i \in (Len(old) + 1)..Len(new) : new[i].origin = "recovery"

HasHistory(d) == era[d] # <<>> /\ d \notin proposed

Join(d, other) ==
    /\ HasHistory(other)
    /\ MayJoin(Introduced(d), era[other])
    /\ era' = [era EXCEPT ![d] = era[other]]
    /\ proposed' = proposed \ {d}
    /\ merged' = (merged \/ (HasHistory(d) /\ ~Replaces(era[other], era[d])))
    /\ UNCHANGED issued

NeverMerged == ~merged

MembersMayJoin ==
    \A d, other \in Disks :
        (HasHistory(other) /\ (~HasHistory(d) \/ Replaces(era[other], era[d]))) => MayJoin(Introduced(d), era[other])

-----------------------------------------------------------------------------
FoundAlone(d) ==
    /\ Bug = "mark" \/ d \notin marked
    /\ Found(d)
    /\ founders' = founders \union {d}
    /\ UNCHANGED <<marked, joined, stopped>>

ServeOrRestart(d) ==
    /\ HasHistory(d)
    /\ joined' = IF d \in joined THEN joined \ {d} ELSE joined \union {d}
    /\ UNCHANGED <<marked, founders, stopped>> /\ UNCHANGED history

(* The code stops a starting node only if most of its voters refuse it.  Here one refusal is enough. *)
GiveWay(d, other) ==
    /\ HasHistory(d) /\ HasHistory(other)
    /\ ~MayJoin(era[d], era[other]) /\ ~MayJoin(era[other], era[d])
    /\ Bug = "original" \/ d \notin joined
    /\ stopped' = stopped \union {d}
    /\ UNCHANGED <<marked, founders, joined>> /\ UNCHANGED history

MarkedNeverFounds == founders \intersect marked = {}

JoinedNodeStays == joined \intersect stopped = {}

-----------------------------------------------------------------------------
(* Epoch 2 began at offset 1.  If three records of epoch 1 were committed, that election was unclean. *)
Logs == {<<1>>, <<1, 1, 1>>, <<1, 2>>}
LastEpoch(d) == log[d][Len(log[d])]
AtLeast(d, other) ==
    LastEpoch(d) > LastEpoch(other) \/ (LastEpoch(d) = LastEpoch(other) /\ Len(log[d]) >= Len(log[other]))

Report(d) ==
    /\ outcome = "inventory"
    /\ reported' = reported \union {d}
    /\ UNCHANGED <<log, committed, eligible, outcome, leader>>

(* The session may end at any time.  Replicas that have not reported are no evidence. *)
Reconcile ==
    LET best == IF Bug = "stale" THEN reported \intersect eligible
                ELSE {d \in reported : \A other \in reported : AtLeast(d, other)}
        conflict == Bug # "conflict" /\ \E d \in best, other \in reported : committed[other] > Len(log[d])
    IN  /\ outcome = "inventory"
        /\ IF reported \intersect eligible = {} THEN outcome' = "waiting" /\ leader' = {}
           ELSE IF conflict THEN outcome' = "held" /\ leader' = {}
           ELSE outcome' = "led" /\ \E d \in best : leader' = {d}
        /\ UNCHANGED <<log, committed, eligible, reported>>

KeepsReportedRecords == \A d \in leader, other \in reported : StartsWith(log[d], SubSeq(log[other], 1, committed[other]))

HeldOnlyInConflict ==
    outcome = "held" => \E d, other \in reported : ~StartsWith(log[d], log[other]) /\ ~StartsWith(log[other], log[d])

-----------------------------------------------------------------------------
Addresses == {"old", "new"}

StartOrStop == running' \in SUBSET Addresses /\ UNCHANGED <<known, displaced>>

(* A process is admitted unless another one responds at the known address. *)
Admit(address) ==
    /\ address \in running
    /\ Bug = "clone" \/ address = known \/ known \notin running
    /\ known' = address
    /\ displaced' = (displaced \/ (address # known /\ known \in running))
    /\ UNCHANGED running

NeverDisplaced == ~displaced

-----------------------------------------------------------------------------
Init ==
    /\ era = [d \in Disks |-> <<>>] /\ proposed = {} /\ issued = 0 /\ merged = FALSE
    /\ marked \in (IF Part = "founding" THEN SUBSET Disks ELSE {{}})
    /\ founders = {} /\ joined = {} /\ stopped = {}
    /\ log \in [Disks -> IF Part = "inventory" THEN Logs ELSE {<<1>>}]
    /\ committed \in {c \in [Disks -> 1..3] : \A d \in Disks : c[d] \in {1, Len(log[d])}}
    /\ eligible \in (IF Part = "inventory" THEN SUBSET Disks ELSE {Disks})
    /\ reported = {} /\ outcome = "inventory" /\ leader = {}
    /\ running = {"old"} /\ known = "old" /\ displaced = FALSE

Next ==
    \/ /\ Part = "history"
       /\ \E d \in Disks : \/ Found(d) \/ Confirm(d) \/ GoBack(d, "recovery") \/ GoBack(d, "copy")
                           \/ \E other \in Disks : Join(d, other)
       /\ UNCHANGED founding /\ UNCHANGED inventory /\ UNCHANGED process
    \/ /\ Part = "founding"
       /\ \E d \in Disks \ stopped :
                \/ FoundAlone(d)
                \/ ServeOrRestart(d)
                \/ \E other \in Disks : GiveWay(d, other)
                \/ /\ Confirm(d) \/ GoBack(d, "recovery") \/ GoBack(d, "copy") \/ \E other \in Disks : Join(d, other)
                   /\ UNCHANGED founding
       /\ UNCHANGED inventory /\ UNCHANGED process
    \/ /\ Part = "inventory"
       /\ Reconcile \/ \E d \in Disks : Report(d)
       /\ UNCHANGED history /\ UNCHANGED founding /\ UNCHANGED process
    \/ /\ Part = "process"
       /\ StartOrStop \/ \E address \in Addresses : Admit(address)
       /\ UNCHANGED history /\ UNCHANGED founding /\ UNCHANGED inventory

Spec == Init /\ [][Next]_vars

Rejoined == \E d, other \in Disks : d # other /\ era[d] = era[other] /\ Len(era[d]) > 1
GaveWay == stopped # {}
Held == outcome = "held"
LedWithoutAbsent == outcome = "led" /\ ~(eligible \subseteq reported)
Moved == known = "new"
=============================================================================
