--------------------------- MODULE ElectionLiveness ---------------------------
(* An election of KRaft ends: once a majority can communicate, one of its voters leads for good, and the others follow.

   No election is sure to end while messages may take any time.  So a behaviour has two parts.  In the first, anything
   happens that KRaft allows within its bounds.  In the second the network is stable, and these assumptions hold:

   - The voters in Connected no longer crash, and their messages to each other arrive.  The other voters are silent.
   - No timer expires while an election that can succeed is under way.  Timeouts that are random, and much longer than
     a round trip, make this likely.  Votes can still be split between candidates that began earlier.
   - A voter follows a leader only when it hears from that leader itself.

   The bounds are guards and not a CONSTRAINT, under which TLC could miss a behaviour that never ends.  A behaviour that
   uses up its epochs without a leader violates ElectionEnds. *)
EXTENDS KRaft

CONSTANT Connected

VARIABLE stable

all == <<vars, stable>>

(* A resigned leader leaves its epoch, the votes of the next one are split, and the third has a winner. *)
LastStableEpoch == MaxEpoch + 3

PreVotes(c) == {v \in Connected : v = c \/ WouldVote(v, c)}
Votes(c)    == {v \in Connected : vote[v].voted = c \/ (vote[v].voted = None /\ vote[v].leader = None /\ NotBehind(c, v))}

(* Messages alone cannot produce a leader. *)
Stalled ==
    \A v \in Connected :
        /\ \A u \in Connected : vote[u].epoch = vote[v].epoch
        /\ role[v] # "leader"
        /\ role[v] = "prospective" => ~Majority(PreVotes(v))
        /\ role[v] = "candidate" => ~Majority(Votes(v))

Disturb   == ~stable /\ Next /\ Bounded' /\ UNCHANGED stable
Stabilize == ~stable /\ stable' = TRUE /\ UNCHANGED vars

Deliver ==
    /\ stable /\ UNCHANGED stable
    /\ \E v \in Connected :
          \/ Persist(v) \/ SendVote(v) \/ BecomeLeader(v)
          \/ vote[v].epoch < LastStableEpoch /\ Campaign(v, PreVotes(v))
          \/ \E m \in sent : m.voter \in Connected /\ ReceiveVote(v, m)
          \/ \E u \in Connected : Grant(v, u) \/ Learn(v, u) \/ (role[u] = "leader" /\ Attend(v, u))

ExpireTimer ==
    /\ stable /\ UNCHANGED stable
    /\ Stalled
    /\ \E v \in Connected : Timeout(v) \/ Leave(v)

Step == Disturb \/ Stabilize \/ Deliver \/ ExpireTimer

Start == Init /\ stable = FALSE

WithoutTimers == Start /\ [][Step]_all /\ WF_all(Deliver)
FairSpec      == WithoutTimers /\ WF_all(ExpireTimer)

HasLeader == \E l \in Connected : role[l] = "leader" /\ \A f \in Connected \ {l} : Follows(f, l)

ElectionEnds == stable ~> []HasLeader

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

VotesAreSplit  == stable /\ Stalled /\ \A v \in Connected : role[v] = "candidate"
LeaderIsCutOff == stable /\ HasLeader /\ \E v \in Voters \ Connected : role[v] = "leader"
=============================================================================
