----------------------------- MODULE KRaftSnapshot -----------------------------
(* Snapshots of the metadata, and logs that begin with them.

   A replica applies what is committed, and sometimes writes its whole state as a snapshot.  A snapshot is named by its
   end offset and the epoch of its last record (KIP-630).  Once it is durable, the log before its end is deleted.

   A follower may then ask for records that the leader has deleted.  Or its log may end exactly at the leader's log start
   with a different record, which the leader's epochs cannot detect.  In both cases the leader names its latest snapshot,
   and the follower fetches it.  The follower first makes it durable, then empties its log, which begins at the snapshot's
   end.  After a crash between the two, the next start completes the work.

   Only what is committed is in a snapshot, so no replica is ever told to cut below one, and no leader needs one: its log
   has everything that is committed.

   A log is represented by its epochs, each with its end offset: offset and epoch identify a record.  Deleted records stay
   in `log` for the invariants; no action depends on them.  Elections are simplified, as in KRaftReconfig, which also
   describes the voter set.

   There is no network: an action reads the state of the sender.

   Sources.  KIP-630, KIP-595; KafkaRaftClient and KafkaMetadataLog of Apache Kafka; KAFKA-14238 (retention went further than
   the latest snapshot).

   Not modelled.  The transfer of a snapshot: it is fetched in pieces, and starts again if the leader deletes the snapshot
   meanwhile.  The voter set, which a snapshot also holds. *)
EXTENDS Integers, Sequences, FiniteSets, TLC

CONSTANTS
    Replicas,
    Runners,    \* the small model: replicas that may be elected
    Acts,       \* the small model: what may happen, of "elect", "crash", "power", "recover"; the other actions are always on
    Bug,        \* "none", or what is planted
    MaxEpoch, MaxLen    \* bounds of the small model

VARIABLES
    log,        \* the whole log: its epochs, each with its end
    start,      \* where it begins now: what lies before is gone
    disk,       \* up to where it is durable; the small model without "power" does not care
    snap,       \* the latest snapshot that is durable, as the records that it stands for
    image,      \* volatile: what was applied
    epoch,      \* the epoch that each replica is in
    leads,      \* replicas that lead their epoch
    committed   \* ghost: the whole log as far as any leader said it was committed

vars == <<log, start, disk, snap, image, epoch, leads, committed>>

-----------------------------------------------------------------------------
Min2(a, b)  == IF a < b THEN a ELSE b
Max2(a, b)  == IF a > b THEN a ELSE b
MaxOf(S)    == CHOOSE x \in S : \A y \in S : y <= x

End(q)      == IF q = <<>> THEN 0 ELSE q[Len(q)].end
Last(q)     == IF q = <<>> THEN 0 ELSE q[Len(q)].epoch

(* Records of epoch e up to n, behind those of q. *)
Grown(q, e, n) ==
    IF n <= End(q) THEN q
    ELSE IF Last(q) = e THEN [q EXCEPT ![Len(q)].end = n] ELSE Append(q, [epoch |-> e, end |-> n])

(* The records of q below n, and those from n on. *)
Cut(q, n) ==
    LET k == Cardinality({i \in DOMAIN q : q[i].end <= n})
    IN  IF k = Len(q) THEN q ELSE Grown(SubSeq(q, 1, k), q[k + 1].epoch, n)
Beyond(q, n) == SelectSeq(q, LAMBDA x : x.end > n)
IsCut(p, q)  == End(p) <= End(q) /\ Cut(q, End(p)) = p

(* The epoch of the last record, also if only the snapshot knows it. *)
LastEpoch(r) ==
    IF End(log[r]) > start[r] THEN Last(log[r]) ELSE IF End(snap[r]) = start[r] THEN Last(snap[r]) ELSE 0

(* The largest epoch of a log not above e, and its end.  One older than all that is known ends where they begin. *)
Older(r, e)    == SelectSeq(Beyond(log[r], start[r]), LAMBDA x : x.epoch <= e)
EpochFor(r, e) == IF Older(r, e) = <<>> THEN e ELSE Last(Older(r, e))
EndFor(r, e)   == Max2(start[r], End(Older(r, e)))

