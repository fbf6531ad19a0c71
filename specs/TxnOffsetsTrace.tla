--------------------------- MODULE TxnOffsetsTrace --------------------------
(* Checks a trace of the simulator against TxnOffsets.  A machine of the trace is one coordinator of the group.
   Lines are checked as in IdempotentProducerTrace. *)
EXTENDS TxnOffsets, TraceFile

VARIABLE at

ThePids == TraceConstant("Pids")
TheParts == TraceConstant("Parts")
TheOthers == TraceConstant("Others")
TheMaxGen == TraceConstant("MaxGen")
TheMaxEnd == TraceConstant("MaxEnd")
TheBug == TraceConstant("Bug")

TraceInit ==
    /\ at \in TraceStarts
    /\ base = TraceFirst(at, "base")
    /\ tail = TraceFirst(at, "tail")
    /\ image = TraceFirst(at, "image")
    /\ gen = TraceFirst(at, "gen")
    /\ members = TraceFirst(at, "members")
    /\ loops = TraceFirst(at, "loops")
    /\ outputs = TraceFirst(at, "outputs")

TraceMoves(k) ==
    /\ base' = TraceNew(k, "base", base)
    /\ tail' = TraceNew(k, "tail", tail)
    /\ image' = TraceNew(k, "image", image)
    /\ gen' = TraceNew(k, "gen", gen)
    /\ members' = TraceNew(k, "members", members)
    /\ loops' = TraceNew(k, "loops", loops)
    /\ outputs' = TraceNew(k, "outputs", outputs)

TraceAllows(k) ==
    LET name == TraceAction(k)
        w(i) == TraceWitness(k, i)
    IN  \/ name = "Rebalance" /\ Rebalance(w(1), w(2))
        \/ name = "TxnOffsetCommit" /\ TxnOffsetCommit(w(1), w(2), w(3), w(4), w(5))
        \/ name = "Marker" /\ Marker(w(1), w(2))
        \/ name = "CommitOffset" /\ CommitOffset(w(1), w(2))
        \/ name = "AdvanceHw" /\ AdvanceHw(w(1))
        \/ name = "Load" /\ Load(w(1), w(2))

TraceNext   == IF at \in TraceEnds THEN UNCHANGED <<vars, at>> ELSE at' = at + 1 /\ TraceMoves(at + 1) /\ TraceAllows(at + 1)
TraceSpec   == TraceInit /\ [][TraceNext]_<<vars, at>>
TraceBegins == at \in TraceStarts => Init
=============================================================================
