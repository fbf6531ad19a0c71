------------------------- MODULE PartitionReplication -------------------------
(* One partition with several replicas: its leader, the logs of its followers, and what clients may be told.

   The controller holds ctl: the leader, its epoch, the in-sync replicas (ISR), and the partition epoch, which every
   change raises.  It elects by the rules of Elections, and keeps the eligible replicas outside of the ISR in reserve.
   Both are in the metadata log, which KRaft describes.  A broker learns of ctl late and may skip states (seen).  So two
   brokers may act as leaders at once, in different epochs.

   A leader appends records.  A follower fetches with the end n of its log and the epoch e of its last record (KIP-320,
   KIP-595).  If the leader's log has another epoch there, it answers with its largest epoch not above e and that epoch's
   end, and the follower truncates.  A follower gets records only where the logs agree.  A fetch from n promises that
   everything below n is as durable as the topic requires; the leader keeps these positions in pos.  The high watermark hw
   is the smallest position in the maximal ISR: the committed ISR as the leader knows it, and the one that it has asked
   for (KIP-497).  hw does not move while the committed ISR is smaller than min.insync.replicas (KIP-966).  Records below
   hw may be acknowledged with acks=all, and read at the leader or at a follower (KIP-392).  The ghost told is what any
   client received.

   The leader asks for another ISR with one request at a time (ask), which may arrive late or never.  The controller
   accepts it only from the current leader, for the current partition epoch, and if no member is fenced (KIP-841) or has
   restarted since its last fetch (KIP-903).

   Durability.  log is what the process has, perhaps only in memory.  disk says how much of it is as durable as required:
   on the disk with Sync, otherwise in the page cache.  A replica promises no more than that, and a crash leaves any end
   between disk and the whole log.  With Sync any number of crashes is allowed.  Without it, a power cut may lose more, on
   fewer than min.insync.replicas replicas.  So a restarted broker is then assumed to have lost records, and is not
   eligible (the unclean shutdown of KIP-966).

   A restarted broker ignores ctl until it has registered.  Otherwise it could lead the same epoch again, without records
   that its followers have fetched, and write other records at their offsets.  The registration ends its leadership even
   if its log is complete: no broker leads an epoch twice.

   Lost and damaged disks.  A broker whose disk was replaced (Wipe) registers with another directory id, and is not
   eligible, whatever the durability.  A replica that finds its log damaged (Damage) serves nothing, and empties the log
   only when neither the controller nor the leader relies on it (Recopy).  None of this may lose a record that clients
   received.  Three actions may, and set count.unclean: damage to an eligible replica that recovery takes for a torn tail
   (Shorten), an unclean election (ElectUnclean), and a quorum that is rebuilt from outdated metadata (RecoverQuorum).

   Tiered storage.  The bucket counts as a client: it gets only committed records, so it holds a prefix of told.  log
   includes the uploaded records that a replica has deleted from its disk, or has skipped (SkipUploaded).  Retention,
   DeleteRecords and compaction also remove only committed records.  So log includes those too, and the same actions
   describe a replica that begins after deleted records.

   Two messages are modelled: ask, and one late fetch request.  A follower uses a fetch response only if its epoch, its
   log end and its last epoch are those of the request; then the delay does not matter.  Other responses are tried as
   witnesses of Answer, and must be refused.

   Sources.  KIP-101, KIP-279, KIP-320 (leader epochs), KIP-497 (AlterPartition), KIP-595 (divergence in Fetch), KIP-392,
   KIP-841, KIP-903, KIP-966; KAFKA-7128, KAFKA-9338, KAFKA-14704, KAFKA-15021, KAFKA-18106.  J. Gustafson's and
   J. Vanlightly's public TLA+ models of Kafka replication showed which races matter; this one is written anew.

   Not modelled.  Which records may be removed; batches of several records; throttles; which replica is preferred; a
   leader's unwritten appends, which no follower gets and a full disk undoes; reassignment (Controller); clean stops
   (Elr).  KAFKA-7164 (R5) cannot occur: a follower validates its log with every fetch. *)
EXTENDS Elections, Sequences, TLC

CONSTANTS
    Replicas,   \* brokers that have a replica
                \* Acts (see Elections) has some of "fence", "elect", "isr", "lag", "resign", "follow", "late",
                \* "wipe", "damage", "shorten", "force", "recover", "tier"; the other actions are always on
    MaxEpoch, MaxRecords, MaxCrashes, MaxChanges    \* bounds of the small model

VARIABLES
    ctl,        \* controller: [leader, epoch, isr, pepoch]
    reserve,    \* controller: [elr, last]: the replicas that may lead when the ISR is empty
    reg,        \* controller: broker epoch of each broker
    fenced,     \* controller: brokers that are fenced
    ask,        \* in flight to the controller: one AlterPartition, or NoRequest
    late,       \* in flight to a leader: one old request to fetch, or NoRequest
    phase,      \* "up"; "booting": restarted, and not registered yet; "blank": the same with a new disk; "damaged"
    seen,       \* volatile: what a broker knows of ctl
    start,      \* volatile: where the log ended when the leader's epoch began
    pos,        \* volatile: pos[l][f] = [end, be]: from where, and as which process, f fetched last
    pend,       \* volatile: the ISR that a leader asked for, or {}
    hw,         \* volatile: high watermark
    log,        \* sequence of [epoch, id]
    disk,       \* how many records of log survive what the durability is for: a power cut with Sync, else a kill
    told,       \* ghost: the records that clients were told of
    count       \* ghost: [made, crashes]: bounds; [crashed, lossy, resigned]: the machines that have stopped, have lost
                \* promised records, or have resigned; [unclean]: records may be lost; [excused]: how many more machines than
                \* usual may lose records, which only the simulator changes

