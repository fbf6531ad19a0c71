----------------------------- MODULE Namesakes -----------------------------
(***************************************************************************)
(* One group, and one topic name that is deleted and used again.           *)
(*                                                                         *)
(* Topics are numbered in the order of their creation.  The number also    *)
(* stands for the topic's leader epochs, which are above those of every    *)
(* deleted namesake.  A position is Start (offset 0), or the number of the *)
(* topic in which it was reached: in any other topic it skips records.     *)
(*                                                                         *)
(* Rules                                                                   *)
(*  - A deletion leaves a mark in a group that has an offset or a member.  *)
(*  - In a topic that was created after that of its mark (the successor),  *)
(*    the group has the offset Start.  A restored topic is no successor.   *)
(*  - Until the member has joined again, its commits count as Start.  So   *)
(*    does a commit with a leader epoch of a deleted topic.                *)
(*  - The mark stays until the offset is stored and the member has joined  *)
(*    again, so that another coordinator can finish the work.              *)
(*                                                                         *)
(* Assumed: a topic is restored only if the group had finished with the    *)
(* namesake before it.                                                     *)
(* Not modelled: the coordinator's log and generations (see GroupClassic), *)
(* what a member reads before it joins again, the expiry of marks, and     *)
(* deliberate resets, which are stored as they are.                        *)
(***************************************************************************)
EXTENDS Integers

CONSTANTS MaxTopic  \* bound of the small model

VARIABLES
    topic,     \* the topic that has the name, or None
    created,   \* the last topic that was created
    trash,     \* the deleted `topic` that can be restored, with the group's `offset`
    offset,    \* stored: the group's position, or None
    mark,      \* stored: the deleted topic that the group was reading, or None
    member,    \* the position of the group's member, or None without a member
    rejoined,  \* volatile: the member has joined since the last deletion or creation
    wasReading \* history: the deleted topics that the group was reading

topics == <<topic, created, trash>>
vars   == <<topics, offset, mark, member, rejoined, wasReading>>

None  == -1
Start == 0
Empty == [topic |-> None, offset |-> None]

HasSuccessor == mark # None /\ topic > mark
IsStale      == HasSuccessor /\ member # None /\ ~rejoined
Fetched      == IF offset = None /\ HasSuccessor THEN Start ELSE offset

Init ==
    /\ topic = 1 /\ created = 1 /\ trash = Empty
    /\ offset = None /\ mark = None /\ member = None /\ rejoined = FALSE /\ wasReading = {}

-----------------------------------------------------------------------------
(* The topic. *)

Delete ==
    LET reads == offset # None \/ member # None
    IN  /\ topic # None     \* defensive: else there is nothing to delete
        /\ topic' = None
        /\ trash' = IF mark = None THEN [topic |-> topic, offset |-> offset] ELSE Empty
        /\ offset' = None
        /\ mark' = IF reads THEN topic ELSE mark
        /\ wasReading' = IF reads THEN wasReading \union {topic} ELSE wasReading
        /\ UNCHANGED <<created, member, rejoined>>

Create ==
    /\ topic = None /\ created < MaxTopic     \* defensive: they only bound the model
    /\ topic' = created + 1 /\ created' = created + 1 /\ trash' = Empty
    /\ rejoined' = FALSE
    /\ UNCHANGED <<offset, mark, member, wasReading>>

Restore ==
    /\ trash # Empty     \* defensive: else there is nothing to restore
    /\ topic' = trash.topic /\ offset' = trash.offset /\ trash' = Empty
    /\ UNCHANGED <<created, mark, member, rejoined, wasReading>>

-----------------------------------------------------------------------------
(* The member.  Without an offset, its reset policy gives it a position in the present topic. *)

Join ==
    /\ topic # None     \* defensive: it would get no partition
    /\ member' = IF Fetched = None THEN topic ELSE Fetched
    /\ rejoined' = TRUE
    /\ UNCHANGED <<topics, offset, mark, wasReading>>

Read ==
    /\ topic # None /\ member = Start     \* defensive: other positions stay in their topic
    /\ member' = topic
    /\ UNCHANGED <<topics, offset, mark, rejoined, wasReading>>

Leave == member' = None /\ UNCHANGED <<topics, offset, mark, rejoined, wasReading>>

-----------------------------------------------------------------------------
(* The coordinator. *)

Store(position) == offset' = position /\ UNCHANGED <<topics, mark, member, rejoined>>

(* The member commits without a leader epoch, and the coordinator stores p. *)
Commit(p) ==
    /\ topic # None /\ member # None /\ p \in {member, Start}     \* defensive: they describe the request
    /\ IsStale => p = Start
    /\ ~IsStale => p = member
    /\ Store(p)
    /\ UNCHANGED wasReading

(* A client that is no member commits a position with a leader epoch of topic t, and the coordinator stores p. *)
CommitWithEpoch(t, p) ==
    /\ t <= topic /\ p \in {t, Start}     \* defensive: they describe the request
    /\ t < topic => p = Start
    /\ t = topic => p = t
    /\ Store(p)
    /\ wasReading' = IF t < topic THEN wasReading \union {t} ELSE wasReading

Rewind ==
    /\ HasSuccessor
    /\ offset = None     \* defensive: the group would read records again, as after a late commit
    /\ Store(Start)
    /\ UNCHANGED wasReading

Unmark ==
    /\ topic # None
    /\ HasSuccessor => offset # None
    /\ ~IsStale
    /\ mark' = None
    /\ wasReading' = wasReading \ {topic}     \* a restored topic is no longer a deleted one
    /\ UNCHANGED <<topics, offset, member, rejoined>>

Failover == rejoined' = FALSE /\ UNCHANGED <<topics, offset, mark, member, wasReading>>

Next ==
    \/ Delete \/ Create \/ Restore \/ Join \/ Read \/ Leave \/ Rewind \/ Unmark \/ Failover
    \/ \E p \in 0 .. MaxTopic : Commit(p) \/ \E t \in 1 .. MaxTopic : CommitWithEpoch(t, p)

Spec == Init /\ [][Next]_vars

-----------------------------------------------------------------------------
ReadNamesake == \E t \in wasReading : t < topic

(* No position in a deleted topic is stored for another one. *)
OffsetsBelongToTheirTopic == offset \in {None, Start, topic}

(* A group that was reading a deleted namesake never falls back on its reset policy. *)
ReadersRewind == ReadNamesake => Fetched # None

(* A group that first joins later keeps its reset policy, and a restored topic keeps its offsets. *)
OthersDoNotRewind == Fetched = Start => ReadNamesake

(* Witnesses. *)
MemberRewound  == member = Start /\ mark = None
OffsetRestored == mark = topic /\ offset = topic /\ topic # None
=============================================================================
