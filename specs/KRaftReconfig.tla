----------------------------- MODULE KRaftReconfig -----------------------------
(* Changes of the voters of a running metadata quorum.

   The voter set is stored in the log that the voters replicate.  A replica uses a new set as soon as the record is in its
   log, committed or not, and stops using it if the record is truncated (KIP-853).  So two replicas may count majorities
   of different sets.  This is safe while the sets differ by one replica, because then any two majorities intersect.  A
   leader therefore changes one voter at a time, and only when the last change is committed.  It may not know a change
   that an earlier leader wrote.  So it first commits a record of its own epoch, after which the earlier leader's log
   cannot win an election (Ongaro, raft-dev, 2015).

   A replica is a node with its disk.  A node with a new disk is another replica, with another name here: it keeps none of
   the old promises, and has no vote.

   A leader may remove itself.  It leads until that is committed, but its own log no longer counts.  If it stops leading
   earlier, it may be the only replica with the record, and then no other can win.  So a member of the previous set may
   campaign until it knows that the newest set is committed; its own vote does not count.  After a restart it does not
   know of any set that it is committed.

   With "convert" in Acts, the voters are fixed at first: every replica has them in its settings, and no log has a voter
   set.  A leader converts them by writing that same set, under the rules of any other change.  Only then may they change.

   The only records here are the first record of each leader and the voter sets; KRaft describes the others.  A set in a
   leader's log is in force before it is durable, but only durable records count for a commit.  A vote exists once it is
   on the disk; it is not sent earlier.

   There is no network: an action reads the state of the sender.  A snapshot stands for a prefix of the committed log.

   Sources.  D. Ongaro, "Consensus: Bridging Theory and Practice", 2014, chapter 4, and "Bug in single-server membership
   changes", raft-dev, July 10, 2015; KIP-853; KAFKA-14077 (a voter without its disk), KAFKA-17067 (a replica without a
   vote does not campaign); J. Vanlightly's TLA+ of KIP-853 in kafka-tlaplus.

   Not modelled.  That a replica must have caught up, and must report its features, before it becomes a voter: both
   concern progress.  Pre-votes.  Addresses: a change of address is a set with the same members, under the same rules.
   The code also refuses an addition or a conversion whose addresses are untested, which only leaves steps out.  A
   disk that is replaced before the conversion: fixed voters are known by their node ids alone, which KRaft describes. *)
EXTENDS Integers, Sequences, FiniteSets, TLC

CONSTANTS
    Replicas,
    None,
    First,      \* the voters at the beginning
    Runners,    \* the small model: replicas that may be elected
    Acts,       \* the small model: what may happen, of "add", "remove", "update", "lose", "crash", "hear", "recover", "convert", and the rest
    Bug,        \* "none", or the name of a planted bug, which removes the guard that mentions it
    MaxEpoch, MaxLen    \* bounds of the small model

VARIABLES
    log,        \* [epoch, voters] of each record; voters is {} where it says nothing of them
    disk,       \* how many of them are durable; the small model without "crash" does not care
    epoch,      \* the epoch that each replica is in
    voted,      \* its vote in that epoch
    polled,     \* the votes that it has in that epoch, while it is candidate or leader
    leads,      \* replicas that lead their epoch
    high,       \* how many records each replica knows to be committed
    lost,       \* replicas whose disks are gone
    led,        \* ghost: all elections: <<epoch, replica>>
    committed   \* ghost: the log as far as any leader said it was committed

vars == <<log, disk, epoch, voted, polled, leads, high, lost, led, committed>>

-----------------------------------------------------------------------------
MaxOf(S)    == CHOOSE x \in S : \A y \in S : y <= x
Min2(a, b)  == IF a < b THEN a ELSE b
Cut(q, n)   == SubSeq(q, 1, Min2(n, Len(q)))
IsCut(p, q) == Len(p) <= Len(q) /\ SubSeq(q, 1, Len(p)) = p
EpochAt(q, n) == IF n = 0 THEN 0 ELSE q[n].epoch
Common(p, q)  == MaxOf({n \in 0 .. Len(p) : IsCut(Cut(p, n), q)})