controller == <<ctl, reserve, reg, fenced>>
belief     == <<seen, start, pos, pend>>
vars       == <<ctl, reserve, reg, fenced, ask, late, phase, seen, start, pos, pend, hw, log, disk, told, count>>

-----------------------------------------------------------------------------
Max2(a, b) == IF a > b THEN a ELSE b
MinOf(S)   == CHOOSE x \in S : \A y \in S : x <= y
MaxOf(S)   == CHOOSE x \in S : \A y \in S : y <= x
Cut(q, n)  == SubSeq(q, 1, Min2(n, Len(q)))
IsCut(p, q) == Len(p) <= Len(q) /\ SubSeq(q, 1, Len(p)) = p
Parted(p, q) == IF Len(p) <= Len(q) THEN SubSeq(q, 1, Len(p)) # p ELSE SubSeq(p, 1, Len(q)) # q

EpochAt(q, n) == IF n = 0 THEN 0 ELSE q[n].epoch

(* The largest epoch of q not above e, and where it ends. *)
Known(q, e)  == {0} \union {IF q[i].epoch <= e THEN q[i].epoch ELSE 0 : i \in DOMAIN q}
EpochFor(q, e) == MaxOf(Known(q, e))
EndFor(q, e) == IF q # <<>> /\ q[Len(q)].epoch <= e THEN Len(q)
                ELSE MaxOf({0} \union {i \in DOMAIN q : q[i].epoch <= e})

Leads(r)    == phase[r] = "up" /\ seen[r].leader = r
Follows(f, l) == phase[f] = "up" /\ seen[f].leader = l /\ f # l
Maximal(l)  == seen[l].isr \union (IF Bug = "R12" THEN {} ELSE pend[l])
Promised(r) == disk[r]

NoRequest == <<>>     \* not None: in traces that is a number, which TLC cannot compare with a record
Unheard == [end |-> 0, be |-> 0]
Nothing == [leader |-> None, epoch |-> 0, isr |-> {}, pepoch |-> 0]
Forget  == [f \in Replicas |-> Unheard]

(* What r keeps of ctl.  Only the leader keeps the ISR. *)
View(r, c) == IF c.leader = r THEN c ELSE [c EXCEPT !.isr = {}, !.pepoch = 0]

First == CHOOSE r \in Replicas : TRUE

