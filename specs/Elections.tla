------------------------------- MODULE Elections -------------------------------
(* How a partition changes with its in-sync replicas (ISR): which replicas stay eligible, and which may lead.

   These rules have no state.  Elr and PartitionReplication show that they lose no records; Controller says when they
   apply.

   A partition is a record with at least these fields:
     leader, epoch   the leader, or None; the number of elections
     isr, elr        the in-sync replicas; replicas outside of the ISR that have every committed record (KIP-966)
     last            while there is no leader: the last leader, or the other replicas if its disk was replaced
     risky           a leader was elected although it may lack records (KIP-704)
     adding          only if MinIsr = 0: the replicas that a reassignment is adding *)
EXTENDS Integers, FiniteSets

CONSTANTS
    None,       \* no broker
    MinIsr,     \* min.insync.replicas; 0: it is not set, and each partition derives it
    Sync,       \* TRUE: durability sync; FALSE: replicated
    Unclean,    \* TRUE: unclean.leader.election.enable
    Acts,       \* what may happen in the small model; with "compare", logs are compared (see RestoredReplica)
    Bug         \* "none", or what is planted

Min2(a, b) == IF a < b THEN a ELSE b

(* How many of the replicas all of the partition p must be in sync for a commit. *)
Enough(p, all) ==
    IF MinIsr # 0 THEN Min2(MinIsr, Cardinality(all)) ELSE IF Cardinality(all \ p.adding) >= 3 THEN 2 ELSE 1

(* The eligible replicas outside of the new ISR isr.  The logs of lost may lack records. *)
Eligible(p, isr, all, lost) ==
    IF (Cardinality(isr) >= Enough(p, all) /\ Bug # "kept") \/ Bug = "dropped" THEN {}
    ELSE (((p.isr \union p.elr) \ isr) \intersect all) \ (IF Bug = "R16" THEN {} ELSE lost)

Whole(p, isr, all, lost) == IF isr # {} THEN isr ELSE Eligible(p, isr, all, lost)

(* The possible leaders among live.  The leader of p stays if it can.  If no replica is complete, the partition waits for
   its last leader.  A live replica that has reported a longer log then takes its place; the reports are not modelled.
   An election without an ISR may wait for a comparison of several logs. *)
Leaders(p, isr, all, lost, live) ==
    LET whole == Whole(p, isr, all, lost)
        able  == whole \intersect live
        last  == IF whole = {} THEN p.last \intersect all \intersect live ELSE {}
        waits == IF ~Unclean /\ all \ live # {} THEN {None} ELSE {}
        compares == "compare" \in Acts /\ isr = {} /\ Cardinality(all) > 1
    IN  (IF compares THEN {None} ELSE {}) \union
        CASE p.leader \in able                     -> {p.leader}
          [] able # {}                             -> able
          [] last # {}                             -> IF Sync /\ ~compares THEN last ELSE (all \intersect live) \union waits
          [] Unclean /\ all \intersect live # {}   -> all \intersect live
          [] OTHER                                 -> {None}

(* The possible leaders when an operator requests an unclean election (KIP-460): any live replica, if there is no better one. *)
ForcedLeaders(p, all, live) ==
    LET usual == Leaders(p, p.isr, all, {}, live) IN IF usual = {None} THEN all \intersect live ELSE usual \ {None}

(* p after a comparison: the logs of short lack committed records.  If an eligible replica is live, the winner l has all of
   its log, and so is eligible too. *)
Compared(p, short, live, l) ==
    [p EXCEPT !.elr = (@ \ short) \union (IF (@ \ short) \intersect live = {} THEN {} ELSE {l} \ (short \union {None}))]

(* The replicas that have every committed record, and could lead if the leader of p left its ISR. *)
Successors(p, all, live) == (Whole(p, p.isr \ {p.leader}, all, {}) \intersect live) \ {p.leader}

LastLeaders(p) == IF p.last # {} THEN p.last ELSE {p.leader}

(* The partition with l, one of these, as its leader. *)
Settled(p, isr, all, lost, l) ==
    LET elr   == Eligible(p, isr, all, lost)
        clean == l = None \/ l \in Whole(p, isr, all, lost)
    IN  [p EXCEPT !.leader = l,
                  !.epoch  = IF l = p.leader THEN @ ELSE @ + 1,
                  !.isr    = IF l \in isr \union {None} THEN isr ELSE {l},
                  !.elr    = IF l \in isr \union {None} THEN elr ELSE IF clean /\ Enough(p, all) > 1 THEN elr \ {l} ELSE {},
                  !.last   = IF l = None THEN LastLeaders(p) \intersect all ELSE {},
                  !.risky  = @ \/ ~clean]
=============================================================================
