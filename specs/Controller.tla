------------------------------- MODULE Controller -------------------------------
(* The decisions of the controller, and how brokers apply them.

   The metadata is a log of decisions.  One controller at a time decides.  It uses the state after the whole log,
   including the uncommitted end; otherwise two decisions could conflict.  Every other reader sees only what is committed,
   including the one that requested a decision.  When another controller takes over, uncommitted decisions may be lost,
   and no broker has seen them.  An answer to a request is modelled as reading the decision.

   In the code a decision is a batch of records, each of which says what changes.  Here log[n] is the whole state after the
   n-th decision: of the brokers, and of one partition.

   Brokers.  A process registers, and the position of that decision in the log is its broker epoch.  The registration
   removes the broker's earlier process as leader and from the ISR.  The broker is fenced until it has applied the
   metadata up to its own registration.  Before that it must not act on stored metadata, or it could lead an epoch twice.
   A broker whose session expires is fenced.  A broker that wants to stop first hands over its partitions, and stops when
   every live broker knows the new leaders.

   The partition.  Its epoch counts elections, and its partition epoch counts every change.  Its leader asks for other
   in-sync replicas (ISR), and names the partition epoch that it knows and the broker epochs of the members.  The request
   may be of any age: the witness k is the position in the log that the leader knew when it asked.  The controller accepts
   it only if the partition is unchanged (KIP-497), and no member has restarted (KIP-903) or is fenced or stopping
   (KIP-841).

   A reassignment adds the new replicas, and removes the old ones when the new ones are in sync (KIP-455).  One that
   lowers the number of replicas waits for all that remain (KAFKA-19975).  Until then it can be cancelled.

   Elections says which replicas stay eligible and which may lead; Elr shows why.

   The broker in the controller's own process knows all the metadata.  It is unfenced when it registers.

   Sources.  KIP-500, KIP-631 (the controller and its records), KIP-455, KIP-497, KIP-841, KIP-903; KAFKA-17333 (a controller
   knows everything that was decided), KAFKA-18106 (a restarted broker leads no epoch twice).

   Not modelled.  Creation and deletion of topics; unregistered brokers; which replica is preferred;
   time, so a session may expire at any moment.  KRaft describes how the
   log survives.  There a new controller may have decisions that another one had lost; here they are decided again, on the
   same state.  A partition whose only replica returns with a complete log continues in the same epoch. *)
EXTENDS Elections, Sequences, TLC

CONSTANTS
    Brokers,
    First,      \* the replicas at the beginning
    Target,     \* the small model: those that a reassignment wants
                \* Acts (see Elections) has some of "learn", "restart", "fence", "leave", "isr", "elect",
                \* "reassign", "failover", "return", "damage", "ease", "replace", "force", "recover", "compare", "depose",
                \* "withdraw", "gate"
    MaxLog      \* bound of the small model: decisions

VARIABLES
    log,        \* the decisions: [reg, fenced, leaving] of the brokers, [replicas, adding, removing, isr, elr, last, risky,
                \* leader, epoch, pepoch] of the partition, and the ghost since: in which broker epoch each member of the ISR
                \* caught up.  fresh has the replicas that lost their log or were added, and were not in the ISR since;
                \* empty has those of them that cannot have copied anything, because there has been no leader since
    high,       \* how many of them are committed
    life,       \* the broker epoch of each broker's process; 0 before it knows one
    seen,       \* how much of the log each broker has applied
    led         \* ghost: the brokers that acted as leader: <<leader epoch, broker, broker epoch>>

vars == <<log, high, life, seen, led>>

-----------------------------------------------------------------------------
(* The state that decisions are made on. *)
Draft == log[IF Bug = "Q14" THEN high ELSE Len(log)]

Live(s) == Brokers \ (s.fenced \union s.leaving)

Start ==
    LET l == CHOOSE b \in First : TRUE
    IN  [reg |-> [b \in Brokers |-> 1], fenced |-> {}, leaving |-> {},
         replicas |-> First, adding |-> {}, removing |-> {}, isr |-> First, elr |-> {}, last |-> {}, risky |-> FALSE,
         fresh |-> {}, empty |-> {}, leader |-> l, epoch |-> 1, pepoch |-> 1, since |-> [b \in Brokers |-> 1]]