(* Nothing has failed yet.  All replicas have confirmed n records, of which the first h are acknowledged. *)
InitWith(n, h) ==
    /\ ctl = [leader |-> First, epoch |-> 1, isr |-> Replicas, pepoch |-> 1]
    /\ reserve = [elr |-> {}, last |-> {}]
    /\ reg = [r \in Replicas |-> 1]
    /\ fenced = {}
    /\ ask = NoRequest
    /\ late = NoRequest
    /\ phase = [r \in Replicas |-> "up"]
    /\ seen = [r \in Replicas |-> View(r, ctl)]
    /\ start = [r \in Replicas |-> 0]
    /\ pos = [r \in Replicas |-> [f \in Replicas |-> IF n > 0 /\ r = First /\ f # r THEN [end |-> n, be |-> 1] ELSE Unheard]]
    /\ pend = [r \in Replicas |-> {}]
    /\ hw = [r \in Replicas |-> IF r = First THEN h ELSE 0]
    /\ log = [r \in Replicas |-> [i \in 1 .. n |-> [epoch |-> 1, id |-> i]]]
    /\ disk = [r \in Replicas |-> n]
    /\ told = Cut(log[First], h)
    /\ count = [made |-> n, crashes |-> 0, crashed |-> {}, lossy |-> {}, resigned |-> {}, excused |-> 0, unclean |-> FALSE]

Init == InitWith(0, 0)

(* Three replicas need ten steps to acknowledge a record, so a search that cannot finish also begins after these. *)
InitOrLater == Init \/ InitWith(1, 1) \/ InitWith(2, 1)

-----------------------------------------------------------------------------
(* The controller. *)

(* The partition as module Elections reads it. *)
Partition == [leader |-> ctl.leader, epoch |-> ctl.epoch, isr |-> ctl.isr, elr |-> reserve.elr, last |-> reserve.last,
              risky |-> count.unclean]

(* The ISR becomes isr and l leads, by the rules of Elections.  preferred stays or becomes leader if it can; the logs of
   lost may lack records; the brokers in out cannot lead. *)
Settle(isr, preferred, lost, out, l) ==
    LET p == Settled(Partition, isr, Replicas, lost, l)
    IN  /\ l \in Leaders([Partition EXCEPT !.leader = preferred], isr, Replicas, lost, Replicas \ out)
        /\ ctl' = [leader |-> p.leader, epoch |-> p.epoch, isr |-> p.isr,
                   pepoch |-> IF p = Partition THEN ctl.pepoch ELSE ctl.pepoch + 1]
        /\ reserve' = [elr |-> p.elr, last |-> p.last]
        /\ count' = [count EXCEPT !.unclean = p.risky]

(* The session of r expires. *)
Fence(r, l) ==
    /\ r \notin fenced     \* defensive: else nothing changes
    /\ fenced' = fenced \union {r}
    /\ Settle(ctl.isr \ {r}, ctl.leader, {}, fenced \union {r}, l)
    /\ UNCHANGED <<reg, ask, late, phase, belief, hw, log, disk, told>>

(* r has caught up with the metadata.  It leads if the partition was waiting for it. *)
Unfence(r, l) ==
    /\ r \in fenced     \* defensive: else nothing changes
    /\ phase[r] = "up"     \* defensive: an unregistered broker sends no heartbeats
    /\ fenced' = fenced \ {r}
    /\ Settle(ctl.isr, ctl.leader, {}, fenced \ {r}, l)
    /\ UNCHANGED <<reg, ask, late, phase, belief, hw, log, disk, told>>

(* Another leader is preferred. *)
Elect(l) ==
    /\ l # ctl.leader     \* defensive: else nothing changes
    /\ Settle(ctl.isr, l, {}, fenced, l)
    /\ UNCHANGED <<reg, fenced, ask, late, phase, belief, hw, log, disk, told>>

(* An operator requests an unclean election. *)
ElectUnclean(l) ==
    LET p == Settled(Partition, {}, Replicas, {}, l)
    IN  /\ ctl.leader = None
        /\ l \in ForcedLeaders(Partition, Replicas, Replicas \ fenced)
        /\ ctl' = [leader |-> l, epoch |-> p.epoch, isr |-> p.isr, pepoch |-> ctl.pepoch + 1]
        /\ reserve' = [elr |-> p.elr, last |-> p.last]
        /\ count' = [count EXCEPT !.unclean = p.risky]
        /\ UNCHANGED <<reg, fenced, ask, late, phase, belief, hw, log, disk, told>>

(* The quorum is rebuilt from metadata in which the replicas whole were in sync or eligible.  All brokers are fenced.  The
   epochs jump beyond all that were used; here one step is enough. *)
RecoverQuorum(whole) ==
    /\ ctl' = [leader |-> None, epoch |-> ctl.epoch + 1, isr |-> {}, pepoch |-> ctl.pepoch + 1]
    /\ reserve' = [elr |-> whole, last |-> LastLeaders(Partition)]
    /\ fenced' = Replicas
    /\ count' = [count EXCEPT !.unclean = @ \/ whole # ctl.isr \union reserve.elr]
    /\ UNCHANGED <<reg, ask, late, phase, belief, hw, log, disk, told>>

(* A restarted broker registers.  It is fenced until it has caught up with the metadata, so it leaves the ISR.  It stays
   eligible only if its log cannot have lost a promised record. *)
Register(r, l) ==
    /\ phase[r] \in {"booting", "blank"}     \* defensive: a second registration only fences the broker for a while
    /\ phase' = [phase EXCEPT ![r] = "up"]
    /\ reg' = [reg EXCEPT ![r] = @ + 1]
    /\ IF Bug = "R21" THEN UNCHANGED <<ctl, reserve, fenced, count>>
       ELSE /\ fenced' = fenced \union {r}
            /\ Settle(ctl.isr \ {r}, ctl.leader, IF Sync /\ (phase[r] # "blank" \/ Bug = "blank") THEN {} ELSE {r}, fenced \union {r}, l)
    /\ UNCHANGED <<ask, late, belief, hw, log, disk, told>>

(* What the leader asked for. *)
Acceptable(a) ==
    /\ a.from = ctl.leader
    /\ a.epoch = ctl.epoch
    /\ a.isr # {}
    /\ Bug = "R13" \/ a.pepoch = ctl.pepoch
    /\ Bug = "R14" \/ a.isr \intersect fenced = {}
    /\ Bug = "R15" \/ \A f \in a.isr : a.be[f] \in {0, reg[f]}

(* A leader that asks for an ISR without itself resigns: l is the next one. *)
AlterPartition(l) ==
    /\ ask # NoRequest
    /\ Acceptable(ask)
    /\ Settle(ask.isr, ctl.leader, {ask.from} \ ask.isr, fenced, l)
    /\ ask' = NoRequest
    /\ UNCHANGED <<reg, fenced, late, phase, belief, hw, log, disk, told>>

(* The request is refused, and the leader learns that if it still waits.  A valid request may be refused, too. *)
RefuseAlter ==
    /\ ask # NoRequest
    /\ ask' = NoRequest
    /\ pend' = IF Leads(ask.from) /\ seen[ask.from].pepoch = ask.pepoch THEN [pend EXCEPT ![ask.from] = {}] ELSE pend
    /\ UNCHANGED <<controller, late, phase, seen, start, pos, hw, log, disk, told, count>>

-----------------------------------------------------------------------------
(* Brokers learn of the controller's decisions. *)

LearnLeader(r) ==
    /\ phase[r] = "up"
    /\ ctl.leader = r     \* defensive: a broker leads only if seen says so
    /\ seen[r] # ctl
    /\ seen' = [seen EXCEPT ![r] = ctl]
    /\ pend' = [pend EXCEPT ![r] = {}]
    /\ IF seen[r].leader = r /\ seen[r].epoch = ctl.epoch THEN UNCHANGED <<start, pos>>
       ELSE /\ start' = [start EXCEPT ![r] = Len(log[r])]
            /\ pos' = [pos EXCEPT ![r] = Forget]
    /\ UNCHANGED <<controller, ask, late, phase, hw, log, disk, told, count>>

LearnFollower(r) ==
    /\ phase[r] = "up"     \* defensive: a follower that fetches before it registers is not counted
    /\ ctl.leader # r
    /\ seen[r] # View(r, ctl)     \* defensive: a follower may forget
    /\ seen' = [seen EXCEPT ![r] = View(r, ctl)]
    /\ pend' = [pend EXCEPT ![r] = {}]
    /\ start' = [start EXCEPT ![r] = 0]
    /\ pos' = [pos EXCEPT ![r] = Forget]
    /\ IF Bug = "R1" THEN log' = [log EXCEPT ![r] = Cut(@, hw[r])] /\ disk' = [disk EXCEPT ![r] = Min2(@, hw[r])]
       ELSE UNCHANGED <<log, disk>>
    /\ UNCHANGED <<controller, ask, late, phase, hw, told, count>>

-----------------------------------------------------------------------------
(* The leader. *)

Produce(l, id) ==
    /\ Leads(l)     \* defensive: only a leader knows an ISR
    /\ log' = [log EXCEPT ![l] = Append(@, [epoch |-> seen[l].epoch, id |-> id])]
    /\ count' = [count EXCEPT !.made = @ + 1]
    /\ UNCHANGED <<controller, ask, late, phase, belief, hw, disk, told>>

(* The first n records are written, or on the disk, as the durability asks. *)
Flush(r, n) ==
    /\ n > disk[r]     \* defensive: durable records stay durable
    /\ n <= Len(log[r])
    /\ disk' = [disk EXCEPT ![r] = n]
    /\ UNCHANGED <<controller, ask, late, phase, belief, hw, log, told, count>>

End(l, r) == IF r = l THEN Promised(l) ELSE pos[l][r].end

AdvanceHw(l, h) ==
    /\ Leads(l)     \* defensive: only a leader knows an ISR
    /\ Bug = "R20" \/ Cardinality(seen[l].isr) >= MinIsr
    /\ \A r \in Maximal(l) \union {l} : h <= End(l, r)
    /\ h > hw[l]
    /\ hw' = [hw EXCEPT ![l] = h]
    /\ UNCHANGED <<controller, ask, late, phase, belief, log, disk, told, count>>

(* The leader asks for the ISR S: it adds replicas that have caught up, and removes slow ones, or itself if its disk
   fails.  That is the fault of one machine, like a lost disk, because the leader does not stay eligible. *)
ProposeIsr(l, S) ==
    /\ Leads(l)     \* defensive: only a leader knows an ISR
    /\ pend[l] = {}
    /\ S # seen[l].isr     \* defensive: it would only waste a request
    /\ \A f \in S \ seen[l].isr : pos[l][f].be # 0 /\ pos[l][f].end >= hw[l]
    /\ Bug = "R4" \/ \A f \in S \ seen[l].isr : pos[l][f].end >= start[l]
    /\ pend' = [pend EXCEPT ![l] = S]
    /\ ask' = [from |-> l, epoch |-> seen[l].epoch, pepoch |-> seen[l].pepoch, isr |-> S,
               be |-> [f \in S |-> IF f = l THEN reg[l] ELSE pos[l][f].be]]
    /\ count' = IF l \in S THEN count ELSE [count EXCEPT !.resigned = @ \union {l}]
    /\ UNCHANGED <<controller, late, phase, seen, start, pos, hw, log, disk, told>>

(* Clients learn of everything below n: acknowledgements, and what consumers read. *)
Tell(r, n) ==
    /\ phase[r] = "up"     \* defensive: a stopped replica has no high watermark
    /\ n <= hw[r]
    /\ n > Len(told)
    /\ told' = Cut(log[r], n)
    /\ UNCHANGED <<controller, ask, late, phase, belief, hw, log, disk, count>>

-----------------------------------------------------------------------------
(* Following. *)

(* Whether the leader's log holds a log that ends at n in epoch e. *)
Holds(l, n, e) ==
    /\ n <= EndFor(log[l], e)
    /\ Bug = "R2" \/ EpochFor(log[l], e) = e \/ n = 0

(* The fetch request of f, which reports its position. *)
Request(f, l) == [from |-> f, to |-> l, end |-> Len(log[f]), last |-> EpochAt(log[f], Len(log[f])),
                  epoch |-> seen[f].epoch, be |-> reg[f], overtaken |-> FALSE]

(* A leader counts a request of its own epoch, from a log that agrees with its own, from no process that it knows to have
   been replaced, and only if no later request has overtaken it. *)
Counts(q) ==
    /\ Leads(q.to)     \* defensive: a new leader resets the positions
    /\ Bug = "R3" \/ q.epoch = seen[q.to].epoch
    /\ Holds(q.to, q.end, q.last)
    /\ Bug = "R15L" \/ q.be >= pos[q.to][q.from].be
    /\ Bug = "overtaken" \/ ~q.overtaken
    /\ pos' = [pos EXCEPT ![q.to][q.from] = [end |-> q.end, be |-> q.be]]

Fetch(f, l) ==
    /\ Follows(f, l)     \* defensive: Counts refuses other epochs
    /\ Promised(f) = Len(log[f])
    /\ Counts(Request(f, l))
    /\ UNCHANGED <<controller, ask, late, phase, seen, start, pend, hw, log, disk, told, count>>

(* A request is delayed on a connection that f gives up, and may outlive its sender. *)
Delay(f, l) ==
    /\ Follows(f, l)     \* defensive: Counts refuses other epochs
    /\ Promised(f) = Len(log[f])     \* defensive: Fetch is the same, and needs it
    /\ late = NoRequest     \* defensive: one late request is enough
    /\ late' = Request(f, l)
    /\ UNCHANGED <<controller, ask, phase, belief, hw, log, disk, told, count>>

FetchLate ==
    /\ late # NoRequest
    /\ Counts(late)
    /\ late' = NoRequest
    /\ UNCHANGED <<controller, ask, phase, seen, start, pend, hw, log, disk, told, count>>

(* The response to a fetch from n with last epoch e: the next k records, and the leader's high watermark.  The follower's
   own, hw[f], does not pass the end of its log. *)
Answer(f, l, n, e, k) ==
    /\ Follows(f, l)     \* defensive: a replica in this epoch follows its leader
    /\ Leads(l)     \* defensive: the followed replica leads this epoch
    /\ seen[f].epoch = seen[l].epoch     \* defensive: where the logs agree, records of a later epoch do no harm
    /\ Holds(l, n, e)
    /\ Bug = "R19" \/ n = Len(log[f])
    /\ Bug = "R19" \/ e = EpochAt(log[f], Len(log[f]))
    /\ n + k <= Len(log[l])     \* defensive: there are no more
    /\ log' = [log EXCEPT ![f] = @ \o SubSeq(log[l], n + 1, n + k)]
    /\ hw' = [hw EXCEPT ![f] = Max2(@, Min2(hw[l], Len(log'[f])))]
    /\ UNCHANGED <<controller, ask, late, phase, belief, disk, told, count>>

