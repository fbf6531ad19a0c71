--------------------------- MODULE ControllerTrace --------------------------
(* Checks a trace of the simulator against Controller.  A machine of the trace is one partition with the brokers.
   TraceCluster says how lines are checked. *)
EXTENDS Controller, TraceCluster

traceVars == <<vars, held, at>>

TheBrokers == TraceConstant("Brokers")
TheNone    == TraceConstant("None")
TheFirst   == TraceConstant("First")
TheTarget  == TraceConstant("Target")
TheActs    == TraceConstant("Acts")
TheMinIsr  == TraceConstant("MinIsr")
TheSync    == TraceConstant("Sync")
TheUnclean == TraceConstant("Unclean")
TheBug     == TraceConstant("Bug")
TheMaxLog  == TraceConstant("MaxLog")

TraceState ==
    [log |-> log, high |-> high, life |-> life, seen |-> seen, led |-> led]

TraceInit ==
    /\ TraceFirstLine
    /\ log  = TraceFirst(at, "log")
    /\ high = TraceFirst(at, "high")
    /\ life = TraceFirst(at, "life")
    /\ seen = TraceFirst(at, "seen")
    /\ led  = TraceFirst(at, "led")

TraceMoves(k) ==
    /\ log'  = TraceNew(k, "log", log)
    /\ high' = TraceNew(k, "high", high)
    /\ life' = TraceNew(k, "life", life)
    /\ seen' = TraceNew(k, "seen", seen)
    /\ led'  = TraceNew(k, "led", led)

TraceAllows(k) ==
    LET name == TraceAction(k)
        w(i) == TraceWitness(k, i)
    IN  \/ name = "Restart"  /\ Restart(w(1))
        \/ name = "Register" /\ Register(w(1), w(2))
        \/ name = "Return"   /\ Return(w(1), w(2))
        \/ name = "Replace"  /\ Replace(w(1), w(2), w(3))
        \/ name = "Unfence"  /\ Unfence(w(1))
        \/ name = "Admit"    /\ Admit(w(1))
        \/ name = "Withdraw" /\ Withdraw(w(1), w(2), w(3))
        \/ name = "Fence"    /\ Fence(w(1))
        \/ name = "Leave"    /\ Leave(w(1))
        \/ name = "Go"       /\ Go(w(1))
        \/ name = "AlterIsr" /\ AlterIsr(w(1), w(2), w(3))
        \/ name = "GiveUp"   /\ GiveUp(w(1))
        \/ name = "Ease"     /\ Ease
        \/ name = "Release"  /\ Release
        \/ name = "Reelect"  /\ Reelect
        \/ name = "Elect"    /\ Elect(w(1))
        \/ name = "Depose"   /\ Depose
        \/ name = "Compare"  /\ Compare(w(1), w(2))
        \/ name = "GiveWay"  /\ GiveWay
        \/ name = "ElectUnclean" /\ ElectUnclean(w(1))
        \/ name = "RecoverQuorum" /\ RecoverQuorum(w(1), w(2))
        \/ name = "Reconcile" /\ Reconcile(w(1))
        \/ name = "Cancel"   /\ Cancel
        \/ name = "Reassign" /\ Reassign(w(1))
        \/ name = "Commit"   /\ Commit
        \/ name = "Failover" /\ Failover(w(1))
        \/ name = "Learn"    /\ Learn(w(1))

TraceNext ==
    IF at \in TraceEnds THEN UNCHANGED traceVars
    ELSE at' = at + 1 /\ TraceMoves(at + 1) /\ TraceLine(at + 1, TraceState, TraceState', TraceAllows(at + 1))

TraceSpec == TraceInit /\ [][TraceNext]_traceVars

TraceLeaderIsInSync          == TraceIsWhole => LeaderIsInSync
TraceFencedNotInIsr          == TraceIsWhole => FencedNotInIsr
TraceInSyncInThisLife        == TraceIsWhole => InSyncInThisLife
TraceNothingIsForgotten      == TraceIsWhole => NothingIsForgotten
TracePartitionEpochCounts    == TraceIsWhole => PartitionEpochCounts
TraceBrokerEpochMonotone     == TraceIsWhole => BrokerEpochMonotone
TraceOneLeaderPerEpoch       == TraceIsWhole => OneLeaderPerEpoch
TraceFreshComesLast          == TraceIsWhole => FreshComesLast
TraceReassignmentKeepsIsr    == TraceIsWhole => ReassignmentKeepsIsr
TraceCancelKeepsRecords      == TraceIsWhole => CancelKeepsRecords
TraceBrokersSeeOnlyCommitted == TraceIsWhole => BrokersSeeOnlyCommitted
=============================================================================
