--------------------------- MODULE RetentionTrash ---------------------------
(***************************************************************************)
(* One segment of one replica, whose retention may be shortened by         *)
(* mistake.  A long retention keeps the segment, and a short one does not. *)
(*                                                                         *)
(* Rules                                                                   *)
(*  - A node that applies a shorter retention remembers the former one,    *)
(*    and stores it in a file.                                             *)
(*  - A node that starts finds the former retention in that file, or in    *)
(*    its metadata log.                                                    *)
(*  - Retention moves a segment to the trash exactly if the former         *)
(*    retention would have kept it.                                        *)
(*  - After `log.trash.ms`, the change no longer counts.                   *)
(*                                                                         *)
(* Assumed: the file is written before a snapshot of the metadata replaces *)
(* the change.  A node that crashes between the two forgets the change.    *)
(* Not modelled: the files of the log (see LogStorage), records that       *)
(* arrive expired, compaction, a full disk, and the restore.               *)
(***************************************************************************)
VARIABLES
    decided,  \* the retention in the cluster's metadata: "long" or "short"
    applied,  \* the retention in the node's metadata
    running,
    former,   \* volatile: the node knows that the retention was long
    inFile,   \* the node's file says so
    inLog,    \* the node's metadata log has the change
    segment,  \* "log", "trash" or "erased"
    change    \* history: "none" for a steady retention, "recent" or "over"

evidence == <<former, inFile, inLog>>
vars     == <<decided, applied, running, evidence, segment, change>>

Init ==
    /\ decided \in {"long", "short"} /\ applied = decided
    /\ running = TRUE /\ former = FALSE /\ inFile = FALSE /\ inLog = FALSE
    /\ segment = "log" /\ change = "none"

(* This may happen while the node is down. *)
Shorten ==
    /\ decided = "long"     \* defensive: else nothing changes
    /\ decided' = "short" /\ change' = "recent"
    /\ UNCHANGED <<applied, running, evidence, segment>>

Apply ==
    /\ running     \* defensive: Start finds the change in the log
    /\ applied # decided
    /\ applied' = decided /\ former' = TRUE /\ inLog' = TRUE
    /\ UNCHANGED <<decided, running, inFile, segment, change>>

WriteFile ==
    /\ former
    /\ inFile' = TRUE
    /\ UNCHANGED <<decided, applied, running, former, inLog, segment, change>>

Snapshot ==
    /\ inFile
    /\ inLog' = FALSE
    /\ UNCHANGED <<decided, applied, running, former, inFile, segment, change>>

Crash == running' = FALSE /\ former' = FALSE /\ UNCHANGED <<decided, applied, inFile, inLog, segment, change>>

Start(knows) ==
    /\ ~running     \* defensive: else nothing changes
    /\ inFile => knows
    /\ inLog => knows
    /\ knows => inFile \/ inLog
    /\ running' = TRUE /\ former' = knows
    /\ UNCHANGED <<decided, applied, inFile, inLog, segment, change>>

(* Retention removes the segment from the log. *)
Retention(to) ==
    /\ running
    /\ applied = "short"
    /\ segment = "log"     \* defensive: the trash is emptied by EndChange
    /\ former => to = "trash"
    /\ ~former => to = "erased"
    /\ segment' = to
    /\ UNCHANGED <<decided, applied, running, evidence, change>>

(* `log.trash.ms` has passed. *)
EndChange ==
    /\ former     \* defensive: the time counts only on a running node that knows of the change
    /\ former' = FALSE /\ inFile' = FALSE /\ inLog' = FALSE /\ change' = "over"
    /\ segment' = IF segment = "trash" THEN "erased" ELSE segment
    /\ UNCHANGED <<decided, applied, running>>

Next ==
    \/ Shorten \/ Apply \/ WriteFile \/ Snapshot \/ Crash \/ EndChange
    \/ \E knows \in BOOLEAN : Start(knows)
    \/ \E to \in {"trash", "erased"} : Retention(to)

Spec == Init /\ [][Next]_vars

-----------------------------------------------------------------------------
RetentionIsUndoable == change = "recent" => segment # "erased"

SteadyRetentionTrashesNothing == segment = "trash" => change = "recent"

(* Witnesses. *)
TrashedAfterSnapshot == segment = "trash" /\ ~inLog
FoundInLogAtStart    == ~running /\ running' /\ former' /\ ~inFile
=============================================================================
