-------------------------- MODULE TxnPartitionTrace -------------------------
(* Checks a trace of the simulator against TxnPartition.  A machine of the trace is one leader of a partition.
   Lines are checked as in IdempotentProducerTrace. *)
EXTENDS TxnPartition, TraceFile

VARIABLE at

ThePids == TraceConstant("Pids")
TheEpochs == TraceConstant("Epochs")
TheMaxEnd == TraceConstant("MaxEnd")
TheMaxTail == TraceConstant("MaxTail")
TheRemembers == TraceConstant("Remembers")
TheBug == TraceConstant("Bug")

TraceInit ==
    /\ at \in TraceStarts
    /\ base = TraceFirst(at, "base")
    /\ tail = TraceFirst(at, "tail")
    /\ image = TraceFirst(at, "image")
    /\ start = TraceFirst(at, "start")
    /\ history = TraceFirst(at, "history")

TraceMoves(k) ==
    /\ base' = TraceNew(k, "base", base)
    /\ tail' = TraceNew(k, "tail", tail)
    /\ image' = TraceNew(k, "image", image)
    /\ start' = TraceNew(k, "start", start)
    /\ history' = TraceNew(k, "history", history)

TraceAllows(k) ==
    LET name == TraceAction(k)
        w(i) == TraceWitness(k, i)
    IN  \/ name = "Plain" /\ Plain(w(1))
        \/ name = "TxnAppend" /\ TxnAppend(w(1), w(2), w(3))
        \/ name = "Marker" /\ Marker(w(1), w(2), w(3), w(4))
        \/ name = "AdvanceHw" /\ AdvanceHw(w(1))
        \/ name = "Load" /\ Load(w(1), w(2))
        \/ name = "Delete" /\ Delete(w(1))

TraceNext   == IF at \in TraceEnds THEN UNCHANGED <<vars, at>> ELSE at' = at + 1 /\ TraceMoves(at + 1) /\ TraceAllows(at + 1)
TraceSpec   == TraceInit /\ [][TraceNext]_<<vars, at>>
TraceBegins == at \in TraceStarts => Init
=============================================================================
