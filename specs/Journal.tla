------------------------------- MODULE Journal -------------------------------
(* How recovery tells a damaged commit journal from one that a power cut has torn.

   Several frames may be in flight, and a power cut may tear any of them and keep later ones.  So a whole frame after a
   broken one proves nothing.  Each frame therefore names the last frame that was durable when it was written.  A broken
   frame is damage if a later one names it, or a frame after it.  After damage no log is cut: LogStorage's proven is
   unknown.

   An unchanged boot id proves no damage, because a volume that is mounted again tears frames as a power cut does.  With
   that id, any other broken frame is suspect: recovery goes on as after a power cut, but reports it and keeps the journal.

   Not modelled.  Entries; frames that a full disk refuses; the part of a frame that a killed process leaves.

   Sources.  Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018. *)
EXTENDS Integers, Sequences

CONSTANTS
    MaxFrames,  \* bound of the small model
    Bug         \* "none"; "gap": every whole frame after a broken one proves damage; "early": a frame names unsynced ones;
                \* "late": a frame names one too few; "next": recovery reads only one frame beyond a broken one;
                \* "kill": recovery does not know whether power was cut;
                \* "boot": with an unchanged boot id, every broken frame is damage

VARIABLES
    phase,      \* "up", "killed", "remounted", "unpowered"
    names,      \* names[i]: the frame that frame i names as durable, or 0
    synced,     \* the frames up to this one are durable
    torn,       \* frames that a power cut or a remount broke
    rotten,     \* frames that the disk changed
    verdict,    \* what recovery has concluded: "none" before it has run, "whole", "torn", "suspect" or "damaged"
    kept,       \* the number of frames that recovery has replayed
    follows     \* ghost: the pairs <<j, i>> such that frame j was written after frame i was durable

recovery == <<verdict, kept>>
vars == <<phase, names, synced, torn, rotten, verdict, kept, follows>>

Frames == 1 .. Len(names)
Broken == torn \union rotten

Init ==
    /\ phase = "up" /\ names = <<>> /\ synced = 0 /\ torn = {} /\ rotten = {}
    /\ verdict = "none" /\ kept = 0 /\ follows = {}

Put ==
    /\ phase = "up"
    /\ Len(names) < MaxFrames     \* defensive: bound of the small model
    /\ names' = Append(names, CASE Bug = "early" -> Len(names) [] Bug = "late" -> synced - 1 [] OTHER -> synced)
    /\ follows' = follows \union {<<Len(names) + 1, i>> : i \in 1 .. synced}
    /\ UNCHANGED <<phase, synced, torn, rotten, recovery>>

Sync(i) ==
    /\ phase = "up"
    /\ i > synced
    /\ synced' = i
    /\ UNCHANGED <<phase, names, torn, rotten, recovery, follows>>

Rot(i) ==
    /\ i <= synced     \* defensive: other frames promise nothing
    /\ rotten' = rotten \union {i}
    /\ UNCHANGED <<phase, names, synced, torn, recovery, follows>>

Kill ==
    /\ phase = "up"
    /\ phase' = "killed"
    /\ UNCHANGED <<names, synced, torn, rotten, recovery, follows>>

(* The page cache is lost, by a power cut or by a remount. *)
LoseCache(T, how) ==
    /\ \A i \in T : i > synced
    /\ phase' = IF phase = "unpowered" THEN phase ELSE how
    /\ torn' = torn \union T
    /\ UNCHANGED <<names, synced, rotten, recovery, follows>>

(* The next process replays the frames before the first broken one, and searches the rest of the file for whole frames.
   It cannot see why a frame is broken, nor which frames were durable. *)
Recover ==
    LET first == CHOOSE i \in Broken \union {Len(names) + 1} : \A k \in Broken : i <= k
        later == {j \in Frames \ Broken : j > first /\ (Bug = "next" => j = first + 1)}
        sameBoot == phase # "unpowered" /\ Bug # "kill"
    IN  /\ phase # "up"
        /\ kept' = first - 1
        /\ verdict' = CASE Broken = {}                                        -> "whole"
                        [] sameBoot /\ Bug = "boot"                           -> "damaged"
                        [] \E j \in later : Bug = "gap" \/ names[j] >= first  -> "damaged"
                        [] OTHER                                              -> IF sameBoot THEN "suspect" ELSE "torn"
        /\ UNCHANGED <<phase, names, synced, torn, rotten, follows>>

Next ==
    /\ verdict = "none"
    /\ \/ Put \/ Kill \/ Recover
       \/ \E i \in Frames : Sync(i) \/ Rot(i)
       \/ \E T \in SUBSET Frames, how \in {"remounted", "unpowered"} : LoseCache(T, how)

Spec == Init /\ [][Next]_vars

-----------------------------------------------------------------------------
(* Invariants.  They compare the result of recovery with what really happened, and do not read names. *)

(* A crash alone quarantines nothing. *)
NoFalseDamage == verdict = "damaged" => rotten # {}

(* The durable frames that recovery has dropped without any report. *)
SilentlyLost == IF verdict \in {"whole", "torn"} THEN kept + 1 .. synced ELSE {}

(* A durable frame is lost silently only if power was cut, and every frame that was written after it was durable is broken. *)
DamageNoticed ==
    \A i \in SilentlyLost : phase = "unpowered" /\ \A j \in Frames : <<j, i>> \in follows => j \in Broken

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

DamageAfterPowerCut == phase = "unpowered" /\ verdict = "damaged"
WholeAfterTorn      == verdict = "torn" /\ \E j \in Frames \ Broken : j > kept
SuspectAfterRemount == phase = "remounted" /\ verdict = "suspect" /\ rotten = {}
UnnoticedLoss       == SilentlyLost # {}
=============================================================================
