----------------------------- MODULE TxnProtocol -----------------------------
(* TxnCoordinator with producers, partition leaders and delayed messages: is each transaction all or nothing?

   Each transaction writes one batch to every partition.  Its producer may abort at any time, and commits only when all
   batches are stored.  A new producer may take over the transactional id at any time; the old one goes on as a zombie.

   A leader asks the coordinator before the first batch of a transaction.  A marker makes the answer void (KAFKA-14884).
   It refuses older epochs of the producer and of the coordinator, and a batch that it has already.

   Messages are implicit: the requests of a transaction may arrive any number of times until its end is answered.  Those
   of the kinds in Late may also arrive after that.  Version 2 is correct with all of them.  In version 1 consecutive
   transactions have the same epoch, so a late "end", "marker" or "produce" is taken for one of the next transaction
   (KAFKA-17754).  A Careful producer, which gets a new epoch after an abort, is safe from the last of these.

   Not modelled.  Logs and readers (TxnPartition), groups (TxnOffsets), epochs that run out. *)
EXTENDS TxnCoordinator, Sequences

CONSTANTS
    Second,     \* TRUE: version 2
    Late,       \* some of "add", "produce", "end", "marker"
    Careful,    \* TRUE: a producer of version 1 gets a new epoch after an abort
    Faults,     \* some of "timeout", "zombie", "failover"
    MaxTxns     \* bound of the small model: transactions

VARIABLES
    txns,       \* producers: a sequence of [who, added, end, over]; end is the outcome that was asked for
    term,       \* the coordinator's epoch
    bumped,     \* whether the last decision raised the epoch
    marked,     \* the partitions that acknowledged this coordinator's marker
    strays,     \* earlier markers that may still arrive
    leaders     \* partition -> [epoch, term, verified, stored, undecided, visible]; the sets hold numbers of transactions

sending == <<term, bumped, marked, strays>>
all     == <<vars, txns, sending, leaders>>

Pid    == CHOOSE p \in Pids : TRUE
Txn(w) == [who |-> w, added |-> {}, end |-> "none", over |-> FALSE]
Arrives(kind, k) == ~txns[k].over \/ kind \in Late
TheMarker == [epoch |-> entry.who[2], term |-> term, bumped |-> bumped, commit |-> entry.state = "PrepareCommit",
              parts |-> entry.parts]

Start ==
    /\ entry = [Absent EXCEPT !.state = "Empty", !.who = <<Pid, 0>>]
    /\ open = {} /\ granted = {<<Pid, 0>>}
    /\ txns = <<Txn(<<Pid, 0>>)>>
    /\ term = 0 /\ bumped = FALSE /\ marked = {} /\ strays = {}
    /\ leaders = [q \in Parts |-> [epoch |-> 0, term |-> 0, verified |-> {}, stored |-> {}, undecided |-> {}, visible |-> {}]]

(* Producers. *)

Continue ==
    LET t == txns[Len(txns)]
    IN  /\ Len(txns) < MaxTxns /\ t.over
        /\ IF Careful /\ t.end = "abort"
           THEN InitPid(t.who, -1) /\ txns' = Append(txns, Txn(entry'.who))
           ELSE UNCHANGED vars /\ txns' = Append(txns, Txn(IF Second THEN Raised(t.who) ELSE t.who))
        /\ UNCHANGED <<sending, leaders>>

TakeOver ==
    /\ Len(txns) < MaxTxns /\ "zombie" \in Faults
    /\ InitPid(NoOne, -1)
    /\ txns' = Append(txns, Txn(entry'.who))
    /\ UNCHANGED <<sending, leaders>>

(* The coordinator. *)

Add(k, q) ==
    /\ Arrives("add", k)
    /\ AddPartitions(txns[k].who, {q})
    /\ txns' = [txns EXCEPT ![k].added = IF txns[k].over \/ Second THEN @ ELSE @ \union {q}]
    /\ UNCHANGED <<sending, leaders>>

End(k, outcome) ==
    /\ Arrives("end", k) /\ txns[k].end \in {"none", outcome}
    /\ outcome = "commit" => \A q \in Parts : k \in leaders[q].stored
    /\ EndTxn(txns[k].who, outcome = "commit", Second, -1)
    /\ txns' = [txns EXCEPT ![k].end = outcome, ![k].over = TRUE]
    /\ bumped' = Second
    /\ UNCHANGED <<term, marked, strays, leaders>>

