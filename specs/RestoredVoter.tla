----------------------------- MODULE RestoredVoter -----------------------------
(* One voter of the metadata quorum returns from an old snapshot of its disk, and cannot know that.

   Raft relies on every majority having one voter with each committed record.  A restored voter and one that lags are a
   majority without it.  So a voter is unconfirmed from its start until it has caught up with a leader.  A candidate needs
   a majority of confirmed voters, or else the consent of all voters.

   The code waits only a bounded time for that consent; Bug = "absent" shows what a longer absence can cost.  Here all logs
   are prefixes of one history, so a log is a number.  KRaft describes epochs, votes and truncation.                *)
EXTENDS Integers, FiniteSets

CONSTANTS Bug, MaxRecords

VARIABLES
    leader,     \* 0: there is none
    end,        \* the length of each log
    confirmed,  \* volatile: the voters that have led, or caught up with a leader, since they started
    committed,  \* ghost
    restored    \* ghost: whether a voter was restored

vars == <<leader, end, confirmed, committed, restored>>

Voters == 1 .. 3

Majority(S) == 2 * Cardinality(S) > Cardinality(Voters)

Init == leader = 1 /\ end = [v \in Voters |-> 0] /\ confirmed = Voters /\ committed = 0 /\ restored = FALSE

Write ==
    /\ leader # 0
    /\ end[leader] < MaxRecords
    /\ end' = [end EXCEPT ![leader] = @ + 1]
    /\ UNCHANGED <<leader, confirmed, committed, restored>>

(* After a response of the leader, v has n records. *)
Fetch(v, n) ==
    /\ leader \notin {0, v}
    /\ n = end[leader] \/ n \in end[v] .. end[leader]
    /\ end' = [end EXCEPT ![v] = n]
    /\ confirmed' = IF n >= committed \/ Bug = "early" THEN confirmed \union {v} ELSE confirmed
    /\ UNCHANGED <<leader, committed, restored>>

Commit ==
    /\ leader # 0
    /\ Majority({v \in Voters : end[v] = end[leader]})
    /\ committed' = end[leader]
    /\ UNCHANGED <<leader, end, confirmed, restored>>

(* v restarts with n records.  Once, these may be fewer than it had. *)
Restart(v, n) ==
    /\ n = end[v] \/ (n < end[v] /\ ~restored)
    /\ restored' = (restored \/ n < end[v])
    /\ end' = [end EXCEPT ![v] = n]
    /\ confirmed' = confirmed \ {v}
    /\ leader' = IF leader = v THEN 0 ELSE leader
    /\ UNCHANGED committed

Elect(c) ==
    LET yes == {v \in Voters : end[v] <= end[c]}
    IN  /\ Majority(yes \intersect confirmed) \/ yes = Voters \/ (Bug = "absent" /\ Majority(yes))
        /\ leader' = c
        /\ confirmed' = confirmed \union {c}
        /\ UNCHANGED <<end, committed, restored>>

Next == Write \/ Commit \/ \E v \in Voters : Elect(v) \/ \E n \in 0 .. MaxRecords : Fetch(v, n) \/ Restart(v, n)

Spec == Init /\ [][Next]_vars

LeaderCompleteness == leader # 0 => end[leader] >= committed

(* A witness: the configuration must reach this step. *)
OnlyCopyElected == leader = 0 /\ leader' # 0 /\ Cardinality({v \in Voters : end[v] >= committed}) = 1
=============================================================================
