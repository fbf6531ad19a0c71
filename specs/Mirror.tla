------------------------------- MODULE Mirror -------------------------------
(***************************************************************************)
(* One partition of a source, and its copy in another cluster.             *)
(*                                                                         *)
(* Rules                                                                   *)
(*  - An append names the end that it continues, and how often the copy    *)
(*    was reset.  So it may arrive late, or twice.                         *)
(*  - A range that retention removed at the source is never bridged: the   *)
(*    copy is reset.                                                       *)
(*  - A mirror that was not complete within delete.retention.ms takes no   *)
(*    hole into a copy that has records: the hole may have held a          *)
(*    tombstone or a marker for them.                                      *)
(*  - After the promotion has begun, no append is accepted.  The log is    *)
(*    sealed when no transaction is open, no producer of this cluster has  *)
(*    a copied state, and no replica has an append that may still commit.  *)
(*                                                                         *)
(* `copy` is all that was committed since the last reset, without the      *)
(* target's own retention and compaction.  Replication is reduced to       *)
(* `loose`.  Not modelled: batches, generations, groups, a source that     *)
(* loses committed records.  `timely` is an assumption: no clock makes the *)
(* source remove a tombstone early.                                        *)
(***************************************************************************)
EXTENDS Integers, FiniteSets

CONSTANTS Keys, Producers, MaxEnd, Acts, Bug

VARIABLES
    history,  \* all that the source has committed: records [off, kind, key, pid, txn, body]
    kept,     \* those of them that it still has
    srcStart, srcEnd, compacts, timely,
    late,     \* the copy has not been complete for delete.retention.ms
    flights,  \* appends that were sent: [resets, from, to, recs]
    loose,    \* those that a replica has, and that may still be committed
    copy, end, resets,
    copied,   \* the records of `copy` from this offset on are not the source's
    state,    \* "mirroring", "promoting", "promoted"
    known,    \* copied producers whose state the log has
    issued,   \* producer ids of the target
    acked     \* records that the target has acknowledged to its producers

source == <<history, kept, srcStart, srcEnd, compacts, timely>>
log == <<copy, end, resets, copied, known>>
vars == <<history, kept, srcStart, srcEnd, compacts, timely, late, flights, loose, copy, end, resets, copied, state,
          known, issued, acked>>

Plain == -1
NoKey == ""
Rec(o, kind, key, p, txn, body) == [off |-> o, kind |-> kind, key |-> key, pid |-> p, txn |-> txn, body |-> body]
IsMarker(r) == r.kind \in {"commit", "abort"}
Between(S, a, b) == {r \in S : r.off >= a /\ r.off < b}
Open(S) == LET M == {m \in S : IsMarker(m)}
           IN {r.pid : r \in {d \in S : d.txn /\ ~IsMarker(d) /\ \A m \in M : m.pid # d.pid \/ m.off < d.off}}
Replaced(r) == \E s \in history : s.key = r.key /\ s.off > r.off

\* Whether S still needs the tombstone or the marker m.
Needs(S, m) == IF IsMarker(m) THEN m.pid \in Open({r \in S : r.off < m.off /\ r.pid = m.pid})
               ELSE m.kind = "tombstone" /\ \E r \in S : r.key = m.key /\ r.off < m.off /\ r.kind = "value" /\ ~r.txn

Init ==
    /\ history = {} /\ kept = {} /\ srcStart = 0 /\ srcEnd = 0 /\ compacts = ("compact" \in Acts) /\ timely = TRUE
    /\ late = FALSE /\ flights = {} /\ loose = {} /\ copy = {} /\ end = 0 /\ resets = 0 /\ copied = 0
    /\ state = "mirroring" /\ known = {} /\ issued = Producers /\ acked = {}

\* The source -----------------------------------------------------------------

Write(recs, to) ==
    /\ history' = history \cup recs /\ kept' = kept \cup recs /\ srcEnd' = to
    /\ UNCHANGED <<srcStart, compacts, timely, late, flights, loose, log, state, issued, acked>>

Retain ==
    /\ srcStart' = srcStart + 1 /\ kept' = {r \in kept : r.off > srcStart}
    /\ UNCHANGED <<history, srcEnd, compacts, timely, late, flights, loose, log, state, issued, acked>>

\* The records of a transaction go when it has ended: they are aborted, or replaced by records that are not modelled.
Compact(r) ==
    /\ IF r.kind = "value" THEN (IF r.txn THEN r.pid \notin Open(history) ELSE Replaced(r))
       ELSE ~Needs(kept, r) /\ (late \/ r.off < end)
    /\ kept' = kept \ {r}
    /\ UNCHANGED <<history, srcStart, srcEnd, compacts, timely, late, flights, loose, log, state, issued, acked>>

\* The mirror -----------------------------------------------------------------

Doze == late' = TRUE /\ UNCHANGED <<source, flights, loose, log, state, issued, acked>>

Fetch(to) ==
    /\ end >= srcStart \/ Bug = "bridge"
    /\ ~late \/ copy = {} \/ Between(history, end, to) \subseteq kept \/ Bug = "hole"
    /\ flights' = flights \cup {[resets |-> resets, from |-> end, to |-> to, recs |-> Between(kept, end, to)]}
    /\ UNCHANGED <<source, late, loose, log, state, issued, acked>>

\* The target -----------------------------------------------------------------

Accept(f) ==
    /\ state = "mirroring"
    /\ f.resets = resets \/ Bug = "stale"
    /\ loose' = loose \cup {f}
    /\ UNCHANGED <<source, late, flights, log, state, issued, acked>>

Commit(f) ==
    /\ f.from = end
    /\ copy' = copy \cup f.recs /\ end' = f.to /\ copied' = f.to
    /\ known' = known \cup ({r.pid : r \in f.recs} \ {Plain})
    /\ UNCHANGED <<source, late, flights, loose, resets, state, issued, acked>>

Reset(start) ==
    /\ state = "mirroring"
    /\ copy' = {} /\ end' = start /\ copied' = start /\ resets' = resets + 1 /\ known' = {}
    /\ loose' = {} /\ late' = FALSE
    /\ UNCHANGED <<source, flights, state, issued, acked>>

Promote ==
    /\ state = "mirroring"
    /\ state' = "promoting"
    /\ UNCHANGED <<source, late, flights, loose, log, issued, acked>>

Abort(p) ==
    /\ state = "promoting" \* defensive: an abort at another time is wrong in ways that this module does not describe
    /\ copy' = copy \cup {Rec(end, "abort", NoKey, p, TRUE, 0)} /\ end' = end + 1
    /\ UNCHANGED <<source, late, flights, loose, resets, copied, known, state, issued, acked>>

Forget ==
    /\ state = "promoting" \* defensive: as for Abort
    /\ known' = {} /\ end' = end + 1
    /\ UNCHANGED <<source, late, flights, loose, copy, resets, copied, state, issued, acked>>

Seal ==
    /\ state = "promoting" \* defensive: sealing at once is a promotion too
    /\ Open(copy) = {} \/ Bug = "open"
    /\ known \cap issued = {} \/ Bug = "ids"
    /\ state' = "promoted" /\ loose' = IF Bug = "early" THEN loose ELSE {}
    /\ UNCHANGED <<source, late, flights, log, issued, acked>>

\* The first batch of a producer looks like a retry of a copied one with its id.
Produce(r) ==
    /\ state = "promoted"
    /\ acked' = acked \cup {r}
    /\ IF r.pid \in known THEN UNCHANGED <<copy, end>> ELSE copy' = copy \cup {r} /\ end' = r.off + 1
    /\ UNCHANGED <<source, late, flights, loose, resets, copied, known, state, issued>>

Next ==
    \/ /\ srcEnd < MaxEnd
       /\ \/ \E k \in Keys, kind \in {"value", "tombstone"} : Write({Rec(srcEnd, kind, k, Plain, FALSE, 1)}, srcEnd + 1)
          \/ \E p \in Producers : Write({Rec(srcEnd, "value", NoKey, p, TRUE, 1)}, srcEnd + 1)
          \/ \E p \in Open(history) : Write({Rec(srcEnd, "abort", NoKey, p, TRUE, 1)}, srcEnd + 1)
    \/ "retain" \in Acts /\ srcStart < srcEnd /\ Retain
    \/ compacts /\ (Doze \/ \E r \in kept : Compact(r))
    \/ Cardinality(flights) < 2 /\ \E to \in (end + 1)..srcEnd : Fetch(to)
    \/ \E f \in flights : Accept(f)
    \/ \E f \in loose : Commit(f)
    \/ resets < 1 /\ Reset(srcStart)
    \/ /\ "promote" \in Acts
       /\ \/ Promote \/ Seal
          \/ \E p \in Open(copy) : Abort(p)
          \/ known # {} /\ Forget
          \/ acked = {} /\ \E p \in issued : Produce(Rec(end, "value", "new", p, FALSE, 2))

Spec == Init /\ [][Next]_vars

\* Properties -----------------------------------------------------------------

\* What the copy has not got of the source's records in the range by which it has just grown.
Skipped == IF resets' = resets /\ copied' > copied THEN Between(history, copied, copied') \ copy' ELSE {}

\* The copy is a prefix of the source, offset by offset, up to compaction and retention.
SameRecords == resets' # resets \/ \A r \in copy' \ copy : r.off >= copied' \/ (r \in history /\ r.off >= copied)
OnlyCompacted == \A r \in Skipped : compacts /\ (r.kind # "value" \/ r.txn \/ Replaced(r))
NoDeletionMissed == timely => \A m \in Skipped : m.kind = "value" \/ ~Needs(copy', m) \/ (~IsMarker(m) /\ Replaced(m))
Grows == resets' # resets \/ (end' >= end /\ copied' >= copied)
Final == state = "promoted" => state' = state /\ copied' = copied /\ resets' = resets
Closed == state' = "promoted" /\ state # "promoted" => Open(copy') = {}
Early == state # "promoted" => acked' = acked

CopyIsPrefix == [][SameRecords]_vars
NothingSkipped == [][OnlyCompacted]_vars
DeletionsArrive == [][NoDeletionMissed]_vars
CopyGrows == [][Grows]_vars
PromotionIsFinal == [][Final]_vars
NothingHangs == [][Closed]_vars
ClosedToProducers == [][Early]_vars

AckedStays == acked \subseteq copy

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

CopyReset          == resets > 0 /\ copy # {}
PromotionAborts    == state # "mirroring" /\ \E r \in copy \ history : r.kind = "abort"
PromotedCopyGrows  == acked # {} /\ copy \intersect history # {}
CompactedGapCopied == \E r \in history \ copy : r.off < end /\ copy # {}
=============================================================================
