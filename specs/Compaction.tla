----------------------------- MODULE Compaction -----------------------------
(***************************************************************************)
(* One replica of a compacted partition, and one follower that copies it.  *)
(*                                                                         *)
(* Rules                                                                   *)
(*  - A pass covers only stable records: below the high watermark, and     *)
(*    with the marker of their transaction below it too (KAFKA-13194).     *)
(*  - It removes aborted records, and records for whose key it has mapped  *)
(*    a newer one.  A marker has no key in this sense (KAFKA-14055).       *)
(*  - If the key map is full, the pass ends early; aborted records after   *)
(*    that point stay in the index (KAFKA-13727).                          *)
(*  - A tombstone, and a marker without records, gets a delete horizon.    *)
(*    A later pass that begins after the horizon may purge it (KIP-534).   *)
(*  - A crash undoes whole swaps, and only those not in the journal yet.   *)
(*  - A follower that meets a purged offset begins again with an empty     *)
(*    log.  Until it has caught up, nothing is purged ahead of it.         *)
(*  - A copy that was interrupted goes on past a purged offset if all its  *)
(*    records came from logs that were compacted beyond that offset, and   *)
(*    the next marker of each of its open transactions is a commit.        *)
(*                                                                         *)
(* Not modelled: batches, segments and files (a pass may end at any        *)
(* offset), sequences of producers, elections.  The code may keep a marker *)
(* or an expired tombstone longer than this module requires.               *)
(***************************************************************************)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS Keys, Producers, MaxEnd, Acts, Bug

VARIABLES
    log,      \* records [off, kind, key, txn]; txn is the producer of a transaction, or Plain
    start, end, hw,
    aborted,  \* the offsets that the index of aborted transactions covers
    dirty,    \* everything before this offset is compacted
    stamps,   \* <<offset, delete horizon>> of tombstones and markers
    job,      \* the pass in flight
    undo,     \* for each swap that is not in the journal yet, what it changed
    purged,   \* the offsets of expired tombstones and markers
    follower, \* [log, end, copying, clean]; clean is the lowest `dirty` of its fetches
    history   \* the log as it would be without compaction

vars == <<log, start, end, hw, aborted, dirty, stamps, job, undo, purged, follower, history>>

Plain == -1
NoKey == ""
Idle == [upto |-> 0, now |-> 0, horizon |-> 0, purge |-> 0, hw |-> 0]
Fresh == [log |-> {}, end |-> 0, copying |-> TRUE, clean |-> IF "resume" \in Acts THEN MaxEnd ELSE 0]

