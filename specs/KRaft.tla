-------------------------------- MODULE KRaft --------------------------------
(* The quorum that keeps the metadata log: Raft, with followers that fetch.

   A voter has an epoch and at most one vote in it.  Both are stored in a file.  Memory may be ahead of the file, but a
   vote is sent only when the file has it.  A voter that learns of a higher epoch moves to it.

   A voter without a leader first asks whether the others would vote for it (pre-vote, KIP-996).  They refuse while their
   leader answers them.  With a majority it enters a new epoch and asks for votes.  A voter grants its vote if the
   candidate's log is not behind its own: the last epoch is compared first, then the length.

   A leader begins its epoch with a record of its own.  Followers fetch with the end and the last epoch of their log.  If
   the leader's log has another epoch there, they get the largest common epoch and its end, and truncate (KIP-595).  A
   fetch from n promises that everything below n is on the follower's disk.  The high watermark is what a majority has on
   disk, the leader's disk included, once that contains a record of the leader's epoch.  A follower never truncates below
   its high watermark: it halts instead.

   After a crash a voter has at least the durable part of its log, and the epoch and vote of its file.  A leader restarts
   as resigned, because it may have lost records that it had sent.  A full disk undoes appends that no other voter has
   read; a candidate that campaigned with them starts again.

   A fixed voter that loses its disk (Wipe), or durable records through damage (Shorten), keeps its vote and breaks its
   promises (KAFKA-14077).  The guards of these two actions are assumptions: they say when the quorum survives that.

   Messages.  Votes in flight are in sent.  For any other message, the receiver reads the state of the sender.  In the
   model that is the current state, which is enough to show the effect of a missing guard.  Real messages arrive late, so
   a real step is checked with the sender as it was when it sent the message.  For that, every action changes the state of
   one voter only, and names the others that it reads.

   Sources.  D. Ongaro, J. Ousterhout, "In Search of an Understandable Consensus Algorithm", USENIX ATC 2014, and
   Ongaro's dissertation, 2014 (9.6: pre-vote); KIP-595, KIP-996; KAFKA-10527 (a leader resigns at a restart),
   KAFKA-10533 (flush before fetch), KAFKA-12460 (no cut below the high watermark).

   Not modelled.  Time: a leader may step down (check-quorum) at any moment, because safety must not depend on clocks.
   Voter changes have their own module, and so has the way in which snapshots are taken and fetched.  Here a log also
   stands for the records that a snapshot has replaced. *)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
    Voters,
    None,
    Runners,    \* the small model: voters that may campaign
    Bug,        \* "none", or the name of a planted bug, which removes the guard that mentions it
    Acts,       \* the small model: what may happen, of "log", "write", "miss", "resign", "full", "snapshot", "wipe", "shorten"; the other actions are always on
    MaxEpoch, MaxLen, MaxCrashes   \* bounds of the small model

VARIABLES
    role,       \* volatile: "unattached", "prospective", "candidate", "leader", "follower", "resigned"
    vote,       \* volatile: [epoch, voted, leader]
    file,       \* survives a power cut: the same
    heard,      \* volatile: this follower's leader has answered it lately
    polled,     \* volatile: votes that a candidate has
    start,      \* volatile: where the log ended when the leader's epoch began
    pos,        \* volatile: how far each voter's log is durable, as it told the leader
    hw,         \* volatile: high watermark
    log,        \* in memory and page cache: sequence of [epoch, id]
    disk,       \* survives a power cut: how many records of log
    sent,       \* votes in flight: [voter, to, epoch]
    led,        \* ghost: all leaders: <<epoch, voter>>
    committed,  \* ghost: the log as far as any leader said it was committed
    count       \* ghost: [made, crashes]

election == <<role, vote, heard, polled, sent, led>>
vars == <<role, vote, file, heard, polled, start, pos, hw, log, disk, sent, led, committed, count>>

-----------------------------------------------------------------------------
Min2(a, b) == IF a < b THEN a ELSE b
Max2(a, b) == IF a > b THEN a ELSE b
MaxOf(S)   == CHOOSE x \in S : \A y \in S : y <= x
Cut(q, n)  == SubSeq(q, 1, Min2(n, Len(q)))
IsCut(p, q) == Len(p) <= Len(q) /\ SubSeq(q, 1, Len(p)) = p
Parted(p, q) == IF Len(p) <= Len(q) THEN SubSeq(q, 1, Len(p)) # p ELSE SubSeq(p, 1, Len(q)) # q
EpochAt(q, n) == IF n = 0 THEN 0 ELSE q[n].epoch
EpochFor(q, e) == MaxOf({0} \union {IF q[i].epoch <= e THEN q[i].epoch ELSE 0 : i \in DOMAIN q})
EndFor(q, e) == IF q # <<>> /\ q[Len(q)].epoch <= e THEN Len(q)
                ELSE MaxOf({0} \union {i \in DOMAIN q : q[i].epoch <= e})