(* Where one round of KIP-279 truncates the log q: after the largest epoch that the leader l knows too. *)
RoundEnd(q, l) == LET e == EpochAt(q, Len(q)) IN Min2(EndFor(log[l], e), EndFor(q, EpochFor(log[l], e)))

(* The first n records of f are not those of l. *)
Differs(f, l, n) == ~Holds(l, n, EpochAt(log[f], n))

(* The logs differ, and f keeps o records.  The last round ends exactly where KIP-279 says.  An earlier one may end anywhere
   among the records that differ: the code also knows epochs without records, and its batches have several offsets. *)
Diverge(f, l, o) ==
    /\ o < Len(log[f])     \* defensive: else nothing changes
    /\ Follows(f, l)     \* defensive: a replica in this epoch follows its leader
    /\ Leads(l)     \* defensive: the followed replica leads this epoch
    /\ seen[f].epoch = seen[l].epoch     \* defensive: a later leader lacks the same records
    /\ Differs(f, l, Len(log[f]))     \* defensive: where the logs agree nothing is cut
    /\ Differs(f, l, o) \/ \E n \in o + 1 .. Len(log[f]) : Differs(f, l, n) /\ o = RoundEnd(Cut(log[f], n), l)
    /\ IF Bug = "R8" /\ hw[f] < Min2(hw[l], Len(log[f]))
       THEN hw' = [hw EXCEPT ![f] = Min2(hw[l], Len(log[f]))] /\ UNCHANGED <<log, disk>>
       ELSE /\ log' = [log EXCEPT ![f] = Cut(@, o)]
            /\ disk' = [disk EXCEPT ![f] = Min2(@, o)]
            /\ hw' = [hw EXCEPT ![f] = Min2(@, o)]
    /\ UNCHANGED <<controller, ask, late, phase, belief, told, count>>

