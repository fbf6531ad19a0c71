-------------------------- MODULE LogStorageTrace ---------------------------
(* Checks a trace of the simulator against LogStorage.  A machine of the trace is one log.

   Each next state is read from the file first, so the action only tests the step.  at is the line that was read last.  A
   line that is not allowed is a deadlock: it is the line after at in the last state.  A machine that does not begin in an
   initial state violates TraceBegins.  After a machine's last line the state stays (TraceStays).  TraceFile describes the
   file. *)
EXTENDS LogStorage, TraceFile

VARIABLE at

traceVars == <<vars, at>>

(* The constants, as the trace has them. *)
TheValues      == TraceConstant("Values")
TheSizes       == TraceConstant("Sizes")
TheEpochs      == TraceConstant("Epochs")
TheSync        == TraceConstant("Sync")
ThePowers      == TraceConstant("Powers")
TheCuts        == TraceConstant("Cuts")
TheDeletes     == TraceConstant("Deletes")
TheRots        == TraceConstant("Rots")
TheMaxEnd      == TraceConstant("MaxEnd")
TheMaxSegments == TraceConstant("MaxSegments")

TraceInit ==
    /\ at \in TraceStarts
    /\ phase       = TraceFirst(at, "phase")
    /\ mem         = TraceFirst(at, "mem")
    /\ start       = TraceFirst(at, "start")
    /\ written     = TraceFirst(at, "written")
    /\ durable     = TraceFirst(at, "durable")
    /\ hw          = TraceFirst(at, "hw")
    /\ active      = TraceFirst(at, "active")
    /\ epochCache  = TraceFirst(at, "epochCache")
    /\ ioFailed    = TraceFirst(at, "ioFailed")
    /\ trusted     = TraceFirst(at, "trusted")
    /\ cutting     = TraceFirst(at, "cutting")
    /\ cache       = TraceFirst(at, "cache")
    /\ stale       = TraceFirst(at, "stale")
    /\ disk        = TraceFirst(at, "disk")
    /\ diskStart   = TraceFirst(at, "diskStart")
    /\ proven      = TraceFirst(at, "proven")
    /\ cleanMark   = TraceFirst(at, "cleanMark")
    /\ leaderEpoch = TraceFirst(at, "leaderEpoch")
    /\ acked       = TraceFirst(at, "acked")

TraceMoves(k) ==
    /\ phase'       = TraceNew(k, "phase", phase)
    /\ mem'         = TraceNew(k, "mem", mem)
    /\ start'       = TraceNew(k, "start", start)
    /\ written'     = TraceNew(k, "written", written)
    /\ durable'     = TraceNew(k, "durable", durable)
    /\ hw'          = TraceNew(k, "hw", hw)
    /\ active'      = TraceNew(k, "active", active)
    /\ epochCache'  = TraceNew(k, "epochCache", epochCache)
    /\ ioFailed'    = TraceNew(k, "ioFailed", ioFailed)
    /\ trusted'     = TraceNew(k, "trusted", trusted)
    /\ cutting'     = TraceNew(k, "cutting", cutting)
    /\ cache'       = TraceNew(k, "cache", cache)
    /\ stale'       = TraceNew(k, "stale", stale)
    /\ disk'        = TraceNew(k, "disk", disk)
    /\ diskStart'   = TraceNew(k, "diskStart", diskStart)
    /\ proven'      = TraceNew(k, "proven", proven)
    /\ cleanMark'   = TraceNew(k, "cleanMark", cleanMark)
    /\ leaderEpoch' = TraceNew(k, "leaderEpoch", leaderEpoch)
    /\ acked'       = TraceNew(k, "acked", acked)

TraceAllows(k) ==
    LET name == TraceAction(k)
        w(i) == TraceWitness(k, i)
    IN  \/ name = "LeaderAppend"  /\ LeaderAppend(w(1))
        \/ name = "BeginEpoch"    /\ BeginEpoch(w(1))
        \/ name = "Roll"          /\ Roll
        \/ name = "Write"         /\ Write(w(1))
        \/ name = "Flush"         /\ Flush(w(1), w(2))
        \/ name = "AdvanceHw"     /\ AdvanceHw(w(1))
        \/ name = "Ack"           /\ Ack(w(1))
        \/ name = "TruncateTo"    /\ TruncateTo(w(1))
        \/ name = "RecordCut"     /\ RecordCut
        \/ name = "CutFiles"      /\ CutFiles
        \/ name = "SyncCut"       /\ SyncCut(w(1))
        \/ name = "DeleteRecords" /\ DeleteRecords(w(1))
        \/ name = "Retention"     /\ Retention(w(1))
        \/ name = "RecordStart"   /\ RecordStart(w(1))
        \/ name = "RemoveFiles"   /\ RemoveFiles(w(1))
        \/ name = "Certify"       /\ Certify(w(1))
        \/ name = "DiskError"     /\ DiskError
        \/ name = "Stop"          /\ Stop
        \/ name = "CleanShutdown" /\ CleanShutdown
        \/ name = "Kill"          /\ Kill(w(1))
        \/ name = "PowerCut"      /\ PowerCut(w(1))
        \/ name = "Rot"           /\ Rot(w(1))
        \/ name = "Boot"          /\ Boot
        \/ name = "TakeMarkDown"  /\ TakeMarkDown
        \/ name = "Recover"       /\ Recover(w(1), w(2), w(3))
        \/ name = "Quarantine"    /\ Quarantine
        \/ name = "FindDamage"    /\ FindDamage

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