Init ==
    /\ log = <<Start>>
    /\ high = 1
    /\ life = [b \in Brokers |-> 1]
    /\ seen = [b \in Brokers |-> 1]
    /\ led = {<<1, Start.leader, 1>>}

(* Some small models begin where min.insync.replicas was larger a moment ago: all but the leader are out of sync, and still
   eligible. *)
InitLarge ==
    /\ log = <<[Start EXCEPT !.isr = {Start.leader}, !.elr = First \ {Start.leader},
                             !.since = [b \in Brokers |-> IF b = Start.leader THEN 1 ELSE 0]]>>
    /\ high = 1
    /\ life = [b \in Brokers |-> 1]
    /\ seen = [b \in Brokers |-> 1]
    /\ led = {<<1, Start.leader, 1>>}

(* The fields whose change is a change of the partition. *)
Shape(s) == <<s.replicas, s.adding, s.removing, s.isr, s.elr, s.last, s.risky, s.leader, s.fresh, s.empty>>

(* The state s is appended.  An election, even of the previous leader, or the removal of a replica raises the epoch: by
   one for the whole decision. *)
Write(s, changes) ==
    LET again == s.epoch > Draft.epoch \/ s.leader # Draft.leader \/ ~(Draft.replicas \subseteq s.replicas)
    IN  /\ log' = Append(log, [s EXCEPT !.epoch  = IF again THEN Draft.epoch + 1 ELSE Draft.epoch,
                                        !.pepoch = IF changes \/ again THEN Draft.pepoch + 1 ELSE @])
        /\ UNCHANGED <<high, life, seen, led>>

