---------------------------- MODULE GroupClassic ----------------------------
(* One consumer group of the classic protocol, and its coordinator: the members, their partitions, the committed offsets,
   and what survives the loss of the coordinator.

   A group cycles through Preparing (members rejoin), Completing (a generation has begun, and its leader computes the
   assignment) and Stable (members can fetch their assignments).  It returns to Preparing when a member joins, leaves or
   rejoins.  An Empty group has no members.

   The coordinator's state is a function of a log with three kinds of record: a generation with its assignment, an offset,
   and the deletion of either.  base is the result of the committed records, and tail holds the later records, which may
   still be lost.  stored is the coordinator's own result for the whole log.  Waiting members, and a generation without an
   assignment, are volatile.  After a fail-over the new coordinator serves nothing until it has read the log, and begins
   with the last stored generation.

   An answer that depends on the log is sent only when every earlier record is committed.  syncs, commits and reads hold
   such answers; upto counts the records of the tail that they wait for.  Waiting answers are lost with the coordinator;
   sent ones may arrive later.

   There is no network.  Requests are arguments of actions, with a member id and a generation of any age, and may arrive
   at any time.

   Ghosts.  owns: which partitions a client was told to own, and in which generation.  ackedOffset and readOffset: the
   newest offset of each partition that a client was told is committed, and what it read last.  They are written from
   answers that clients received.

   Sources.  The Kafka protocol guide on JoinGroup, SyncGroup, Heartbeat, LeaveGroup, OffsetCommit; KIP-345 (static
   members), KAFKA-2163 and KAFKA-5600 (nothing is served while loading), KAFKA-9752 and KAFKA-12890 (a member that does not sync is
   removed), KAFKA-8225 (a static id names one member), KIP-211 (offsets expire only when they are unused), KAFKA-10000 and
   KIP-447 for why a commit carries the generation.

   Not modelled.  Time: a timeout may expire whenever it is armed.  The choice of the protocol.  Member ids that were
   handed out and not used yet (KIP-394): they only delay a generation.  Two coordinators at once: replication ensures
   that only one can write to the log.  What readers of stable offsets get during a transaction: see TxnOffsets. *)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
    Ids,        \* member ids
    Instances,  \* static ids
    NoOne,      \* no member, or no static id
    Partitions, \* what members consume
    Commits,    \* TRUE: offsets are committed and read
    MaxGen,     \* bound of the small model: generations
    MaxTail,    \* bound of the small model: records that are not committed
    MaxOffset,  \* bound of the small model: offsets
    Failovers   \* TRUE: coordinators may be lost

VARIABLES
    serving,    \* volatile: the log is read, requests are answered
    state,      \* volatile: "Empty", "Preparing", "Completing", "Stable"
    gen,        \* volatile: generation
    leader,     \* volatile: member id, or NoOne
    members,    \* volatile: id -> [instance, joined, waiting, assigned]
    stored,     \* volatile: [group, offsets, pending], what the log adds up to
    base,       \* durable: [group, offsets, pending], what the committed records add up to
    tail,       \* records that are not committed
    syncs,      \* volatile: answers to SyncGroup, [to, gen, parts, upto]
    commits,    \* volatile: answers to OffsetCommit, [by, part, offset, upto]
    reads,      \* volatile: answers to OffsetFetch, [part, offset, atLeast, upto]; atLeast is a ghost
    owns,       \* ghost: id -> [gen, parts]
    ackedOffset,\* ghost: partition -> offset
    readOffset, \* ghost: partition -> [offset, atLeast], of the last read: atLeast was acknowledged when it was asked for
    nextOffset  \* ghost: the offset that is committed next: offsets only rise

outbox   == <<syncs, commits, reads>>
volatile == <<serving, state, gen, leader, members, stored, outbox>>
ghosts   == <<owns, ackedOffset, readOffset, nextOffset>>
vars     == <<volatile, base, tail, ghosts>>

-----------------------------------------------------------------------------
In        == DOMAIN members
NoRecord  == [gen |-> 0, leader |-> NoOne, assigned |-> <<>>]
NoMembers == [m \in {} |-> <<>>]
Nothing   == [group |-> NoRecord, offsets |-> [p \in {} |-> 0], pending |-> [p \in {} |-> <<>>]]
Static(m) == members[m].instance # NoOne
InstancesIn == {members[m].instance : m \in In} \ {NoOne}

(* Records, and what they add up to. *)