(* Whether the log of r has the last record of snapshot s. *)
Contains(r, s) ==
    \/ start[r] = End(s) /\ LastEpoch(r) = Last(s)
    \/ EpochFor(r, Last(s)) = Last(s) /\ EndFor(r, Last(s)) >= End(s)

Kept(r) == IF "power" \in Acts THEN disk[r] ELSE End(log[r])

Init ==
    /\ log = [r \in Replicas |-> <<>>]
    /\ start = [r \in Replicas |-> 0]
    /\ disk = [r \in Replicas |-> 0]
    /\ snap = [r \in Replicas |-> <<>>]
    /\ image = [r \in Replicas |-> <<>>]
    /\ epoch = [r \in Replicas |-> 0]
    /\ leads = {}
    /\ committed = <<>>

(* The state after two elections.  Each of the two leaders has a record that no other replica has. *)
InitTwice ==
    LET a == CHOOSE r \in Runners : TRUE
        b == CHOOSE r \in Runners : r # a
    IN  /\ log = [r \in Replicas |-> IF r = a THEN Grown(<<>>, 1, 1) ELSE IF r = b THEN Grown(<<>>, 2, 1) ELSE <<>>]
        /\ start = [r \in Replicas |-> 0]
        /\ disk = [r \in Replicas |-> 0]
        /\ snap = [r \in Replicas |-> <<>>]
        /\ image = [r \in Replicas |-> <<>>]
        /\ epoch = [r \in Replicas |-> IF r = a THEN 1 ELSE 2]
        /\ leads = {a, b}
        /\ committed = <<>>

-----------------------------------------------------------------------------
(* c is elected in epoch e by yes, of these voters, and begins with a record. *)
Elect(c, e, yes, voters) ==
    /\ c \notin leads     \* defensive: KRaft shows what the guards of an election are for
    /\ e >= epoch[c]     \* defensive: KRaft
    /\ 2 * Cardinality(yes \intersect voters) > Cardinality(voters)
    /\ \A v \in yes \ {c} : epoch[v] < e     \* defensive: KRaft
    /\ \A v \in yes :     \* defensive: KRaft
           LastEpoch(c) > LastEpoch(v) \/ (LastEpoch(c) = LastEpoch(v) /\ End(log[c]) >= End(log[v]))
    /\ epoch' = [r \in Replicas |-> IF r \in yes THEN e ELSE epoch[r]]
    /\ leads' = (leads \ yes) \union {c}
    /\ log' = [log EXCEPT ![c] = Grown(@, e, End(@) + 1)]
    /\ UNCHANGED <<start, disk, snap, image, committed>>

(* r enters a higher epoch, or stops leading its own. *)
Hear(r, e) ==
    /\ e > epoch[r] \/ (e = epoch[r] /\ r \in leads)     \* defensive: epochs never decrease
    /\ epoch' = [epoch EXCEPT ![r] = e]
    /\ leads' = leads \ {r}
    /\ UNCHANGED <<log, start, disk, snap, image, committed>>

Write(l, n) ==
    /\ l \in leads
    /\ n > End(log[l])     \* defensive: else nothing changes
    /\ log' = [log EXCEPT ![l] = Grown(@, epoch[l], n)]
    /\ UNCHANGED <<start, disk, snap, image, epoch, leads, committed>>

(* A majority of these voters has everything below n. *)
Commit(l, n, voters) ==
    LET whole == Cut(log[l], n)
    IN  /\ l \in leads     \* defensive: KRaft
        /\ n > End(image[l])
        /\ n <= End(log[l])
        /\ Last(whole) = epoch[l]     \* defensive: KRaft's Q2
        /\ 2 * Cardinality({v \in voters : epoch[v] = epoch[l] /\ Kept(v) >= n /\ Last(Cut(log[v], n)) = epoch[l]})
               > Cardinality(voters)
        /\ image' = [image EXCEPT ![l] = whole]
        /\ committed' = IF n > End(committed) THEN whole ELSE committed
        /\ UNCHANGED <<log, start, disk, snap, epoch, leads>>

