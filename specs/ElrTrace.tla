------------------------------ MODULE ElrTrace ------------------------------
(* Checks a trace of the simulator against Elr.  A machine of the trace is one partition.
   TraceCluster says how lines are checked. *)
EXTENDS Elr, TraceCluster

traceVars == <<vars, held, at>>

TheReplicas   == TraceConstant("Replicas")
TheNone       == TraceConstant("None")
TheMinIsr     == TraceConstant("MinIsr")
TheSync       == TraceConstant("Sync")
TheUnclean    == TraceConstant("Unclean")
TheBug        == TraceConstant("Bug")
TheMaxEpoch   == TraceConstant("MaxEpoch")
TheMaxRecords == TraceConstant("MaxRecords")
TheActs       == TraceConstant("Acts")
TheMaxCrashes == TraceConstant("MaxCrashes")
TheMaxLosses  == TraceConstant("MaxLosses")

TraceState ==
    [ctl |-> ctl, fenced |-> fenced, up |-> up, sure |-> sure, rot |-> rot, mute |-> mute, seen |-> seen,
     pos |-> pos, has |-> has, safe |-> safe, told |-> told, count |-> count]

TraceInit ==
    /\ TraceFirstLine
    /\ ctl    = TraceFirst(at, "ctl")
    /\ fenced = TraceFirst(at, "fenced")
    /\ up     = TraceFirst(at, "up")
    /\ sure   = TraceFirst(at, "sure")
    /\ rot    = TraceFirst(at, "rot")
    /\ mute   = TraceFirst(at, "mute")
    /\ seen   = TraceFirst(at, "seen")
    /\ pos    = TraceFirst(at, "pos")
    /\ has    = TraceFirst(at, "has")
    /\ safe   = TraceFirst(at, "safe")
    /\ told   = TraceFirst(at, "told")
    /\ count  = TraceFirst(at, "count")

TraceMoves(k) ==
    /\ ctl'    = TraceNew(k, "ctl", ctl)
    /\ fenced' = TraceNew(k, "fenced", fenced)
    /\ up'     = TraceNew(k, "up", up)
    /\ sure'   = TraceNew(k, "sure", sure)
    /\ rot'    = TraceNew(k, "rot", rot)
    /\ mute'   = TraceNew(k, "mute", mute)
    /\ seen'   = TraceNew(k, "seen", seen)
    /\ pos'    = TraceNew(k, "pos", pos)
    /\ has'    = TraceNew(k, "has", has)
    /\ safe'   = TraceNew(k, "safe", safe)
    /\ told'   = TraceNew(k, "told", told)
    /\ count'  = TraceNew(k, "count", count)

TraceAllows(k) ==
    LET name == TraceAction(k)
        w(i) == TraceWitness(k, i)
    IN  \/ name = "Register" /\ Register(w(1), w(2))
        \/ name = "Unfence"  /\ Unfence(w(1), w(2))
        \/ name = "GiveUp"   /\ GiveUp(w(1), w(2))
        \/ name = "Replace"  /\ Replace(w(1), w(2))
        \/ name = "Rot"      /\ Rot(w(1))
        \/ name = "Compare"  /\ Compare(w(1), w(2))
        \/ name = "GiveWay"  /\ GiveWay
        \/ name = "Reconcile" /\ Reconcile(w(1))
        \/ name = "ElectUnclean" /\ ElectUnclean(w(1))
        \/ name = "Fence"    /\ Fence(w(1), w(2))
        \/ name = "Depose"   /\ Depose(w(1))
        \/ name = "AlterIsr" /\ AlterIsr(w(1), w(2), w(3))
        \/ name = "Learn"    /\ Learn(w(1))
        \/ name = "Produce"  /\ Produce(w(1))
        \/ name = "Flush"    /\ Flush(w(1))
        \/ name = "ConfirmSync" /\ ConfirmSync(w(1))
        \/ name = "Mend"     /\ Mend(w(1))
        \/ name = "Stop"     /\ Stop(w(1))
        \/ name = "Kill"     /\ Kill(w(1))
        \/ name = "Visit"    /\ Visit(w(1))
        \/ name = "Copy"     /\ Copy(w(1), w(2))
        \/ name = "Commit"   /\ Commit(w(1), w(2))
        \/ name = "Crash"    /\ Crash(w(1), w(2))

TraceNext ==
    IF at \in TraceEnds THEN UNCHANGED traceVars
    ELSE at' = at + 1 /\ TraceMoves(at + 1) /\ TraceLine(at + 1, TraceState, TraceState', TraceAllows(at + 1))

TraceSpec == TraceInit /\ [][TraceNext]_traceVars

TraceIsrElrDisjoint         == TraceIsWhole => IsrElrDisjoint
TraceElrEmptyWhenIsrIsLarge == TraceIsWhole => ElrEmptyWhenIsrIsLarge
TraceLeaderInIsr            == TraceIsWhole => LeaderInIsr
TraceFencedNotInIsr         == TraceIsWhole => FencedNotInIsr
TraceCandidateCompleteness  == TraceIsWhole => CandidateCompleteness
TraceLeaderCompleteness     == TraceIsWhole => LeaderCompleteness
TraceMinIsrRecoveryQuorum   == TraceIsWhole => MinIsrRecoveryQuorum
TraceUncleanIsLastResort    == [][TraceIsStep => LastResortStep]_vars
=============================================================================
