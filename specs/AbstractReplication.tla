------------------------- MODULE AbstractReplication -------------------------
(* The replication of one partition, reduced to what the proofs of two theorems need.  CandidateCompleteness: every replica
   that may be elected has every committed record on its disk.  IntactCopyRemains: if min.insync.replicas is at least two,
   and only one machine fails at a time, then one of these replicas is on a machine that has not failed.

   `python -m odradek.specs prove` reads this file, and shows with z3 that the predicate Inductive holds initially, that
   every action preserves it, and that it implies both theorems.  The proof holds for any sets Replicas and
   Records and any number of epochs.  ReplicationRefinement connects this module with PartitionReplication, whose head
   describes the protocol.

   Brokers learn of the controller's decisions late, so any number of deposed leaders may still append and commit.  Any
   number of Fetch and AlterPartition requests may be in flight for any time.  Any replica may crash, lose its disk, or
   find its log damaged, at any time and any number of times.

   Lost and damaged disks.  The controller learns of a lost disk only when its broker registers, so the first theorem
   excepts the replica until then; it cannot lead meanwhile.  A replica that finds damage stops as in a crash, and its
   records stay in log.  It empties its log without registering again (Recopy).

   Failed machines.  A machine has failed from the moment when it loses its disk, finds its log damaged, or resigns as
   the leader, until it runs and joins the ISR again.  It may fail any number of times meanwhile.  A crash that keeps the
   disk is no failure, so all machines may crash at once.  When two machines have failed at the same time, the second
   theorem says no more.

   Assumptions.  Elections are clean, and choose a member of the ISR or the ELR (Decide).  A disk keeps what was synced
   (Crash) or is replaced by an empty one (Wipe), and only synced records are reported (Fetch).  Damage is detected.  The
   controller never loses a decision.  When the ISR is empty, the code may also elect a replica outside of the ELR whose
   log continues that of the only eligible one.  That step is not covered here, and neither is a disk that returns from
   a snapshot; RestoredReplica describes both.

   Not modelled.  A log is a set of records here, without offsets.  That a comparison of offsets and leader epochs finds
   the right sets for Fetch and Truncate is a part of the refinement, and not of the proof. *)
EXTENDS Integers

CONSTANTS Replicas, Records

VARIABLES
    minIsr,         \* min.insync.replicas, which never changes: 1, or 2 for any greater value
    elected,        \* controller: the set that contains the leader, or {}
    epoch,          \* controller: the leader epoch
    version,        \* controller: the partition epoch, which every decision raises
    isr,            \* controller: the in-sync replicas
    elr,            \* controller: the eligible replicas outside of the ISR (KIP-966)
    requests,       \* in flight: <<v, r>> if an AlterPartition that is based on version v names r as a member
    reported,       \* in flight or received: <<f, e, x>> if a Fetch of f in epoch e has reported record x as synced
    outdated,       \* like reported, but from logs that were lost or emptied since; a leader may still count these
    stale,          \* the versions whose request names a member by a broker epoch that has ended
    restarted,      \* the replicas that have crashed and have not registered again, or whose logs are damaged
    blank,          \* those of them whose disks were replaced
    failed,         \* ghost: the machines that have failed
    seenEpoch,      \* the leader epoch that each replica knows, or 0 after a crash
    leading,        \* the replicas that act as leaders, each in its seenEpoch
    underMinIsr,    \* the leaders whose seenIsr is smaller than min.insync.replicas
    seenVersion,    \* the version that a leader knows
    seenIsr,        \* the ISR of that version
    proposed,       \* the ISR that a leader has requested since, or {}
    inherited,      \* the records that a leader had when its epoch began
    belowHw,        \* the records below a leader's high watermark
    log,            \* the records of each replica
    synced,         \* the part of log that survives a crash
    produced,       \* ghost: the records that any leader has appended
    committed       \* ghost: the records that any leader has committed

