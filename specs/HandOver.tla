-------------------------------- MODULE HandOver --------------------------------
(* How a leader that runs is replaced without the loss of a record that it has acknowledged before its commit (acks=1).

   The leader pauses, waits until a successor has all such records, and requests that successor's election.  The pause
   may end at any moment.  But the request may arrive at any later time, and more than once.  So the leader acknowledges
   only committed records until it learns of a later partition epoch, in which the controller no longer accepts the
   request.  The controller refuses a request by beginning such an epoch.

   A leader that stops or is impaired may drain instead: it acknowledges only committed records, and waits until all
   replicas that can be elected have the earlier ones.  Then it is released, and the controller may elect any of them.
   The release holds only for the replicas that the leader has counted.  It lets another one join the ISR, and so become
   electable, only when that one has the records too.

   Every other change of leader that may lose such a record is forced, and is reported.

   The module describes one leader epoch.  A log is its length.  Committed records are left out: PartitionReplication
   shows that every replica that can be elected has them, so a forced hand-over loses none.

   Not modelled.  Time, and so the rounds in which a successor gets close; they only keep the pause short.  Crashes, after
   which acks=1 promises nothing.  In the code, a leader that the controller has forced reports that when it learns of it.
   That a leader which is cut off stops acknowledging alone: this only takes steps of Acknowledge away.
   Elections after the leader has stopped, in which a replica may win that had stopped before it.

   Sources.  The transfer of leadership in D. Ongaro's thesis, section 3.10; KIP-497 for the partition epoch. *)
EXTENDS Integers

CONSTANTS
    Followers,
    None,
    MaxRecords, MaxEpoch    \* bounds of the small model

VARIABLES
    acked,      \* the end of the records that the leader has acknowledged without waiting for their commit
    has,        \* how many records each follower has
    phase,      \* of the leader: "catching up", "paused", "draining" or "released"
    open,       \* the partition epochs of the leader's open requests; there is at most one
    sent,       \* all requests that were ever sent: <<successor, partition epoch>>
    pepoch,     \* the partition epoch at the controller
    electable,  \* the replicas that may be elected because the leader is released
    successor,  \* the next leader, or None
    forced      \* whether a possible loss was reported

vars == <<acked, has, phase, open, sent, pepoch, electable, successor, forced>>

Init ==
    /\ acked = 0
    /\ has = [f \in Followers |-> 0]
    /\ phase = "catching up"
    /\ open = {}
    /\ sent = {}
    /\ pepoch = 0
    /\ electable = {}
    /\ successor = None
    /\ forced = FALSE

-----------------------------------------------------------------------------
(* The leader, which does not know whether it has been replaced. *)

(* It appends the records below n, and acknowledges them at once. *)
Acknowledge(n) ==
    /\ phase = "catching up"
    /\ open = {}
    /\ acked' = n
    /\ UNCHANGED <<has, phase, open, sent, pepoch, electable, successor, forced>>

Copy(f, n) ==
    /\ successor = None     \* defensive: a later copy would only hide a loss
    /\ has' = [has EXCEPT ![f] = n]
    /\ UNCHANGED <<acked, phase, open, sent, pepoch, electable, successor, forced>>

(* It pauses, resumes or begins to drain.  A released leader resumes only when its impairment is over, and the controller
   has answered its request to leave the ISR. *)
Enter(next) ==
    /\ phase = "released" => successor = None
    /\ phase' = next
    /\ electable' = {}
    /\ UNCHANGED <<acked, has, open, sent, pepoch, successor, forced>>

(* It requests the election of f, and names the partition epoch e that it knows. *)
Request(f, e) ==
    /\ phase = "paused"     \* defensive: otherwise f would seldom have everything
    /\ open = {}
    /\ has[f] >= acked
    /\ open' = {e}
    /\ sent' = sent \union {<<f, e>>}
    /\ UNCHANGED <<acked, has, phase, pepoch, electable, successor, forced>>

(* It learns that it still leads in the partition epoch e. *)
Learn(e) ==
    /\ \A requested \in open : requested < e
    /\ open' = {}
    /\ UNCHANGED <<acked, has, phase, sent, pepoch, electable, successor, forced>>

(* It lets the controller elect any of the replicas in candidates. *)
Release(candidates) ==
    /\ phase = "draining"     \* defensive: otherwise the candidates would seldom have everything
    /\ forced \/ \A f \in candidates : has[f] >= acked
    /\ phase' = "released"
    /\ electable' = candidates
    /\ UNCHANGED <<acked, has, open, sent, pepoch, successor, forced>>

(* It lets f join the ISR after its release. *)
Admit(f) ==
    /\ phase = "released"
    /\ forced \/ has[f] >= acked
    /\ electable' = electable \union {f}
    /\ UNCHANGED <<acked, has, phase, open, sent, pepoch, successor, forced>>

(* A time limit is over, and the possible loss is reported. *)
Force ==
    /\ forced' = TRUE
    /\ UNCHANGED <<acked, has, phase, open, sent, pepoch, electable, successor>>

-----------------------------------------------------------------------------
(* The controller. *)

(* The partition changes without an election, or a request is refused. *)
Renew(e) ==
    /\ successor = None
    /\ pepoch' = e
    /\ UNCHANGED <<acked, has, phase, open, sent, electable, successor, forced>>

Elected(f) ==
    /\ successor = None     \* defensive: a later election belongs to the next leader epoch
    /\ successor' = f
    /\ UNCHANGED <<acked, has, phase, open, sent, pepoch, electable, forced>>

(* A request arrives, perhaps late or for the second time. *)
Accept(f, e) ==
    /\ <<f, e>> \in sent
    /\ e = pepoch
    /\ Elected(f)

(* The controller elects f without a request for it. *)
Elect(f) ==
    /\ f \in electable \/ forced
    /\ Elected(f)

-----------------------------------------------------------------------------
Next ==
    \/ \E n \in (acked + 1) .. MaxRecords : Acknowledge(n)
    \/ \E f \in Followers : Copy(f, acked) \/ Admit(f) \/ Elect(f)
    \/ \E next \in {"catching up", "paused", "draining"} : Enter(next)
    \/ \E e \in 0 .. pepoch : Learn(e) \/ \E f \in Followers : Request(f, e) \/ Accept(f, e)
    \/ \E e \in (pepoch + 1) .. MaxEpoch : Renew(e)
    \/ \E candidates \in SUBSET Followers : Release(candidates)
    \/ Force

Spec == Init /\ [][Next]_vars

(* The successor has every acknowledged record, unless the hand-over was reported as forced. *)
NoSilentLoss == (successor # None /\ ~forced) => has[successor] >= acked

-----------------------------------------------------------------------------
(* Witnesses: the states that the configuration must reach. *)

Lossless        == successor # None /\ ~forced /\ acked > 0
ElectedLate     == Lossless /\ phase = "catching up"
SecondAttempt   == Lossless /\ \E first \in sent, second \in sent : first[2] < second[2]
ElectedDrained  == Lossless /\ sent = {}
ForcedWithLoss  == successor # None /\ has[successor] < acked
=============================================================================