LastEpoch(q) == EpochAt(q, Len(q))

Majority(S) == 2 * Cardinality(S) > Cardinality(Voters)

(* a's log is not behind b's. *)
NotBehind(a, b) ==
    \/ Bug # "Q18" /\ LastEpoch(log[a]) > LastEpoch(log[b])
    \/ (Bug = "Q18" \/ LastEpoch(log[a]) = LastEpoch(log[b])) /\ Len(log[a]) >= Len(log[b])

None3 == [v \in Voters |-> 0]

Init ==
    /\ role = [v \in Voters |-> "unattached"]
    /\ vote = [v \in Voters |-> [epoch |-> 0, voted |-> None, leader |-> None]]
    /\ file = vote
    /\ heard = [v \in Voters |-> FALSE]
    /\ polled = [v \in Voters |-> {}]
    /\ start = None3
    /\ pos = [v \in Voters |-> None3]
    /\ hw = None3
    /\ log = [v \in Voters |-> <<>>]
    /\ disk = None3
    /\ sent = {}
    /\ led = {}
    /\ committed = <<>>
    /\ count = [made |-> 0, crashes |-> 0]

(* Initial states after earlier elections.  Raft's figure 8: one voter led epoch 1, another led epoch 2, and no voter
   fetched.  Now the first leads epoch 3, and the third follows it and has the record of epoch 1. *)