(* The disk is full: the appends after the first n records are undone. *)
GiveUp(r, n) ==
    /\ phase[r] = "up"     \* defensive: a stopped replica has no pending appends
    /\ ~Leads(r)
    /\ n < Len(log[r])     \* defensive: else nothing changes
    /\ n >= disk[r]
    /\ log' = [log EXCEPT ![r] = Cut(@, n)]
    /\ hw' = [hw EXCEPT ![r] = Min2(@, n)]
    /\ UNCHANGED <<controller, ask, late, phase, belief, disk, told, count>>

(* A follower that changes its role may lower its high watermark to what is written.  It learns the rest again. *)
Doubt(r, h) ==
    /\ phase[r] = "up"     \* defensive: a stopped replica has no high watermark
    /\ ~Leads(r)     \* defensive: a leader has promised what it committed
    /\ h < hw[r]     \* defensive: else nothing changes
    /\ h >= disk[r]     \* defensive: a lower high watermark is safe
    /\ hw' = [hw EXCEPT ![r] = h]
    /\ UNCHANGED <<controller, ask, late, phase, belief, log, disk, told, count>>

-----------------------------------------------------------------------------
(* Tiered storage.  The first n records of told are in the bucket. *)

(* r lacks uploaded records.  It empties its log, which then begins after them. *)
SkipUploaded(r, n) ==
    /\ phase[r] = "up"     \* defensive: a stopped replica has no metadata
    /\ ~Leads(r)     \* defensive: only a deposed leader can lack them
    /\ n <= Len(told)
    /\ ~IsCut(Cut(told, n), log[r])
    /\ log' = [log EXCEPT ![r] = Cut(told, n)]
    /\ disk' = [disk EXCEPT ![r] = n]
    /\ hw' = [hw EXCEPT ![r] = n]
    /\ UNCHANGED <<controller, ask, late, phase, belief, told, count>>

(* r cannot continue the log of a compacted leader (see Compaction).  It empties its own, which then begins after n removed
   records.  Only the simulator takes this action. *)
CopyAgain(r, n) ==
    /\ ~Leads(r)     \* defensive: no small model takes this action
    /\ (r \in ctl.isr \union reserve.elr) => (count.unclean \/ n >= Len(told))     \* defensive: CandidateCompleteness says the same
    /\ log' = [log EXCEPT ![r] = Cut(@, n)]
    /\ disk' = [disk EXCEPT ![r] = n]
    /\ hw' = [hw EXCEPT ![r] = n]
    /\ UNCHANGED <<controller, ask, late, phase, belief, told, count>>

(* r is elected, but must read the bucket before it leads.  Until then it follows no leader in that epoch. *)
AwaitBucket(r) ==
    /\ phase[r] = "up"     \* defensive: a stopped replica has no metadata
    /\ ctl.leader = r     \* defensive: else LearnFollower says the same
    /\ seen[r] = Nothing \/ seen[r].epoch < ctl.epoch     \* defensive: a leader would forget the ISR that it has requested
    /\ seen' = [seen EXCEPT ![r] = [Nothing EXCEPT !.epoch = ctl.epoch]]
    /\ pend' = [pend EXCEPT ![r] = {}]
    /\ start' = [start EXCEPT ![r] = 0]
    /\ pos' = [pos EXCEPT ![r] = Forget]
    /\ UNCHANGED <<controller, ask, late, phase, hw, log, disk, told, count>>