Fence(fault) ==
    /\ Abort(fault = "zombie")
    /\ bumped' = (entry'.who # entry.who)
    /\ UNCHANGED <<txns, term, marked, strays, leaders>>

Finish ==
    /\ entry.state \in Prepared /\ entry.parts \subseteq marked
    /\ Write(Completed)
    /\ marked' = {} /\ bumped' = FALSE
    /\ strays' = IF "marker" \in Late THEN strays \union {TheMarker} ELSE strays
    /\ UNCHANGED <<txns, term, leaders>>

(* The next coordinator sends all markers again.  The old one does not know of it. *)
Failover ==
    /\ "failover" \in Faults /\ term = 0 /\ entry.state \in Prepared
    /\ term' = 1 /\ marked' = {} /\ strays' = strays \union {TheMarker}
    /\ UNCHANGED <<vars, txns, bumped, leaders>>

(* Leaders. *)

Verify(k, q) ==
    /\ Arrives("produce", k) /\ (Second \/ q \in txns[k].added) /\ k \notin leaders[q].stored
    /\ \/ entry.state = "Ongoing" /\ Current(txns[k].who) /\ q \in entry.parts
       \/ q \in open /\ leaders[q].epoch = txns[k].who[2]
       \/ Bug = "T1"
    /\ leaders' = [leaders EXCEPT ![q].verified = @ \union {k}]
    /\ UNCHANGED <<vars, txns, sending>>

Produce(k, q) ==
    /\ k \in leaders[q].verified
    /\ txns[k].who[2] >= leaders[q].epoch
    /\ leaders' = [leaders EXCEPT ![q] = [@ EXCEPT !.epoch = txns[k].who[2], !.verified = @ \ {k}, !.stored = @ \union {k},
                                                    !.undecided = @ \union {k}]]
    /\ open' = open \union {q}
    /\ UNCHANGED <<entry, granted, txns, sending>>

Mark(m, q) ==
    LET l == leaders[q]
    IN  /\ m.epoch >= l.epoch
        /\ ~(m.bumped /\ m.epoch = l.epoch /\ q \in open)
        /\ m.term >= l.term
        /\ leaders' = [leaders EXCEPT ![q] = [l EXCEPT !.epoch = m.epoch, !.term = m.term, !.undecided = {},
                                                        !.verified = IF m.bumped \/ Bug = "T2" THEN @ ELSE {},
                                                        !.visible = IF m.commit THEN @ \union l.undecided ELSE @]]
        /\ open' = open \ {q}
        /\ UNCHANGED <<entry, granted, txns, term, bumped, strays>>

SendMarker(q) == entry.state \in Prepared /\ Mark(TheMarker, q) /\ marked' = marked \union {q}

Step ==
    \/ Continue \/ TakeOver \/ Finish \/ Failover
    \/ \E fault \in Faults \ {"failover"} : Fence(fault)
    \/ \E k \in DOMAIN txns : End(k, "commit") \/ End(k, "abort") \/ \E q \in Parts : Add(k, q) \/ Verify(k, q) \/ Produce(k, q)
    \/ \E q \in entry.parts : SendMarker(q)
    \/ \E m \in strays : \E q \in m.parts : Mark(m, q) /\ UNCHANGED marked

Protocol == Start /\ [][Step]_all

-----------------------------------------------------------------------------
ReadCommitted == \A q \in Parts : \A k \in leaders[q].visible : txns[k].end = "commit"

AtomicAcrossPartitions ==
    \A k \in DOMAIN txns : txns[k].end = "commit" => \A q \in Parts : k \in leaders[q].visible \union leaders[q].undecided

(* No leader refuses the marker of a prepared transaction, however often it is sent (KAFKA-19999). *)
MarkerIdempotent ==
    entry.state \in Prepared =>
        \A q \in entry.parts : leaders[q].epoch + (IF bumped /\ q \in open THEN 1 ELSE 0) <= entry.who[2]

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

SecondCommits     == \A q \in Parts : 2 \in leaders[q].visible
LateBatch         == \E q \in Parts : \E k \in leaders'[q].stored \ leaders[q].stored : txns[k].over
StrayMeetsNext    == strays # {} /\ \E q \in Parts : 2 \in leaders[q].undecided
=============================================================================