Stand(r, e, v, l) == [role |-> r, vote |-> [epoch |-> e, voted |-> v, leader |-> l]]
Unwritten(loose, who, logs, starts, h, votes) ==     \* loose: voters with nothing on disk
    /\ role = [v \in Voters |-> who[v].role]
    /\ vote = [v \in Voters |-> who[v].vote]
    /\ file = vote
    /\ heard = [v \in Voters |-> FALSE]
    /\ polled = [v \in Voters |-> {}]
    /\ start = starts
    /\ pos = [v \in Voters |-> None3]
    /\ log = logs
    /\ disk = [v \in Voters |-> IF v \in loose THEN 0 ELSE Len(logs[v])]
    /\ sent = votes
    /\ led = {<<who[v].vote.epoch, who[v].vote.leader>> : v \in {u \in Voters : who[u].vote.leader # None}}
    /\ hw = [v \in Voters |-> IF who[v].role = "leader" THEN h ELSE 0]
    /\ committed = Cut(logs[CHOOSE v \in Voters : who[v].role = "leader"], h)
    /\ count = [made |-> 4, crashes |-> 0]
Given(who, logs, starts, h, votes) == Unwritten({}, who, logs, starts, h, votes)

InitFigure8 ==
    LET a == CHOOSE v \in Voters : v \notin Runners
    IN  Given([v \in Voters |-> IF v = a THEN Stand("leader", 3, a, a)
                               ELSE IF v \in Runners THEN Stand("prospective", 3, None, None) ELSE Stand("follower", 3, a, a)],
              [v \in Voters |-> IF v = a THEN <<[epoch |-> 1, id |-> 1], [epoch |-> 3, id |-> 3]>>
                                ELSE IF v \in Runners THEN <<[epoch |-> 2, id |-> 2]>> ELSE <<[epoch |-> 1, id |-> 1]>>],
              [v \in Voters |-> IF v = a THEN 1 ELSE 0], 0, {})

(* One voter has a long log of an old epoch; a shorter one of a newer epoch is committed. *)
InitLong ==
    LET a == CHOOSE v \in Voters : v \notin Runners
    IN  Given([v \in Voters |-> IF v = a THEN Stand("leader", 2, a, a)
                               ELSE IF v \in Runners THEN Stand("prospective", 2, None, None) ELSE Stand("follower", 2, a, a)],
              [v \in Voters |-> IF v \in Runners THEN <<[epoch |-> 1, id |-> 1], [epoch |-> 1, id |-> 2]>> ELSE <<[epoch |-> 2, id |-> 3]>>],
              None3, 1, {})

(* Two voters with logs of equal length.  The leader of epoch 3 lacks what the other wrote in epoch 2. *)
InitParted ==
    LET a == CHOOSE v \in Voters : v \notin Runners
    IN  Given([v \in Voters |-> IF v = a THEN Stand("leader", 3, a, a) ELSE Stand("prospective", 3, None, None)],
              [v \in Voters |-> IF v = a THEN <<[epoch |-> 1, id |-> 1], [epoch |-> 3, id |-> 3]>>
                                ELSE <<[epoch |-> 2, id |-> 2], [epoch |-> 2, id |-> 4]>>],
              [v \in Voters |-> IF v = a THEN 1 ELSE 0], 0, {})

(* One voter leads epoch 2 with the third's vote.  Another campaigns in that epoch, and a vote that the third gave it in
   epoch 1 is still in flight. *)
InitLate ==
    LET a == CHOOSE v \in Voters : v \notin Runners
        b == CHOOSE v \in Voters \ Runners : v # a
    IN  Given([v \in Voters |-> IF v = a THEN Stand("leader", 2, a, a)
                               ELSE IF v \in Runners THEN Stand("candidate", 2, v, None) ELSE Stand("follower", 2, a, a)],
              [v \in Voters |-> <<>>], None3, 0, {[voter |-> b, to |-> r, epoch |-> 1] : r \in Runners})

(* One voter campaigns in epoch 3, without the record that was committed after its pre-votes were granted. *)
InitMissed ==
    LET a == CHOOSE v \in Voters : v \notin Runners
    IN  Given([v \in Voters |-> IF v = a THEN Stand("leader", 2, a, a)
                               ELSE IF v \in Runners THEN Stand("candidate", 3, v, None) ELSE Stand("follower", 2, a, a)],
              [v \in Voters |-> IF v \in Runners THEN <<>> ELSE <<[epoch |-> 2, id |-> 1]>>], None3, 1, {})

(* One voter has not yet written the record that the others have committed, and has lost contact with the leader. *)
InitUnwritten ==
    LET a == CHOOSE v \in Voters : v \notin Runners
    IN  Unwritten(Runners, [v \in Voters |-> IF v = a THEN Stand("leader", 2, a, a)
                                             ELSE IF v \in Runners THEN Stand("prospective", 2, None, a) ELSE Stand("follower", 2, a, a)],
                  [v \in Voters |-> <<[epoch |-> 2, id |-> 1]>>], None3, 1, {})

(* One voter leads epoch 1, and all but the candidate have its first record, only in memory.  The candidate can win if a
   voter crashes and loses the record. *)
InitFirst ==
    LET a == CHOOSE v \in Voters : v \notin Runners
    IN  Unwritten(Voters, [v \in Voters |-> IF v = a THEN Stand("leader", 1, a, a)
                                            ELSE IF v \in Runners THEN Stand("candidate", 2, v, None) ELSE Stand("follower", 1, None, a)],
                  [v \in Voters |-> IF v \in Runners THEN <<>> ELSE <<[epoch |-> 1, id |-> 1]>>], None3, 0, {})

(* Five voters.  One leads epoch 1 and knows of no later epoch.  The runner led epoch 2, and its record was not
   replicated.  A voter with the first leader's record led epoch 3 and replicated that record once.  Now the runner leads
   epoch 4, elected by one voter with that record and one with an empty log. *)
InitOld ==
    LET r == CHOOSE v \in Runners : TRUE
        a == CHOOSE v \in Voters \ {r} : TRUE
        b == CHOOSE v \in Voters \ {r, a} : TRUE
        c == CHOOSE v \in Voters \ {r, a, b} : TRUE
    IN  Given([v \in Voters |-> IF v = r THEN Stand("leader", 4, r, r)
                               ELSE IF v = a THEN Stand("leader", 1, a, a)
                               ELSE IF v = b THEN Stand("resigned", 3, b, b) ELSE Stand("unattached", 4, r, None)],
              [v \in Voters |-> IF v = r THEN <<[epoch |-> 2, id |-> 2], [epoch |-> 4, id |-> 4]>>
                               ELSE IF v \in {a, b, c} THEN <<[epoch |-> 1, id |-> 1]>> ELSE <<>>],
              [v \in Voters |-> IF v = r THEN 1 ELSE 0], 0, {})

(* v takes another role, and forgets the state of the former one. *)
Becomes(v, r, e) ==
    /\ role' = [role EXCEPT ![v] = r]
    /\ vote' = [vote EXCEPT ![v] = e]
    /\ heard' = [heard EXCEPT ![v] = FALSE]
    /\ polled' = [polled EXCEPT ![v] = {}]
    /\ start' = [start EXCEPT ![v] = 0]
    /\ pos' = [pos EXCEPT ![v] = None3]

-----------------------------------------------------------------------------
(* Elections. *)

(* The election or fetch timer expires. *)
Timeout(v) ==
    /\ role[v] \in {"unattached", "follower", "candidate"}
    /\ Becomes(v, "prospective", vote[v])
    /\ UNCHANGED <<file, hw, log, disk, sent, led, committed, count>>

(* The leader has not answered recently. *)
Miss(v) ==
    /\ role[v] = "follower"     \* defensive: only a follower has a leader
    /\ heard[v]     \* defensive: else nothing changes
    /\ heard' = [heard EXCEPT ![v] = FALSE]
    /\ UNCHANGED <<role, vote, file, polled, start, pos, hw, log, disk, sent, led, committed, count>>

(* v cannot win, or is about to stop. *)
GiveUp(v) ==
    /\ role[v] \in {"follower", "prospective", "candidate"}
    /\ Becomes(v, "unattached", vote[v])
    /\ UNCHANGED <<file, hw, log, disk, sent, led, committed, count>>

WouldVote(v, c) ==
    /\ vote[c].epoch >= vote[v].epoch
    /\ NotBehind(c, v)
    /\ Bug = "Q20" \/ ~(role[v] = "leader" \/ (role[v] = "follower" /\ heard[v]))

(* A majority yes grants its pre-votes: v becomes a candidate. *)
Campaign(v, yes) ==
    /\ role[v] = "prospective"
    /\ \A u \in yes : u = v \/ WouldVote(u, v)
    /\ Majority(yes)
    /\ Becomes(v, "candidate", [epoch |-> vote[v].epoch + 1, voted |-> v, leader |-> None])
    /\ UNCHANGED <<file, hw, log, disk, sent, led, committed, count>>

(* v learns of a higher epoch, but not of its leader. *)
Learn(v, u) ==
    /\ vote[u].epoch > vote[v].epoch
    /\ Becomes(v, "unattached", [epoch |-> vote[u].epoch, voted |-> None, leader |-> None])
    /\ UNCHANGED <<file, hw, log, disk, sent, led, committed, count>>

(* v hears of candidate c, and votes for it. *)
Grant(v, c) ==
    /\ role[c] = "candidate"     \* defensive: the vote would only be wasted
    /\ v # c     \* defensive: a candidate has voted already
    /\ \/ vote[c].epoch > vote[v].epoch
       \/ vote[c].epoch = vote[v].epoch /\ vote[v].voted = None /\ vote[v].leader = None
    /\ NotBehind(c, v)
    /\ Becomes(v, "unattached", [epoch |-> vote[c].epoch, voted |-> c, leader |-> None])
    /\ UNCHANGED <<file, hw, log, disk, sent, led, committed, count>>

(* The vote file is written. *)
Persist(v) ==
    /\ file[v] # vote[v]     \* defensive: else nothing changes
    /\ file' = [file EXCEPT ![v] = vote[v]]
    /\ UNCHANGED <<role, vote, heard, polled, start, pos, hw, log, disk, sent, led, committed, count>>

(* The vote in the file is sent. *)
SendVote(v) ==
    LET e == IF Bug = "Q1" THEN vote[v] ELSE file[v]
        m == [voter |-> v, to |-> e.voted, epoch |-> e.epoch]
    IN  /\ e.voted # None     \* defensive: it would have no receiver
        /\ m \notin sent     \* defensive: else nothing changes
        /\ sent' = sent \union {m}
        /\ UNCHANGED <<role, vote, file, heard, polled, start, pos, hw, log, disk, led, committed, count>>

ReceiveVote(v, m) ==
    /\ m \in sent     \* defensive: Next takes m from there
    /\ m.to = v
    /\ role[v] = "candidate"     \* defensive: only a candidate uses votes, and it begins with none
    /\ Bug = "Q19" \/ m.epoch = vote[v].epoch
    /\ m.voter \notin polled[v]     \* defensive: else nothing changes
    /\ polled' = [polled EXCEPT ![v] = @ \union {m.voter}]
    /\ UNCHANGED <<role, vote, file, heard, start, pos, hw, log, disk, sent, led, committed, count>>

BecomeLeader(v) ==
    /\ role[v] = "candidate"     \* defensive: only a candidate has votes
    /\ Majority(polled[v])
    /\ role' = [role EXCEPT ![v] = "leader"]
    /\ vote' = [vote EXCEPT ![v].leader = v]
    /\ polled' = [polled EXCEPT ![v] = {}]
    /\ start' = [start EXCEPT ![v] = Len(log[v])]
    /\ led' = led \union {<<vote[v].epoch, v>>}
    /\ UNCHANGED <<file, heard, pos, hw, log, disk, sent, committed, count>>

(* v learns of the leader from u, which is the leader or another voter. *)
Attend(v, u) ==
    LET l == vote[u].leader
    IN  /\ l \notin {None, v}
        /\ \/ vote[u].epoch > vote[v].epoch
           \/ vote[u].epoch = vote[v].epoch /\ role[v] # "follower" /\ vote[v].leader \in {None, l}
        /\ Becomes(v, "follower", [epoch |-> vote[u].epoch, leader |-> l,
                                   voted |-> IF vote[u].epoch = vote[v].epoch THEN vote[v].voted ELSE None])
    /\ UNCHANGED <<file, hw, log, disk, sent, led, committed, count>>

(* A leader steps down: no majority fetches, or it shuts down. *)
Resign(v) ==
    /\ role[v] = "leader"
    /\ Becomes(v, "resigned", vote[v])
    /\ UNCHANGED <<file, hw, log, disk, sent, led, committed, count>>

(* The timer of a resigned leader expires. *)
Leave(v) ==
    /\ role[v] = "resigned"     \* defensive: entering a new epoch is always safe
    /\ Becomes(v, "unattached", [epoch |-> vote[v].epoch + 1, voted |-> None, leader |-> None])
    /\ UNCHANGED <<file, hw, log, disk, sent, led, committed, count>>

-----------------------------------------------------------------------------
(* The log. *)

(* A leader appends x.  Its first record announces its epoch. *)
Propose(l, x) ==
    /\ role[l] = "leader"
    /\ log' = [log EXCEPT ![l] = Append(@, [epoch |-> vote[l].epoch, id |-> x])]
    /\ count' = [count EXCEPT !.made = @ + 1]
    /\ UNCHANGED <<election, file, start, pos, hw, disk, committed>>

Flush(v, n) ==
    /\ n > disk[v]     \* defensive: else nothing changes
    /\ n <= Len(log[v])     \* defensive: there is no more; Next takes all
    /\ disk' = [disk EXCEPT ![v] = n]
    /\ UNCHANGED <<election, file, start, pos, hw, log, committed, count>>

(* No other voter has the leader's records after n. *)
Unread(v, n) == role[v] = "leader" /\ n < Len(log[v]) => \A u \in Voters \ {v} : ~IsCut(Cut(log[v], n + 1), log[u])

(* The disk is full: the appends after n are undone.  They were never written, so no other voter has read them. *)
Undo(v, n) ==
    /\ n >= disk[v]
    /\ n >= hw[v]
    /\ n < Len(log[v])     \* defensive: else nothing changes
    /\ Unread(v, Max2(n, start[v]))
    /\ log' = [log EXCEPT ![v] = Cut(@, n)]
    /\ IF role[v] \in {"prospective", "candidate"} /\ Bug # "undone" THEN Becomes(v, "unattached", vote[v])
       ELSE IF role[v] = "leader" /\ n <= start[v] THEN Becomes(v, "resigned", vote[v])
       ELSE UNCHANGED <<role, vote, heard, polled, start, pos>>
    /\ UNCHANGED <<file, hw, disk, sent, led, committed, count>>

(* f is in the epoch of the leader l, and is neither leader nor candidate. *)
Within(f, l) ==
    /\ role[l] = "leader"
    /\ role[f] \in {"follower", "unattached"}
    /\ vote[f].leader \in {None, l}
    /\ vote[f].epoch = vote[l].epoch

Follows(f, l) == role[f] = "follower" /\ vote[f].leader = l /\ vote[f].epoch = vote[l].epoch /\ role[l] = "leader"

Holds(l, n, e) == n <= EndFor(log[l], e) /\ (EpochFor(log[l], e) = e \/ n = 0)
Agrees(f, l)   == Holds(l, Len(log[f]), LastEpoch(log[f]))

(* f fetches, and the leader records its position. *)
Fetch(f, l) ==
    /\ Bug = "old" \/ Within(f, l)
    /\ Agrees(f, l)
    /\ Bug = "Q3" \/ disk[f] = Len(log[f])
    /\ pos' = [pos EXCEPT ![l][f] = Len(log[f])]
    /\ UNCHANGED <<election, file, start, hw, log, disk, committed, count>>

(* The response: the next k records.  With k = 0, f may be looking up where to truncate. *)
Answer(f, l, k) ==
    LET n == Len(log[f])
    IN  /\ Follows(f, l)
        /\ k = 0 \/ Agrees(f, l)
        /\ k <= Max2(0, Len(log[l]) - n)     \* defensive: there are no others
        /\ log' = [log EXCEPT ![f] = @ \o SubSeq(log[l], n + 1, n + k)]
        /\ heard' = [heard EXCEPT ![f] = TRUE]
        /\ UNCHANGED <<role, vote, polled, sent, led, file, start, pos, hw, disk, committed, count>>

(* The response carries the high watermark, which applies to the records that f has. *)
HearHw(f, l, h) ==
    /\ Follows(f, l)     \* defensive: a commit holds for every voter
    /\ Agrees(f, l)
    /\ h > hw[f]     \* defensive: else nothing changes
    /\ h <= hw[l]     \* defensive: Next takes no more
    /\ h <= Len(log[f])     \* defensive: Next takes no more
    /\ hw' = [hw EXCEPT ![f] = h]
    /\ UNCHANGED <<election, file, start, pos, log, disk, committed, count>>

Diverge(f, l) ==
    LET e == EpochFor(log[l], LastEpoch(log[f]))
        m == EndFor(log[f], e)
        o == IF EpochFor(log[f], e) = e THEN Min2(EndFor(log[l], e), m) ELSE m
    IN  /\ Follows(f, l)
        /\ ~Agrees(f, l)     \* defensive: where the logs agree nothing is cut
        /\ o >= hw[f]      \* defensive: Q6; nothing but another bug leads here, and it would lose what was committed
        /\ log' = [log EXCEPT ![f] = Cut(@, o)]
        /\ disk' = [disk EXCEPT ![f] = Min2(@, o)]
        /\ heard' = [heard EXCEPT ![f] = TRUE]
        /\ UNCHANGED <<role, vote, polled, sent, led, file, start, pos, hw, committed, count>>

(* The leader has deleted the records where the logs part, and so f can only truncate to a later place n. *)
DivergeAtStart(f, l, n) ==
    /\ Follows(f, l)     \* defensive: as in Diverge
    /\ n < Len(log[f])     \* defensive: else nothing changes
    /\ ~IsCut(Cut(log[f], n + 1), log[l])     \* defensive: f keeps what its leader has
    /\ log' = [log EXCEPT ![f] = Cut(@, n)]
    /\ disk' = [disk EXCEPT ![f] = Min2(@, n)]
    /\ heard' = [heard EXCEPT ![f] = TRUE]
    /\ UNCHANGED <<role, vote, polled, sent, led, file, start, pos, hw, committed, count>>

(* v has a durable snapshot of the first n records, its own or a fetched one.  It replaces a log that lacks them. *)
LoadSnapshot(v, n) ==
    LET records == Cut(committed, n)
    IN  /\ role[v] \notin {"candidate", "leader"}     \* defensive: a leader has what is committed
        /\ n > hw[v]     \* defensive: else v does not need it
        /\ n <= Len(committed)
        /\ hw' = [hw EXCEPT ![v] = n]
        /\ IF IsCut(records, log[v]) THEN UNCHANGED <<log, disk>>
           ELSE log' = [log EXCEPT ![v] = records] /\ disk' = [disk EXCEPT ![v] = n]
        /\ UNCHANGED <<election, file, start, pos, committed, count>>

(* What a majority keeps is committed. *)
End(l, v) == IF v = l THEN (IF Bug = "Q3" THEN Len(log[l]) ELSE disk[l]) ELSE pos[l][v]

AdvanceHw(l, h) ==
    /\ role[l] = "leader"     \* defensive: only a leader has positions
    /\ h > hw[l]
    /\ Majority({v \in Voters : End(l, v) >= h})
    /\ Bug = "Q2" \/ h > start[l]
    /\ hw' = [hw EXCEPT ![l] = h]
    /\ committed' = IF h > Len(committed) THEN Cut(log[l], h) ELSE committed
    /\ UNCHANGED <<election, file, start, pos, log, disk, count>>

-----------------------------------------------------------------------------
(* v crashes, and restarts with n records.  If they have a higher epoch than the file, v enters that epoch. *)
Crash(v, n) ==
    LET last == LastEpoch(Cut(log[v], n))
        e == IF last > file[v].epoch THEN [epoch |-> last, voted |-> None, leader |-> None] ELSE file[v]
    IN  /\ n >= disk[v]     \* defensive: a disk keeps what it has; Next takes no less
        /\ n <= Len(log[v])     \* defensive: no more is left than there was
        /\ Becomes(v, IF e.leader = None THEN "unattached"
                      ELSE IF e.leader # v THEN "follower"
                      ELSE IF Bug = "Q5" THEN "leader" ELSE "resigned", e)
        /\ log' = [log EXCEPT ![v] = Cut(@, n)]
        /\ hw' = [hw EXCEPT ![v] = 0]
        /\ count' = [count EXCEPT !.crashes = @ + 1]
        /\ UNCHANGED <<file, disk, sent, led, committed>>

(* The other voters that have every durable record of v on their disks are a majority. *)
LogIsSpare(v) == Majority({u \in Voters \ {v} : IsCut(Cut(log[v], disk[v]), Cut(log[u], disk[u]))})

(* No other voter can lead or collect votes in an epoch that v has left, or collect votes in its current one. *)
VoteIsSpare(v) == \A u \in Voters \ {v} : file[u].epoch >= vote[v].epoch /\ (role[u] = "candidate" => vote[u].epoch > vote[v].epoch)

NoVote == [epoch |-> 0, voted |-> None, leader |-> None]

(* The disk of v is replaced by an empty one. *)
Wipe(v) ==
    /\ LogIsSpare(v)
    /\ VoteIsSpare(v)
    /\ Becomes(v, "unattached", NoVote)
    /\ file' = [file EXCEPT ![v] = NoVote]
    /\ log' = [log EXCEPT ![v] = <<>>]
    /\ disk' = [disk EXCEPT ![v] = 0]
    /\ hw' = [hw EXCEPT ![v] = 0]
    /\ sent' = {m \in sent : m.voter # v}
    /\ count' = [count EXCEPT !.crashes = @ + 1]
    /\ UNCHANGED <<led, committed>>

(* The records of v after n are damaged in a way that looks like a torn tail: the next crash may lose them. *)
Shorten(v, n) ==
    /\ n < disk[v]     \* defensive: else nothing is lost
    /\ LogIsSpare(v)
    /\ disk' = [disk EXCEPT ![v] = n]
    /\ count' = [count EXCEPT !.crashes = @ + 1]
    /\ UNCHANGED <<election, file, start, pos, hw, log, committed>>

-----------------------------------------------------------------------------
NextElection ==
    \/ \E v \in Runners : Timeout(v) \/ (\E yes \in SUBSET Voters : Campaign(v, yes))
    \/ "miss" \in Acts /\ \E v \in Voters : Miss(v) \/ GiveUp(v)
    \/ \E v \in Voters : Persist(v) \/ SendVote(v) \/ BecomeLeader(v) \/ ("resign" \in Acts /\ (Resign(v) \/ Leave(v)))
    \/ \E v \in Voters, u \in Voters : Grant(v, u) \/ Attend(v, u) \/ ("miss" \in Acts /\ Learn(v, u))
    \/ \E v \in Voters, m \in sent : ReceiveVote(v, m)
NextLog ==
    "log" \in Acts /\
    (\/ \E l \in Voters : ("write" \in Acts /\ Propose(l, count.made + 1)) \/ Flush(l, Len(log[l])) \/ (\E h \in 1 .. MaxLen : AdvanceHw(l, h))
    \/ \E f \in Voters, l \in Voters :
           Fetch(f, l) \/ Diverge(f, l) \/ HearHw(f, l, Min2(hw[l], Len(log[f])))
           \/ Answer(f, l, IF Len(log[f]) < Len(log[l]) THEN 1 ELSE 0))
NextFull  == "full" \in Acts /\ \E v \in Voters, n \in 0 .. MaxLen : Undo(v, n)
NextSnapshot ==
    "snapshot" \in Acts /\ \E v \in Voters, n \in 1 .. MaxLen : LoadSnapshot(v, n) \/ \E l \in Voters : DivergeAtStart(v, l, n)
NextCrash == \E v \in Voters : \E n \in {disk[v], Len(log[v])} : Crash(v, n)
NextDisk  == \E v \in Voters : ("wipe" \in Acts /\ Wipe(v)) \/ ("shorten" \in Acts /\ Shorten(v, 0))

Next == NextElection \/ NextLog \/ NextFull \/ NextSnapshot \/ NextCrash \/ NextDisk

Spec == Init /\ [][Next]_vars

Bounded ==
    /\ \A v \in Voters : vote[v].epoch <= MaxEpoch /\ Len(log[v]) <= MaxLen
    /\ count.crashes <= MaxCrashes
    /\ count.made <= MaxLen + 3     \* what a full disk took back may be written again

-----------------------------------------------------------------------------
(* Invariants. *)

ElectionSafety == \A a \in led, b \in led : a[1] = b[1] => a = b

LogMatching ==
    \A a \in Voters, b \in Voters : (a # b /\ Parted(log[a], log[b])) =>
        LET both == DOMAIN log[a] \intersect DOMAIN log[b]
            same == {i \in both : log[a][i] = log[b][i]}
        IN  /\ \A i \in both \ same : log[a][i].epoch # log[b][i].epoch
            /\ same = 1 .. Cardinality(same)

(* The leader of the newest epoch has everything that was committed. *)
LeaderCompleteness ==
    \A l \in Voters :
        (role[l] = "leader" /\ \A e \in led : e[1] <= vote[l].epoch) => IsCut(committed, log[l])

(* Every voter applies a prefix of the committed log. *)
StateMachineSafety == \A v \in Voters : hw[v] <= Len(log[v]) /\ Cut(log[v], Min2(hw[v], Len(committed))) = Cut(committed, hw[v])

(* What is committed is on the disks of a majority. *)
HwMajority == Majority({v \in Voters : IsCut(committed, Cut(log[v], disk[v]))})

VotePersistedBeforeReply ==
    \A m \in sent : file[m.voter].epoch > m.epoch \/ (file[m.voter].epoch = m.epoch /\ file[m.voter].voted = m.to)

OneVotePerEpoch == \A a \in sent, b \in sent : (a.voter = b.voter /\ a.epoch = b.epoch) => a = b

ValidRoles == \A v \in Voters :
    /\ role[v] \in {"leader", "resigned"} => vote[v].leader = v
    /\ role[v] = "follower" => vote[v].leader \notin {None, v}
    /\ role[v] = "candidate" => vote[v].voted = v
    /\ vote[v].leader # None => <<vote[v].epoch, vote[v].leader>> \in led
    /\ disk[v] <= Len(log[v])

(* Action properties. *)
EpochStep == \A v \in Voters : file'[v].epoch >= file[v].epoch \/ Wipe(v)
HwStep    == \A v \in Voters : (hw'[v] < hw[v]) => count'.crashes > count.crashes
CutStep   == count'.crashes = count.crashes => \A v \in Voters : Cut(log'[v], hw[v]) = Cut(log[v], hw[v])
CommitStep == IsCut(committed, committed')

(* The allowed changes of role.  Only a prospective voter becomes a candidate. *)
SameEpoch == {
    <<"unattached", "prospective">>, <<"unattached", "follower">>,
    <<"prospective", "unattached">>, <<"prospective", "follower">>,
    <<"candidate", "prospective">>, <<"candidate", "unattached">>, <<"candidate", "follower">>, <<"candidate", "leader">>,
    <<"follower", "prospective">>, <<"follower", "unattached">>, <<"leader", "resigned">>}
RoleStep == count'.crashes = count.crashes => \A v \in Voters : role'[v] # role[v] =>
    IF vote'[v].epoch = vote[v].epoch
    THEN <<role[v], role'[v]>> \in SameEpoch
    ELSE role'[v] \in {"unattached", "follower"} \/ (role[v] = "prospective" /\ role'[v] = "candidate")

(* A candidate or leader truncates nothing durable, and appends only records of its own epoch. *)
OwnStep == count'.crashes = count.crashes => \A v \in Voters : (role[v] \in {"candidate", "leader"} /\ log'[v] # log[v]) =>
    /\ IsCut(log[v], log'[v]) \/ (IsCut(log'[v], log[v]) /\ Len(log'[v]) >= disk[v])
    /\ \A i \in Len(log[v]) + 1 .. Len(log'[v]) : log'[v][i].epoch = vote[v].epoch

(* No voter campaigns while a majority is in contact with a leader. *)
QuietStep == \A v \in Voters :
    (role'[v] = "candidate" /\ role[v] # "candidate") => ~Majority({u \in Voters \ {v} : role[u] = "leader" \/ (role[u] = "follower" /\ heard[u])})

EpochMonotone     == [][EpochStep]_vars
HwMonotone        == [][HwStep]_vars
NoTruncateBelowHw == [][CutStep]_vars
CommittedStable   == [][CommitStep]_vars
NoDisruption      == [][QuietStep]_vars
AllowedTransitions == [][RoleStep]_vars
LeaderAppendOnly  == [][OwnStep]_vars

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

FollowerCommits   == \E v \in Voters : role[v] = "follower" /\ hw[v] > 0
CommitAfterCrash  == count.crashes > 0 /\ committed # <<>> /\ committed[1].epoch = 2
FollowerTruncates == \E v \in Voters : disk'[v] < disk[v]
VoteLostInCrash   == \E v \in Voters : vote[v].voted # None /\ vote'[v].epoch < vote[v].epoch
LeaderResigned    == \E v \in Voters : role[v] = "resigned"
AppendUndone      == \E v \in Voters : Len(log'[v]) < Len(log[v]) /\ disk' = disk
LongLogRefused    == LeaderResigned /\ \E c \in Runners : role[c] = "prospective" /\ \A v \in Voters \ {c} : ~WouldVote(v, c)
StaleCandidate    == \E c \in Runners : polled[c] # {} /\ ~IsCut(committed, log[c])
LeaderMissed      == \E v \in Voters : heard[v] /\ ~heard'[v] /\ role' = role
RivalDefeated     == \E a, b \in Voters : role[a] = "leader" /\ role[b] = "candidate" /\ vote[a].epoch = vote[b].epoch
LogReplaced       == \E v \in Voters : Parted(log[v], log'[v]) /\ hw'[v] > hw[v]
CommittedWiped    == \E v \in Voters : disk[v] > 0 /\ Wipe(v)
CommittedDamaged  == \E v \in Voters : Shorten(v, 0)
VoteWiped         == \E v \in Voters : file[v].voted # None /\ Wipe(v)
=============================================================================
