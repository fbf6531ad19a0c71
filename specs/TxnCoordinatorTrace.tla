------------------------- MODULE TxnCoordinatorTrace ------------------------
(* Checks a trace of the simulator against TxnCoordinator.  A machine of the trace is one transactional id.
   Lines are checked as in IdempotentProducerTrace. *)
EXTENDS TxnCoordinator, TraceFile

VARIABLE at

TheParts == TraceConstant("Parts")
ThePids == TraceConstant("Pids")
TheEpochMax == TraceConstant("EpochMax")
TheBug == TraceConstant("Bug")

TraceInit ==
    /\ at \in TraceStarts
    /\ entry = TraceFirst(at, "entry")
    /\ open = TraceFirst(at, "open")
    /\ granted = TraceFirst(at, "granted")

TraceMoves(k) ==
    /\ entry' = TraceNew(k, "entry", entry)
    /\ open' = TraceNew(k, "open", open)
    /\ granted' = TraceNew(k, "granted", granted)

TraceAllows(k) ==
    LET name == TraceAction(k)
        w(i) == TraceWitness(k, i)
    IN  \/ name = "Create" /\ Create(w(1))
        \/ name = "InitPid" /\ InitPid(w(1), w(2))
        \/ name = "AddPartitions" /\ AddPartitions(w(1), w(2))
        \/ name = "EndTxn" /\ EndTxn(w(1), w(2), w(3), w(4))
        \/ name = "Abort" /\ Abort(w(1))
        \/ name = "Complete" /\ Complete
        \/ name = "Rotate" /\ Rotate(w(1))
        \/ name = "Expire" /\ Expire
        \/ name = "Tell" /\ Tell(w(1))
        \/ name = "Store" /\ Store(w(1), w(2))
        \/ name = "Marker" /\ Marker(w(1), w(2))

TraceNext   == IF at \in TraceEnds THEN UNCHANGED <<vars, at>> ELSE at' = at + 1 /\ TraceMoves(at + 1) /\ TraceAllows(at + 1)
TraceSpec   == TraceInit /\ [][TraceNext]_<<vars, at>>
TraceBegins == at \in TraceStarts => Init
=============================================================================