controller == <<minIsr, elected, epoch, version, isr, elr>>
view       == <<seenEpoch, leading, underMinIsr, seenVersion, seenIsr, inherited>>
storage    == <<log, synced, produced>>
messages   == <<requests, stale, reported, outdated>>
stopped    == <<restarted, blank, failed>>
vars       == <<controller, messages, stopped, view, proposed, belowHw, storage, committed>>

TypeOK ==
    /\ elected \in SUBSET Replicas /\ isr \in SUBSET Replicas /\ elr \in SUBSET Replicas
    /\ minIsr \in Int /\ epoch \in Int /\ version \in Int
    /\ requests \in SUBSET (Int \X Replicas)
    /\ reported \in SUBSET (Replicas \X Int \X Records) /\ outdated \in SUBSET (Replicas \X Int \X Records)
    /\ stale \in SUBSET Int /\ blank \in SUBSET Replicas /\ failed \in SUBSET Replicas
    /\ restarted \in SUBSET Replicas /\ leading \in SUBSET Replicas /\ underMinIsr \in SUBSET Replicas
    /\ seenEpoch \in [Replicas -> Int] /\ seenVersion \in [Replicas -> Int]
    /\ seenIsr \in [Replicas -> SUBSET Replicas] /\ proposed \in [Replicas -> SUBSET Replicas]
    /\ inherited \in [Replicas -> SUBSET Records] /\ belowHw \in [Replicas -> SUBSET Records]
    /\ log \in [Replicas -> SUBSET Records] /\ synced \in [Replicas -> SUBSET Records]
    /\ produced \in SUBSET Records /\ committed \in SUBSET Records

Candidates   == isr \union elr
Requested(v) == {r \in Replicas : <<v, r>> \in requests}
HasTwo(S)    == \E a, b \in S : a # b
Empty        == [r \in Replicas |-> {}]

(* The records that the leader l may count as synced on r. *)
Confirmed(l, r) == IF r = l THEN synced[l] ELSE {x \in Records : <<r, seenEpoch[l], x>> \in reported \union outdated}

Init ==
    /\ minIsr \in 1 .. 2 /\ (minIsr = 2 => HasTwo(Replicas))
    /\ \E l \in Replicas : elected = {l}
    /\ epoch = 1 /\ version = 1 /\ isr = Replicas /\ elr = {}
    /\ requests = {} /\ stale = {} /\ reported = {} /\ outdated = {} /\ restarted = {} /\ blank = {} /\ failed = {}
    /\ seenEpoch = [r \in Replicas |-> 1]
    /\ leading = elected /\ underMinIsr = {}
    /\ seenVersion = [r \in Replicas |-> IF r \in elected THEN 1 ELSE 0]
    /\ seenIsr = [r \in Replicas |-> IF r \in elected THEN isr ELSE {}]
    /\ proposed = Empty /\ inherited = Empty /\ belowHw = Empty /\ log = Empty /\ synced = Empty
    /\ produced = {} /\ committed = {}

-----------------------------------------------------------------------------
(* The named guards.  Without any one of them, a theorem is false: try `prove --without Name`. *)

(* KIP-966: nothing is committed while the ISR is too small, because the eligible replicas would not get it. *)
HasMinIsr(l) == l \notin underMinIsr

(* KIP-497: the records S also wait for the members of a proposed ISR, which the controller may have accepted. *)
ProposedIsrHas(l, S) == \A r \in proposed[l] : S \subseteq Confirmed(l, r)

(* KAFKA-7128: a follower joins the ISR only with all that earlier leaders may have committed. *)
ReachedEpochStart(l, f) == inherited[l] \subseteq Confirmed(l, f)

(* A new leader begins with the high watermark that it has learned as a follower or has stored, and not with the end of
   its log.  So the records S below it were committed before. *)
InheritsOnlyCommitted(S) == S \subseteq committed