Decide(s) == Write(s, Shape(s) # Shape(Draft))

(* The replicas for which the partition d waits when none is eligible: the first of these groups that has a member. *)
LastResort(d) ==
    LET withLog == d.replicas \ d.fresh
    IN  CASE LastLeaders(d) \intersect withLog # {} -> LastLeaders(d) \intersect withLog
          [] d.elr \intersect withLog # {}          -> d.elr \intersect withLog
          [] withLog # {}                           -> withLog
          [] d.replicas \ d.empty # {}              -> d.replicas \ d.empty
          [] OTHER                                  -> d.replicas

(* The possible states of d with the new ISR isr.  A reassignment is complete when the awaited replicas are in sync,
   unless it waits. *)
Outcomes(d, isr, lost, live, waits) ==
    LET moves == d.adding \union d.removing # {}
        stay  == d.replicas \ d.removing
        awaited == IF Cardinality(d.adding) < Cardinality(d.removing) THEN stay ELSE stay \intersect d.adding
        done  == moves /\ ~waits /\ stay \intersect isr # {} /\ awaited \subseteq isr
        all   == IF done THEN stay ELSE d.replicas
        sync  == isr \intersect all
        fresh == (d.fresh \intersect all) \ sync
        moved == [d EXCEPT !.replicas = all, !.adding = IF done THEN {} ELSE @, !.removing = IF done THEN {} ELSE @,
                           !.fresh = fresh, !.empty = @ \intersect fresh]
        new   == [moved EXCEPT !.last = LastResort([moved EXCEPT !.elr = Eligible(moved, sync, all, lost)])]
        Lead(l) == [Settled(new, sync, all, lost, l) EXCEPT
                       !.fresh = @ \ {l}, !.empty = IF l = None THEN @ ELSE {},
                       !.since = [b \in Brokers |-> IF b \in sync THEN d.since[b] ELSE IF b = l THEN d.reg[b] ELSE 0]]
        \* If several replicas may have copied records since all lost their logs, only an operator can choose.
        undecided == ~Unclean /\ Whole(new, sync, all, lost) = {} /\ Cardinality((new.last \intersect fresh) \ new.empty) > 1
        \* A fresh replica does not take the place of a last leader that has returned.
        barred == IF Whole(new, sync, all, lost) = {} /\ new.last \intersect live # {} THEN fresh \ new.last ELSE {}
    IN  {Lead(l) : l \in IF undecided THEN {None} ELSE Leaders(new, sync, all, lost, live) \ barred}

(* A reassignment that removes a running leader may wait for its hand-over (see the module HandOver).  With "gate" in
   Acts, the partition has uploads or gaps, and one that removes any replica may wait for evidence (see the module Gate). *)
Becomes(d, isr, lost, live) ==
    LET mayWait == d.leader \in d.removing \intersect isr \intersect live \/ ("gate" \in Acts /\ d.removing # {})
    IN  UNION {Outcomes(d, isr, lost, live, waits) : waits \in {FALSE, mayWait}}

(* b leaves the ISR and stops leading.  If it is in neither ISR nor ELR, nothing changes. *)
Without(b, d, lost) == IF b \in d.isr \union d.elr THEN Becomes(d, d.isr \ {b}, lost, Live(d)) ELSE {d}

(* A partition without a leader gets one, if possible. *)
Led(d) == IF d.leader = None THEN Becomes(d, d.isr, {}, Live(d)) ELSE {d}

-----------------------------------------------------------------------------
(* The life cycle of brokers. *)

Registered(b, e) == [Draft EXCEPT !.reg[b] = e, !.leaving = @ \ {b}, !.fenced = @ \union {b}]

(* The possible states after that.  The log of b may lack records; Elr says when. *)
Anew(b, e) == Without(b, Registered(b, e), {}) \union Without(b, Registered(b, e), {b})

(* A new process of b registers.  Its epoch e is the position of this decision in the log. *)
Register(b, e) ==
    /\ life[b] = 0     \* defensive: a repeated registration changes nothing
    /\ IF Bug = "R21" THEN Decide([Draft EXCEPT !.reg[b] = e, !.leaving = @ \ {b}])
       ELSE \E s \in Anew(b, e) : Decide(s)

(* The same for the broker in the controller's own process.  It is unfenced at once, and leads if no other can. *)
Return(b, e) ==
    /\ life[b] = 0     \* defensive: as in Register
    /\ \E s \in Anew(b, e) : \E t \in Led([s EXCEPT !.fenced = @ \ {b}]) : Decide(t)

(* A process of b registers with another disk, so b has no records.  own: it is the controller's own process.
   A partition also records the order in which its replicas became fresh, so it may change although b is fresh already. *)
Replace(b, e, own) ==
    LET d     == Registered(b, e)
        wiped == [d EXCEPT !.fresh = @ \union {b}, !.empty = @ \union {b}]
        after == IF b \in d.replicas THEN Becomes(wiped, d.isr \ {b}, {b}, Live(d)) ELSE {d}
        marks == IF b \in Draft.fresh /\ Draft.fresh # {b} THEN {TRUE} ELSE {}
    IN  /\ life[b] = 0     \* defensive: as in Register
        /\ \E s \in after : \E t \in (IF own THEN Led([s EXCEPT !.fenced = @ \ {b}]) ELSE {s}) :
               \E changes \in {Shape(t) # Shape(Draft)} \union marks : Write(t, changes)

Fence(b) ==
    /\ b \notin Draft.fenced     \* defensive: else nothing changes
    /\ \E s \in Without(b, [Draft EXCEPT !.fenced = @ \union {b}], {}) : Decide(s)

(* A broker with many partitions leaves most of them in decisions of their own, before it is fenced, stops or registers
   again.  whole: its log is complete.  wiped: it has another disk. *)
Withdraw(b, whole, wiped) ==
    LET d == IF wiped THEN [Draft EXCEPT !.fresh = @ \union {b}, !.empty = @ \union {b}] ELSE Draft
    IN  \E s \in Becomes(d, d.isr \ {b}, IF whole THEN {} ELSE {b}, Live(d) \ {b}) : Decide(s)

KnowsItself(b) == log[seen[b]].reg[b] = Draft.reg[b]

(* b has applied its own registration, and says so. *)
Unfence(b) ==
    /\ b \in Draft.fenced     \* defensive: else nothing changes
    /\ KnowsItself(b)     \* defensive: it would be waited for before it can do anything
    /\ \E s \in Led([Draft EXCEPT !.fenced = @ \ {b}]) : Decide(s)

(* The same with too many waiting partitions for one decision: this one is left to Elect. *)
Admit(b) ==
    /\ b \in Draft.fenced     \* defensive: as in Unfence
    /\ KnowsItself(b)     \* defensive: as in Unfence
    /\ Decide([Draft EXCEPT !.fenced = @ \ {b}])

(* b wants to stop, and hands over its partitions.  A broker that leads none is fenced at once (Fence). *)
Leave(b) ==
    /\ b \notin Draft.leaving \union Draft.fenced     \* defensive: else nothing changes
    /\ KnowsItself(b)     \* defensive: others may lead at any time
    /\ \E s \in Without(b, [Draft EXCEPT !.leaving = @ \union {b}], {}) : Decide(s)

(* Where the log says that b wants to stop.  That may be before the partition was created. *)
HandOver(b) == CHOOSE n \in DOMAIN log : (\A m \in n .. Len(log) : b \in log[m].leaving) /\ (n > 1 => b \notin log[n - 1].leaving)

(* Every live broker has applied that, and so knows the new leaders: b may stop. *)
Go(b) ==
    /\ b \in Draft.leaving \ Draft.fenced
    /\ \A r \in Live(Draft) : seen[r] >= HandOver(b)
    /\ \E s \in Without(b, [Draft EXCEPT !.fenced = @ \union {b}], {}) : Decide(s)

-----------------------------------------------------------------------------
(* The partition changes. *)

(* l asked for the ISR isr when it knew log[k].  A leader that cannot write removes itself, and is not eligible then. *)
AlterIsr(l, k, isr) ==
    LET then == log[k]
        now  == Draft
        gone == {l} \ isr
    IN  /\ then.leader = l     \* defensive: only the leader knows which replicas have caught up
        /\ isr # now.isr     \* defensive: else nothing changes
        /\ isr \subseteq now.replicas     \* defensive: Becomes enforces it
        /\ isr \intersect (then.fenced \union then.leaving) = {}     \* defensive: the controller checks the current state
        /\ then.reg[l] = now.reg[l]     \* defensive: a leader's registration changes the partition epoch
        /\ Bug = "R13" \/ then.pepoch = now.pepoch
        /\ Bug = "R14" \/ isr \intersect (now.fenced \union now.leaving) = {}
        /\ Bug = "R15" \/ \A f \in isr : then.reg[f] = now.reg[f]
        /\ LET since == [f \in Brokers |-> IF f \in isr \ then.isr THEN then.reg[f] ELSE now.since[f]]
           IN  \E s \in Becomes([now EXCEPT !.risky = FALSE, !.since = since], isr, gone, Live(now) \ gone) : Decide(s)

(* b is about to delete its log, and another replica has everything.  If b is not eligible, it only becomes fresh. *)
GiveUp(b) ==
    /\ b \in Draft.isr \union Draft.elr \/ (Draft.leader # None /\ b \in Draft.replicas \ Draft.fresh)     \* defensive: else nothing changes
    /\ (Draft.isr \union Draft.elr) \ {b} # {}     \* defensive: it would come back as the last leader
    /\ \E s \in Becomes([Draft EXCEPT !.fresh = @ \union {b}], Draft.isr \ {b}, {b}, Live(Draft) \ {b}) : Decide(s)

(* MinIsr is smaller than it was. *)
Ease == \E s \in Becomes(Draft, Draft.isr, {}, Live(Draft)) : Decide(s)

(* The evidence for which a reassignment has waited is there. *)
Release == \E s \in Becomes(Draft, Draft.isr, {}, Live(Draft)) : Decide(s)

(* The leader has reported gaps in its log.  Its followers must learn of them before they fetch again. *)
Reelect ==
    /\ Draft.leader # None     \* defensive: only a leader reports this
    /\ Write([Draft EXCEPT !.epoch = @ + 1], TRUE)

(* Another leader is preferred. *)
Elect(l) ==
    /\ l # Draft.leader     \* defensive: it would only waste an epoch
    /\ \E s \in Becomes([Draft EXCEPT !.leader = l], Draft.isr, {}, Live(Draft)) :
           s.leader = l /\ Decide(s)     \* defensive: any other result is a valid election, too

(* Other brokers cannot replicate from the leader.  It leaves the ISR without being fenced, and its log stays complete.
   The reports are not modelled, so this may happen to any leader that has a successor. *)
Depose ==
    /\ Draft.leader # None     \* defensive: else nothing changes
    /\ Successors(Draft, Draft.replicas, Live(Draft)) # {}     \* defensive: Elr shows what it is for
    /\ \E s \in Becomes(Draft, Draft.isr \ {Draft.leader}, {}, Live(Draft) \ {Draft.leader}) : Decide(s)

(* The logs of a partition without a leader are compared.  Those of short lack committed records, and l leads.
   RestoredReplica says which these are. *)
Compare(short, l) ==
    /\ Draft.leader = None
    /\ l # None \/ short # {}     \* defensive: else nothing changes
    /\ \E s \in Becomes(Compared(Draft, short, Live(Draft), l), {}, {}, Live(Draft)) :
           s.leader = l /\ Decide(s)     \* defensive: any other result is a valid election, too

(* The leader lacks records that a follower knows as committed.  No member of its ISR stays eligible. *)
GiveWay == \E s \in Becomes(Draft, {}, Draft.isr, {}) : Decide(s)

(* An operator requests an unclean election.  A replica that has lost its log is elected only if all candidates have.
   The code then prefers the longest reported log, or the one that has been fresh for longest; here it may be any. *)
ElectUnclean(l) ==
    LET candidates == ForcedLeaders(Draft, Draft.replicas, Live(Draft))
    IN  /\ Draft.leader = None     \* defensive: the leader would stay
        /\ l \in candidates
        /\ l \in Draft.fresh => candidates \subseteq Draft.fresh     \* defensive: more records would be lost
        /\ Decide([Settled(Draft, {}, Draft.replicas, {}, l) EXCEPT !.fresh = @ \ {l}, !.empty = {}, !.since[l] = Draft.reg[l]])

(* A reassignment to target begins.  It is always a change, because the order of the replicas matters, too. *)
Reassign(target) ==
    LET before == Draft.replicas \ Draft.adding
        all    == target \union Draft.replicas
        d      == [Draft EXCEPT !.replicas = all, !.adding = all \ before, !.removing = Draft.replicas \ target,
                                !.fresh = @ \union (target \ Draft.replicas), !.empty = @ \union (target \ Draft.replicas)]
    IN  \E s \in Becomes(d, Draft.isr, {}, Live(Draft)) : Write(s, TRUE)

(* The reassignment is cancelled. *)
Cancel ==
    LET d   == [Draft EXCEPT !.replicas = @ \ Draft.adding, !.adding = {}, !.removing = {}]
        isr == Draft.isr \ Draft.adding
    IN  /\ Draft.adding \union Draft.removing # {}     \* defensive: else nothing changes
        /\ Bug = "cancel" \/ Unclean \/ isr # {}
        /\ \E s \in Becomes(d, isr, {}, Live(Draft)) : Decide(s)

-----------------------------------------------------------------------------
(* The log and its readers. *)

Commit ==
    /\ high < Len(log)
    /\ high' = high + 1
    /\ UNCHANGED <<log, life, seen, led>>

(* Another controller takes over, with the first n decisions. *)
Failover(n) ==
    /\ n >= high
    /\ n < Len(log)
    /\ log' = SubSeq(log, 1, n)
    /\ UNCHANGED <<high, life, seen, led>>

(* An operator rebuilds the quorum on a node that has the first n decisions; committed ones may be lost.  Every broker is
   fenced, the in-sync replicas become eligible, and the epochs jump beyond those of the lost decisions. *)
RecoverQuorum(n, jump) ==
    LET d     == log[n]
        whole == d.isr \union d.elr
        s     == [d EXCEPT !.fenced = Brokers, !.leader = None, !.isr = {}, !.elr = whole,
                           !.last = IF whole = {} THEN @ ELSE whole,
                           !.epoch = @ + jump, !.pepoch = @ + jump, !.since = [r \in Brokers |-> 0]]
    IN  /\ log' = <<s>>
        /\ high' = 1
        /\ seen' = [r \in Brokers |-> 1]
        /\ UNCHANGED <<life, led>>

(* The inventory after a recovery makes the replicas in best eligible; Eras says which these are.  Without any, the
   partition waits for a last leader, or is held because no replica is known to be complete. *)
Reconcile(best) ==
    /\ Live(Draft) = {}     \* defensive: a live broker would have been elected
    /\ \E s \in IF best # {} THEN {[Draft EXCEPT !.elr = best, !.last = best, !.fresh = @ \ best, !.empty = @ \ best]}
                ELSE {[Draft EXCEPT !.elr = {}], [Draft EXCEPT !.elr = {}, !.fresh = Draft.replicas, !.empty = {}]} :
           Decide([s EXCEPT !.last = IF s.leader = None THEN LastResort(s) ELSE @])

(* b applies a committed decision.  It waits for the registration of its own process, not that of an earlier one.  From
   then on it acts on what it sees. *)
Learn(b) ==
    LET n   == seen[b] + 1
        new == life[b] = 0 /\ n <= Len(log) /\ log[n].reg[b] # log[n - 1].reg[b]
    IN  /\ n <= (IF Bug = "early" THEN Len(log) ELSE high)
        /\ \E mine \in {life[b]} \union (IF new THEN {log[n].reg[b]} ELSE {}) :
               /\ life' = [life EXCEPT ![b] = mine]
               /\ led' = IF log[n].leader = b /\ mine # 0 THEN led \union {<<log[n].epoch, b, mine>>} ELSE led
        /\ seen' = [seen EXCEPT ![b] = n]
        /\ UNCHANGED <<log, high>>

(* Another process of b begins, with the metadata that is on its disk.  It waits until it knows its own registration. *)
Restart(b) ==
    /\ life[b] # 0     \* defensive: else nothing changes
    /\ life' = [life EXCEPT ![b] = 0]
    /\ led' = IF Bug = "wait" /\ log[seen[b]].leader = b THEN led \union {<<log[seen[b]].epoch, b, 0>>} ELSE led
    /\ UNCHANGED <<log, high, seen>>

-----------------------------------------------------------------------------
(* The position of the next decision.  The log of a rebuilt quorum begins beyond the end of the lost one. *)
NextPosition == Len(log) + 1 + (IF log[1].fenced = Brokers THEN MaxLog ELSE 0)

NextBroker ==
    \E b \in Brokers :
        \/ "restart" \in Acts /\ Restart(b)
        \/ Register(b, NextPosition)
        \/ "return" \in Acts /\ Return(b, NextPosition)
        \/ "replace" \in Acts /\ \E own \in BOOLEAN : Replace(b, NextPosition, own)
        \/ Unfence(b)
        \/ "withdraw" \in Acts /\ (Admit(b) \/ Withdraw(b, TRUE, FALSE) \/ \E wiped \in BOOLEAN : Withdraw(b, FALSE, wiped))
        \/ "fence" \in Acts /\ b \notin Draft.leaving /\ Fence(b)     \* defensive: else followers may still fetch from it
        \/ "leave" \in Acts /\ (Leave(b) \/ Go(b))
NextPartition ==
    \/ "isr" \in Acts /\ \E l \in Brokers, k \in 1 .. high, isr \in (SUBSET Brokers) \ {{}} : AlterIsr(l, k, isr)
    \/ "damage" \in Acts /\ \E b \in Brokers : GiveUp(b)
    \/ "compare" \in Acts /\ (GiveWay \/ \E short \in SUBSET Draft.elr, l \in Draft.replicas \union {None} : Compare(short, l))
    \/ "recover" \in Acts /\ \E best \in SUBSET Draft.replicas : Reconcile(best)
    \/ "ease" \in Acts /\ Ease
    \/ "gate" \in Acts /\ (Release \/ Reelect)
    \/ "elect" \in Acts /\ \E l \in Brokers : Elect(l)
    \/ "depose" \in Acts /\ Depose
    \/ "force" \in Acts /\ \E l \in Brokers : ElectUnclean(l)
    \/ "reassign" \in Acts /\ (Cancel \/ Reassign(Target))
NextLog ==
    \/ Commit
    \/ "failover" \in Acts /\ \E n \in 1 .. MaxLog : Failover(n)
    \/ "recover" \in Acts /\ log[1] = Start     \* defensive: one recovery is enough
       /\ \E n \in DOMAIN log : RecoverQuorum(n, IF Bug = "jump" THEN 0 ELSE MaxLog)
    \/ "learn" \in Acts /\ \E b \in Brokers : Learn(b)

Next == NextBroker \/ NextPartition \/ NextLog

Spec == Init /\ [][Next]_vars

Bounded == Len(log) <= MaxLog

-----------------------------------------------------------------------------
(* Invariants.  They describe the last decision, which every decision once was. *)

Last  == log[Len(log)]
Prior == log[Len(log) - 1]

LeaderIsInSync == Last.leader # None => Last.leader \in Last.isr /\ Last.isr \subseteq Last.replicas

(* A broker that is fenced or stopping is not in the ISR. *)
FencedNotInIsr == Last.isr \subseteq Live(Last)

(* Every member of the ISR caught up in its current broker epoch. *)
InSyncInThisLife == \A f \in Last.isr : Last.since[f] = Last.reg[f]

(* Some replica is complete, or the partition knows which one to wait for. *)
NothingIsForgotten == Last.isr \union Last.elr # {} \/ Last.last # {}

(* The partition waits for a fresh replica, and so elects it, only if all replicas are fresh. *)
FreshComesLast == Last.last \intersect Last.fresh # {} => (Last.replicas \ Last.adding) \subseteq Last.fresh

PartitionEpochCounts ==
    Len(log) > 1 => \/ Last.pepoch = Prior.pepoch + 1
                    \/ /\ Last.pepoch = Prior.pepoch
                       /\ <<Last.epoch, Last.leader>> = <<Prior.epoch, Prior.leader>>
                       /\ <<Last.isr, Last.replicas>> = <<Prior.isr, Prior.replicas>>

(* A reassignment ends only with its new replicas in sync.  It removes no more replicas from the ISR than it has added,
   unless all that remain are in sync. *)
ReassignmentKeepsIsr ==
    (Len(log) > 1 /\ Last.adding \union Last.removing = {} /\ Last.replicas # Prior.replicas \ Prior.adding) =>
        /\ Last.replicas \ (Prior.replicas \ Prior.adding) \subseteq Last.isr
        /\ Last.isr = Last.replicas \/ Cardinality(Prior.replicas \ Last.replicas) <= Cardinality(Prior.adding)

(* A cancelled reassignment leaves a replica with every committed record.  Only a topic with unclean elections may lose its
   last in-sync replica that way, as in Kafka. *)
CancelKeepsRecords ==
    (Len(log) > 1 /\ Prior.adding # {} /\ Last.replicas = Prior.replicas \ Prior.adding) =>
        \/ Last.isr \union Last.elr # {} /\ (Last.risky => Prior.risky)
        \/ Unclean /\ Prior.isr \subseteq Prior.adding

BrokerEpochMonotone == Len(log) > 1 => \A b \in Brokers : Last.reg[b] >= Prior.reg[b]

(* An epoch is led by one process of one broker, despite lost decisions and late readers. *)
OneLeaderPerEpoch == \A x \in led, y \in led : x[1] = y[1] => x = y

(* Brokers act on nothing that may yet be undone. *)
BrokersSeeOnlyCommitted == \A b \in Brokers : seen[b] <= high

(* An action property: when a broker stops cleanly, no live broker follows it.  (A restarting one may, briefly.) *)
GoStep ==
    Len(log') > Len(log) =>
        \A b \in Last'.leaving \intersect (Last'.fenced \ Last.fenced) : \A r \in Live(Last) : log[seen[r]].leader # b

NobodyIsMissed == [][GoStep]_vars

-----------------------------------------------------------------------------
(* Obligations: in a simulated run without faults, these actions may not stay enabled with these arguments for ms. *)

MustCommit == [ms |-> 45000, args |-> {<<>>}]
MustLearn  == [ms |-> 45000, args |-> {<<b>> : b \in Live(Last)}]

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

SecondLeaderActs  == \E x \in led : x[2] # Start.leader
RestartedUnfenced == \E b \in Live(Last) : Last.reg[b] > 1
EligibleGivesUp   == Len(log) > 1 /\ Prior.elr \intersect Last.fresh # {}
EligibleDropped   == Len(log) > 1 /\ Prior.elr # {} /\ Last.elr = {} /\ Last.isr = Prior.isr
EligibleLeads     == Len(log) > 1 /\ Last.leader \in Prior.elr
ElectionLost      == Len(log') < Len(log) /\ Last'.leader # Last.leader
LeaderStops       == Start.leader \in Last.leaving \intersect Last.fenced
Reassigned        == Last.replicas = Target
MovedPastAbsent   == Len(log) > 1 /\ Prior.adding # {} /\ Last.replicas = Target /\ Target \intersect Last.fenced # {}
Cancelled         == Len(log) > 1 /\ Prior.adding # {} /\ Last.replicas = First
AllDisksReplaced  == Last.fresh = Last.replicas
UnfencedAtOnce    == Len(log) > 1 /\ \E b \in Live(Last) : Last.reg[b] # Prior.reg[b]
ElectedUnclean    == Last.risky
LedAfterRecovery  == log[1].epoch = Start.epoch + MaxLog /\ Cardinality(led) = 3
=============================================================================
