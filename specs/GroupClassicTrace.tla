------------------------- MODULE GroupClassicTrace --------------------------
(* Checks a trace of the simulator against GroupClassic.  A machine of the trace is one group.

   Each next state is read from the file first, so the action only tests the step.  at is the line that was read last.  A
   line that is not allowed is a deadlock: it is the line after at in the last state.  A machine that does not begin in an
   initial state violates TraceBegins.  After a machine's last line the state stays (TraceStays).  TraceFile describes the
   file. *)
EXTENDS GroupClassic, TraceFile

VARIABLE at

traceVars == <<vars, at>>

(* The constants, as the trace has them. *)
TheIds        == TraceConstant("Ids")
TheInstances  == TraceConstant("Instances")
TheNoOne      == TraceConstant("NoOne")
ThePartitions == TraceConstant("Partitions")
TheCommits    == TraceConstant("Commits")
TheMaxGen     == TraceConstant("MaxGen")
TheMaxTail    == TraceConstant("MaxTail")
TheMaxOffset  == TraceConstant("MaxOffset")
TheFailovers  == TraceConstant("Failovers")

TraceInit ==
    /\ at \in TraceStarts
    /\ serving     = TraceFirst(at, "serving")
    /\ state       = TraceFirst(at, "state")
    /\ gen         = TraceFirst(at, "gen")
    /\ leader      = TraceFirst(at, "leader")
    /\ members     = TraceFirst(at, "members")
    /\ stored      = TraceFirst(at, "stored")
    /\ base        = TraceFirst(at, "base")
    /\ tail        = TraceFirst(at, "tail")
    /\ syncs       = TraceFirst(at, "syncs")
    /\ commits     = TraceFirst(at, "commits")
    /\ reads       = TraceFirst(at, "reads")
    /\ owns        = TraceFirst(at, "owns")
    /\ ackedOffset = TraceFirst(at, "ackedOffset")
    /\ readOffset  = TraceFirst(at, "readOffset")
    /\ nextOffset  = TraceFirst(at, "nextOffset")

TraceMoves(k) ==
    /\ serving'     = TraceNew(k, "serving", serving)
    /\ state'       = TraceNew(k, "state", state)
    /\ gen'         = TraceNew(k, "gen", gen)
    /\ leader'      = TraceNew(k, "leader", leader)
    /\ members'     = TraceNew(k, "members", members)
    /\ stored'      = TraceNew(k, "stored", stored)
    /\ base'        = TraceNew(k, "base", base)
    /\ tail'        = TraceNew(k, "tail", tail)
    /\ syncs'       = TraceNew(k, "syncs", syncs)
    /\ commits'     = TraceNew(k, "commits", commits)
    /\ reads'       = TraceNew(k, "reads", reads)
    /\ owns'        = TraceNew(k, "owns", owns)
    /\ ackedOffset' = TraceNew(k, "ackedOffset", ackedOffset)
    /\ readOffset'  = TraceNew(k, "readOffset", readOffset)
    /\ nextOffset'  = TraceNew(k, "nextOffset", nextOffset)

TraceAllows(k) ==
    LET name == TraceAction(k)
        w(i) == TraceWitness(k, i)
    IN  \/ name = "Join"           /\ Join(w(1), w(2))
        \/ name = "Rejoin"         /\ Rejoin(w(1))
        \/ name = "StaticRejoin"   /\ StaticRejoin(w(1), w(2))
        \/ name = "StaticReplace"  /\ StaticReplace(w(1), w(2))
        \/ name = "Complete"       /\ Complete(w(1))
        \/ name = "CompleteEmpty"  /\ CompleteEmpty
        \/ name = "DropLate"       /\ DropLate(w(1))
        \/ name = "Sync"           /\ Sync(w(1), w(2))
        \/ name = "SyncAgain"      /\ SyncAgain(w(1), w(2))
        \/ name = "Assign"         /\ Assign(w(1), w(2), w(3))
        \/ name = "Leave"          /\ Leave(w(1), w(2))
        \/ name = "SessionTimeout" /\ SessionTimeout(w(1), w(2))
        \/ name = "SyncTimeout"    /\ SyncTimeout(w(1), w(2))
        \/ name = "CommitOffset"   /\ CommitOffset(w(1), w(2), w(3), w(4))
        \/ name = "TxnCommit"      /\ TxnCommit(w(1), w(2), w(3), w(4), w(5))
        \/ name = "Marker"         /\ Marker(w(1), w(2))
        \/ name = "CoordinatorCommit" /\ CoordinatorCommit(w(1))
        \/ name = "FetchOffset"    /\ FetchOffset(w(1))
        \/ name = "Expire"         /\ Expire(w(1))
        \/ name = "ExpireGroup"    /\ ExpireGroup
        \/ name = "Drop"           /\ Drop
        \/ name = "CommitTail"     /\ CommitTail(w(1))
        \/ name = "Refused"        /\ Refused(w(1))
        \/ name = "Failover"       /\ Failover(w(1))
        \/ name = "Load"           /\ Load
        \/ name = "ReceiveSync"    /\ ReceiveSync(w(1))
        \/ name = "ReceiveCommit"  /\ ReceiveCommit(w(1))
        \/ name = "ReceiveRead"    /\ ReceiveRead(w(1))

TraceSteps ==
    /\ at \notin TraceEnds
    /\ at' = at + 1
    /\ TraceMoves(at + 1)
    /\ TraceAllows(at + 1)

TraceStays == at \in TraceEnds /\ UNCHANGED traceVars

TraceNext == TraceSteps \/ TraceStays

TraceSpec == TraceInit /\ [][TraceNext]_traceVars

(* A machine begins as the specification says. *)
TraceBegins == at \in TraceStarts => Init
=============================================================================
