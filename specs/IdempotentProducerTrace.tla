---------------------- MODULE IdempotentProducerTrace -----------------------
(* Checks a trace of the simulator against IdempotentProducer.  A machine of the trace is one partition.

   Each next state is read from the file first, so the action only tests the step.  at is the line that was read last.  A
   line that is not allowed is a deadlock: it is the line after at in the last state.  A machine that does not begin in an
   initial state violates TraceBegins.  After a machine's last line the state stays (TraceStays).  TraceFile describes the
   file. *)
EXTENDS IdempotentProducer, TraceFile

VARIABLE at

traceVars == <<vars, at>>

(* The constants, as the trace has them. *)
ThePids      == TraceConstant("Pids")
TheSizes     == TraceConstant("Sizes")
TheSequences == TraceConstant("Sequences")
TheWindow    == TraceConstant("Window")
TheKept      == TraceConstant("Kept")
TheExpires   == TraceConstant("Expires")
TheDeletes   == TraceConstant("Deletes")
TheOthers    == TraceConstant("Others")
TheMaxLen    == TraceConstant("MaxLen")
TheMaxEpoch  == TraceConstant("MaxEpoch")
TheMaxSent   == TraceConstant("MaxSent")

TraceInit ==
    /\ at \in TraceStarts
    /\ up        = TraceFirst(at, "up")
    /\ log       = TraceFirst(at, "log")
    /\ end       = TraceFirst(at, "end")
    /\ hw        = TraceFirst(at, "hw")
    /\ files     = TraceFirst(at, "files")
    /\ prodState = TraceFirst(at, "prodState")
    /\ snapshot  = TraceFirst(at, "snapshot")
    /\ client    = TraceFirst(at, "client")
    /\ sent      = TraceFirst(at, "sent")
    /\ answers   = TraceFirst(at, "answers")
    /\ acked     = TraceFirst(at, "acked")
    /\ forgotten = TraceFirst(at, "forgotten")

TraceMoves(k) ==
    /\ up'        = TraceNew(k, "up", up)
    /\ log'       = TraceNew(k, "log", log)
    /\ end'       = TraceNew(k, "end", end)
    /\ hw'        = TraceNew(k, "hw", hw)
    /\ files'     = TraceNew(k, "files", files)
    /\ prodState' = TraceNew(k, "prodState", prodState)
    /\ snapshot'  = TraceNew(k, "snapshot", snapshot)
    /\ client'    = TraceNew(k, "client", client)
    /\ sent'      = TraceNew(k, "sent", sent)
    /\ answers'   = TraceNew(k, "answers", answers)
    /\ acked'     = TraceNew(k, "acked", acked)
    /\ forgotten' = TraceNew(k, "forgotten", forgotten)

TraceAllows(k) ==
    LET name == TraceAction(k)
        w(i) == TraceWitness(k, i)
    IN  \/ name = "Begin"     /\ Begin(w(1), w(2))
        \/ name = "Send"      /\ Send(w(1), w(2))
        \/ name = "BumpEpoch" /\ BumpEpoch(w(1))
        \/ name = "Take"      /\ Take(w(1), w(2))
        \/ name = "SendInTxn" /\ SendInTxn(w(1))
        \/ name = "Marker"    /\ Marker(w(1), w(2))
        \/ name = "Other"     /\ Other(w(1))
        \/ name = "Refuse"    /\ Refuse(w(1), w(2), w(3), w(4))
        \/ name = "Recognise" /\ Recognise(w(1), w(2))
        \/ name = "Answer"    /\ Answer(w(1), w(2))
        \/ name = "AdvanceHw" /\ AdvanceHw(w(1))
        \/ name = "Truncate"  /\ Truncate(w(1))
        \/ name = "Reread"    /\ Reread
        \/ name = "Snapshot"  /\ Snapshot(w(1))
        \/ name = "Delete"    /\ Delete(w(1))
        \/ name = "Expire"    /\ Expire(w(1))
        \/ name = "Crash"     /\ Crash(w(1))
        \/ name = "Rebuild"   /\ Rebuild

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
