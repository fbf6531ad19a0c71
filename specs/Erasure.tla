------------------------------- MODULE Erasure -------------------------------
(***************************************************************************)
(* The erasure of single records from one partition.  It is the one        *)
(* removal that destroys the last copy on purpose.                         *)
(*                                                                         *)
(* Rules                                                                   *)
(*  - A request names an offset, the leader epoch of its batch, and the    *)
(*    era in which the client has read it.  The leader accepts it only for *)
(*    a record that it has.  Only batches of that epoch are touched.       *)
(*  - Each replica thins its own log.  A pass writes a new file, which     *)
(*    replaces the old one only if the log is unchanged.  The old file is  *)
(*    removed only when the journal records the swap.                      *)
(*  - A broker reports when none of its files has a pending record.  The   *)
(*    leader reports first.  A follower reports only when it has all that  *)
(*    the leader had then, so no older response can still reach its log.   *)
(*  - A report counts in one leader epoch, and for one process.            *)
(*  - Before it reports, a broker stores a stamp: the leader epoch, and    *)
(*    the number of the erasure.  When all brokers have reported, the      *)
(*    metadata keeps only that stamp.                                      *)
(*  - A log with a lower stamp, as from a snapshot, is copied again.  Its  *)
(*    files go to the trash, which only an operator empties.               *)
(*  - In a tiered topic, the leader uploads no pending record.  It replaces*)
(*    the tier by a thinned one before it reports, even if nothing changes:*)
(*    the new number makes garbage of all uploads that were not committed. *)
(*  - A broker reports only when its own puts have ended, and the bucket   *)
(*    has no garbage.  So a deposed leader vouches for its late upload.    *)
(*                                                                         *)
(* Assumption: a log with a lower stamp does not lead.  If it is the last  *)
(* one, it does, with the erased records, and its broker warns of that.    *)
(* Assumption: a broker knows when its puts can no longer take effect.  The*)
(* code waits for a fixed time after a put has failed, and after a start.  *)
(*                                                                         *)
(* Not modelled: the ISR (see PartitionReplication), so any replica may be *)
(* elected, and any record counts as committed; the gate before a copy     *)
(* (see Gate); purged records and compacted topics; local retention and    *)
(* the tree of objects (see Tiering), so one object has a whole tier.      *)
(***************************************************************************)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
    Brokers,
    Acts,                             \* the faults that may happen, and "tier" for a tiered topic
    MaxLength, MaxFaults, MaxNumber   \* bounds of the small model

VARIABLES
    log,        \* for each broker, a sequence of batches with one record, which is kept or erased
    pass,       \* for each broker, the input and the output of a pass that has not been swapped in
    unswapped,  \* for each broker, the log that a crash would restore, and whether its files still exist
    spare,      \* for each broker, the records in its journal, in replaced files and in its trash
    stamp, snapshot,
    response,   \* for each broker, the batch that is on its way to it
    era, epoch, leader, number, pending, reports, leaderEnd, confirmed,     \* the metadata
    tier,       \* the object that the metadata names
    bucket,     \* the objects that exist
    put,        \* for each broker, the object that is on its way to the bucket, also after a crash
    found,      \* what a client has read
    requested, erased, restored, overwritten,     \* history
    faults

disks    == <<log, pass, unswapped, spare, stamp>>
roles    == <<era, epoch, leader>>
erasure  == <<number, pending, reports, leaderEnd, confirmed>>
history  == <<requested, erased, restored, overwritten>>
local    == <<disks, snapshot, response, roles, erasure, found, history, faults>>
remote   == <<tier, bucket, put>>
vars     == <<local, remote>>

(* A record is identified by its era, its offset and its leader epoch.  A log does not know the first of these. *)
Id(l, o)   == <<l[o].era, o, l[o].epoch>>
Ids(l)     == {Id(l, o) : o \in 1..Len(l)}
Kept(l)    == {Id(l, o) : o \in {p \in 1..Len(l) : l[p].kept}}
Pending(r) == <<r[2], r[3]>> \in pending
Thinned(l) == [o \in 1..Len(l) |-> [l[o] EXCEPT !.kept = @ /\ ~Pending(Id(l, o))]]