(* The position of the last voter set in a log, and that set. *)
SetAt(q)    == MaxOf({0} \union {n \in DOMAIN q : q[n].voters # {}})
Voters(q)   == IF SetAt(q) = 0 THEN First ELSE q[SetAt(q)].voters
Majority(S, q) == 2 * Cardinality(S \intersect Voters(q)) > Cardinality(Voters(q))

(* a's log is not behind b's. *)
NotBehind(a, b) ==
    LET x == EpochAt(log[a], Len(log[a]))
        y == EpochAt(log[b], Len(log[b]))
    IN  x > y \/ (x = y /\ Len(log[a]) >= Len(log[b]))

Kept(r) == IF "crash" \in Acts THEN disk[r] ELSE Len(log[r])

Init ==
    /\ log = [r \in Replicas |-> <<>>]
    /\ disk = [r \in Replicas |-> 0]
    /\ epoch = [r \in Replicas |-> 0]
    /\ voted = [r \in Replicas |-> None]
    /\ polled = [r \in Replicas |-> {}]
    /\ leads = {}
    /\ high = [r \in Replicas |-> 0]
    /\ lost = {}
    /\ led = {}
    /\ committed = <<>>

(* Two successive leaders.  The first does not know of the second, and no record of either is replicated. *)
InitTwo ==
    LET a == CHOOSE r \in Runners : TRUE
        b == CHOOSE r \in Runners : r # a
        first == <<[epoch |-> 1, voters |-> First]>>
        Began(e) == Append(first, [epoch |-> e, voters |-> {}])
    IN  /\ log = [r \in Replicas |-> IF r = a THEN Began(2) ELSE IF r = b THEN Began(3) ELSE first]
        /\ disk = [r \in Replicas |-> 0]
        /\ epoch = [r \in Replicas |-> IF r = a THEN 2 ELSE 3]
        /\ voted = [r \in Replicas |-> IF r = a THEN a ELSE b]
        /\ polled = [r \in Replicas |-> IF r = a THEN Replicas \ {b} ELSE IF r = b THEN Replicas \ {a} ELSE {}]
        /\ leads = {a, b}
        /\ high = [r \in Replicas |-> 1]
        /\ lost = {}
        /\ led = {<<2, a>>, <<3, b>>}
        /\ committed = first

-----------------------------------------------------------------------------
(* Elections. *)

(* r enters epoch e with a vote for c, or None. *)
Enter(r, e, c) ==
    /\ epoch' = [epoch EXCEPT ![r] = e]
    /\ voted' = [voted EXCEPT ![r] = c]

(* c campaigns in epoch e. *)
Run(c, e) ==
    /\ c \notin lost     \* defensive: a lost replica does nothing
    /\ \/ Bug = "Q13"
       \/ c \in Voters(log[c])
       \/ SetAt(log[c]) > high[c] /\ c \in Voters(Cut(log[c], SetAt(log[c]) - 1))
    /\ e > epoch[c]
    /\ Enter(c, e, c)
    /\ polled' = [polled EXCEPT ![c] = {c}]
    /\ leads' = leads \ {c}
    /\ UNCHANGED <<log, disk, high, lost, led, committed>>

(* v votes for the candidate c. *)
Vote(v, c) ==
    /\ v \notin lost
    /\ c \in polled[c]
    /\ epoch[v] < epoch[c] \/ (epoch[v] = epoch[c] /\ voted[v] = None)
    /\ NotBehind(c, v)
    /\ Enter(v, epoch[c], c)
    /\ polled' = [polled EXCEPT ![c] = @ \union {v}, ![v] = {}]
    /\ leads' = leads \ {v}
    /\ UNCHANGED <<log, disk, high, lost, led, committed>>

(* c has the votes of yes, and writes its first record.  If the log has no voter set yet, this record has it,
   unless the voters are fixed. *)
Elect(c, yes) ==
    /\ c \notin lost \union leads     \* defensive: a leader is elected already
    /\ yes \subseteq polled[c]     \* defensive: Next asks for all of them
    /\ Majority(yes, log[c])
    /\ LET voters == IF SetAt(log[c]) = 0 /\ "convert" \notin Acts THEN First ELSE {}
       IN  log' = [log EXCEPT ![c] = Append(@, [epoch |-> epoch[c], voters |-> voters])]
    /\ leads' = leads \union {c}
    /\ led' = led \union {<<epoch[c], c>>}
    /\ UNCHANGED <<disk, epoch, voted, polled, high, lost, committed>>

(* r enters a higher epoch. *)
Hear(r, e) ==
    /\ r \notin lost     \* defensive: a lost replica does nothing
    /\ e > epoch[r]     \* defensive: epochs never decrease
    /\ Enter(r, e, None)
    /\ polled' = [polled EXCEPT ![r] = {}]
    /\ leads' = leads \ {r}
    /\ UNCHANGED <<log, disk, high, lost, led, committed>>

(* r stops being leader or candidate. *)
Resign(r) ==
    /\ polled[r] # {}     \* defensive: else nothing changes
    /\ polled' = [polled EXCEPT ![r] = {}]
    /\ leads' = leads \ {r}
    /\ UNCHANGED <<log, disk, epoch, voted, high, lost, led, committed>>

-----------------------------------------------------------------------------
(* Logs. *)

(* f hears of l, if it has not yet. *)
Follow(f, l) ==
    /\ l \in leads
    /\ f \notin lost \union {l}     \* defensive: a lost replica neither sends nor receives
    /\ epoch[f] <= epoch[l]
    /\ f \notin leads \/ epoch[f] < epoch[l]     \* defensive: an epoch has one leader
    /\ Enter(f, epoch[l], IF epoch[f] = epoch[l] THEN voted[f] ELSE None)
    /\ polled' = [polled EXCEPT ![f] = {}]
    /\ leads' = leads \ {f}
    /\ UNCHANGED <<high, lost, led, committed>>

(* f has the log of l as far as its n-th record. *)
Fetch(f, l, n) ==
    /\ Follow(f, l)
    /\ n > Len(log[f])     \* defensive: else nothing changes
    /\ n <= Len(log[l])     \* defensive: there is no more
    /\ IsCut(log[f], log[l])     \* defensive: records that differ would be replaced
    /\ log' = [log EXCEPT ![f] = Cut(log[l], n)]
    /\ UNCHANGED disk

(* f cuts off what is not in the log of l. *)
Diverge(f, l, n) ==
    /\ Follow(f, l)
    /\ n < Len(log[f])     \* defensive: else nothing changes
    /\ n >= Common(log[f], log[l])     \* defensive: Next asks for no less
    /\ n >= high[f]     \* defensive: KRaft's Q6
    /\ log' = [log EXCEPT ![f] = Cut(@, n)]
    /\ disk' = [disk EXCEPT ![f] = Min2(@, n)]

(* r replaces its log by a snapshot of the first n records.  What it had beyond them can never be committed. *)
Install(r, n) ==
    /\ r \notin lost \union leads     \* defensive: a leader has what is committed
    /\ n <= Len(committed)     \* defensive: there is no more
    /\ Common(log[r], committed) <= n     \* defensive: r keeps what is committed
    /\ Len(log[r]) <= n \/ ~IsCut(committed, log[r])     \* defensive: and what may still be
    /\ log' = [log EXCEPT ![r] = Cut(committed, n)]
    /\ disk' = [disk EXCEPT ![r] = n]
    /\ UNCHANGED <<epoch, voted, polled, leads, high, lost, led, committed>>

(* r is told that its first n records are committed. *)
Know(r, n) ==
    /\ r \notin lost     \* defensive: a lost replica does nothing
    /\ n > high[r]     \* defensive: else nothing changes
    /\ n <= Len(log[r])
    /\ IsCut(Cut(log[r], n), committed)
    /\ high' = [high EXCEPT ![r] = n]
    /\ UNCHANGED <<log, disk, epoch, voted, polled, leads, lost, led, committed>>

(* What a majority of the voters in force keeps is committed, once that includes a record of this epoch. *)
Commit(l, h) ==
    LET keep == {v \in Replicas \ lost : epoch[v] = epoch[l] /\ Kept(v) >= h /\ IsCut(Cut(log[l], h), log[v])}
    IN  /\ l \in leads     \* defensive: the result is true for any replica
        /\ h > high[l]
        /\ h <= Len(log[l])
        /\ log[l][h].epoch = epoch[l]     \* defensive: KRaft's Q2 shows what it is for
        /\ \/ Majority(keep, log[l])
           \/ Bug = "self" /\ 2 * Cardinality(keep \intersect (Voters(log[l]) \union {l})) > Cardinality(Voters(log[l]))
        /\ high' = [high EXCEPT ![l] = h]
        /\ IF h >= SetAt(log[l]) /\ l \notin Voters(log[l])
           THEN leads' = leads \ {l} /\ polled' = [polled EXCEPT ![l] = {}]
           ELSE UNCHANGED <<leads, polled>>
        /\ committed' = IF h > Len(committed) THEN Cut(log[l], h) ELSE committed
        /\ UNCHANGED <<log, disk, epoch, voted, lost, led>>

-----------------------------------------------------------------------------
(* The leader writes another set. *)
Change(l, voters) ==
    /\ l \in leads     \* defensive: such records are truncated when their writer follows
    /\ Bug = "Q9" \/ EpochAt(log[l], high[l]) = epoch[l]
    /\ Bug = "Q10" \/ SetAt(log[l]) <= high[l]
    /\ SetAt(log[l]) > 0 \/ voters = First     \* defensive: Kafka demands the conversion first
    /\ voters # {}     \* defensive: {} marks a record without a voter set
    /\ log' = [log EXCEPT ![l] = Append(@, [epoch |-> epoch[l], voters |-> voters])]
    /\ UNCHANGED <<disk, epoch, voted, polled, leads, high, lost, led, committed>>

Add(l, r) ==
    /\ r \notin Voters(log[l])     \* defensive: else it is an update
    /\ Change(l, Voters(log[l]) \union {r})
Remove(l, r) ==
    /\ r \in Voters(log[l])     \* defensive: else it is an update
    /\ Change(l, Voters(log[l]) \ {r})
Update(l) == Change(l, Voters(log[l]))

(* The leader writes the fixed voters into the log. *)
Convert(l) ==
    /\ SetAt(log[l]) = 0     \* defensive: Next converts only once
    /\ Change(l, First)

-----------------------------------------------------------------------------
(* Disks. *)

Flush(r, n) ==
    /\ n > disk[r]     \* defensive: else nothing changes
    /\ n <= Len(log[r])     \* defensive: there is no more
    /\ disk' = [disk EXCEPT ![r] = n]
    /\ UNCHANGED <<log, epoch, voted, polled, leads, high, lost, led, committed>>

(* r dies, and begins again with n records, of which it knows that k are committed. *)
Crash(r, n, k) ==
    /\ n >= disk[r]     \* defensive: Next asks for no less
    /\ k <= high[r]     \* defensive: a snapshot says so
    /\ log' = [log EXCEPT ![r] = Cut(@, n)]
    /\ high' = [high EXCEPT ![r] = k]
    /\ polled' = [polled EXCEPT ![r] = {}]
    /\ leads' = leads \ {r}
    /\ UNCHANGED <<disk, epoch, voted, lost, led, committed>>

(* The disk of r is full: its appends after the n-th record are undone. *)
Undo(r, n) ==
    /\ n >= disk[r]     \* defensive: Next asks for no less
    /\ n >= high[r]
    /\ log' = [log EXCEPT ![r] = Cut(@, n)]
    /\ UNCHANGED <<disk, epoch, voted, polled, leads, high, lost, led, committed>>

(* The disk of r is lost, and with it the replica.  With the planted bug, the node continues as the same replica. *)
Lose(r) ==
    /\ r \notin lost     \* defensive: else nothing changes
    /\ IF Bug = "Q8" THEN lost' = lost ELSE lost' = lost \union {r}
    /\ log' = [log EXCEPT ![r] = <<>>]
    /\ disk' = [disk EXCEPT ![r] = 0]
    /\ Enter(r, 0, None)
    /\ polled' = [polled EXCEPT ![r] = {}]
    /\ leads' = leads \ {r}
    /\ high' = [high EXCEPT ![r] = 0]
    /\ UNCHANGED <<led, committed>>

(* An operator makes r the only voter, with a snapshot of the epoch e.  Committed records that r lacks are lost.  Every
   other replica replaces its log by that snapshot before it takes part in the new quorum, so it counts as empty. *)
RecoverQuorum(r, e) ==
    /\ r \notin lost     \* defensive: a lost replica does nothing
    /\ \A v \in Replicas : e > epoch[v]     \* defensive: Next chooses such an epoch
    /\ committed' = <<[epoch |-> e, voters |-> {r}]>>
    /\ log' = [v \in Replicas |-> IF v = r THEN committed' ELSE <<>>]
    /\ disk' = [v \in Replicas |-> IF v = r THEN 1 ELSE 0]
    /\ high' = [v \in Replicas |-> 0]
    /\ epoch' = [v \in Replicas |-> e]
    /\ voted' = [v \in Replicas |-> None]
    /\ polled' = [v \in Replicas |-> {}]
    /\ leads' = {}
    /\ UNCHANGED <<lost, led>>

(* The replica still has the metadata from before a recovery. *)
IsOutdated(r) == log[r] = <<>> /\ committed # <<>> /\ \A x \in led : x[1] # committed[1].epoch

-----------------------------------------------------------------------------
Next ==
    \/ "recover" \in Acts /\ \E r \in Runners : RecoverQuorum(r, MaxEpoch - 1)
    \/ \E c \in {r \in Runners : ~IsOutdated(r)} : (\E e \in 1 .. MaxEpoch : Run(c, e)) \/ Elect(c, polled[c])
    \/ \E v \in Replicas, c \in Runners : Vote(v, c)
    \/ \E f \in Replicas, l \in Replicas : Fetch(f, l, Len(log[f]) + 1) \/ Diverge(f, l, Common(log[f], log[l]))
    \/ \E l \in Replicas, h \in 1 .. MaxLen : Commit(l, h)
    \/ "add" \in Acts /\ \E l \in Replicas, r \in Replicas \ lost : Add(l, r)
    \/ "remove" \in Acts /\ \E l \in Replicas, r \in Replicas : Remove(l, r)
    \/ "update" \in Acts /\ \E l \in Replicas : Update(l)
    \/ "convert" \in Acts /\ \E l \in {r \in Replicas : SetAt(log[r]) = 0} : Convert(l)
    \/ "snapshot" \in Acts /\ \E r \in Replicas, n \in 1 .. MaxLen : Install(r, n)
    \/ "lose" \in Acts /\ \E r \in Replicas : Lose(r)
    \/ "crash" \in Acts /\ \E r \in Replicas : Flush(r, Len(log[r])) \/ Crash(r, disk[r], 0) \/ Undo(r, disk[r])
    \/ "hear" \in Acts /\ \E r \in Replicas :
           Resign(r) \/ \E n \in 1 .. MaxLen : Hear(r, n) \/ Know(r, n)

Spec == Init /\ [][Next]_vars

Bounded == \A r \in Replicas : Len(log[r]) <= MaxLen

Symmetry == Permutations(Replicas \ (First \union Runners)) \union Permutations(First \ Runners)

-----------------------------------------------------------------------------
(* Invariants. *)

ElectionSafety == \A a \in led, b \in led : a[1] = b[1] => a = b

(* The leader of the newest epoch has everything that was committed. *)
LeaderCompleteness == \A l \in leads : (\A e \in led : e[1] <= epoch[l]) => IsCut(committed, log[l])

(* A leader has written at most one set that is not committed. *)
AtMostOneUncommittedSet ==
    \A l \in leads : (\A e \in led : e[1] <= epoch[l]) =>
        Cardinality({n \in DOMAIN log[l] : n > Len(committed) /\ log[l][n].voters # {}}) <= 1

(* A leader was a voter in some voter set of its log when it was elected. *)
OnlyVotersLead ==
    \A l \in leads : \E n \in 0 .. Len(log[l]) : (n = 0 \/ log[l][n].epoch < epoch[l]) /\ l \in Voters(Cut(log[l], n))

(* Some voter has everything that is committed. *)
CommittedIsKept == lost # {} \/ \E v \in Voters(committed) : IsCut(committed, log[v])

(* Action properties. *)
CommitStep == IsCut(committed, committed') \/ \E r \in Replicas : RecoverQuorum(r, epoch'[r])

CommittedStable == [][CommitStep]_vars

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

VoterAdded       == Voters(committed) \ First # {}
VoterRemoved     == First \ Voters(committed) # {}
LeaderRemoved    == \E l \in leads \ leads' : l \notin Voters(committed')
VoterSetLost     == \E r \in Replicas : Voters(log[r]) # First /\ Voters(log'[r]) = First
Converted        == "convert" \in Acts /\ SetAt(committed) > 0
ConversionLost   == "convert" \in Acts /\ \E r \in Replicas : SetAt(log[r]) > 0 /\ SetAt(log'[r]) = 0
ElectedAfterLoss == lost # {} /\ committed # <<>> /\ leads' \ leads # {}
CommittedLost    == ~IsCut(committed, committed')
QuorumRegrown    == committed # <<>> /\ committed[1].voters # First /\ Voters(committed) = First
=============================================================================