(* The local log of r begins after n uploaded records, so these are committed. *)
TrustUploaded(r, n) ==
    /\ phase[r] = "up"     \* defensive: a stopped replica has no high watermark
    /\ ~Leads(r)     \* defensive: it would be safe for a leader too
    /\ n > hw[r]     \* defensive: else nothing changes
    /\ n <= Len(told)
    /\ IsCut(Cut(told, n), log[r])
    /\ hw' = [hw EXCEPT ![r] = n]
    /\ UNCHANGED <<controller, ask, late, phase, belief, log, disk, told, count>>

-----------------------------------------------------------------------------
(* Crashes and faults of disks. *)

(* r loses its role and enters the phase next; n records are left. *)
Stops(r, next, n) ==
    /\ phase' = [phase EXCEPT ![r] = next]
    /\ log' = [log EXCEPT ![r] = Cut(@, n)]
    /\ hw' = [hw EXCEPT ![r] = 0]
    /\ seen' = [seen EXCEPT ![r] = Nothing]
    /\ start' = [start EXCEPT ![r] = 0]
    /\ pos' = [pos EXCEPT ![r] = Forget]
    /\ pend' = [pend EXCEPT ![r] = {}]
    /\ disk' = [disk EXCEPT ![r] = Min2(@, n)]
    /\ UNCHANGED <<controller, ask, late, told>>

(* The assumptions count machines, so one machine may fail any number of times. *)
AreTolerated(machines) == Cardinality(machines) < MinIsr + count.excused

CountStop(r) == [count EXCEPT !.crashes = @ + 1, !.crashed = @ \union {r}]

(* r dies; n records are left.  A log that could not be read may be readable for the next process. *)
Crash(r, n) ==
    /\ phase[r] \in {"up", "damaged"}     \* defensive: a second crash changes nothing
    /\ n >= disk[r] \/ (~Sync /\ AreTolerated(count.lossy \union {r}))
    /\ n <= Len(log[r])     \* defensive: no more is left than there was
    /\ Stops(r, "booting", n)
    /\ count' = [CountStop(r) EXCEPT !.lossy = IF n < disk[r] THEN @ \union {r} ELSE @]

(* r has restarted, and begins with a high watermark that it had stored (see RestoredReplica).  The records known were
   below its high watermark at some time.  Only the simulator takes this action, and supplies them. *)
Recall(r, known) ==
    /\ seen[r] = Nothing     \* defensive: it would be safe in any role
    /\ IsCut(known, log[r])     \* defensive: no small model takes this action
    /\ hw' = [hw EXCEPT ![r] = Len(known)]
    /\ UNCHANGED <<controller, ask, late, phase, belief, log, disk, told, count>>

(* The disk of r is replaced by an empty one. *)
Wipe(r) ==
    /\ AreTolerated(count.lossy \union count.resigned \union {r})
    /\ Stops(r, "blank", 0)
    /\ count' = [CountStop(r) EXCEPT !.lossy = @ \union {r}]

(* r dies, and its next process takes damage for a torn tail: only n records are left, although more were promised. *)
Shorten(r, n) ==
    /\ n < disk[r]     \* defensive: else it is a crash
    /\ Stops(r, "booting", n)
    /\ count' = [CountStop(r) EXCEPT !.unclean = @ \/ r \in ctl.isr \union reserve.elr \/ ask # NoRequest]

(* r finds its log damaged, and quarantines it.  The records stay in log, because they are not served or deleted. *)
Damage(r) ==
    /\ phase[r] # "blank"     \* a new disk has no log yet
    /\ Stops(r, "damaged", Len(log[r]))
    /\ count' = CountStop(r)

IsLateFrom(f) == IF late = NoRequest THEN FALSE ELSE late.from = f

(* The damaged replica f fetches as if its log were empty.  It uses a newer connection than its late request, so l can
   recognise that one from now on.  The code does so after every fetch, but safety needs it only after this one. *)
ReportDamage(f, l) ==
    /\ phase[f] = "damaged"     \* defensive: a lower position is safe
    /\ Leads(l)     \* defensive: a new leader resets the positions
    /\ pos' = [pos EXCEPT ![l][f] = [end |-> 0, be |-> reg[f]]]
    /\ late' = IF IsLateFrom(f) /\ late.to = l THEN [late EXCEPT !.overtaken = TRUE] ELSE late
    /\ UNCHANGED <<controller, ask, phase, seen, start, pend, hw, log, disk, told, count>>

(* The current leader may have r added to the ISR, because of what r had before its log was damaged.  r learns that this
   is over from the response to ReportDamage. *)
MayJoin(r) ==
    \/ \E l \in {ctl.leader} \ {None} : seen[l].epoch = ctl.epoch /\ (pos[l][r].end > 0 \/ r \in pend[l])
    \/ IF ask = NoRequest THEN FALSE ELSE ask.pepoch = ctl.pepoch /\ r \in ask.isr     \* the leader may have crashed since
    \/ IsLateFrom(r) /\ late.epoch = ctl.epoch /\ ~late.overtaken