Lower(s, t)  == s[1] < t[1] \/ (s[1] = t[1] /\ s[2] < t[2])
Outdated(b)  == Lower(stamp[b], confirmed)
Fault(name)  == name \in Acts /\ faults < MaxFaults /\ faults' = faults + 1     \* defensive: they only bound the model
All(value)   == [b \in Brokers |-> value]
(* The records in all files of a broker. *)
Files(b)     == Kept(log[b]) \union spare[b] \union UNION {Kept(u.log) : u \in {v \in unswapped[b] : v.exists}}

(* An object has the number that it would give the tier, and the stamp of the last erasure that has thinned it. *)
NoTier  == [number |-> 0, epoch |-> 0, log |-> <<>>, thinned |-> <<0, 0>>]
Garbage == {o \in bucket : o.number <= tier.number /\ o # tier}

Init ==
    /\ tier = NoTier /\ bucket = {} /\ put = All({})
    /\ log = All(<<>>) /\ pass = All({}) /\ unswapped = All({}) /\ spare = All({}) /\ stamp = All(<<0, 0>>)
    /\ snapshot = {} /\ response = All({})
    /\ era = 0 /\ epoch = 1 /\ leader = CHOOSE b \in Brokers : TRUE
    /\ number = 0 /\ pending = {} /\ reports = {} /\ leaderEnd = 0 /\ confirmed = <<0, 0>>
    /\ found = {} /\ requested = {} /\ erased = {} /\ restored = {} /\ overwritten = FALSE /\ faults = 0

-----------------------------------------------------------------------------
(* Replication. *)

Produce ==
    /\ Len(log[leader]) < MaxLength /\ unswapped[leader] = {}     \* defensive: they only bound the model
    /\ log' = [log EXCEPT ![leader] = Append(@, [era |-> era, epoch |-> epoch, kept |-> TRUE])]
    /\ UNCHANGED <<pass, unswapped, spare, stamp, snapshot, response, roles, erasure, found, history, faults, remote>>

Agrees(b) == Ids(log[b]) \subseteq Ids(log[leader])

Fetch(b) ==
    /\ Agrees(b) /\ Len(log[b]) < Len(log[leader]) /\ ~Outdated(b)     \* defensive: see PartitionReplication
    /\ response' = [response EXCEPT ![b] = {[at |-> Len(log[b]), batch |-> log[leader][Len(log[b]) + 1]]}]
    /\ UNCHANGED <<disks, snapshot, roles, erasure, found, history, faults, remote>>

Receive(b) ==
    \E r \in response[b] :
        /\ unswapped[b] = {}     \* defensive: it only bounds the model
        /\ log' = [log EXCEPT ![b] = IF r.at = Len(@) THEN Append(@, r.batch) ELSE @]
        /\ response' = [response EXCEPT ![b] = {}]
        /\ UNCHANGED <<pass, unswapped, spare, stamp, snapshot, roles, erasure, found, history, faults, remote>>

Truncate(b) ==
    /\ ~Agrees(b) /\ unswapped[b] = {}     \* defensive: see PartitionReplication
    /\ log' = [log EXCEPT ![b] = SubSeq(@, 1, Len(@) - 1)]
    /\ spare' = [spare EXCEPT ![b] = @ \union (Kept(log[b]) \ Kept(log'[b]))]
    /\ UNCHANGED <<pass, unswapped, stamp, snapshot, response, roles, erasure, found, history, faults, remote>>

CopyAgain(b) ==
    /\ Outdated(b) /\ unswapped[b] = {}     \* defensive: for other logs, this is Wipe
    /\ log' = [log EXCEPT ![b] = <<>>]
    /\ spare' = [spare EXCEPT ![b] = @ \union Kept(log[b])]
    /\ stamp' = [stamp EXCEPT ![b] = confirmed]
    /\ UNCHANGED <<pass, unswapped, snapshot, response, roles, erasure, found, history, faults, remote>>