Min(a, b) == IF a < b THEN a ELSE b
Offsets(S) == {r.off : r \in S}
Below(S, o) == {r \in S : r.off < o}
IsMarker(r) == r.kind \in {"commit", "abort"}
Markers(S) == {r \in S : IsMarker(r)}
InTxn(S) == {r \in S : r.txn # Plain /\ ~IsMarker(r)}

\* The marker among M that ends the transaction of r, as a set: empty while it is open.
EndOf(r, M) == LET later == {m \in M : m.txn = r.txn /\ m.off > r.off}
               IN {m \in later : \A n \in later : m.off <= n.off}
AbortedIn(S) == LET M == Markers(S) IN Offsets({r \in InTxn(S) : \E m \in EndOf(r, M) : m.kind = "abort"})
MarkersWithData(S) == LET M == Markers(S) IN UNION {EndOf(r, M) : r \in InTxn(S)}

Stable(o, h) == LET M == Markers(Below(log, h))
                IN o <= h /\ \A r \in InTxn(Below(log, o)) : \E m \in M : m.txn = r.txn /\ m.off > r.off

Replaced(r, S) == \E s \in S : s.key = r.key /\ s.off > r.off
Counting(S, A) == {r \in S : ~IsMarker(r) /\ r.key # NoKey /\ r.off \notin A}

\* What a reader of committed records builds from S.
Table(S) == LET M == Markers(S)
                C == {r \in Counting(S, AbortedIn(S)) : r.txn = Plain \/ EndOf(r, M) # {}}
            IN {r \in C : r.kind = "value" /\ ~Replaced(r, C)}

Init ==
    /\ log = {} /\ start = 0 /\ end = 0 /\ hw = 0 /\ aborted = {} /\ dirty = 0 /\ stamps = {}
    /\ job = Idle /\ undo = <<>> /\ purged = {} /\ history = {}
    /\ follower = [Fresh EXCEPT !.copying = "follow" \in Acts]

\* Records from a leader that has compacted them have gaps, and may have horizons.
Write(new, e, horizons) ==
    /\ \A r \in new : end <= r.off /\ r.off < e     \* defensive: Next writes only at the end
    /\ log' = log \cup new
    /\ history' = history \cup new
    /\ end' = e
    /\ stamps' = stamps \cup horizons
    /\ aborted' = IF \E r \in new : r.kind = "abort" THEN AbortedIn(log \cup new) ELSE aborted
    /\ UNCHANGED <<start, hw, dirty, job, undo, purged, follower>>

Commit(h) ==
    /\ h <= end     \* defensive: nothing reads beyond the end
    /\ hw' = h
    /\ UNCHANGED <<log, start, end, aborted, dirty, stamps, job, undo, purged, follower, history>>

Truncate(to) ==
    /\ dirty <= to /\ to < end     \* defensive: only committed records are compacted
    /\ log' = Below(log, to)
    /\ history' = Below(history, to)
    /\ end' = to
    /\ hw' = Min(hw, to)
    /\ aborted' = AbortedIn(Below(log, to))
    /\ stamps' = {s \in stamps : s[1] < to}
    /\ job' = Idle
    /\ UNCHANGED <<start, dirty, undo, purged, follower>>

\* The follower deletes the same records.  If it has no later ones, it begins a new copy at the log start offset.
Delete(o) ==
    /\ start < o /\ o <= end     \* defensive: the next line says the rest
    /\ o <= hw \/ Bug = "S5"
    /\ start' = o
    /\ log' = log \ Below(log, o)
    /\ history' = history \ Below(history, o)
    /\ aborted' = {a \in aborted : a >= o}
    /\ stamps' = {s \in stamps : s[1] >= o}
    /\ follower' = IF "follow" \in Acts /\ follower.end < o THEN [Fresh EXCEPT !.end = o]
                   ELSE [follower EXCEPT !.log = @ \ Below(@, o)]
    /\ UNCHANGED <<end, hw, dirty, job, undo, purged>>

Begin(upto, now, horizon) ==
    /\ job = Idle     \* defensive: a second pass would replace the first
    /\ dirty <= upto /\ start < upto /\ upto <= end     \* defensive: Stable and Swap bound it too
    /\ Stable(upto, hw) \/ Bug = "C4"
    /\ job' = [upto |-> upto, now |-> now, horizon |-> horizon, hw |-> hw,
               purge |-> IF follower.copying /\ Bug # "ahead" THEN Min(dirty, follower.end) ELSE dirty]
    /\ UNCHANGED <<log, start, end, hw, aborted, dirty, stamps, undo, purged, follower, history>>

\* The worker failed, or its result is not used.
Abandon ==
    /\ job' = Idle
    /\ UNCHANGED <<log, start, end, hw, aborted, dirty, stamps, undo, purged, follower, history>>

Obsolete(mapped) ==
    LET part == Below(log, mapped)
        keyed == Counting(part, aborted)
        looked == IF Bug = "C1" THEN part ELSE keyed
    IN {r \in part : r.off \in aborted} \cup {r \in looked : Replaced(r, keyed)}

\* Tombstones, and markers without records.
Spent(mapped) == {r \in Below(log, mapped) : r.kind # "value"} \ (Obsolete(mapped) \cup MarkersWithData(log))
Stamped == {s[1] : s \in stamps}
Expired(r) == \E s \in stamps : s[1] = r.off /\ s[2] <= job.now
Purgeable(mapped) == {r \in Spent(mapped) : r.off < job.purge /\ Expired(r)}
Keyless(mapped) == {r \in Below(log, mapped) : r.key = NoKey}

\* The key map reached `mapped`.  The records `gone` are removed, and the offsets `stamped` get the horizon.
Swap(mapped, gone, stamped) ==
    LET obsolete == Obsolete(mapped)
        spent == Spent(mapped)
        offsets == Offsets(gone)
    IN /\ job # Idle     \* defensive: an idle job maps nothing
       /\ dirty <= mapped /\ mapped <= job.upto
       /\ obsolete \subseteq gone
       /\ gone \subseteq obsolete \cup Purgeable(mapped) \cup Keyless(mapped)
       /\ stamped \subseteq Offsets(spent) \ Stamped     \* defensive: a horizon matters only where it is spent
       /\ Offsets({r \in spent : r.kind = "tombstone"}) \subseteq stamped \cup Stamped     \* defensive: without a horizon it stays for ever
       /\ log' = log \ gone
       /\ aborted' = {a \in aborted : a >= IF Bug = "C2" THEN job.upto ELSE mapped}
       /\ dirty' = mapped
       /\ stamps' = {s \in stamps : s[1] \notin offsets} \cup {<<o, job.horizon>> : o \in stamped}
       /\ purged' = purged \cup Offsets(gone \cap spent)
       /\ undo' = IF "crash" \in Acts
                  THEN Append(undo, [gone |-> gone, stamped |-> stamped, dirty |-> dirty,
                                     stamps |-> {s \in stamps : s[1] \in offsets}])
                  ELSE undo
       /\ job' = Idle
       /\ UNCHANGED <<start, end, hw, follower, history>>

\* The oldest swap is durable, and its old files are removed.
Record ==
    /\ undo # <<>>
    /\ undo' = Tail(undo)
    /\ UNCHANGED <<log, start, end, hw, aborted, dirty, stamps, job, purged, follower, history>>

\* The first `kept` swaps of `undo`, and the records before e, survive.  Recovery may forget how far it had compacted.
Crash(kept, e, d) ==
    LET lost == {undo[i] : i \in (kept + 1)..Len(undo)}
        left == {r \in log \cup UNION {u.gone : u \in lost} : start <= r.off /\ r.off < e}
        marked == Offsets(left) \ UNION {u.stamped : u \in lost}
    IN /\ dirty <= e /\ e <= end     \* defensive: only committed records are compacted
       /\ d <= dirty /\ \A u \in lost : d <= u.dirty     \* defensive: records that came back are only compacted later
       /\ log' = left
       /\ history' = Below(history, e)
       /\ end' = e
       /\ hw' = Min(hw, e)
       /\ aborted' = AbortedIn(left)
       /\ dirty' = d
       /\ stamps' = {s \in stamps \cup UNION {u.stamps : u \in lost} : s[1] \in marked}
       /\ purged' = purged \ Offsets(left)
       /\ job' = Idle
       /\ undo' = <<>>
       /\ follower' = [follower EXCEPT !.copying = @ /\ follower.end = 0]
       /\ UNCHANGED start

\* An election or a restart: the leader no longer keeps tombstones and markers for the follower.
Interrupt ==
    /\ follower' = [follower EXCEPT !.copying = @ /\ follower.end = 0]
    /\ UNCHANGED <<log, start, end, hw, aborted, dirty, stamps, job, undo, purged, history>>

MayResume ==
    LET open == {r \in InTxn(follower.log) : EndOf(r, Markers(follower.log)) = {}}
        commits(r) == \E m \in EndOf(r, Markers(Below(log, follower.clean))) : m.kind = "commit"
    IN follower.end < (IF Bug = "resumed" THEN dirty ELSE follower.clean) /\ \A r \in open : commits(r)

Fetch ==
    /\ follower.end < hw     \* defensive: the follower is judged only at the high watermark
    /\ follower' = IF follower.end \in purged /\ ~follower.copying /\ ~MayResume /\ Bug # "missed"
                   THEN Fresh
                   ELSE [log |-> follower.log \cup {r \in log : r.off = follower.end},
                         end |-> follower.end + 1,
                         copying |-> follower.copying /\ follower.end + 1 < hw,
                         clean |-> Min(follower.clean, dirty)]
    /\ UNCHANGED <<log, start, end, hw, aborted, dirty, stamps, job, undo, purged, history>>

\* All markers have one key, which a record may have too.
Writable == [off : {end}, kind : {"value"}, key : Keys, txn : Producers \cup {Plain}]
            \cup [off : {end}, kind : {"tombstone"}, key : Keys, txn : {Plain}]
            \cup [off : {end}, kind : {"commit", "abort"}, key : {"a"},
                  txn : {r.txn : r \in {s \in InTxn(log) : EndOf(s, Markers(log)) = {}}}]

\* Arguments that the other cases of Next never choose: the guards alone must refuse the wrong ones.
AnyArguments ==
    \/ \E o \in hw..MaxEnd : Commit(o) \/ Truncate(o)
    \/ \E o \in 0..MaxEnd : Delete(o)
    \/ \E upto \in 0..MaxEnd : Begin(upto, 0, 1)
    \/ \E mapped \in 0..MaxEnd, gone \in SUBSET log, stamped \in SUBSET Offsets(log) : Swap(mapped, gone, stamped)
    \/ \E kept \in 0..Len(undo), e \in hw..MaxEnd, d \in 0..MaxEnd : Crash(kept, e, d)

Next ==
    \/ end < MaxEnd /\ \E r \in Writable : Write({r}, end + 1, {})
    \/ Commit(hw + 1)
    \/ "cut" \in Acts /\ Truncate(hw)
    \/ "cut" \in Acts /\ Delete(start + 1)
    \/ Len(undo) < 2 /\ \E upto \in 1..end, now \in {0, 1} : Begin(upto, now, 1)
    \/ Abandon
    \/ \E mapped \in 1..job.upto : \E expired \in SUBSET Purgeable(mapped) :
          Swap(mapped, Obsolete(mapped) \cup expired, Offsets(Spent(mapped)) \ Stamped)
    \/ Record
    \/ "crash" \in Acts /\ \E kept \in 0..Len(undo), e \in hw..end, d \in 0..dirty : Crash(kept, e, d)
    \/ "follow" \in Acts /\ Fetch
    \/ "resume" \in Acts /\ Interrupt
    \/ "any" \in Acts /\ AnyArguments

Spec == Init /\ [][Next]_vars

-----------------------------------------------------------------------------
LogStartWithinHw == start <= hw
OffsetsPreserved == log \subseteq history
AbortedStaysAborted == aborted = AbortedIn(log)

\* Whatever is truncated later, a reader from the start builds the table that was written.
ReaderSeesConsistentPrefix == \A o \in hw..end : Table(Below(log, o)) = Table(Below(history, o))
FollowerBuildsTheTable == follower.end = hw => Table(follower.log) = Table(Below(history, hw))

\* What compaction removes in a step, as opposed to truncation and retention.
Removed == {r \in log \ log' : start' <= r.off /\ r.off < end'}

NothingAboveMinCleaned == \A r \in Removed : (\E s \in Removed : s.off > r.off) \/ Stable(r.off + 1, job.hw)
MarkerKeptWhileDataRemains == Markers(Removed) = {} \/ Markers(Removed) \cap MarkersWithData(log) = {}
LatestPerKeyPreserved ==
    \A r \in Counting(Removed, aborted) : r.kind = "value" => Replaced(r, Counting(Below(log', job.hw), aborted))
TombstoneKeptForDeleteRetention ==
    \A r \in Counting(Removed, aborted) :
        r.kind = "tombstone" => Expired(r) \/ Replaced(r, Counting(Below(log', job.hw), aborted))

OnlyStable == [][NothingAboveMinCleaned]_vars
MarkersStay == [][MarkerKeptWhileDataRemains]_vars
ValuesStay == [][LatestPerKeyPreserved]_vars
TombstonesStay == [][TombstoneKeptForDeleteRetention]_vars

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

ValueCompacted     == \E r \in history \ log : r.kind = "value" /\ r.off >= start
TombstoneExpired   == \E r \in history : r.kind = "tombstone" /\ r.off \in purged
MarkerExpired      == \E r \in Markers(history) : r.off \in purged
CutAfterCompaction == ValueCompacted /\ end' < end
SwapUndone         == \E r \in history \ log : r \in log'
CopyResumes        == follower.end \in purged /\ ~follower.copying /\ follower'.end > follower.end
FollowerCopiesHole == \E r \in history \ log : follower.end <= r.off /\ r.off < follower'.end
=============================================================================
