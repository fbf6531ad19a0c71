------------------------ MODULE ReplicationRefinement ------------------------
(* PartitionReplication refines AbstractReplication: under the mapping below, its initial state is an initial state of
   that module, and each of its steps is a step of that module or changes nothing there.  The model checker shows this
   within the bounds of each configuration, under the assumptions of the proof.

   Four history variables hold what the abstract module remembers and PartitionReplication forgets.  They follow from
   each step, and prevent none. *)
EXTENDS PartitionReplication

(* Elections are clean, disks keep what was synced or are replaced, damage is detected, and there is no bucket. *)
ASSUME Sync /\ ~Unclean /\ Acts \subseteq {"fence", "elect", "compare", "isr", "lag", "resign", "follow", "late", "wipe", "damage"}

VARIABLES
    reported,   \* what any Fetch has reported of the present logs
    outdated,   \* what it has reported of logs that were lost or emptied since
    failed,     \* the machines that have lost a disk, found damage or resigned, and are not repaired
    committed   \* the records that have been below the high watermark of any replica

all == <<vars, reported, outdated, failed, committed>>

(* The abstract module knows a record by its id, which is unique. *)
Ids(q)        == {q[i].id : i \in DOMAIN q}
BelowHw(r)    == Ids(Cut(log[r], hw[r]))
SendsFetch(f) == \E l \in Replicas : Fetch(f, l) \/ Delay(f, l)
Blank         == {r \in Replicas : phase[r] = "blank"}
IsStale(a)    == \E f \in a.isr : a.be[f] \notin {0, reg[f]}

(* The replicas that empty their damaged logs in this step. *)
Emptied == {r \in Replicas : phase[r] = "damaged" /\ phase'[r] = "up"}

(* In this step, the current leader counts a fetch from the present disk of f. *)
IsHeard(f) ==
    \E l \in Replicas : /\ seen[l].epoch = ctl.epoch /\ f \notin Blank
                        /\ pos'[l][f] # pos[l][f] /\ pos'[l][f].be = reg[f]

(* The replicas whose disks are lost or damaged. *)
Broken == {r \in Replicas : phase[r] \in {"blank", "damaged"}}

IsAccepted == ask # NoRequest /\ ask' = NoRequest /\ ctl' # ctl
Repaired   == IF Cardinality(failed) > 1 THEN {} ELSE {r \in ask.isr \ ctl.isr : phase[r] = "up"}

InitWithHistory == Init /\ reported = {} /\ outdated = {} /\ failed = {} /\ committed = {}

RecordHistory ==
    /\ reported' = IF phase' # phase THEN {t \in reported : t[1] \notin Blank' \union Emptied}
                   ELSE IF UNCHANGED <<pos, late>> THEN reported
                   ELSE reported \union UNION {{<<f, seen[f].epoch, x>> : x \in Ids(log[f])} :
                                               f \in {r \in Replicas : SendsFetch(r)}}
    /\ outdated' = {t \in outdated : t[2] < ctl.epoch \/ ~IsHeard(t[1])}
                   \union {t \in reported \ reported' : t[2] < ctl.epoch \/ t[1] \notin Emptied}
    /\ failed' = IF IsAccepted THEN (failed \ Repaired) \union ({ask.from} \ ask.isr) ELSE failed \union Broken'
    /\ committed' = IF hw' = hw THEN committed ELSE committed \union UNION {BelowHw(r)' : r \in Replicas}

NextWithHistory == Next /\ RecordHistory

SpecWithHistory == InitWithHistory /\ [][NextWithHistory]_all

Abstract == INSTANCE AbstractReplication WITH
    Records     <- 1 .. MaxRecords + 1,     \* the step that leaves the bounds is checked too
    minIsr      <- Min2(Enough(Partition, Replicas), 2),
    elected     <- {ctl.leader} \ {None},
    epoch       <- ctl.epoch,
    version     <- ctl.pepoch,
    isr         <- ctl.isr,
    elr         <- reserve.elr,
    requests    <- IF ask = NoRequest THEN {} ELSE {<<ask.pepoch, r>> : r \in ask.isr},
    stale       <- IF ask # NoRequest /\ IsStale(ask) THEN {ask.pepoch} ELSE {},
    restarted   <- {r \in Replicas : phase[r] # "up"},
    blank       <- Blank,
    seenEpoch   <- [r \in Replicas |-> seen[r].epoch],
    leading     <- {r \in Replicas : Leads(r)},
    underMinIsr <- {r \in Replicas : Leads(r) /\ Cardinality(seen[r].isr) < MinIsr},
    seenVersion <- [r \in Replicas |-> seen[r].pepoch],
    seenIsr     <- [r \in Replicas |-> seen[r].isr],
    proposed    <- pend,
    inherited   <- [r \in Replicas |-> Ids(Cut(log[r], start[r]))],
    belowHw     <- [r \in Replicas |-> IF Leads(r) THEN BelowHw(r) ELSE {}],
    log         <- [r \in Replicas |-> Ids(log[r])],
    synced      <- [r \in Replicas |-> Ids(Kept(r))],
    produced    <- 1 .. count.made

Refines == Abstract!Spec

(* The copy that the second theorem promises is therefore on no lost or damaged disk. *)
BrokenHaveFailed == Broken \subseteq failed

(* The theorems about committed records therefore cover all that clients were acknowledged or have read. *)
ClientsSeeCommitted == Ids(told) \subseteq committed

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

DeposedLeaderCommits == Abstract!DeposedLeaderCommits
FollowerTruncates    == \E r \in Replicas : disk'[r] < disk[r]
FailedIsRepaired     == told # <<>> /\ failed # {} /\ failed' = {}
CommitWithoutReplica == \E r \in Replicas : ~(committed \subseteq Ids(log[r]))
=============================================================================