-----------------------------------------------------------------------------
(* The erasure. *)

Search ==
    /\ found = {} /\ number < MaxNumber     \* defensive: they only bound the model
    /\ \E r \in Kept(log[leader]) : found' = {r}
    /\ UNCHANGED <<disks, snapshot, response, roles, erasure, history, faults, remote>>

Request ==
    \E r \in found :
        /\ r[1] = era
        /\ r[2] <= Len(log[leader]) /\ log[leader][r[2]].epoch = r[3]     \* defensive: it only rejects a wrong request
        /\ pending' = pending \union {<<r[2], r[3]>>} /\ number' = number + 1
        /\ reports' = {} /\ found' = {} /\ requested' = requested \union {r}
        /\ UNCHANGED <<disks, snapshot, response, roles, leaderEnd, confirmed, erased, restored, overwritten, faults, remote>>

Thin(b) ==
    /\ Thinned(log[b]) # log[b] /\ pass[b] = {}     \* defensive: else there is nothing to do
    /\ pass' = [pass EXCEPT ![b] = {[input |-> log[b], output |-> Thinned(log[b])]}]
    /\ UNCHANGED <<log, unswapped, spare, stamp, snapshot, response, roles, erasure, found, history, faults, remote>>

Swap(b) ==
    \E p \in pass[b] :
        /\ unswapped[b] = {}     \* defensive: it only bounds the model
        /\ p.input = log[b]
        /\ log' = [log EXCEPT ![b] = p.output]
        /\ unswapped' = [unswapped EXCEPT ![b] = {[log |-> log[b], exists |-> TRUE]}]
        /\ pass' = [pass EXCEPT ![b] = {}]
        /\ overwritten' = (overwritten \/ Ids(p.output) # Ids(log[b]))
        /\ UNCHANGED <<spare, stamp, snapshot, response, roles, erasure, found, requested, erased, restored, faults, remote>>

Abandon(b) ==
    /\ pass' = [pass EXCEPT ![b] = {}]
    /\ UNCHANGED <<log, unswapped, spare, stamp, snapshot, response, roles, erasure, found, history, faults, remote>>

(* The journal durably records the swap.  The old file, and the journal's copies, are spare from now on. *)
Record(b) ==
    \E u \in unswapped[b] :
        /\ spare' = [spare EXCEPT ![b] = @ \union (Kept(u.log) \ Kept(log[b]))]
        /\ unswapped' = [unswapped EXCEPT ![b] = {}]
        /\ UNCHANGED <<log, pass, stamp, snapshot, response, roles, erasure, found, history, faults, remote>>

(* The broker removes replaced files and replaces its journal, and an operator empties its trash. *)
Remove(b) ==
    /\ unswapped[b] = {}
    /\ spare' = [spare EXCEPT ![b] = {}]
    /\ unswapped' = [unswapped EXCEPT ![b] = {[u EXCEPT !.exists = FALSE] : u \in @}]
    /\ UNCHANGED <<log, pass, stamp, snapshot, response, roles, erasure, found, history, faults, remote>>

Report(b) ==
    /\ pending # {} /\ b \notin reports     \* defensive: else there is nothing to report
    /\ ~Outdated(b)     \* defensive: it takes a second erasure, as in two_erasures.cfg
    /\ \A r \in Kept(log[b]) : ~Pending(r)
    /\ unswapped[b] = {}
    /\ spare[b] = {}
    /\ b = leader \/ leader \in reports
    /\ b = leader \/ Len(log[b]) >= leaderEnd
    /\ "tier" \in Acts => tier.thinned = <<epoch, number>>
    /\ put[b] = {}
    /\ Garbage = {}
    /\ stamp' = [stamp EXCEPT ![b] = <<epoch, number>>]
    /\ reports' = reports \union {b}
    /\ leaderEnd' = IF b = leader THEN Len(log[b]) ELSE leaderEnd
    /\ UNCHANGED <<log, pass, unswapped, spare, snapshot, response, roles, number, pending, confirmed, found, history, faults, remote>>

Confirm ==
    /\ pending # {}     \* defensive: else there is nothing to confirm
    /\ reports = Brokers
    /\ confirmed' = <<epoch, number>> /\ pending' = {} /\ reports' = {} /\ leaderEnd' = 0
    /\ erased' = erased \union {r \in requested : r[1] = era}
    /\ UNCHANGED <<disks, snapshot, response, roles, number, found, requested, restored, overwritten, faults, remote>>

-----------------------------------------------------------------------------
(* The bucket. *)

BeginPut(newLog, thinned) ==
    /\ "tier" \in Acts /\ put[leader] = {} /\ tier.number <= MaxNumber     \* defensive: they only bound the model
    /\ put' = [put EXCEPT ![leader] =
                  {[number |-> tier.number + 1, epoch |-> epoch, log |-> newLog, thinned |-> thinned]}]
    /\ UNCHANGED <<local, tier, bucket>>