GroupRecord(g, l, f) == [kind |-> "group", gen |-> g, leader |-> l, assigned |-> f]
OffsetRecord(p, o, m, g) == [kind |-> "offset", part |-> p, offset |-> o, by |-> m, gen |-> g]
PendingRecord(p, o, pid) == [kind |-> "pending", part |-> p, offset |-> o, pid |-> pid]
MarkerRecord(pid, commit) == [kind |-> "marker", pid |-> pid, commit |-> commit]
ForgetOffset(p) == [kind |-> "forget offset", part |-> p]
ForgetGroup == [kind |-> "forget group"]

Without(f, S) == [x \in DOMAIN f \ S |-> f[x]]
With(f, x, y) == [z \in DOMAIN f \union {x} |-> IF z = x THEN y ELSE f[z]]

(* The offsets of open transactions are pending: partition -> sequence of [pid, offset], in the order of the log.  The
   last record wins, so an offset that takes effect removes the pending offsets before it. *)
OfOthers(q, pid) == SelectSeq(q, LAMBDA x : x.pid # pid)

AfterPending(image, r) ==
    LET others == IF r.part \in DOMAIN image.pending THEN OfOthers(image.pending[r.part], r.pid) ELSE <<>>
    IN  [image EXCEPT !.pending = With(@, r.part, Append(others, [pid |-> r.pid, offset |-> r.offset]))]

AfterMarker(image, r) ==
    LET old   == image.pending
        taken == {p \in DOMAIN old : r.commit /\ OfOthers(old[p], r.pid) # old[p]}
        index == [p \in taken |-> CHOOSE i \in DOMAIN old[p] : old[p][i].pid = r.pid]
        left  == [p \in DOMAIN old |-> IF p \in taken THEN SubSeq(old[p], index[p] + 1, Len(old[p])) ELSE OfOthers(old[p], r.pid)]
        new   == [p \in DOMAIN image.offsets \union taken |-> IF p \in taken THEN old[p][index[p]].offset ELSE image.offsets[p]]
    IN  [image EXCEPT !.offsets = new, !.pending = Without(left, {p \in DOMAIN left : left[p] = <<>>})]

Plus(image, r) ==
    CASE r.kind = "group"  -> [image EXCEPT !.group = [gen |-> r.gen, leader |-> r.leader, assigned |-> r.assigned]]
      [] r.kind = "offset" -> [image EXCEPT !.offsets = With(@, r.part, r.offset), !.pending = Without(@, {r.part})]
      [] r.kind = "pending" -> AfterPending(image, r)
      [] r.kind = "marker"  -> AfterMarker(image, r)
      [] r.kind = "forget offset" -> [image EXCEPT !.offsets = Without(@, {r.part}), !.pending = Without(@, {r.part})]
      [] r.kind = "forget group"  -> [image EXCEPT !.group = NoRecord]

RECURSIVE Fold(_, _)
Fold(image, q) == IF q = <<>> THEN image ELSE Fold(Plus(image, Head(q)), Tail(q))

(* Records are appended: they apply at once, and are committed later. *)
Write(q) ==
    /\ tail' = tail \o q
    /\ stored' = Fold(stored, q)

(* What each member has, as a generation's record holds it: id -> [instance, parts]. *)
Parts(ms) == [m \in DOMAIN ms |-> [instance |-> ms[m].instance, parts |-> ms[m].assigned]]

(* No member waits for the assignment of an abandoned generation. *)
Reset(ms) == [m \in DOMAIN ms |-> [ms[m] EXCEPT !.waiting = FALSE, !.assigned = {}]]

(* A rebalance begins, or is under way already. *)
Rebalance(ms) == IF state = "Completing" THEN Reset(ms) ELSE ms

NextLeader(ms, l) == IF DOMAIN ms = {} THEN l = NoOne ELSE IF leader \in DOMAIN ms THEN l = leader ELSE l \in DOMAIN ms

-----------------------------------------------------------------------------
Init ==
    /\ serving = TRUE
    /\ state = "Empty"
    /\ gen = 0
    /\ leader = NoOne
    /\ members = NoMembers
    /\ stored = Nothing
    /\ base = Nothing
    /\ tail = <<>>
    /\ syncs = {} /\ commits = {} /\ reads = {}
    /\ owns = [m \in {} |-> <<>>]
    /\ ackedOffset = [p \in {} |-> 0]
    /\ readOffset = [p \in {} |-> <<>>]
    /\ nextOffset = 1

(* Some small models begin in the middle: generation 1 is stored, m has every partition, and all clients know it. *)
InitStable ==
    LET m     == CHOOSE x \in Ids : \A y \in Ids : x <= y
        ms    == [x \in Ids |-> [instance |-> NoOne, joined |-> FALSE, waiting |-> FALSE, assigned |-> IF x = m THEN Partitions ELSE {}]]
        image == [Nothing EXCEPT !.group = [gen |-> 1, leader |-> m, assigned |-> Parts(ms)]]
    IN  /\ serving = TRUE
        /\ state = "Stable"
        /\ gen = 1
        /\ leader = m
        /\ members = ms
        /\ stored = image
        /\ base = image
        /\ tail = <<>>
        /\ syncs = {} /\ commits = {} /\ reads = {}
        /\ owns = [x \in Ids |-> [gen |-> 1, parts |-> ms[x].assigned]]
        /\ ackedOffset = [p \in {} |-> 0]
        /\ readOffset = [p \in {} |-> <<>>]
        /\ nextOffset = 1

-----------------------------------------------------------------------------
(* Joining.  Member ids are random: none is given to two clients. *)

Fresh(m) == m \notin In \union DOMAIN owns \union {a.to : a \in syncs}

Join(m, i) ==
    /\ serving
    /\ Fresh(m)
    /\ i \notin InstancesIn
    /\ members' = Rebalance(With(members, m, [instance |-> i, joined |-> TRUE, waiting |-> FALSE, assigned |-> {}]))
    /\ leader' = IF leader = NoOne THEN m ELSE leader
    /\ state' = "Preparing"
    /\ UNCHANGED <<serving, gen, stored, base, tail, outbox, ghosts>>

Rejoin(m) ==
    /\ serving     \* defensive: there are no members before the log is read
    /\ m \in In     \* defensive: an unknown member could only start a rebalance
    /\ members' = Rebalance([members EXCEPT ![m].joined = TRUE])
    /\ state' = "Preparing"
    /\ UNCHANGED <<serving, gen, leader, stored, base, tail, outbox, ghosts>>

(* A static member restarted: m replaces old, also as leader, and waits for the next generation. *)
Renamed(old, m, r) == [x \in (In \ {old}) \union {m} |-> IF x = m THEN r ELSE members[x]]

StaticRejoin(old, m) ==
    LET r == [members[old] EXCEPT !.joined = TRUE, !.waiting = FALSE]
    IN  /\ serving     \* defensive: there are no members before the log is read
        /\ old \in In     \* defensive: only a member can be replaced
        /\ Static(old)     \* defensive: no request can name a dynamic member to replace
        /\ Fresh(m)     \* defensive: ids are random
        /\ members' = Rebalance(Renamed(old, m, r))
        /\ leader' = IF leader = old THEN m ELSE leader
        /\ state' = "Preparing"
        /\ UNCHANGED <<serving, gen, stored, base, tail, outbox, ghosts>>

(* In a stable group this needs no rebalance: m takes over the assignment of old, and that is stored. *)
StaticReplace(old, m) ==
    LET r  == [members[old] EXCEPT !.joined = FALSE, !.waiting = FALSE]
        ms == Renamed(old, m, r)
        l  == IF leader = old THEN m ELSE leader
    IN  /\ serving     \* defensive: there are no members before the log is read
        /\ state = "Stable"     \* defensive: else there is no assignment to take over
        /\ old \in In     \* defensive: only a member can be replaced
        /\ Static(old)     \* defensive: no request can name a dynamic member to replace
        /\ Fresh(m)     \* defensive: ids are random
        /\ members' = ms
        /\ leader' = l
        /\ Write(<<GroupRecord(gen, l, Parts(ms))>>)
        /\ UNCHANGED <<serving, state, gen, base, outbox, ghosts>>

-----------------------------------------------------------------------------
(* A generation begins with the members that joined, and with late static members.  Late dynamic members are removed. *)

Stay == {m \in In : members[m].joined \/ Static(m)}

Complete(l) ==
    /\ serving     \* defensive: there are no members before the log is read
    /\ state = "Preparing"     \* defensive: no member has joined in any other state
    /\ Stay # {}     \* defensive: l is one of them
    /\ l \in Stay     \* defensive: a member that has joined stays
    /\ members[l].joined     \* defensive: a late leader would keep the others waiting
    /\ (leader \in Stay /\ members[leader].joined) => l = leader     \* defensive: any leader will do
    /\ members' = [m \in Stay |-> [members[m] EXCEPT !.joined = FALSE, !.waiting = FALSE]]
    /\ leader' = l
    /\ gen' = gen + 1
    /\ state' = "Completing"
    /\ UNCHANGED <<serving, stored, base, tail, outbox, ghosts>>

CompleteEmpty ==
    /\ serving     \* defensive: there are no members before the log is read
    /\ state = "Preparing"
    /\ Stay = {}     \* defensive: a member that has joined would have to join again
    /\ members' = NoMembers
    /\ leader' = NoOne
    /\ gen' = gen + 1
    /\ state' = "Empty"
    /\ Write(<<GroupRecord(gen + 1, NoOne, <<>>)>>)
    /\ UNCHANGED <<serving, base, outbox, ghosts>>

(* No member joined, but there are static members: the others are removed, and the group keeps waiting. *)
DropLate(l) ==
    LET ms == [m \in Stay |-> members[m]]
    IN  /\ serving     \* defensive: there are no members before the log is read
        /\ state = "Preparing"
        /\ Stay # {}     \* defensive: else the group is empty
        /\ Stay # In     \* defensive: else nothing changes
        /\ \A m \in In : ~members[m].joined     \* defensive: else a generation can begin
        /\ members' = ms
        /\ NextLeader(ms, l)
        /\ leader' = l
        /\ UNCHANGED <<serving, state, gen, stored, base, tail, outbox, ghosts>>

-----------------------------------------------------------------------------
(* The assignment. *)

Told(m, g, parts, n) == [to |-> m, gen |-> g, parts |-> parts, upto |-> n]

(* A member asks for its assignment and waits. *)
Sync(m, g) ==
    /\ serving     \* defensive: there are no members before the log is read
    /\ m \in In     \* defensive: an unknown member gets no answer
    /\ g = gen     \* defensive: the answer names the current generation
    /\ state = "Completing"
    /\ members' = [members EXCEPT ![m].waiting = TRUE]
    /\ UNCHANGED <<serving, state, gen, leader, stored, base, tail, outbox, ghosts>>

(* A member asks again, or late. *)
SyncAgain(m, g) ==
    /\ serving     \* defensive: there are no members before the log is read
    /\ m \in In     \* defensive: an unknown member has no assignment
    /\ g = gen
    /\ state = "Stable"
    /\ syncs' = syncs \union {Told(m, g, members[m].assigned, Len(tail))}
    /\ UNCHANGED <<serving, state, gen, leader, members, stored, base, tail, commits, reads, ghosts>>

(* The leader m sends the assignment f.  It is stored, and waiting members are answered when it is committed. *)
Assign(m, g, f) ==
    LET ms == [x \in In |-> [members[x] EXCEPT !.assigned = f[x], !.waiting = FALSE]]
    IN  /\ serving     \* defensive: there are no members before the log is read
        /\ m = leader     \* defensive: any member could compute the assignment
        /\ m \in In     \* defensive: a leader is a member
        /\ g = gen     \* defensive: what is stored names this generation
        /\ state = "Completing"
        /\ members' = ms
        /\ state' = "Stable"
        /\ Write(<<GroupRecord(gen, leader, Parts(ms))>>)
        /\ syncs' = syncs \union {Told(x, gen, f[x], Len(tail) + 1) : x \in {y \in In : y = m \/ members[y].waiting}}
        /\ UNCHANGED <<serving, gen, leader, base, commits, reads, ghosts>>

-----------------------------------------------------------------------------
(* Leaving. *)

Remove(S, l) ==
    LET ms == Rebalance([x \in In \ S |-> members[x]])
    IN  /\ S # {}     \* defensive: it would only waste a rebalance
        /\ S \subseteq In     \* defensive: only members can be removed
        /\ members' = ms
        /\ NextLeader(ms, l)
        /\ leader' = l
        /\ state' = "Preparing"
        /\ UNCHANGED <<serving, gen, stored, base, tail, outbox, ghosts>>

Leave(m, l) == serving /\ Remove({m}, l)     \* defensive: there are no members before the log is read

(* The session of a member that waits for the coordinator does not expire, except for a new member that waits to join. *)
SessionTimeout(m, l) ==
    /\ serving     \* defensive: there are no members before the log is read
    /\ m \in In
    /\ ~members[m].waiting     \* defensive: a live member would have to join again
    /\ Remove({m}, l)

(* Members that joined a generation and never asked for their assignment are removed. *)
SyncTimeout(S, l) ==
    /\ serving     \* defensive: there are no members before the log is read
    /\ state \in {"Completing", "Stable"}     \* defensive: a member that rejoins is not late
    /\ \A m \in S : m \in In /\ ~members[m].waiting     \* defensive: a live member would have to join again
    /\ Remove(S, l)

-----------------------------------------------------------------------------
(* Offsets. *)

(* Member m of generation g commits; or, with generation -1, a consumer without a group does. *)
CommitOffset(m, g, p, o) ==
    /\ serving
    /\ \/ /\ g = -1
          /\ state = "Empty"
       \/ /\ m \in In
          /\ g = gen
          /\ state # "Completing"
    /\ Write(<<OffsetRecord(p, o, m, g)>>)
    /\ commits' = commits \union {[by |-> m, part |-> p, offset |-> o, upto |-> Len(tail) + 1]}
    /\ nextOffset' = o + 1
    /\ UNCHANGED <<serving, state, gen, leader, members, base, syncs, reads, owns, ackedOffset, readOffset>>

(* Producer pid writes an offset in its transaction, for member m of generation g (KIP-447) or with generation -1. *)
TxnCommit(m, g, p, o, pid) ==
    /\ serving
    /\ g # -1 => m \in In /\ g = gen
    /\ Write(<<PendingRecord(p, o, pid)>>)
    /\ nextOffset' = o + 1
    /\ UNCHANGED <<serving, state, gen, leader, members, base, outbox, owns, ackedOffset, readOffset>>

(* A marker commits or aborts the pending offsets of producer pid. *)
Marker(pid, commit) ==
    /\ serving
    /\ Write(<<MarkerRecord(pid, commit)>>)
    /\ UNCHANGED <<serving, state, gen, leader, members, base, outbox, ghosts>>

OffsetIn(f, p) == IF p \in DOMAIN f THEN f[p] ELSE 0

(* A topic in which the group has an offset has grown.  Before the group's next commit, the coordinator stores offset 0 in
   an added partition, and writes the older offsets again with the new number of partitions.  It never moves an offset. *)
CoordinatorCommit(p) ==
    /\ serving     \* defensive: no offset is known before the log is read
    /\ DOMAIN stored.offsets # {}     \* defensive: nothing would move the offset of a group that never commits
    /\ p \notin DOMAIN stored.pending     \* defensive: only NextInTxns has pending offsets, which the record would cancel
    /\ Write(<<OffsetRecord(p, OffsetIn(stored.offsets, p), NoOne, -1)>>)
    /\ UNCHANGED <<serving, state, gen, leader, members, base, outbox, ghosts>>

FetchOffset(p) ==
    /\ serving
    /\ reads' = reads \union {[part |-> p, offset |-> OffsetIn(stored.offsets, p), atLeast |-> OffsetIn(ackedOffset, p), upto |-> Len(tail)]}
    /\ UNCHANGED <<serving, state, gen, leader, members, stored, base, tail, syncs, commits, ghosts>>

(* Offsets that no member uses are deleted, by age or by an administrator.  The promises about them end. *)
InUse == UNION {members[m].assigned : m \in In}

Expire(S) ==
    /\ serving     \* defensive: no offset is known before the log is read
    /\ state \in {"Empty", "Stable"}     \* defensive: what members will have is not known yet
    /\ S # {}     \* defensive: else nothing changes
    /\ S \subseteq DOMAIN stored.offsets \union DOMAIN stored.pending     \* defensive: it would only waste a record
    /\ S \intersect InUse = {}
    /\ Cardinality(S) = 1     \* defensive: one record is written
    /\ Write(<<ForgetOffset(CHOOSE p \in S : TRUE)>>)
    /\ commits' = {a \in commits : a.part \notin S}
    /\ reads' = {a \in reads : a.part \notin S}
    /\ ackedOffset' = Without(ackedOffset, S)
    /\ readOffset' = Without(readOffset, S)
    /\ UNCHANGED <<serving, state, gen, leader, members, base, syncs, owns, nextOffset>>

(* The record of an empty group without offsets is deleted.  Its generations begin again at 1, so a member from before may
   name a newer generation than every current one; the model assumes that there is none. *)
ExpireGroup ==
    /\ serving     \* defensive: no group is known before the log is read
    /\ state = "Empty"
    /\ stored.group # NoRecord     \* defensive: it would only waste a record
    /\ stored.offsets = Nothing.offsets     \* defensive: its offsets would have no group
    /\ Write(<<ForgetGroup>>)
    /\ gen' = 0
    /\ syncs' = {}
    /\ owns' = [m \in {} |-> <<>>]
    /\ UNCHANGED <<serving, state, leader, members, base, commits, reads, ackedOffset, readOffset, nextOffset>>

(* An empty group without a record is removed from memory, and its generation with it. *)
Void == state = "Empty" /\ stored = Nothing

Drop ==
    /\ Void
    /\ gen' = 0
    /\ UNCHANGED <<serving, state, leader, members, stored, base, tail, outbox, ghosts>>

-----------------------------------------------------------------------------
(* The log. *)

(* The group is what its record g says. *)
Restore(g) ==
    /\ gen' = g.gen
    /\ leader' = g.leader
    /\ members' = [m \in DOMAIN g.assigned |-> [instance |-> g.assigned[m].instance, joined |-> FALSE, waiting |-> FALSE,
                                                assigned |-> g.assigned[m].parts]]
    /\ state' = IF DOMAIN g.assigned = {} THEN "Empty" ELSE "Stable"

(* The first n records of the tail are committed. *)
Nearer(answers, n) == {[a EXCEPT !.upto = IF @ > n THEN @ - n ELSE 0] : a \in answers}

CommitTail(n) ==
    /\ n > 0     \* defensive: else nothing changes
    /\ n <= Len(tail)
    /\ base' = Fold(base, SubSeq(tail, 1, n))
    /\ tail' = SubSeq(tail, n + 1, Len(tail))
    /\ syncs' = Nearer(syncs, n)
    /\ commits' = Nearer(commits, n)
    /\ reads' = Nearer(reads, n)
    /\ UNCHANGED <<serving, state, gen, leader, members, stored, ghosts>>

(* The log refuses the last n records, because the disk is full.  If a generation was not stored, the group rebalances.
   If the deletion of the group was not stored, the group is restored from the log. *)
Refused(n) ==
    LET left == SubSeq(tail, 1, Len(tail) - n)
    IN  /\ serving     \* defensive: a loading coordinator has written nothing
        /\ n > 0     \* defensive: else nothing changes
        /\ n <= Len(tail)     \* defensive: no more can be refused than was written
        /\ tail' = left
        /\ stored' = Fold(base, left)
        /\ syncs' = {a \in syncs : a.upto <= Len(left)}
        /\ commits' = {a \in commits : a.upto <= Len(left)}
        /\ reads' = {a \in reads : a.upto <= Len(left)}
        /\ IF Void THEN Restore(Fold(base, left).group)
           ELSE /\ UNCHANGED <<gen, leader, members>>
                /\ state' = IF state = "Stable" /\ Fold(base, left).group # stored.group THEN "Preparing" ELSE state
        /\ UNCHANGED <<serving, base, ghosts>>

Sent(answers) == {a \in answers : a.upto = 0}

(* The coordinator is lost, and with it all but the first n records of the tail. *)
Failover(n) ==
    /\ n <= Len(tail)
    /\ base' = Fold(base, SubSeq(tail, 1, n))
    /\ tail' = <<>>
    /\ serving' = FALSE
    /\ state' = "Empty"
    /\ gen' = 0
    /\ leader' = NoOne
    /\ members' = NoMembers
    /\ stored' = Nothing
    /\ syncs' = Sent(syncs) /\ commits' = Sent(commits) /\ reads' = Sent(reads)
    /\ UNCHANGED ghosts

(* The next coordinator has read the log. *)
Load ==
    /\ ~serving
    /\ serving' = TRUE
    /\ stored' = base
    /\ Restore(base.group)
    /\ UNCHANGED <<base, tail, outbox, ghosts>>

-----------------------------------------------------------------------------
(* A client receives an answer.  One that is lost on the way stays here. *)

ReceiveSync(a) ==
    /\ a \in syncs     \* defensive: Next takes a from there
    /\ a.upto = 0
    /\ syncs' = syncs \ {a}
    /\ owns' = With(owns, a.to, [gen |-> a.gen, parts |-> a.parts])
    /\ UNCHANGED <<serving, state, gen, leader, members, stored, base, tail, commits, reads, ackedOffset, readOffset, nextOffset>>

ReceiveCommit(a) ==
    /\ a \in commits     \* defensive: Next takes a from there
    /\ a.upto = 0
    /\ commits' = commits \ {a}
    /\ ackedOffset' = IF OffsetIn(ackedOffset, a.part) > a.offset THEN ackedOffset ELSE With(ackedOffset, a.part, a.offset)
    /\ UNCHANGED <<serving, state, gen, leader, members, stored, base, tail, syncs, reads, owns, readOffset, nextOffset>>

ReceiveRead(a) ==
    /\ a \in reads     \* defensive: Next takes a from there
    /\ a.upto = 0
    /\ reads' = reads \ {a}
    /\ readOffset' = With(readOffset, a.part, [offset |-> a.offset, atLeast |-> a.atLeast])
    /\ UNCHANGED <<serving, state, gen, leader, members, stored, base, tail, syncs, commits, owns, ackedOffset, nextOffset>>

-----------------------------------------------------------------------------
(* Each action with the witnesses that small models try, including those that it must refuse. *)

Gens == -1 .. MaxGen
Anyone == Ids \union {NoOne}

(* What leaders compute: each partition goes to one member. *)
Assignments == {[m \in In |-> {p \in Partitions : h[p] = m}] : h \in [Partitions -> In]}

(* Only the smallest unused id is tried: ids are numbers here. *)
Try(m) == \A x \in Ids : Fresh(x) => m <= x

NextJoin    == \/ \E m \in Ids, i \in Instances \union {NoOne} : Try(m) /\ Join(m, i)     \* defensive: fewer states
               \/ \E m \in Ids : Rejoin(m)
               \/ \E old \in Ids \intersect In, m \in Ids : Try(m) /\ (StaticRejoin(old, m) \/ StaticReplace(old, m))     \* defensive: fewer states
NextBegin   == \/ \E l \in Ids \intersect In : Complete(l)
               \/ CompleteEmpty
               \/ \E l \in Anyone : DropLate(l)
NextSync    == \/ \E m \in Ids, g \in Gens : Sync(m, g) \/ (m \in In /\ SyncAgain(m, g))     \* defensive: SyncAgain asks it too
               \/ \E m \in Ids, g \in Gens, f \in Assignments : Assign(m, g, f)
NextGo      == \E l \in Anyone : \/ \E m \in Ids : Leave(m, l) \/ SessionTimeout(m, l)
                               \/ \E S \in SUBSET Ids : SyncTimeout(S, l)
NextOffsets == Commits /\
               (\/ \E m \in Ids, g \in Gens, p \in Partitions : CommitOffset(m, g, p, nextOffset)
                \/ \E p \in Partitions : FetchOffset(p) \/ Expire({p}) \/ CoordinatorCommit(p)
                \/ ExpireGroup \/ Drop)
NextLog     == \/ \E n \in 1 .. MaxTail : CommitTail(n)
               \/ \E n \in 1 .. MaxTail : Refused(n)
               \/ Failovers /\ \E n \in 0 .. MaxTail : Failover(n)
               \/ Load
NextReceive == (\E a \in syncs : ReceiveSync(a)) \/ (\E a \in commits : ReceiveCommit(a)) \/ (\E a \in reads : ReceiveRead(a))

Next == NextJoin \/ NextBegin \/ NextSync \/ NextGo \/ NextOffsets \/ NextLog \/ NextReceive

(* The transactions of two producers, in a group whose members do not change. *)
NextInTxns ==
    \/ \E pid \in 1 .. 2 : \/ \E m \in Ids, g \in Gens, p \in Partitions : TxnCommit(m, g, p, nextOffset, pid)
                           \/ \E commit \in BOOLEAN : Marker(pid, commit)
    \/ \E m \in Ids, g \in Gens, p \in Partitions : CommitOffset(m, g, p, nextOffset)
    \/ NextLog \/ NextReceive

Spec == Init /\ [][Next]_vars

Bounded == gen <= MaxGen /\ Len(tail) <= MaxTail /\ nextOffset <= MaxOffset + 1 /\ Cardinality(syncs) <= Cardinality(Ids) /\ Cardinality(commits) + Cardinality(reads) <= 2

-----------------------------------------------------------------------------
(* Invariants. *)

StatesMakeSense ==
    /\ state = "Empty" => In = {}
    /\ leader # NoOne => leader \in In
    /\ (serving /\ In # {}) => leader \in In
    /\ state \in {"Completing", "Stable"} => In # {} /\ \A m \in In : ~members[m].joined
    /\ \A m \in In : members[m].waiting => state = "Completing"

(* Two clients that were told their parts of one generation do not own the same partition. *)
NoTwoOwnersInSameGen ==
    \A m, n \in DOMAIN owns : (m # n /\ owns[m].gen = owns[n].gen) =>
        \/ owns[m].parts \intersect owns[n].parts = {}
        \/ \E x \in {m, n} : x \notin In

(* The coordinator's state equals the replay of its log. *)
StateEqualsReplay == serving => stored = Fold(base, tail)

OffsetReadNotOlderThanAcked == \A p \in DOMAIN readOffset : readOffset[p].offset >= readOffset[p].atLeast

(* No fail-over undoes an offset that a client saw in the answer to a commit or a fetch. *)
AckedOffsetIsKept ==
    serving => /\ \A p \in DOMAIN ackedOffset : OffsetIn(stored.offsets, p) >= ackedOffset[p]
               /\ \A p \in DOMAIN readOffset : OffsetIn(stored.offsets, p) >= readOffset[p].offset

NoServeWhileLoading ==
    ~serving => (Sent(syncs) = syncs /\ Sent(commits) = commits /\ Sent(reads) = reads /\ In = {} /\ stored = Nothing)

StaticIdUnique == \A m, n \in In : (m # n /\ Static(m)) => members[m].instance # members[n].instance

(* A stable group is what its last record says, so a fail-over changes nothing for its members. *)
StableIsStored == (serving /\ state = "Stable") => /\ stored.group.gen = gen
                                                   /\ stored.group.leader = leader
                                                   /\ stored.group.assigned = Parts(members)

-----------------------------------------------------------------------------
(* Action properties. *)

(* An old generation commits nothing for a partition that a member has received in a newer generation. *)
CommitStep ==
    (Len(tail') = Len(tail) + 1 /\ tail'[Len(tail')].kind = "offset") =>
        LET r == tail'[Len(tail')] IN
        \A m \in DOMAIN owns : r.gen >= 0 => ~(owns[m].gen > r.gen /\ r.part \in owns[m].parts)

(* The deletion of the group was refused.  As after a fail-over, it continues from its last record. *)
Restored == Void /\ Len(tail') < Len(tail)

(* The table of states.  A generation begins only where a rebalance ends. *)
MayBecome == [Empty |-> {"Empty", "Preparing"}, Preparing |-> {"Preparing", "Completing", "Empty"},
              Completing |-> {"Completing", "Stable", "Preparing"}, Stable |-> {"Stable", "Preparing"}]

TableStep ==
    (serving /\ serving' /\ ~Restored) =>
        /\ state' \in MayBecome[state]
        /\ (state = "Preparing" /\ state' # state) <=> gen' = gen + 1

GenStep == (serving /\ serving' /\ ~Restored) => (gen' >= gen \/ (gen' = 0 /\ stored'.group = NoRecord))

ExpireStep ==
    (serving /\ serving' /\ tail # tail') =>
        \A p \in DOMAIN stored.offsets \ DOMAIN stored'.offsets : p \notin InUse \/ Len(tail') < Len(tail)

CommitFencedByGen   == [][CommitStep]_vars
AllowedTransitions  == [][TableStep]_vars
GenMonotone         == [][GenStep]_vars
NoExpireWhileActive == [][ExpireStep]_vars

-----------------------------------------------------------------------------
(* Obligations: in a simulated run without faults, these actions may not stay enabled with these arguments for ms. *)

MustCommitTail == [ms |-> 10000, args |-> {<<1>>}]

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

AllStable          == state = "Stable" /\ In = Ids
StableGroupLoaded  == ~serving /\ serving' /\ state' = "Stable"
OldAssignmentHeld  == \E m \in DOMAIN owns : owns[m].gen < gen
GenerationLost     == gen' < gen
OffsetAcknowledged == DOMAIN ackedOffset # {}
StaticReturns      == \E m \in In \ In', n \in In' \ In : Static(m) /\ members'[n].instance = members[m].instance

PendingOffsetCommitted == \E i \in DOMAIN tail : tail[i].kind = "marker" /\ stored.offsets # base.offsets
PendingOffsetOvertaken == \E i \in DOMAIN tail : tail[i].kind = "offset" /\ stored.pending # base.pending
=============================================================================