(* r empties its damaged log, to copy the leader's. *)
Recopy(r) ==
    /\ phase[r] = "damaged"     \* defensive: an intact log is kept
    /\ (r \in ctl.isr \union reserve.elr) => count.unclean
    /\ ~MayJoin(r)
    /\ Stops(r, "up", 0)
    /\ UNCHANGED count

-----------------------------------------------------------------------------
Offsets == 0 .. MaxRecords

NextControl ==
    \/ "fence" \in Acts /\ \E r \in Replicas, l \in Replicas \union {None} : Unfence(r, l) \/ Fence(r, l)
    \/ "elect" \in Acts /\ \E r \in Replicas : Elect(r)
    \/ \E r \in Replicas, l \in Replicas \union {None} : Register(r, l)
    \/ RefuseAlter \/ \E l \in Replicas : AlterPartition(l)
NextIsr ==
    \E l \in Replicas, S \in SUBSET Replicas :
        /\ l \in S \/ ("resign" \in Acts /\ count.lossy \subseteq {l})     \* defensive: fewer states, and the assumption of Wipe
        /\ IF Cardinality(S) > Cardinality(seen[l].isr) THEN "isr" \in Acts ELSE "lag" \in Acts     \* defensive: fewer states
        /\ ProposeIsr(l, S)
NextLeader ==
    \E l \in Replicas :
        \/ LearnLeader(l) \/ LearnFollower(l) \/ Produce(l, count.made + 1)
        \/ \E n \in Offsets : AdvanceHw(l, n) \/ Flush(l, n)
NextTell == \E r \in Replicas, n \in Offsets : (Leads(r) \/ "follow" \in Acts) /\ Tell(r, n)     \* defensive: fewer states
NextFollower ==
    \E f \in Replicas, l \in Replicas :
        \/ Fetch(f, l) \/ (\E o \in Offsets : Diverge(f, l, o)) \/ ("late" \in Acts /\ Delay(f, l))
        \/ \E n \in Offsets, e \in 0 .. MaxEpoch, k \in 0 .. 1 : Answer(f, l, n, e, k)
NextUndone == \E r \in Replicas, n \in Offsets : GiveUp(r, n) \/ Doubt(r, n)
NextCrash == \E r \in Replicas : \E n \in {0} \union {disk[r], Len(log[r])} : Crash(r, n)
NextDisk ==
    \E r \in Replicas :
        \/ "wipe" \in Acts /\ Wipe(r)
        \/ "shorten" \in Acts /\ Shorten(r, 0)
        \/ "damage" \in Acts /\ (Damage(r) \/ Recopy(r) \/ \E l \in Replicas : ReportDamage(r, l))
NextOperator ==
    \/ "force" \in Acts /\ \E l \in Replicas : ElectUnclean(l)
    \/ "recover" \in Acts /\ RecoverQuorum(Replicas)
NextTier == "tier" \in Acts /\ \E r \in Replicas : AwaitBucket(r) \/ \E n \in Offsets : SkipUploaded(r, n) \/ TrustUploaded(r, n)

Next == NextControl \/ NextIsr \/ NextLeader \/ NextTell \/ NextFollower \/ FetchLate \/ NextUndone \/ NextCrash
        \/ NextDisk \/ NextOperator \/ NextTier

Spec == Init /\ [][Next]_vars

Bounded ==
    /\ ctl.epoch <= MaxEpoch
    /\ ctl.pepoch <= MaxChanges
    /\ count.made <= MaxRecords
    /\ count.crashes <= MaxCrashes
    /\ \A r \in Replicas : Len(log[r]) <= MaxRecords

(* The setting of the promise: every replica but bad runs, stays in sync, and has no late request. *)
OthersAreHealthy(bad) ==
    \A r \in Replicas \ {bad} :
        /\ phase[r] = "up" /\ r \in ctl.isr /\ r \notin fenced /\ ~IsLateFrom(r)
        /\ \A l \in Replicas : pend[l] = {} \/ r \in pend[l]

OnlyLeaderFails   == OthersAreHealthy(First)
OnlyFollowerFails == OthersAreHealthy(CHOOSE r \in Replicas \ {First} : TRUE)

OnlyDisksFail == \A r \in Replicas : phase[r] # "booting"

OneMachineFails == Cardinality(count.crashed \union count.resigned) <= 1

Symmetry == Permutations(Replicas \ {First})

-----------------------------------------------------------------------------
(* Invariants. *)

(* Where two logs have records of the same epoch at the same place, they are the same up to there. *)
LogMatching ==
    \A a \in Replicas, b \in Replicas : (a # b /\ Parted(log[a], log[b])) =>
        LET both == DOMAIN log[a] \intersect DOMAIN log[b]
            same == {i \in both : log[a][i] = log[b][i]}
        IN  /\ \A i \in both \ same : log[a][i].epoch # log[b][i].epoch
            /\ same = 1 .. Cardinality(same)

OneLeaderPerEpoch ==
    \A a \in Replicas, b \in Replicas : (a # b /\ Leads(a) /\ Leads(b)) => seen[a].epoch # seen[b].epoch

(* The part of r's log that is as durable as required. *)
Kept(r) == Cut(log[r], Promised(r))

(* Every running replica that may be elected has everything that clients were told. *)
CandidateCompleteness ==
    \A r \in ctl.isr \union reserve.elr :
        (phase[r] = "up" \/ (Sync /\ phase[r] # "blank")) => (IsCut(told, Kept(r)) \/ count.unclean)

(* So has the leader. *)
ToldInLeader == \A r \in Replicas : (Leads(r) /\ seen[r].epoch = ctl.epoch) => (IsCut(told, log[r]) \/ count.unclean)

(* Some replica still has it, as long as fewer than min.insync.replicas replicas lost anything. *)
NoLossBelowMinIsrFailures == (\E r \in Replicas : IsCut(told, log[r])) \/ count.unclean

(* The leader waits for every member of the controller's ISR. *)
QuorumSuperset ==
    \A r \in Replicas : (Leads(r) /\ seen[r].epoch = ctl.epoch /\ ctl.leader = r) => ctl.isr \subseteq (seen[r].isr \union pend[r])

(* Consumers read the same records at every replica. *)
ConsistentRead ==
    \A r \in Replicas : (Cut(log[r], Min2(hw[r], Len(told))) = Cut(told, hw[r])) \/ count.unclean

HwWithinLog == \A r \in Replicas : hw[r] <= Len(log[r])

DiskWithinLog == \A r \in Replicas : disk[r] <= Len(log[r])

FencedNotInMultiIsr == \A r \in fenced : r \in ctl.isr => ctl.isr = {r}

LeaderInIsr == ctl.leader # None => ctl.leader \in ctl.isr

(* Action properties. *)
HwStep == \A r \in Replicas : (Leads(r) /\ Leads(r)' /\ seen[r].epoch = seen'[r].epoch) => hw'[r] >= hw[r]
AppendStep == \A r \in Replicas : (Leads(r) /\ Leads(r)' /\ seen[r].epoch = seen'[r].epoch) => IsCut(log[r], log'[r])
EpochStep ==
    /\ ctl'.epoch >= ctl.epoch
    /\ ctl' # ctl => ctl'.pepoch > ctl.pepoch
    /\ ctl'.leader # ctl.leader => ctl'.epoch > ctl.epoch
(* The invariants of loss end with an unclean election, so it needs a cause: the setting, as many failed machines as replicas
   had to acknowledge, an operator, or damage that cannot be detected. *)
UncleanStep == (count'.unclean /\ ~count.unclean) =>
    \/ Unclean
    \/ ~Sync /\ Cardinality(count.crashed \union count.resigned) >= Enough(Partition, Replicas)
    \/ NextOperator
    \/ "shorten" \in Acts /\ \E r \in Replicas : Shorten(r, 0)
ToldStep == IsCut(told, told') \/ count.unclean

HwMonotonePerLeader == [][HwStep]_vars
LeaderAppendOnly    == [][AppendStep]_vars
EpochMonotone       == [][EpochStep]_vars
ToldStable          == [][ToldStep]_vars
UncleanHasCause     == [][UncleanStep]_vars

-----------------------------------------------------------------------------
(* Obligations: in a simulated run without faults, these actions may not stay enabled with these arguments for ms. *)

Elected == {ctl.leader} \ {None}

MustLearnLeader == [ms |-> 45000, args |-> {<<l>> : l \in Elected}]
MustFlush       == [ms |-> 10000, args |-> {<<r, disk[r] + 1>> : r \in ctl.isr}]
MustAnswer      == [ms |-> 45000, args |-> {<<f, l, Len(log[f]), EpochAt(log[f], Len(log[f])), 1>> : f \in ctl.isr, l \in Elected}]
MustAdvanceHw   == [ms |-> 45000, args |-> {<<l, hw[l] + 1>> : l \in Elected}]

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

SuccessorLeads     == told # <<>> /\ \E r \in Replicas \ {First} : Leads(r)
IsrGrows           == told # <<>> /\ ctl.isr # {} /\ ctl'.isr \ ctl.isr # {}
EligibleElected    == told # <<>> /\ ctl'.leader \in reserve.elr
ReplicaLosesTold   == \E r \in Replicas : IsCut(told, log[r]) /\ ~IsCut(told, log'[r])
FetchOfDeadProcess == late # NoRequest /\ late' = NoRequest /\ late.be < reg[late.from]
FetchOfOldEpoch    == late # NoRequest /\ Leads(late.to) /\ late.epoch < seen[late.to].epoch
UnsyncedLost       == count'.crashes > count.crashes /\ log' # log
LeaderLacksTold    == \E r \in Replicas : Leads(r) /\ seen[r].epoch = ctl.epoch /\ ~IsCut(told, log[r])
BlankCatchesUp     == count.lossy # {} /\ \E r \in fenced : ~IsCut(told, log[r]) /\ IsCut(told, log'[r])
DamagedRecopies    == ReplicaLosesTold /\ \E r \in Replicas : Recopy(r)
RecopiesBeforeLate == DamagedRecopies /\ \E r \in Replicas : IsLateFrom(r) /\ late.overtaken /\ late.end > 0
ResignedLosesDisk  == told # <<>> /\ \E r \in count.resigned \ ctl.isr : Wipe(r)
LosesDiskAgain     == told # <<>> /\ \E r \in count.lossy : log[r] # <<>> /\ Wipe(r)
EmptiedRejoins     == told # <<>> /\ \E r \in (ctl'.isr \ ctl.isr) \intersect count.crashed : phase[r] = "up" /\ reg[r] = 1
BlankRejoins       == told # <<>> /\ \E r \in (ctl'.isr \ ctl.isr) \intersect count.lossy : phase[r] = "up" /\ reg[r] > 1
BlankSkips         == \E r \in Replicas : SkipUploaded(r, 1)
RestartedTrusts    == \E r \in Replicas : TrustUploaded(r, 1)
ElectedWaits       == told # <<>> /\ \E r \in Replicas : AwaitBucket(r)
ForcedLoss         == \E l \in Replicas : ~IsCut(told, log[l]) /\ ElectUnclean(l)
OutdatedRecovery   == ~count.unclean /\ count'.unclean /\ RecoverQuorum(Replicas)
=============================================================================