(* KIP-903: the controller refuses a request that names a member by a broker epoch that has ended. *)
NamesNoOldProcess == version \notin stale

(* KIP-966: a replica that registers with a new disk is no longer a candidate. *)
NewDiskIsNoCandidate(r) == r \in blank => r \notin Candidates'

(* A damaged log is emptied only when its replica is no candidate. *)
EmptiesNoCandidate(r) == r \notin Candidates

(* The leader responds to a report of damage only when no request of its own can add that replica to the ISR. *)
IsNotRequested(r) == r \notin Requested(version)

(* From that report on, the current leader counts no earlier fetch of the replica, however late it arrives. *)
CountsNoOlderFetch(r) == \A <<f, e, x>> \in reported' : f # r

(* KIP-966: while the ISR is too small, a replica that leaves it stays eligible, unless its machine has failed. *)
KeepsEligible == minIsr = 1 \/ HasTwo(isr') \/ Candidates \ failed' \subseteq Candidates'

-----------------------------------------------------------------------------
(* The controller. *)

(* The new ISR, the eligible replicas and the leader are chosen among the replicas in complete. *)
Decide(complete) ==
    /\ version' = version + 1
    /\ isr' \in SUBSET complete
    /\ elr' \in SUBSET (complete \ isr')
    /\ elected' = {} \/ \E l \in isr' : elected' = {l}
    /\ epoch' = epoch + 1 \/ (epoch' = epoch /\ elected' = elected)
    /\ KeepsEligible
    /\ UNCHANGED minIsr

(* A broker is fenced or unfenced, or another leader is elected. *)
ChangePartition ==
    /\ UNCHANGED stopped
    /\ Decide(Candidates)
    /\ UNCHANGED <<messages, view, proposed, belowHw, storage, committed>>

(* The registration of a restarted broker ends its leadership and its broker epoch.  The requests that name it become
   stale; the proof needs that only if it has a new disk. *)
Register(r) ==
    /\ r \in restarted
    /\ restarted' = restarted \ {r}
    /\ blank' = blank \ {r}
    /\ UNCHANGED failed
    /\ Decide(Candidates) \/ UNCHANGED controller
    /\ r \notin elected'
    /\ NewDiskIsNoCandidate(r)
    /\ \/ stale' = stale \union {v \in 1 .. version : <<v, r>> \in requests}
       \/ stale' = stale /\ (r \in blank => <<version', r>> \notin requests)
    /\ UNCHANGED <<requests, reported, outdated, view, proposed, belowHw, storage, committed>>

(* The replicas whose failure ends when the ISR becomes members.  Two failures at once are never forgotten. *)
Repaired(members) == IF HasTwo(failed) THEN {} ELSE (members \ isr) \ restarted

(* Only a request that is based on the current version is accepted.  A leader that it leaves out has resigned. *)
AcceptIsr ==
    /\ Requested(version) # {}
    /\ NamesNoOldProcess
    /\ failed' = (failed \ Repaired(Requested(version))) \union (elected \ Requested(version))
    /\ Decide(Candidates \union Requested(version))
    /\ isr' = Requested(version)
    /\ requests' = requests \ ({version} \X Replicas)
    /\ UNCHANGED <<stale, reported, outdated, restarted, blank, view, proposed, belowHw, storage, committed>>

(* Any request may be refused.  Its sender then stops waiting for the members that it had proposed. *)
RefuseIsr(v) ==
    /\ Requested(v) # {}
    /\ requests' = requests \ ({v} \X Replicas)
    /\ proposed' = [r \in Replicas |-> IF seenVersion[r] = v THEN {} ELSE proposed[r]]
    /\ stale' = stale \ {v}
    /\ UNCHANGED <<controller, reported, outdated, stopped, view, belowHw, storage, committed>>

-----------------------------------------------------------------------------
(* Changes of role. *)