-----------------------------------------------------------------------------
(* Following. *)

(* What the leader l answers to a fetch of f. *)
AgreesAtStart(l, e) ==
    \/ Bug = "start"
    \/ start[l] = 0
    \/ End(snap[l]) = start[l] /\ Last(snap[l]) = e
    \/ EpochFor(l, e) = e /\ EndFor(l, e) > start[l]
Answer(f, l) ==
    LET n == End(log[f])
        e == LastEpoch(f)
    IN  CASE n < start[l] \/ (n = start[l] /\ ~AgreesAtStart(l, e))             -> "snapshot"
          [] n > start[l] /\ (EpochFor(l, e) # e \/ EndFor(l, e) < n)           -> "diverges"
          [] OTHER                                                              -> "records"

Follows(f, l) == f # l /\ l \in leads /\ epoch[f] <= epoch[l]

Hears(f, l) ==
    /\ epoch' = [epoch EXCEPT ![f] = epoch[l]]
    /\ leads' = leads \ {f}

(* f receives the records up to n, and learns that those below k are committed. *)
Fetch(f, l, n, k) ==
    LET q == IF n > End(log[f]) THEN Cut(log[l], n) ELSE log[f]
    IN  /\ Follows(f, l)
        /\ Answer(f, l) = "records"
        /\ k <= Min2(n, End(image[l]))
        /\ log' = [log EXCEPT ![f] = q]
        /\ image' = [image EXCEPT ![f] = IF k > End(@) THEN Cut(q, k) ELSE @]
        /\ Hears(f, l)
        /\ UNCHANGED <<start, disk, snap, committed>>

(* f applies the records below k once they are written.  By then the leader may have deleted them. *)
Apply(f, l, k) ==
    /\ Follows(f, l)     \* defensive: a commit holds for every replica
    /\ k > End(image[f])     \* defensive: else nothing changes
    /\ k <= Min2(End(log[f]), End(image[l]))
    /\ Cut(log[f], k) = Cut(log[l], k)
    /\ image' = [image EXCEPT ![f] = Cut(log[f], k)]
    /\ Hears(f, l)
    /\ UNCHANGED <<log, start, disk, snap, committed>>

(* The last place where both could agree. *)
Agreed(f, l) ==
    LET e      == EpochFor(l, LastEpoch(f))
        theirs == Max2(start[l], EndFor(l, LastEpoch(f)))
    IN  Max2(start[f], IF EpochFor(f, e) = e THEN Min2(EndFor(f, e), theirs) ELSE EndFor(f, e))

(* f truncates to n: that position, or the start of a batch that spans it and that the leader lacks. *)
Diverge(f, l, n) ==
    /\ Follows(f, l)
    /\ Answer(f, l) = "diverges"     \* defensive: a log that agrees would not be cut
    /\ n = Agreed(f, l) \/ (n < Agreed(f, l) /\ Cut(log[f], n + 1) # Cut(log[l], n + 1))
    /\ n >= End(image[f])     \* defensive: KRaft's Q6; it would lose what was committed
    /\ log' = [log EXCEPT ![f] = Cut(@, n)]
    /\ disk' = [disk EXCEPT ![f] = Min2(@, n)]
    /\ Hears(f, l)
    /\ UNCHANGED <<start, snap, image, committed>>

(* A snapshot of the leader is fetched, and durable here; by then the leader may have a newer one. *)
Download(f, l, n) ==
    /\ Follows(f, l)     \* defensive: what is in any snapshot is committed
    /\ Answer(f, l) = "snapshot"     \* defensive: the same
    /\ n <= End(snap[l])     \* defensive: the same
    /\ n > End(image[f])     \* defensive: a leader has no older one to offer
    /\ n > End(snap[f])     \* defensive: f has it already
    /\ snap' = [snap EXCEPT ![f] = Cut(snap[l], n)]
    /\ Hears(f, l)
    /\ UNCHANGED <<log, start, disk, image, committed>>

(* The snapshot replaces the log. *)
Install(f) ==
    /\ End(snap[f]) > End(image[f])     \* defensive: a replica that has applied more does not need it
    /\ ~Contains(f, snap[f])     \* defensive: a log that goes on behind the snapshot is worth keeping
    /\ log' = [log EXCEPT ![f] = snap[f]]
    /\ start' = [start EXCEPT ![f] = End(snap[f])]
    /\ disk' = [disk EXCEPT ![f] = End(snap[f])]
    /\ image' = [image EXCEPT ![f] = snap[f]]
    /\ UNCHANGED <<snap, epoch, leads, committed>>

-----------------------------------------------------------------------------
(* A replica's own snapshots. *)

(* A snapshot of what r had applied at offset n becomes durable. *)
Take(r, n) ==
    /\ n > End(snap[r])     \* defensive: else nothing changes
    /\ n <= End(image[r]) \/ Bug = "ahead"
    /\ snap' = [snap EXCEPT ![r] = Cut(log[r], n)]
    /\ UNCHANGED <<log, start, disk, image, epoch, leads, committed>>

(* The records that the snapshot covers are deleted. *)
Clean(r) ==
    LET to == IF Bug = "Q15" THEN End(image[r]) ELSE End(snap[r])
    IN  /\ start[r] < to     \* defensive: else nothing changes
        /\ to <= End(image[r])
        /\ start' = [start EXCEPT ![r] = to]
        /\ UNCHANGED <<log, disk, snap, image, epoch, leads, committed>>

Flush(r, n) ==
    /\ n > disk[r]     \* defensive: else nothing changes
    /\ n <= End(log[r])     \* defensive: there is no more
    /\ disk' = [disk EXCEPT ![r] = n]
    /\ UNCHANGED <<log, start, snap, image, epoch, leads, committed>>

(* r crashes, and restarts with its log from s to n.  Deleted records may be back. *)
Crash(r, n, s) ==
    LET gap == Bug # "boot" /\ ~Contains(r, snap[r])
        lost == Bug # "boot" /\ n < End(snap[r])
    IN  /\ n >= disk[r]
        /\ s <= start[r]     \* defensive: a crash deletes nothing from the start
        /\ image' = [image EXCEPT ![r] = snap[r]]
        /\ start' = [start EXCEPT ![r] = IF gap \/ lost THEN End(snap[r]) ELSE s]
        /\ log' = [log EXCEPT ![r] = IF gap \/ lost THEN snap[r] ELSE Cut(@, n)]
        /\ disk' = [disk EXCEPT ![r] = IF gap \/ lost THEN End(snap[r]) ELSE @]
        /\ leads' = leads \ {r}
        /\ UNCHANGED <<snap, epoch, committed>>

(* The disk of r is full: its appends from n on are undone. *)
Undo(r, n) ==
    /\ n >= disk[r]
    /\ n >= End(image[r])     \* defensive: applied records are never undone
    /\ log' = [log EXCEPT ![r] = Cut(@, n)]
    /\ UNCHANGED <<start, disk, snap, image, epoch, leads, committed>>

(* An operator rebuilds the quorum on r, with a snapshot of the epoch e that ends at n, beyond every log.  So every other
   replica must fetch that snapshot, and its old log counts as empty. *)
RecoverQuorum(r, e, n) ==
    /\ \A v \in Replicas : e > epoch[v] /\ n > End(log[v])     \* defensive: else old logs could not be ignored
    /\ committed' = Grown(<<>>, e, n)
    /\ log' = [v \in Replicas |-> IF v = r THEN committed' ELSE <<>>]
    /\ snap' = log'
    /\ image' = log'
    /\ start' = [v \in Replicas |-> IF v = r THEN n ELSE 0]
    /\ disk' = start'
    /\ epoch' = [v \in Replicas |-> e]
    /\ leads' = {}

-----------------------------------------------------------------------------
NextEpoch == 1 + MaxOf({epoch[r] : r \in Replicas})

(* A rebuilt quorum has one voter, and another replica becomes a voter only when it has fetched the log (KRaftReconfig). *)
MayRun == IF "recover" \in Acts /\ committed # <<>> THEN {c \in Runners : End(log[c]) >= committed[1].end} ELSE Runners

Next ==
    \/ "elect" \in Acts /\ \E c \in MayRun, yes \in SUBSET Replicas : Elect(c, NextEpoch, yes, Replicas)
    \/ \E l \in Replicas : Write(l, End(log[l]) + 1) \/ \E n \in 1 .. MaxLen : Commit(l, n, Replicas)
    \/ \E f \in Replicas, l \in Replicas :
           \/ LET n == Max2(End(log[f]), Min2(End(log[f]) + 1, End(log[l]))) IN Fetch(f, l, n, Min2(n, End(image[l])))
           \/ Diverge(f, l, Agreed(f, l))
           \/ Download(f, l, End(snap[l]))
    \/ \E r \in Replicas : Install(r) \/ Take(r, End(IF Bug = "ahead" THEN log[r] ELSE image[r])) \/ Clean(r)
    \/ "recover" \in Acts /\ \E r \in Runners : RecoverQuorum(r, NextEpoch, MaxLen - 1)
    \/ "crash" \in Acts /\ \E r \in Replicas : Crash(r, End(log[r]), start[r])
    \/ "power" \in Acts /\ \E f \in Replicas, l \in Replicas : Apply(f, l, End(log[f])) \/ Hear(f, NextEpoch)
    \/ "power" \in Acts /\ \E r \in Replicas : Flush(r, End(log[r])) \/ Crash(r, disk[r], 0) \/ Undo(r, disk[r])

Spec == Init /\ [][Next]_vars

Bounded == \A r \in Replicas : epoch[r] <= MaxEpoch /\ End(log[r]) <= MaxLen

Symmetry == Permutations(Replicas \ Runners)

-----------------------------------------------------------------------------
(* Invariants. *)

(* Every replica has applied a prefix of the committed log. *)
StateMachineSafety == \A r \in Replicas : IsCut(image[r], committed)

SnapshotIsCommitted == \A r \in Replicas : IsCut(snap[r], committed)

(* What is gone from a log is in the snapshot, and is applied. *)
SnapshotAtLogStart == \A r \in Replicas : start[r] <= End(snap[r]) /\ start[r] <= End(image[r])

(* The log reaches the end of the applied state. *)
NoGap == \A r \in Replicas : End(image[r]) <= End(log[r])

(* A log with a record of an epoch has everything that the epoch's leader had before that record.  This is true at
   once for two logs of which one is the beginning of the other, so only those that have parted are compared. *)
Parted(p, q) == p # q /\ ~IsCut(p, q) /\ ~IsCut(q, p)

LogMatching ==
    \A a \in Replicas, b \in Replicas : Parted(log[a], log[b]) =>
        \A i \in DOMAIN log[a], j \in DOMAIN log[b] : log[a][i].epoch = log[b][j].epoch =>
            LET n == Min2(log[a][i].end, log[b][j].end) IN Cut(log[a], n) = Cut(log[b], n)

(* The leader of the newest epoch has everything that is committed: it never needs to fetch a snapshot. *)
LeaderCompleteness ==
    \A l \in leads : (\A r \in Replicas : epoch[r] <= epoch[l]) =>
        /\ End(log[l]) >= End(committed)
        /\ Contains(l, committed)
        /\ Contains(l, snap[l])

(* Action properties. *)
CommitStep == IsCut(committed, committed') \/ \E r \in Replicas : RecoverQuorum(r, epoch'[r], End(committed'))

CommittedStable == [][CommitStep]_vars

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

SnapshotInstalled == \E r \in Replicas : start'[r] > End(log[r])
DeletionUndone    == \E r \in Replicas : start'[r] < start[r]
PartedLogReplaced == \E r \in Replicas : Parted(log[r], log'[r]) /\ start'[r] > start[r]
RecoveryInstalled == committed # <<>> /\ committed' = committed /\ SnapshotInstalled /\ committed[1].epoch = 2
=============================================================================
