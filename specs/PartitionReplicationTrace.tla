---------------------- MODULE PartitionReplicationTrace ---------------------
(* Checks a trace of the simulator against PartitionReplication.  A machine of the trace is one partition.
   TraceCluster says how lines are checked. *)
EXTENDS PartitionReplication, TraceCluster

traceVars == <<vars, held, at>>

TheReplicas   == TraceConstant("Replicas")
TheNone       == TraceConstant("None")
TheMinIsr     == TraceConstant("MinIsr")
TheSync       == TraceConstant("Sync")
TheUnclean    == TraceConstant("Unclean")
TheBug        == TraceConstant("Bug")
TheActs       == TraceConstant("Acts")
TheMaxEpoch   == TraceConstant("MaxEpoch")
TheMaxRecords == TraceConstant("MaxRecords")
TheMaxCrashes == TraceConstant("MaxCrashes")
TheMaxChanges == TraceConstant("MaxChanges")

TraceState ==
    [ctl |-> ctl, reserve |-> reserve, reg |-> reg, fenced |-> fenced, ask |-> ask, late |-> late, phase |-> phase,
     seen |-> seen, start |-> start, pos |-> pos, pend |-> pend, hw |-> hw, log |-> log, disk |-> disk,
     told |-> told, count |-> count]

TraceInit ==
    /\ TraceFirstLine
    /\ ctl     = TraceFirst(at, "ctl")
    /\ reserve = TraceFirst(at, "reserve")
    /\ reg     = TraceFirst(at, "reg")
    /\ fenced  = TraceFirst(at, "fenced")
    /\ ask     = TraceFirst(at, "ask")
    /\ late    = TraceFirst(at, "late")
    /\ phase   = TraceFirst(at, "phase")
    /\ seen    = TraceFirst(at, "seen")
    /\ start   = TraceFirst(at, "start")
    /\ pos     = TraceFirst(at, "pos")
    /\ pend    = TraceFirst(at, "pend")
    /\ hw      = TraceFirst(at, "hw")
    /\ log     = TraceFirst(at, "log")
    /\ disk    = TraceFirst(at, "disk")
    /\ told    = TraceFirst(at, "told")
    /\ count   = TraceFirst(at, "count")

TraceMoves(k) ==
    /\ ctl'     = TraceNew(k, "ctl", ctl)
    /\ reserve' = TraceNew(k, "reserve", reserve)
    /\ reg'     = TraceNew(k, "reg", reg)
    /\ fenced'  = TraceNew(k, "fenced", fenced)
    /\ ask'     = TraceNew(k, "ask", ask)
    /\ late'    = TraceNew(k, "late", late)
    /\ phase'   = TraceNew(k, "phase", phase)
    /\ seen'    = TraceNew(k, "seen", seen)
    /\ start'   = TraceNew(k, "start", start)
    /\ pos'     = TraceNew(k, "pos", pos)
    /\ pend'    = TraceNew(k, "pend", pend)
    /\ hw'      = TraceNew(k, "hw", hw)
    /\ log'     = TraceNew(k, "log", log)
    /\ disk'    = TraceNew(k, "disk", disk)
    /\ told'    = TraceNew(k, "told", told)
    /\ count'   = TraceNew(k, "count", count)

TraceAllows(k) ==
    LET name == TraceAction(k)
        w(i) == TraceWitness(k, i)
    IN  \/ name = "Unfence"        /\ Unfence(w(1), w(2))
        \/ name = "Fence"          /\ Fence(w(1), w(2))
        \/ name = "Elect"          /\ Elect(w(1))
        \/ name = "Register"       /\ Register(w(1), w(2))
        \/ name = "RefuseAlter"    /\ RefuseAlter
        \/ name = "AlterPartition" /\ AlterPartition(w(1))
        \/ name = "ProposeIsr"     /\ ProposeIsr(w(1), w(2))
        \/ name = "LearnLeader"    /\ LearnLeader(w(1))
        \/ name = "LearnFollower"  /\ LearnFollower(w(1))
        \/ name = "Produce"        /\ Produce(w(1), w(2))
        \/ name = "AdvanceHw"      /\ AdvanceHw(w(1), w(2))
        \/ name = "Flush"          /\ Flush(w(1), w(2))
        \/ name = "Tell"           /\ Tell(w(1), w(2))
        \/ name = "Fetch"          /\ Fetch(w(1), w(2))
        \/ name = "Diverge"        /\ Diverge(w(1), w(2), w(3))
        \/ name = "Delay"          /\ Delay(w(1), w(2))
        \/ name = "Answer"         /\ Answer(w(1), w(2), w(3), w(4), w(5))
        \/ name = "FetchLate"      /\ FetchLate
        \/ name = "GiveUp"         /\ GiveUp(w(1), w(2))
        \/ name = "Doubt"          /\ Doubt(w(1), w(2))
        \/ name = "Crash"          /\ Crash(w(1), w(2))
        \/ name = "Wipe"           /\ Wipe(w(1))
        \/ name = "Shorten"        /\ Shorten(w(1), w(2))
        \/ name = "Damage"         /\ Damage(w(1))
        \/ name = "ReportDamage"   /\ ReportDamage(w(1), w(2))
        \/ name = "Recopy"         /\ Recopy(w(1))
        \/ name = "SkipUploaded"   /\ SkipUploaded(w(1), w(2))
        \/ name = "CopyAgain"      /\ CopyAgain(w(1), w(2))
        \/ name = "AwaitBucket"    /\ AwaitBucket(w(1))
        \/ name = "Recall"         /\ Recall(w(1), w(2))
        \/ name = "TrustUploaded"  /\ TrustUploaded(w(1), w(2))

TraceNext ==
    IF at \in TraceEnds THEN UNCHANGED traceVars
    ELSE at' = at + 1 /\ TraceMoves(at + 1) /\ TraceLine(at + 1, TraceState, TraceState', TraceAllows(at + 1))

TraceSpec == TraceInit /\ [][TraceNext]_traceVars

TraceBegins                    == at \in TraceStarts => Init
TraceLogMatching               == TraceIsWhole => LogMatching
TraceOneLeaderPerEpoch         == TraceIsWhole => OneLeaderPerEpoch
TraceCandidateCompleteness     == TraceIsWhole => CandidateCompleteness
TraceToldInLeader              == TraceIsWhole => ToldInLeader
TraceNoLossBelowMinIsrFailures == TraceIsWhole => NoLossBelowMinIsrFailures
TraceQuorumSuperset            == TraceIsWhole => QuorumSuperset
TraceConsistentRead            == TraceIsWhole => ConsistentRead
TraceHwWithinLog               == TraceIsWhole => HwWithinLog
TraceDiskWithinLog             == TraceIsWhole => DiskWithinLog
TraceFencedNotInMultiIsr       == TraceIsWhole => FencedNotInMultiIsr
TraceLeaderInIsr               == TraceIsWhole => LeaderInIsr
TraceHwMonotonePerLeader       == [][TraceIsStep => HwStep]_vars
TraceLeaderAppendOnly          == [][TraceIsStep => AppendStep]_vars
TraceEpochMonotone             == [][TraceIsStep => EpochStep]_vars
TraceToldStable                == [][TraceIsStep => ToldStep]_vars
=============================================================================