LeadsCurrentEpoch(l) == l \in leading /\ seenEpoch[l] = epoch

(* The leader l reads the controller's state.  There are eligible replicas only while the ISR is too small. *)
ReadsIsr(l) ==
    /\ seenVersion' = [seenVersion EXCEPT ![l] = version]
    /\ seenIsr' = [seenIsr EXCEPT ![l] = isr]
    /\ proposed' = [proposed EXCEPT ![l] = {}]
    /\ underMinIsr' = underMinIsr \union {l} \/ (elr = {} /\ underMinIsr' = underMinIsr \ {l})

(* l begins to lead, with the records S below its high watermark. *)
BecomeLeader(l, S) ==
    /\ l \in elected \ restarted
    /\ ~LeadsCurrentEpoch(l)
    /\ InheritsOnlyCommitted(S)
    /\ leading' = leading \union {l}
    /\ seenEpoch' = [seenEpoch EXCEPT ![l] = epoch]
    /\ inherited' = [inherited EXCEPT ![l] = log[l]]
    /\ belowHw' = [belowHw EXCEPT ![l] = S]
    /\ ReadsIsr(l)
    /\ UNCHANGED <<controller, messages, stopped, storage, committed>>

LearnIsr(l) ==
    /\ LeadsCurrentEpoch(l)
    /\ seenVersion[l] < version
    /\ ReadsIsr(l)
    /\ UNCHANGED <<controller, messages, stopped, seenEpoch, leading, inherited, belowHw, storage, committed>>