Upload ==
    /\ Ids(tier.log) \subseteq Ids(log[leader]) /\ Len(tier.log) < Len(log[leader])     \* defensive: see Tiering
    /\ \A r \in Kept(log[leader]) : ~Pending(r)
    /\ BeginPut(Append(tier.log, log[leader][Len(tier.log) + 1]), tier.thinned)

Rewrite ==
    /\ pending # {} /\ tier.thinned # <<epoch, number>>     \* defensive: else there is nothing to do
    /\ BeginPut(Thinned(tier.log), <<epoch, number>>)

Store(b) ==
    /\ bucket' = bucket \union put[b] /\ put' = [put EXCEPT ![b] = {}]
    /\ UNCHANGED <<local, tier>>

Commit ==
    \E o \in bucket :
        /\ o.epoch = epoch /\ o.number = tier.number + 1     \* defensive: see Tiering
        /\ tier' = o
        /\ UNCHANGED <<local, bucket, put>>

Collect ==
    /\ bucket' = bucket \ Garbage
    /\ UNCHANGED <<local, tier, put>>

(* A reader fills the cache of a broker that has already reported.  An earlier download only precedes Remove. *)
Download(b) ==
    /\ b \in reports     \* defensive: it only bounds the model
    /\ spare' = [spare EXCEPT ![b] = @ \union Kept(tier.log)]
    /\ UNCHANGED <<log, pass, unswapped, stamp, snapshot, response, roles, erasure, found, history, faults, remote>>

-----------------------------------------------------------------------------
(* Faults. *)

Elect(b) ==
    /\ Fault("elect") /\ b # leader     \* defensive: they only bound the model
    /\ ~Outdated(b)
    /\ leader' = b /\ epoch' = epoch + 1 /\ reports' = {} /\ leaderEnd' = 0 /\ response' = All({})
    /\ UNCHANGED <<disks, snapshot, era, number, pending, confirmed, found, history, remote>>

(* The process of b ends, and the next one finds this log and this stamp. *)
Restart(b, newLog, newStamp) ==
    /\ log' = [log EXCEPT ![b] = newLog] /\ stamp' = [stamp EXCEPT ![b] = newStamp]
    /\ pass' = [pass EXCEPT ![b] = {}] /\ unswapped' = [unswapped EXCEPT ![b] = {}]
    /\ epoch' = IF b = leader THEN epoch + 1 ELSE epoch
    /\ reports' = IF b = leader THEN {} ELSE reports \ {b}
    /\ response' = IF b = leader THEN All({}) ELSE [response EXCEPT ![b] = {}]
    /\ UNCHANGED <<snapshot, era, leader, number, pending, leaderEnd, confirmed, found, requested, erased, remote>>

Crash(b) ==
    /\ Fault("crash")     \* defensive: it only bounds the model
    /\ \E u \in unswapped[b] \union (IF unswapped[b] = {} THEN {[log |-> log[b], exists |-> TRUE]} ELSE {}) :
           /\ Restart(b, IF u.exists THEN u.log ELSE <<>>, stamp[b])
           /\ overwritten' = (overwritten \/ ~u.exists)
    /\ UNCHANGED <<spare, restored>>

