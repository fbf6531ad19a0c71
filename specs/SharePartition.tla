--------------------------- MODULE SharePartition ---------------------------
(***************************************************************************)
(* One partition as one share group reads it (KIP-932, KIP-1191).          *)
(*                                                                         *)
(* The leader of each epoch keeps a view of the records in memory: their   *)
(* states, delivery counts and holders.  It sends any parts of that view   *)
(* to the share coordinator, where they arrive in any order, and any       *)
(* number of times.  The coordinator merges them.  A leader first reads    *)
(* the stored state, which fences the leaders before it.  A member is told *)
(* that a record is accepted only when that is stored.                     *)
(*                                                                         *)
(* A deposed leader may go on locking records.  It delivers one only after *)
(* the coordinator has answered a question that is newer than the fetch,   *)
(* so only the view of `stored.epoch` must know what is accepted.          *)
(*                                                                         *)
(* With `Backoff`, a released record pauses before its next delivery, if   *)
(* it has had at least `FirstPause` deliveries.                            *)
(* Pauses are not stored, so a leader that loads the state begins them     *)
(* again, unless it has itself dropped its view after they had ended.      *)
(*                                                                         *)
(* Assumed: the coordinator's log loses nothing that is committed.         *)
(* Not modelled: the group and its assignment, sessions, time, the choice  *)
(* of the first offset, resets of offsets, the content of dead letters.    *)
(***************************************************************************)
EXTENDS Integers, FiniteSets

CONSTANTS Members, Offsets, Epochs, Limit, Letters, Backoff, FirstPause, Bug

VARIABLES
    stored,    \* the coordinator's committed state: `start`, the leader `epoch`, and `records` that are not Fresh
    answers,   \* by leader epoch: what was stored last while that epoch was not fenced
    views,     \* by leader epoch: `start` and `records`
    over,      \* the leader epochs that have ended
    sent,      \* the writes that leaders have sent
    holds,     \* <<epoch, member, offset>>: deliveries that have not ended
    pauses,    \* `running`: <<epoch, offset>> of paused records; `evicted`: the epochs that have dropped their views;
               \* `served`: <<offset, delivery count>> of the pauses that have ended, which only the invariant reads
    accepted,  \* the offsets from `stored.start` on whose acceptance a member was told
    letters    \* the offsets whose dead letters are committed

vars == <<stored, answers, views, over, sent, holds, pauses, accepted, letters>>

\* The states of a record, by Kafka's numbers.  Done stands for both acknowledged and archived: a leader merges
\* adjacent finished records, and so forgets how they ended, and their delivery counts.
Available == 0
Acquired == 1
Done == 2
Archiving == 3

Fresh == [state |-> Available, count |-> 0, member |-> ""]
Nothing == [k \in {} |-> 0]
Only(f, keys) == [k \in keys |-> f[k]]
With(f, key, value) == [k \in DOMAIN f \cup {key} |-> IF k = key THEN value ELSE f[k]]

At(v, o) == IF o \in DOMAIN v.records THEN v.records[o] ELSE Fresh
Finished(v, o) == o < v.start \/ At(v, o).state = Done
All(v, offsets, state) == \A o \in offsets : o >= v.start /\ At(v, o).state = state

\* The start moves over what is finished.
Tidy(v) ==
    LET open == {o \in v.start..(v.start + Cardinality(DOMAIN v.records)) : ~Finished(v, o)}
        first == CHOOSE o \in open : \A p \in open : o <= p
    IN  [start |-> first, records |-> Only(v.records, {o \in DOMAIN v.records : o >= first})]

\* A delivery counts in the stored state when it has ended.
Ended(r) == IF r.state = Acquired THEN [Fresh EXCEPT !.count = r.count - 1] ELSE r
Copy(e, offsets) ==
    LET v == views[e]
    IN  [epoch |-> e, start |-> v.start,
         records |-> [o \in {p \in DOMAIN v.records \cap offsets : Ended(v.records[p]) # Fresh} |-> Ended(v.records[o])]]

Later(r, s) ==
    IF s.state # Done /\ (r.state = Done \/ r.count > s.count \/ (r.count = s.count /\ r.state > s.state)) THEN r ELSE s
Merged(s, w) ==
    LET first == IF s.start > w.start THEN s.start ELSE w.start
        offsets == {o \in DOMAIN s.records \cup DOMAIN w.records : o >= first}
    IN  IF Bug = "overwrite" THEN w
        ELSE [epoch |-> w.epoch, start |-> first, records |-> [o \in offsets |-> Later(At(s, o), At(w, o))]]

Init ==
    /\ stored = [epoch |-> -1, start |-> 0, records |-> Nothing]
    /\ answers = Nothing /\ views = Nothing
    /\ over = {} /\ sent = {} /\ holds = {} /\ accepted = {} /\ letters = {}
    /\ pauses = [running |-> {}, evicted |-> {}, served |-> {}]

-----------------------------------------------------------------------------
\* The share coordinator

Read(e) ==
    /\ e > stored.epoch
    /\ stored' = [stored EXCEPT !.epoch = e]
    /\ answers' = With(answers, e, stored')
    /\ UNCHANGED <<views, over, sent, holds, pauses, accepted, letters>>

Store(w) ==
    /\ w \in sent  \* defensive: `Next` offers only these
    /\ w.epoch = stored.epoch \/ Bug = "unfenced"
    /\ stored' = [Merged(stored, w) EXCEPT !.epoch = stored.epoch]
    /\ answers' = With(answers, w.epoch, stored')
    /\ accepted' = {o \in accepted : o >= stored'.start}
    /\ UNCHANGED <<views, over, sent, holds, pauses, letters>>

-----------------------------------------------------------------------------
\* A leader

Keys(e, offsets) == IF Backoff THEN {<<e, o>> : o \in offsets} ELSE {}
Pausing(v, offsets) == {o \in offsets : At(v, o).count >= FirstPause}

Load(e) ==
    /\ e \notin DOMAIN views \cup over
    /\ views' = With(views, e, Tidy([start |-> answers[e].start, records |-> answers[e].records]))
    /\ LET retries == {o \in DOMAIN answers[e].records : answers[e].records[o].state = Available}
           again == IF e \in pauses.evicted \/ Bug = "unpaused" THEN {} ELSE Keys(e, Pausing(answers[e], retries))
       IN  pauses' = [pauses EXCEPT !.running = @ \cup again, !.evicted = @ \ {e}]
    /\ UNCHANGED <<stored, answers, over, sent, holds, accepted, letters>>

Put(e, offsets, state, more, m) ==
    LET v == views[e]
        put == [o \in DOMAIN v.records \cup offsets |->
                   IF o \in offsets
                   THEN [state |-> state, count |-> IF state = Done THEN 0 ELSE At(v, o).count + more, member |-> m]
                   ELSE v.records[o]]
    IN  /\ views' = [views EXCEPT ![e] = Tidy([start |-> v.start, records |-> put])]
        /\ UNCHANGED <<stored, answers, over, sent, accepted, letters>>

Acquire(e, m, offsets) ==
    /\ All(views[e], offsets, Available)
    /\ Keys(e, offsets) \cap pauses.running = {}
    /\ Put(e, offsets, Acquired, 1, m)
    /\ holds' = holds \cup {<<e, m, o>> : o \in offsets}
    /\ UNCHANGED pauses

\* The pause of these records has ended.
Resume(e, offsets) ==
    /\ pauses' = [pauses EXCEPT !.running = @ \ Keys(e, offsets),
                                !.served = @ \cup {<<o, At(views[e], o).count>> : o \in offsets}]
    /\ UNCHANGED <<stored, answers, views, over, sent, holds, accepted, letters>>