(* r knows the epoch e, and has none of a leader's state. *)
StepsDown(r, e) ==
    /\ seenEpoch' = [seenEpoch EXCEPT ![r] = e]
    /\ leading' = leading \ {r}
    /\ underMinIsr' = underMinIsr \ {r}
    /\ seenVersion' = [seenVersion EXCEPT ![r] = 0]
    /\ seenIsr' = [seenIsr EXCEPT ![r] = {}]
    /\ proposed' = [proposed EXCEPT ![r] = {}]
    /\ inherited' = [inherited EXCEPT ![r] = {}]
    /\ belowHw' = [belowHw EXCEPT ![r] = {}]

BecomeFollower(r) ==
    /\ r \notin elected \union restarted
    /\ StepsDown(r, epoch)
    /\ UNCHANGED <<controller, messages, stopped, storage, committed>>

(* The process of r ends, and the records S are left. *)
Stops(r, S) ==
    /\ synced[r] \subseteq S
    /\ restarted' = restarted \union {r}
    /\ log' = [log EXCEPT ![r] = S]
    /\ StepsDown(r, 0)
    /\ UNCHANGED <<controller, messages, blank, synced, produced, committed>>

Crash(r, S) == Stops(r, S) /\ UNCHANGED failed

Damage(r) == Stops(r, log[r]) /\ failed' = failed \union {r}

(* The disk of r is replaced by an empty one.  Leaders do not notice that, and go on counting what r has reported. *)
Wipe(r) ==
    /\ restarted' = restarted \union {r}
    /\ blank' = blank \union {r}
    /\ failed' = failed \union {r}
    /\ log' = [log EXCEPT ![r] = {}]
    /\ synced' = [synced EXCEPT ![r] = {}]
    /\ reported' = {<<f, e, x>> \in reported : f # r}
    /\ outdated' = outdated \union {<<f, e, x>> \in reported : f = r}
    /\ StepsDown(r, 0)
    /\ UNCHANGED <<controller, requests, stale, produced, committed>>

(* r empties its damaged log, and goes on in the same broker epoch.  Deposed leaders go on counting what it has reported.
   Only CountsNoOlderFetch keeps the current leader from doing so. *)
Recopy(r) ==
    /\ r \in restarted \ blank
    /\ EmptiesNoCandidate(r)
    /\ IsNotRequested(r)
    /\ restarted' = restarted \ {r}
    /\ log' = [log EXCEPT ![r] = {}]
    /\ synced' = [synced EXCEPT ![r] = {}]
    /\ reported' = {<<f, e, x>> \in reported : f # r} \/ reported' = reported
    /\ CountsNoOlderFetch(r)
    /\ outdated' = outdated \union {<<f, e, x>> \in reported : f = r /\ e < epoch}
    /\ UNCHANGED <<controller, requests, stale, blank, failed, view, proposed, belowHw, produced, committed>>

-----------------------------------------------------------------------------
(* Leaders and followers. *)

Produce(l, x) ==
    /\ produced' = produced \union {x}
    /\ log' = [log EXCEPT ![l] = @ \union {x}]
    /\ UNCHANGED <<controller, messages, stopped, view, proposed, belowHw, synced, committed>>

Flush(r, S) ==
    /\ synced' = [synced EXCEPT ![r] = @ \union S]
    /\ UNCHANGED <<controller, messages, stopped, view, proposed, belowHw, log, produced, committed>>

Commit(l, S) ==
    /\ HasMinIsr(l)
    /\ \A r \in seenIsr[l] : S \subseteq Confirmed(l, r)
    /\ ProposedIsrHas(l, S)
    /\ belowHw' = [belowHw EXCEPT ![l] = @ \union S]
    /\ committed' = committed \union S
    /\ UNCHANGED <<controller, messages, stopped, view, proposed, storage>>

(* A request names each new member by the broker epoch of its last counted fetch.  So it is stale from the start if that
   fetch came from a lost disk, and the broker has registered since. *)
CountsLostDisk(l, members) ==
    \E <<f, e, x>> \in outdated : f \in (members \ seenIsr[l]) \ blank /\ e = seenEpoch[l] /\ e = epoch

(* Leader l requests the ISR members.  The parameter lost is a version whose request, if there is one, is dropped in the
   same step: PartitionReplication has one request in flight, which a new one replaces. *)
ProposeIsr(l, members, lost) ==
    /\ proposed[l] = {}
    /\ \A f \in members \ seenIsr[l] : belowHw[l] \subseteq Confirmed(l, f) /\ ReachedEpochStart(l, f)
    /\ proposed' = [proposed EXCEPT ![l] = members]
    /\ requests' = (requests \ ({lost} \X Replicas)) \union ({seenVersion[l]} \X members)
    /\ \/ stale' = (stale \ {lost}) \union {seenVersion[l]}
       \/ stale' = (stale \ {lost}) \ {seenVersion[l]} /\ ~CountsLostDisk(l, members)
    /\ UNCHANGED <<controller, reported, outdated, stopped, view, belowHw, storage, committed>>

(* A leader that has counted a fetch from the new disk of f counts none from the old one. *)
OutdatedAfterFetchOf(f) == outdated' = outdated \/ outdated' = {<<r, e, x>> \in outdated : r # f \/ e < epoch}

Fetch(f) ==
    /\ reported' = reported \union ({f} \X {seenEpoch[f]} \X synced[f])
    /\ OutdatedAfterFetchOf(f)
    /\ UNCHANGED <<controller, requests, stale, stopped, view, proposed, belowHw, storage, committed>>

(* A message of f arrives that reports no record: a late fetch, or a report of damage.  Its only effect is that outdated
   reports of f may no longer count. *)
Receive(f) ==
    /\ OutdatedAfterFetchOf(f)
    /\ UNCHANGED <<controller, requests, stale, reported, stopped, view, proposed, belowHw, storage, committed>>

(* The unsynced records of a follower become S: it appends fetched records, or a full disk undoes its appends. *)
Replicate(f, S) ==
    /\ log' = [log EXCEPT ![f] = synced[f] \union S]
    /\ UNCHANGED <<controller, messages, stopped, view, proposed, belowHw, synced, produced, committed>>

(* f removes the records S, which the leader of its epoch lacks. *)
Truncate(f, S) ==
    /\ \E l \in leading : seenEpoch[l] = seenEpoch[f] /\ S \intersect log[l] = {}
    /\ log' = [log EXCEPT ![f] = @ \ S]
    /\ synced' = [synced EXCEPT ![f] = @ \ S]
    /\ UNCHANGED <<controller, messages, stopped, view, proposed, belowHw, produced, committed>>

Next ==
    \/ ChangePartition
    \/ AcceptIsr
    \/ \E v \in 1 .. version : RefuseIsr(v)
    \/ \E r \in Replicas :
          \/ Register(r)
          \/ BecomeFollower(r)
          \/ Wipe(r) \/ Damage(r) \/ Recopy(r) \/ Receive(r)
          \/ \E S \in SUBSET log[r] : BecomeLeader(r, S) \/ Flush(r, S) \/ Crash(r, S)
    \/ \E l \in leading :
          \/ LearnIsr(l)
          \/ \E x \in Records \ produced : Produce(l, x)
          \/ \E S \in SUBSET log[l] : Commit(l, S)
          \/ \E lost \in 0 .. version : \E members \in SUBSET Replicas : ProposeIsr(l, members, lost)
    \/ \E f \in Replicas \ (leading \union restarted) :
          \/ Fetch(f)
          \/ \E S \in SUBSET produced : Replicate(f, S) \/ Truncate(f, S)

Spec == Init /\ [][Next]_vars

-----------------------------------------------------------------------------
(* The theorems.  The first also says that the ghost variable committed covers all that any leader may serve. *)

CandidateCompleteness ==
    \A r \in Candidates \ blank :
        /\ committed \subseteq synced[r]
        /\ \A l \in leading : belowHw[l] \subseteq synced[r]

IntactCopyRemains == (minIsr = 2 /\ ~HasTwo(failed)) => \E r \in Candidates \ failed : committed \subseteq synced[r]

-----------------------------------------------------------------------------
(* The inductive invariant. *)

(* The candidates, and the replicas that become candidates if the controller accepts the request in flight.  One with a
   new disk does not count, because its registration removes it. *)
Prospects == (Candidates \union {r \in Requested(version) : version \notin stale}) \ blank

(* The replicas for which l waits until it learns a new version.  The members of a request in flight are left out, because
   a refusal of that request would release l from them. *)
Awaited(l) == seenIsr[l] \union (proposed[l] \ Requested(seenVersion[l]))

(* r will never again follow a leader of an epoch before e. *)
HasReached(r, e) == seenEpoch[r] = 0 \/ seenEpoch[r] >= e

ControllerIsConsistent ==
    /\ epoch >= 1 /\ version >= 1
    /\ elected \subseteq isr
    /\ \A a, b \in elected : a = b

LogsAreProduced == \A r \in Replicas : synced[r] \subseteq log[r] /\ log[r] \subseteq produced

ViewsAreConsistent ==
    /\ \A r \in Replicas : seenEpoch[r] <= epoch /\ (r \in restarted => seenEpoch[r] = 0)
    /\ \A l \in leading :
          /\ seenEpoch[l] >= 1 /\ seenVersion[l] <= version
          /\ l \in seenIsr[l]
          /\ inherited[l] \union belowHw[l] \subseteq log[l]
          /\ seenEpoch[l] = epoch => l \in elected
          /\ seenVersion[l] = version => (seenEpoch[l] = epoch /\ seenIsr[l] = isr)

OneLeaderPerEpoch == \A a, b \in leading : (seenEpoch[a] = seenEpoch[b] \/ seenVersion[a] = seenVersion[b]) => a = b

(* A leader remembers its request for as long as the controller could accept it, unless it has crashed. *)
RequestsAreRemembered ==
    \A <<v, r>> \in requests :
        /\ v <= version
        /\ \A l \in leading : seenVersion[l] = v => proposed[l] = Requested(v)
        /\ v = version => \A l \in elected \ restarted : l \in leading /\ seenVersion[l] = v

(* A follower still has what it has reported in the current epoch, except for records that the leader lacks. *)
ReportsAreTrue ==
    \A <<f, e, x>> \in reported :
        /\ e <= epoch /\ HasReached(f, e) /\ x \in produced
        /\ (e = epoch /\ x \notin synced[f]) => \A l \in elected \ restarted : LeadsCurrentEpoch(l) /\ x \notin log[l]

(* While a leader may still count what a replica has reported from a log that it has lost, that replica is no candidate,
   and no request in flight can make it one. *)
LostLogsAreHarmless ==
    /\ blank \subseteq restarted
    /\ \A <<f, e, x>> \in outdated : e <= epoch /\ HasReached(f, e) /\ x \in produced /\ (e = epoch => f \notin Prospects)

LeaderAwaitsCandidates == \A l \in leading \ underMinIsr : seenEpoch[l] = epoch => Candidates \subseteq Awaited(l)

(* The deposed leader l may yet commit x: each awaited replica has confirmed x, or is still in the epoch of l. *)
MayStillCommit(l, x) ==
    /\ seenEpoch[l] < epoch
    /\ x \in log[l] \/ x \notin produced
    /\ \A r \in Awaited(l) : x \in Confirmed(l, r) \/ seenEpoch[r] = seenEpoch[l]

(* Every later leader has inherited such a record.  Every prospect has it, or must confirm it before it is committed. *)
LateCommitsAreSafe ==
    \A l \in leading \ underMinIsr, x \in Records : MayStillCommit(l, x) =>
        /\ \A later \in leading : seenEpoch[later] > seenEpoch[l] => x \in inherited[later]
        /\ \A r \in Prospects :
              \/ x \in synced[r] /\ HasReached(r, seenEpoch[l])
              \/ r \in Awaited(l) /\ x \notin Confirmed(l, r)

(* The current leader demands every committed record of a follower that joins the ISR. *)
LeaderDemandsCommitted == \A l \in leading : seenEpoch[l] = epoch => committed \subseteq inherited[l] \union belowHw[l]

(* A prospect has every committed record, and follows no leader that would make it truncate one. *)
ProspectsKeepCommitted ==
    \A r \in Prospects :
        /\ committed \subseteq synced[r]
        /\ \A l \in leading : seenEpoch[l] = seenEpoch[r] => committed \subseteq log[l]

HighWatermarksAreCommitted == \A l \in leading : belowHw[l] \subseteq committed

(* Only a failure takes the number of candidates below two. *)
TwoCandidatesOrFailures ==
    /\ blank \subseteq failed
    /\ minIsr \in 1 .. 2
    /\ minIsr = 2 => HasTwo(Candidates \union failed)

Inductive ==
    /\ ControllerIsConsistent
    /\ LogsAreProduced
    /\ ViewsAreConsistent
    /\ OneLeaderPerEpoch
    /\ RequestsAreRemembered
    /\ ReportsAreTrue
    /\ LostLogsAreHarmless
    /\ LeaderAwaitsCandidates
    /\ LateCommitsAreSafe
    /\ LeaderDemandsCommitted
    /\ ProspectsKeepCommitted
    /\ HighWatermarksAreCommitted
    /\ TwoCandidatesOrFailures

-----------------------------------------------------------------------------
(* The bounds of the model checker, which the proof does not read, and a witness. *)

Bounded ==
    /\ minIsr = 2 /\ version <= 2 /\ failed = {}
    /\ isr = Replicas /\ requests = {} /\ stale = {} /\ restarted = {} /\ \A r \in Replicas : seenEpoch[r] = 1

DeposedLeaderCommits == committed' # committed /\ \E l \in leading : seenEpoch[l] < epoch /\ belowHw'[l] # belowHw[l]
=============================================================================