(* The disk is replaced, or the broker becomes a replica.  An empty log takes the confirmed stamp. *)
Wipe(b) ==
    /\ Fault("wipe") /\ b # leader     \* defensive: they only bound the model
    /\ Restart(b, <<>>, confirmed)
    /\ spare' = [spare EXCEPT ![b] = {}]
    /\ UNCHANGED <<restored, overwritten>>

TakeSnapshot(b) ==
    /\ "restore" \in Acts /\ snapshot = {} /\ Kept(log[b]) # {}     \* defensive: they only bound the model
    /\ snapshot' = {[broker |-> b, log |-> log[b], stamp |-> stamp[b]]}
    /\ UNCHANGED <<disks, response, roles, erasure, found, history, faults, remote>>

Restore ==
    \E s \in snapshot :
        /\ Fault("restore")     \* defensive: it only bounds the model
        /\ s.broker # leader
        /\ Restart(s.broker, s.log, s.stamp)
        /\ restored' = restored \union {<<s.broker, r>> : r \in Kept(s.log) \intersect erased}
        /\ UNCHANGED <<spare, overwritten>>

(* The client now reaches another recovery of the first metadata, which uses the same offsets and epochs again. *)
OtherEra ==
    /\ Fault("era") /\ found # {}     \* defensive: they only bound the model
    /\ log' = All(<<>>) /\ pass' = All({}) /\ unswapped' = All({}) /\ spare' = All({}) /\ stamp' = All(<<0, 0>>)
    /\ snapshot' = {} /\ response' = All({}) /\ era' = era + 1 /\ epoch' = 1
    /\ number' = 0 /\ pending' = {} /\ reports' = {} /\ leaderEnd' = 0 /\ confirmed' = <<0, 0>>
    /\ tier' = NoTier /\ bucket' = {} /\ put' = All({})
    /\ UNCHANGED <<leader, found, history>>

Next ==
    \/ Produce \/ Search \/ Request \/ Confirm \/ Restore \/ OtherEra
    \/ Upload \/ Rewrite \/ Commit \/ Collect
    \/ \E b \in Brokers :
           \/ Fetch(b) \/ Receive(b) \/ Truncate(b) \/ CopyAgain(b)
           \/ Thin(b) \/ Swap(b) \/ Abandon(b) \/ Record(b) \/ Remove(b) \/ Report(b)
           \/ Store(b) \/ Download(b)
           \/ Elect(b) \/ Crash(b) \/ Wipe(b) \/ TakeSnapshot(b)

Spec == Init /\ [][Next]_vars

-----------------------------------------------------------------------------
(* A confirmed erasure leaves no copy.  What a snapshot brings back later is in a log that knows it, or in the trash. *)
NoCopyIsLeft ==
    /\ \A b \in Brokers : \A r \in Files(b) \intersect erased :
           <<b, r>> \in restored /\ (r \in Kept(log[b]) => Outdated(b) /\ b # leader)
    /\ \A o \in bucket : Kept(o.log) \intersect erased = {}

(* No other record is ever lost. *)
OthersAreKept ==
    /\ ~overwritten /\ tier \in bucket \union {NoTier}
    /\ \A l \in {log[b] : b \in Brokers} \union {tier.log} : Ids(l) \ Kept(l) \subseteq requested

(* Witnesses. *)
ErasedEverywhere == erased # {} /\ \A b \in Brokers : erased \subseteq Ids(log[b])
OffsetReused     == erased # {} /\ \E r \in erased : \E s \in Kept(log[leader]) : s[2] = r[2]
ErasedInTier     == erased # {} /\ erased \subseteq Ids(tier.log)
CopiedAgain      == \E b \in Brokers : spare[b] \intersect erased # {} /\ erased \subseteq Ids(log[b])
=============================================================================