\* There is no record to deliver at these offsets.
Skip(e, offsets) ==
    /\ All(views[e], offsets, Available)
    /\ Put(e, offsets, Done, 0, "")
    /\ pauses' = [pauses EXCEPT !.running = @ \ Keys(e, offsets)]
    /\ UNCHANGED holds

End(e, m, offsets, state) ==
    /\ \A o \in offsets : At(views[e], o).member = m
    /\ Put(e, offsets, state, 0, "")
    /\ holds' = holds \ {<<e, m, o>> : o \in offsets}
    /\ pauses' = IF state # Available THEN pauses
                 ELSE [pauses EXCEPT !.running = @ \cup Keys(e, Pausing(views[e], offsets))]

Accept(e, m, offsets) == End(e, m, offsets, Done)

GivenUp == IF Letters THEN Archiving ELSE Done

Reject(e, m, offsets) == End(e, m, offsets, GivenUp)

\* By the member, by the end of its session, or by the end of the lock.  All the records have one delivery count.
Release(e, m, offsets) ==
    LET spent == \E o \in offsets : At(views[e], o).count >= Limit
    IN  End(e, m, offsets, IF spent /\ Bug # "limit" THEN GivenUp ELSE Available)

\* The dead-letter topic takes the letters of these records.  Until it does, for however long, the records wait.
WriteLetters(e, offsets) ==
    /\ All(answers[e], offsets, Archiving)  \* defensive: else a record with a letter could still be accepted
    /\ letters' = letters \cup offsets
    /\ UNCHANGED <<stored, answers, views, over, sent, holds, pauses, accepted>>

Archive(e, offsets) ==
    /\ All(views[e], offsets, Archiving)  \* defensive: a second time changes nothing
    /\ offsets \subseteq letters
    /\ Put(e, offsets, Done, 0, "")
    /\ UNCHANGED <<holds, pauses>>

Send(e, offsets) ==
    /\ sent' = sent \cup {Copy(e, offsets)}
    /\ UNCHANGED <<stored, answers, views, over, holds, pauses, accepted, letters>>

Answer(e, offsets) ==
    /\ \A o \in offsets : Finished(IF Bug = "early" /\ e \in DOMAIN views THEN views[e] ELSE answers[e], o)
    /\ accepted' = accepted \cup {o \in offsets : o >= stored.start}
    /\ UNCHANGED <<stored, answers, views, over, sent, holds, pauses, letters>>

Others(e) == {p \in pauses.running : p[1] # e}

Forget(e) ==
    /\ views' = Only(views, DOMAIN views \ {e})
    /\ holds' = {h \in holds : h[1] # e}
    /\ UNCHANGED <<stored, answers, sent, accepted, letters>>

\* No session uses the view, and nothing that was sent can change the stored state any more.
Evict(e) ==
    /\ \A w \in sent : w.epoch = e => Merged(answers[e], w) = answers[e]
    /\ \A p \in pauses.running : p[1] # e
    /\ Backoff => Merged(answers[e], Copy(e, DOMAIN views[e].records)) = answers[e]  \* The view is stored.
    /\ Forget(e)
    /\ pauses' = [pauses EXCEPT !.running = Others(e), !.evicted = IF Backoff THEN @ \cup {e} ELSE @]
    /\ UNCHANGED over

\* The process dies, or learns of another leader.
Resign(e) == Forget(e) /\ over' = over \cup {e} /\ pauses' = [pauses EXCEPT !.running = Others(e)]

\* A single node leads in the same epoch after a restart.  What it had sent to itself is stored by then, or lost.
Return(e) ==
    /\ over' = over \ {e}
    /\ sent' = {w \in sent : w.epoch # e}
    /\ UNCHANGED <<stored, answers, views, holds, pauses, accepted, letters>>

Next ==
    \/ \E e \in Epochs : Read(e)
    \/ \E w \in sent : Store(w)
    \/ \E e \in over : Return(e)
    \/ \E p \in pauses.running : Resume(p[1], {p[2]})
    \/ \E e \in DOMAIN answers : Load(e) \/ \E o \in Offsets : Answer(e, {o})
    \/ \E e \in DOMAIN views :
        \/ \E offsets \in SUBSET Offsets : Send(e, offsets)
        \/ Evict(e) \/ Resign(e)
        \/ \E o \in Offsets :
            \/ Skip(e, {o}) \/ WriteLetters(e, {o}) \/ Archive(e, {o})
            \/ \E m \in Members : Acquire(e, m, {o}) \/ Accept(e, m, {o}) \/ Reject(e, m, {o}) \/ Release(e, m, {o})

Spec == Init /\ [][Next]_vars

-----------------------------------------------------------------------------
OneHolder == \A g, h \in holds : g[1] = h[1] /\ g[3] = h[3] => g = h

HoldersHaveLocks == \A h \in holds : At(views[h[1]], h[3]).member = h[2]

WithinLimit == \A e \in DOMAIN views : \A o \in DOMAIN views[e].records : views[e].records[o].count <= Limit

RetryAfterPause ==
    Backoff => \A h \in holds : LET n == At(views[h[1]], h[3]).count IN n > FirstPause => <<h[3], n - 1>> \in pauses.served

AcceptedIsStored == \A o \in accepted : Finished(stored, o)

NotDeliveredAfterAccept ==
    stored.epoch \in DOMAIN views =>
        views[stored.epoch].start >= stored.start /\ \A o \in accepted : Finished(views[stored.epoch], o)

Progress ==
    /\ stored'.start >= stored.start
    /\ \A o \in DOMAIN stored.records :
        Finished(stored', o) \/ (~Finished(stored, o) /\ At(stored', o).count >= At(stored, o).count)

StoredNeverGoesBack == [][Progress]_vars

LetterStep ==
    \A e \in DOMAIN views \cap DOMAIN views' : \A o \in DOMAIN views[e].records :
        views[e].records[o].state = Archiving /\ Finished(views'[e], o) => o \in letters

NoLetterIsDropped == [][LetterStep]_vars

-----------------------------------------------------------------------------
(* Obligations: in a simulated run without faults, these actions may not stay enabled with these arguments for ms. *)

\* The newest leader, if it has ended a delivery that is not stored.
Unstored ==
    {e \in {stored.epoch} \cap DOMAIN views :
        \/ \E o \in stored.start..(views[e].start - 1) : ~Finished(stored, o)
        \/ \E o \in DOMAIN views[e].records :
               o >= stored.start /\ Later(Ended(views[e].records[o]), At(stored, o)) # At(stored, o)}

MustSend    == [ms |-> 45000, args |-> {<<e, {}>> : e \in Unstored}]
MustStore   == [ms |-> 45000, args |-> UNION {{<<w>> : w \in {x \in sent : x.epoch = e /\ x.start = views[e].start}} : e \in Unstored}]
MustArchive == [ms |-> 45000, args |-> UNION {{<<e, {o}>> : o \in {p \in DOMAIN views[e].records : views[e].records[p].state = Archiving}} :
                                              e \in {stored.epoch} \cap DOMAIN views}]

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

Redelivered        == \E h \in holds : At(views[h[1]], h[3]).count > 1
LetterWritten      == letters # {}
LetterStored       == \E o \in Offsets : At(stored, o).state = Archiving
AcceptedOutOfOrder == \E o \in accepted : o > stored.start /\ At(stored, o).state = Done

\* A second leader loads what the first one has stored.
SuccessorLoads    == \E e \in DOMAIN views' \ DOMAIN views : \E d \in DOMAIN answers : d < e /\ answers[d] = [stored EXCEPT !.epoch = d]
AcceptedSurvives  == AcceptedOutOfOrder /\ SuccessorLoads
StartSurvives     == stored.start > 0 /\ SuccessorLoads
=============================================================================
