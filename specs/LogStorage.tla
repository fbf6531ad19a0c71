----------------------------- MODULE LogStorage -----------------------------
(* One partition's log in one data directory: what is in memory, what survives a kill, what survives a power cut, and how
   the next process recovers.

   A log is a sequence of batches.  A batch occupies the offsets base .. next - 1.  It has the leader epoch in which it
   was written, and a value v that identifies it (the code uses its CRC).  It lies in the segment file that begins at
   offset seg, and is intact (ok) or torn.  A batch becomes durable in three steps, each with its own variable:

       mem     the log as the process believes it to be                             lost by a kill
       cache   the batches that are written: a read would return them               lost by a power cut
       disk    the batches that were synced, in their file or in the commit journal survives

   cache and disk are sets, because each segment is a file.  Batches arrive in order within a file and in any order across
   files, so either set may have holes.  written and durable are the offsets below which there is no hole.  stale holds
   batches that were truncated from a file that has not been synced since: a power cut may bring them back.  So may a
   kill, because the process truncates its log in memory first, and the file some time later.

   Promises.  Clients may see only what is below the high watermark hw.  It never passes durable with Sync, and never
   passes written otherwise.  acked holds the batches that a producer got an acknowledgement for, or that a consumer read.
   It is set from what clients received, not from the broker's variables.

   Two facts outlive a process: diskStart, the log start offset in the journal, and proven, the offset below which
   SYNCED and RANGE entries prove that batches were durable.  Damage above proven is a torn tail and is truncated
   silently.  Damage below it is rot: the log is neither served nor truncated (phase "quarantined").  So a truncation
   below proven is journaled before the file changes; in the other order, a crash in between would look like rot.

   The clean-shutdown marker says that the last process left nothing unsynced, so the next one need not scan the log.  It
   is removed before anything is loaded.

   Sources.  Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018 (a torn tail versus
   rot).  Pillai et al., "All File Systems Are Not Created Equal", OSDI 2014 (what a power cut may leave).  Rebello et
   al., "Can Applications Recover from fsync Failures?", USENIX ATC 2020 (no second try).  KIP-101 and KIP-279 (the
   leader epoch cache), KIP-107 (DeleteRecords).  KAFKA-10471 (the marker is removed first), KAFKA-10432 (epoch 0
   counts), KAFKA-10706 (cut the epoch cache too), KAFKA-10778 (nothing is appended after an I/O error), KAFKA-5634
   (retention stays below the high watermark).

   Followers.  A follower appends the batches of its leader unchanged, and may cut off an epoch without records.  Its hw
   is the end that its next fetch promises to the leader.  NextAsReplica explores these actions.

   Not modelled.  The format of bytes; the number of syncs in a commit; indexes.  The high watermark is not stored: a
   single leader computes it again, and that of a follower belongs to PartitionReplication. *)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
    Values,     \* what batches may hold
    Sizes,      \* how many offsets a batch may take
    Epochs,     \* leader epochs, 0 among them
    Sync,       \* TRUE: only what survives a power cut is promised; FALSE: what survives a kill
    Powers,     \* TRUE: power may be cut
    Cuts,       \* TRUE: the log may be truncated
    Deletes,    \* TRUE: records may be deleted from the start
    Rots,       \* TRUE: a stored batch may rot while no process runs
    MaxEnd,     \* bound of the small model: offsets
    MaxSegments \* bound of the small model: segments

VARIABLES
    phase,      \* "down", "loading", "up", "closing", "quarantined"
    mem,        \* volatile: the log
    start,      \* volatile: log start offset
    written,    \* volatile: everything below it is in the page cache
    durable,    \* volatile: everything below it is on the disk
    hw,         \* volatile: high watermark
    active,     \* volatile: base of the segment that takes the next batch
    epochCache, \* volatile: sequence of [epoch, start]
    ioFailed,   \* volatile: a write or a sync failed in this process
    trusted,    \* volatile: this process found the clean-shutdown marker
    cutting,    \* volatile: where the log was cut while the journal does not say so yet, or -1
    cache,      \* survives a kill: set of batches
    stale,      \* survives a kill: batches cut off, which a power cut may bring back
    disk,       \* survives a power cut: set of batches
    diskStart,  \* survives a power cut: log start offset
    proven,     \* survives a power cut: everything below it is known to have been durable
    cleanMark,  \* survives a power cut
    leaderEpoch,\* kept elsewhere: the epoch in which this broker leads
    acked       \* ghost: batches that a client was told of, as long as they are not deleted

volatile == <<mem, start, written, durable, hw, active, epochCache, ioFailed, trusted, cutting>>
files    == <<cache, stale, disk>>
journal  == <<diskStart, proven>>
vars     == <<phase, volatile, files, journal, cleanMark, leaderEpoch, acked>>

-----------------------------------------------------------------------------
(* Sequences of batches. *)

Min2(a, b) == IF a < b THEN a ELSE b
Max2(a, b) == IF a > b THEN a ELSE b
MinOf(S)   == CHOOSE x \in S : \A y \in S : x <= y
MaxOf(S)   == CHOOSE x \in S : \A y \in S : y <= x
Range(q)   == {q[i] : i \in DOMAIN q}

EndOf(q, s) == IF q = <<>> THEN s ELSE q[Len(q)].next
End         == EndOf(mem, start)

(* Where the batches of q that are in S end, counted from the first and up to the first hole. *)
PrefixEnd(q, S, s) ==
    LET missing == Range(q) \ S
    IN  IF missing = {} THEN EndOf(q, s) ELSE MinOf({b.base : b \in missing})

Torn(b) == [b EXCEPT !.ok = FALSE]

(* What a power cut may bring back of the batches S that are cut off now. *)
Back(S) == IF Powers THEN {b \in S : b.ok} ELSE {}

(* Reading files.  In the files F, batch b follows a.  A reader that checks rejects a torn batch, and one with an older
   epoch than its predecessor: that one was truncated, and a power cut brought it back.  If a segment has unreadable bytes
   left, later segments are ignored. *)
Good(b, e, checks) == checks => (b.ok /\ b.epoch >= e)
ReadUp(F, s, o)    == \A x \in F : x.seg = s => x.base < o

Follows(F, a, b, checks) ==
    /\ b.base = a.next
    /\ Good(b, a.epoch, checks)
    /\ b.seg = a.seg \/ (b.seg = b.base /\ ReadUp(F, a.seg, a.next))

Begins(b, o, checks) == b.base = o /\ b.seg = o /\ Good(b, -1, checks)

(* The sequence q is all that can be read of F from offset o on. *)
IsReading(q, F, o, checks) ==
    /\ \A i \in DOMAIN q : q[i] \in F
    /\ IF q = <<>> THEN \A b \in F : ~Begins(b, o, checks)
       ELSE /\ Begins(q[1], o, checks)
            /\ \A i \in 1 .. Len(q) - 1 : Follows(F, q[i], q[i + 1], checks)
            /\ \A b \in F : ~Follows(F, q[Len(q)], b, checks)

RECURSIVE ReadOn(_, _, _)
ReadOn(F, a, checks) ==
    LET here == {b \in F : Follows(F, a, b, checks)}
    IN  IF here = {} THEN <<a>> ELSE <<a>> \o ReadOn(F, CHOOSE b \in here : TRUE, checks)

Reading(F, o, checks) ==
    LET here == {b \in F : Begins(b, o, checks)}
    IN  IF here = {} THEN <<>> ELSE ReadOn(F, CHOOSE b \in here : TRUE, checks)

LastSegment(q, o) == IF q = <<>> THEN o ELSE q[Len(q)].seg

(* The epoch cache: which epoch begins where. *)
Latest(c) == IF c = <<>> THEN -1 ELSE c[Len(c)].epoch

Assign(c, e, o) ==
    IF e <= Latest(c) THEN c
    ELSE Append(SelectSeq(c, LAMBDA x : x.start < o), [epoch |-> e, start |-> o])

CutEnd(c, o) == SelectSeq(c, LAMBDA x : x.start < o)

CutStart(c, o) ==
    LET before == {i \in DOMAIN c : c[i].start <= o}
    IN  IF before = {} THEN c
        ELSE [SubSeq(c, MaxOf(before), Len(c)) EXCEPT ![1].start = o]

RECURSIVE EpochsOf(_)
EpochsOf(q) ==
    IF q = <<>> THEN <<>>
    ELSE LET b == q[Len(q)] IN Assign(EpochsOf(SubSeq(q, 1, Len(q) - 1)), b.epoch, b.base)

-----------------------------------------------------------------------------
Init ==
    /\ phase = "up"
    /\ mem = <<>> /\ start = 0 /\ written = 0 /\ durable = 0 /\ hw = 0 /\ active = 0
    /\ epochCache = <<>> /\ ioFailed = FALSE /\ trusted = FALSE /\ cutting = -1
    /\ cache = {} /\ stale = {} /\ disk = {}
    /\ diskStart = 0 /\ proven = 0
    /\ cleanMark = FALSE
    /\ leaderEpoch = -1
    /\ acked = {}

-----------------------------------------------------------------------------
(* Appending. *)

(* Rot that looks like a torn tail may have taken acknowledged batches, which FlushedPrefixSurvives has judged by now.
   They are forgotten when their offsets are used again. *)
NotRotted == IF Rots THEN {a \in acked : a.next <= End} ELSE acked

LeaderAppend(b) ==
    /\ phase = "up"
    /\ ~ioFailed
    /\ cutting = -1
    /\ b.base = End
    /\ b.next > b.base
    /\ b.seg = active
    /\ b.ok
    /\ b.epoch = leaderEpoch
    /\ leaderEpoch >= Latest(epochCache)     \* defensive: only a replica that has also followed can have a later epoch
    /\ mem' = Append(mem, b)
    /\ epochCache' = Assign(epochCache, b.epoch, b.base)
    /\ acked' = NotRotted
    /\ UNCHANGED <<phase, start, written, durable, hw, active, ioFailed, trusted, cutting, files, journal, cleanMark, leaderEpoch>>

(* A follower appends a batch of its leader.  The epoch of the batch replaces one that began here without a record. *)
FollowerAppend(b) ==
    /\ phase = "up"
    /\ ~ioFailed
    /\ cutting = -1
    /\ b.base = End
    /\ b.next > b.base
    /\ b.seg = active
    /\ b.ok
    /\ b.epoch >= Latest(CutEnd(epochCache, End))
    /\ mem # <<>> => b.epoch >= mem[Len(mem)].epoch     \* the epoch cache has forgotten deleted batches
    /\ \A x \in stale : x.seg # active
    /\ mem' = Append(mem, b)
    /\ epochCache' = Assign(CutEnd(epochCache, End), b.epoch, b.base)
    /\ acked' = NotRotted
    /\ UNCHANGED <<phase, start, written, durable, hw, active, ioFailed, trusted, cutting, files, journal, cleanMark, leaderEpoch>>

(* A follower forgets an epoch without records, which its leader does not have. *)
DropEpoch ==
    /\ phase = "up"
    /\ epochCache' = CutEnd(epochCache, End)
    /\ UNCHANGED <<phase, mem, start, written, durable, hw, active, ioFailed, trusted, cutting, files, journal, cleanMark, leaderEpoch, acked>>

(* A leader epoch begins at the log's end.  It is a new epoch, or the current one if none of its records is left: after a
   restart, or because the disk refused its first records.  The latter can also happen while the log is closing. *)
BeginEpoch(e) ==
    /\ phase = "up" \/ (phase = "closing" /\ e = leaderEpoch)
    /\ e >= leaderEpoch     \* defensive: LeaderAppend refuses an earlier epoch too
    /\ leaderEpoch' = e
    /\ epochCache' = Assign(epochCache, e, End)
    /\ UNCHANGED <<phase, mem, start, written, durable, hw, active, ioFailed, trusted, cutting, files, journal, cleanMark, acked>>

(* The active segment is closed; the next batch begins a new file.  Batches truncated from the old file must not come
   back: recovery would treat them as damage in the middle of the log. *)
Roll ==
    /\ phase = "up"
    /\ active # End     \* defensive: else nothing changes
    /\ cutting = -1
    /\ \A b \in stale : b.seg # active
    /\ active' = End
    /\ UNCHANGED <<phase, mem, start, written, durable, hw, epochCache, ioFailed, trusted, cutting, files, journal, cleanMark, leaderEpoch, acked>>

(* The page cache took a batch.  Inside one file in order; across files in any order. *)
Write(b) ==
    /\ phase \in {"up", "closing"}     \* defensive: without a process there is no log in memory
    /\ ~ioFailed
    /\ b \in Range(mem)
    /\ b \notin cache     \* defensive: else nothing changes
    /\ \A a \in Range(mem) \ cache : a.seg = b.seg => a.base >= b.base     \* defensive: recovery copes with files that are written in any order
    /\ cache' = cache \union {b}
    /\ written' = PrefixEnd(mem, cache', start)
    /\ UNCHANGED <<phase, mem, start, durable, hw, active, epochCache, ioFailed, trusted, cutting, stale, disk, journal, cleanMark, leaderEpoch, acked>>

(* The batch lies before all that was truncated from its file, so its sync may be older than the truncation. *)
BeforeCut(a) == \A b \in stale : b.seg = a.seg => a.next <= b.base

(* A round of syncs is done: the batches of U are on the disk, and everything below d is promised to be. *)
Flush(U, d) ==
    /\ phase \in {"up", "closing"}     \* defensive: without a process there is no log in memory
    /\ ~ioFailed
    /\ U \subseteq cache
    /\ disk' = disk \union U
    /\ d >= durable     \* defensive: less may be promised than is durable
    /\ d <= Max2(durable, PrefixEnd(mem, disk', start))
    /\ durable' = d
    /\ stale' = {b \in stale : \A u \in U : u.seg = b.seg => BeforeCut(u)}
    /\ UNCHANGED <<phase, mem, start, written, hw, active, epochCache, ioFailed, trusted, cutting, cache, journal, cleanMark, leaderEpoch, acked>>

(* The high watermark advances. *)
Promised == IF Sync THEN durable ELSE written

AdvanceHw(h) ==
    /\ phase \in {"up", "closing"}     \* defensive: without a process there is no log in memory
    /\ h > hw
    /\ h <= Promised
    /\ hw' = h
    /\ UNCHANGED <<phase, mem, start, written, durable, active, epochCache, ioFailed, trusted, cutting, files, journal, cleanMark, leaderEpoch, acked>>

(* Clients learned of batches: they were acknowledged, or read. *)
Ack(B) ==
    /\ phase \in {"up", "closing"}     \* defensive: without a process there is no log in memory
    /\ \A b \in B : b \in Range(mem) /\ b.next <= hw
    /\ acked' = acked \union B
    /\ UNCHANGED <<phase, volatile, files, journal, cleanMark, leaderEpoch>>

-----------------------------------------------------------------------------
(* Cutting the end. *)

(* Everything from offset o on is dropped: appends that a full disk refused, or a tail that the leader does not have.  If
   some of it was durable, the files change only after the journal has the truncation.  A closing log loses only refused
   appends, because the clean-shutdown marker records its end. *)
TruncateTo(o) ==
    LET gone == {b \in Range(mem) : b.next > o}
        left == SelectSeq(mem, LAMBDA b : b.next <= o)
    IN  /\ phase \in {"up", "closing"}     \* defensive: without a process there is no log in memory
        /\ phase = "up" \/ o >= written
        /\ ~ioFailed
        /\ cutting = -1
        /\ gone # {}     \* defensive: else only caches are cut
        /\ \A b \in gone : b.base >= o
        /\ o >= hw
        /\ mem' = left
        /\ written' = Min2(written, o)
        /\ durable' = Min2(durable, o)
        /\ active' = LastSegment(left, o)
        /\ epochCache' = CutEnd(epochCache, o)
        /\ IF gone \intersect disk = {}
           THEN /\ cutting' = -1
                /\ cache' = cache \ gone
                /\ stale' = stale \union Back(gone)     \* a write may have happened although the process has not seen its completion
           ELSE /\ cutting' = o
                /\ UNCHANGED <<cache, stale>>
        /\ UNCHANGED <<phase, start, hw, ioFailed, trusted, disk, journal, cleanMark, leaderEpoch, acked>>

(* The journal says where the log was cut. *)
RecordCut ==
    /\ cutting # -1
    /\ proven > cutting
    /\ ~ioFailed
    /\ proven' = cutting
    /\ UNCHANGED <<phase, volatile, files, diskStart, cleanMark, leaderEpoch, acked>>

(* Then the files are cut. *)
CutFiles ==
    LET gone == {b \in cache : b.next > cutting}
    IN  /\ cutting # -1     \* defensive: else nothing changes
        /\ ~ioFailed
        /\ proven <= cutting
        /\ cache' = cache \ gone
        /\ disk' = disk \ gone
        /\ stale' = stale \union Back(gone)
        /\ cutting' = -1
        /\ UNCHANGED <<phase, mem, start, written, durable, hw, active, epochCache, ioFailed, trusted, journal, cleanMark, leaderEpoch, acked>>

(* The truncation or the removal of the segment file s is durable. *)
SyncCut(s) ==
    /\ phase \in {"up", "closing"}
    /\ stale' = {b \in stale : b.seg # s}
    /\ UNCHANGED <<phase, volatile, cache, disk, journal, cleanMark, leaderEpoch, acked>>

-----------------------------------------------------------------------------
(* Cutting the start. *)

Reaches(s, o) == \E b \in Range(mem) : b.seg = s /\ b.next > o

(* With o = start, this only drops a segment that was still the active one when its last record was deleted. *)
AdvanceStart(o) ==
    /\ phase \in {"up", "closing"}     \* defensive: without a process there is no log in memory
    /\ o >= start
    /\ o <= hw
    /\ start' = o
    /\ mem' = SelectSeq(mem, LAMBDA b : b.seg = active \/ Reaches(b.seg, o))
    /\ epochCache' = CutStart(epochCache, o)
    /\ acked' = {b \in acked : b.next > o}
    /\ UNCHANGED <<phase, written, durable, hw, active, ioFailed, trusted, cutting, files, journal, cleanMark, leaderEpoch>>

(* A client deletes records, up to any offset. *)
DeleteRecords(o) == AdvanceStart(o)

(* Retention by age or size deletes whole segments. *)
Retention(o) ==
    /\ \E b \in Range(mem) : b.seg # active /\ b.next = o /\ ~Reaches(b.seg, o)     \* defensive: DeleteRecords may take more
    /\ AdvanceStart(o)

(* The journal holds the log start offset. *)
RecordStart(s) ==
    /\ phase \in {"up", "closing"}     \* defensive: without a process there is no log in memory
    /\ s > diskStart     \* defensive: the journal only records the true start
    /\ s <= start
    /\ diskStart' = s
    /\ UNCHANGED <<phase, volatile, files, proven, cleanMark, leaderEpoch, acked>>

(* The files of dropped segments are removed, once the journal has the new start. *)
RemoveFiles(s) ==
    LET gone == {b \in cache : b.seg = s}
    IN  /\ phase \in {"up", "closing"}
        /\ ~ioFailed
        /\ gone # {}     \* defensive: else nothing changes
        /\ gone \intersect Range(mem) = {}
        /\ \A b \in gone : b.next <= diskStart
        /\ cache' = cache \ gone
        /\ disk' = disk \ gone
        /\ UNCHANGED <<phase, volatile, stale, journal, cleanMark, leaderEpoch, acked>>

(* A SYNCED entry of the journal, or a journaled range, is durable. *)
Certify(o) ==
    /\ phase \in {"up", "closing"}     \* defensive: without a process there is no log in memory
    /\ ~ioFailed
    /\ cutting = -1     \* defensive: what is left was durable
    /\ o > proven     \* defensive: else nothing changes
    /\ o <= PrefixEnd(mem, disk, start)
    /\ proven' = o
    /\ UNCHANGED <<phase, volatile, files, diskStart, cleanMark, leaderEpoch, acked>>

-----------------------------------------------------------------------------
(* How a process ends. *)

DiskError ==
    /\ phase \in {"up", "closing"}
    /\ ioFailed' = TRUE
    /\ UNCHANGED <<phase, mem, start, written, durable, hw, active, epochCache, trusted, cutting, files, journal, cleanMark, leaderEpoch, acked>>

Stop ==
    /\ phase = "up"
    /\ phase' = "closing"
    /\ UNCHANGED <<volatile, files, journal, cleanMark, leaderEpoch, acked>>

Forget ==
    /\ mem' = <<>> /\ start' = 0 /\ written' = 0 /\ durable' = 0 /\ hw' = 0 /\ active' = 0
    /\ epochCache' = <<>> /\ ioFailed' = FALSE /\ trusted' = FALSE /\ cutting' = -1

(* A deleted segment is not synced, and the next process would trust its file.  So that file is removed first. *)
CleanShutdown ==
    /\ phase = "closing"
    /\ ~ioFailed     \* defensive: all of the log is on the disk
    /\ cutting = -1
    /\ Range(mem) \subseteq disk
    /\ {b \in cache : b.next <= start} \subseteq disk
    /\ phase' = "down"
    /\ cleanMark' = TRUE
    /\ Forget
    /\ stale' = {}
    /\ UNCHANGED <<cache, disk, journal, leaderEpoch, acked>>

Places(S) == {<<b.seg, b.base>> : b \in S}

(* A position in a file holds one batch. *)
OneEach(S) == Cardinality(Places(S)) = Cardinality(S)

(* The truncated batches that may still be in their file, because no later write to it has completed. *)
Uncut == {b \in stale : \A a \in cache : a.seg = b.seg => BeforeCut(a)}

(* The process is killed.  S is what its files hold then: all completed writes, any part of the pending ones, and what a
   pending truncation has not removed yet. *)
Kill(S) ==
    /\ phase # "down"     \* defensive: a second crash changes nothing
    /\ cache \subseteq S
    /\ \A b \in S : b \in cache \/ \E a \in Range(mem) \union Uncut : b = a \/ b = Torn(a)     \* defensive: files hold what was written to them
    /\ OneEach(S \ cache)     \* defensive: a position in a file holds one batch
    /\ phase' = "down"
    /\ cache' = S
    /\ Forget
    /\ UNCHANGED <<stale, disk, journal, cleanMark, leaderEpoch, acked>>

(* The machine dies.  S is what the disk holds: everything synced, and any part of the rest, torn or whole. *)
PowerCut(S) ==
    /\ phase # "down"
    /\ disk \subseteq S
    /\ \A b \in S : b \in disk \/ \E a \in Range(mem) \union cache \union stale : b = a \/ b = Torn(a)     \* defensive: files hold what was written to them
    /\ OneEach(S)     \* defensive: a position in a file holds one batch
    /\ phase' = "down"
    /\ cache' = S
    /\ disk' = S
    /\ stale' = {}
    /\ Forget
    /\ UNCHANGED <<journal, cleanMark, leaderEpoch, acked>>

(* Bits flip at rest.  A log that was stopped cleanly is not scanned at the next start: what has rotted there is found
   when it is read. *)
Rot(b) ==
    /\ Rots
    /\ phase = "down"
    /\ ~cleanMark
    /\ b \in cache     \* defensive: only a stored batch can rot
    /\ b.ok     \* defensive: else nothing changes
    /\ cache' = (cache \ {b}) \union {Torn(b)}
    /\ disk' = IF b \in disk THEN (disk \ {b}) \union {Torn(b)} ELSE disk
    /\ UNCHANGED <<phase, volatile, stale, journal, cleanMark, leaderEpoch, acked>>

-----------------------------------------------------------------------------
(* How the next process starts. *)

Boot ==
    /\ phase = "down"
    /\ phase' = "loading"
    /\ trusted' = cleanMark
    /\ UNCHANGED <<mem, start, written, durable, hw, active, epochCache, ioFailed, cutting, files, journal, cleanMark, leaderEpoch, acked>>

TakeMarkDown ==
    /\ phase = "loading"
    /\ cleanMark     \* defensive: else nothing changes
    /\ cleanMark' = FALSE
    /\ UNCHANGED <<phase, volatile, files, journal, leaderEpoch, acked>>

(* Where the segments begin that hold the log from its start on. *)
FirstBase ==
    LET reaching == {b.seg : b \in {x \in cache : x.seg <= diskStart /\ EndOf(Reading(cache, x.seg, TRUE), 0) >= diskStart}}
    IN  IF reaching = {} THEN diskStart ELSE MaxOf(reaching)

(* The log is q: what its files hold, up to the first batch that is torn or missing.  K of it is known to be on the
   disk.  E is the epoch cache.  The rest is cut off, and the cut is synced. *)
Recover(q, K, E) ==
    LET o    == IF q = <<>> THEN diskStart ELSE q[1].base
        kept == {b \in Range(q) : b.next <= proven}
    IN  /\ phase = "loading"
        /\ ~cleanMark
        /\ IsReading(q, cache, o, ~trusted)     \* defensive: small models try what can be read and nothing else
        /\ o <= diskStart
        /\ EndOf(q, o) >= proven
        /\ EndOf(q, o) >= diskStart     \* defensive: records are deleted only up to what is durable
        /\ \A b \in cache : (b.ok /\ b.base <= diskStart /\ b.next > diskStart) => b \in Range(q)
        /\ kept \subseteq K
        /\ K \subseteq disk \intersect Range(q)     \* defensive: small models try no more
        /\ phase' = "up"
        /\ mem' = q
        /\ start' = diskStart
        /\ written' = EndOf(q, diskStart)
        /\ durable' = PrefixEnd(q, K, diskStart)
        /\ hw' = IF Sync THEN Max2(diskStart, durable') ELSE written'
        /\ active' = LastSegment(q, diskStart)
        /\ epochCache' = E
        /\ cache' = Range(q) \union {b \in cache : b.next <= o}
        /\ disk' = K \union {b \in disk : b.next <= o}
        /\ stale' = {}
        /\ UNCHANGED <<ioFailed, trusted, cutting, journal, cleanMark, leaderEpoch, acked>>

(* Something is missing below what is proven: the log is left as it is. *)
Quarantine ==
    /\ phase = "loading"
    /\ ~cleanMark     \* defensive: a log that was closed cleanly lacks nothing
    /\ EndOf(Reading(cache, FirstBase, ~trusted), FirstBase) < Max2(proven, diskStart)
    /\ phase' = "quarantined"
    /\ UNCHANGED <<volatile, files, journal, cleanMark, leaderEpoch, acked>>

(* A read of the log fails or returns damaged bytes, or the journal that describes the log is damaged.  The code finishes
   a truncation that it has begun, because the journal may have it already.  So this step comes after that one. *)
FindDamage ==
    /\ cutting = -1
    /\ Rots     \* defensive: NoFalseRot says the same
    /\ phase \in {"up", "closing"}     \* defensive: Quarantine describes the start of a process
    /\ phase' = "quarantined"
    /\ UNCHANGED <<volatile, files, journal, cleanMark, leaderEpoch, acked>>

-----------------------------------------------------------------------------
(* Each action with the witnesses that small models try, including those that it must refuse. *)

Offsets == 0 .. MaxEnd

Batches == {[base |-> o, next |-> o + n, epoch |-> e, v |-> v, seg |-> s, ok |-> k] :
                o \in Offsets, n \in Sizes \union {0}, e \in Epochs, v \in Values, s \in Offsets, k \in BOOLEAN}

Fates(L) == [L -> {"kept", "lost", "torn"}]
Outcome(L, f) == {b \in L : f[b] = "kept"} \union {Torn(b) : b \in {x \in L : f[x] = "torn"}}

NextAppend   == \E b \in Batches : LeaderAppend(b)
NextEpoch    == \E e \in Epochs : BeginEpoch(e)
NextWrite    == \E b \in Range(mem) \union stale : Write(b)
NextFlush    == \E s \in {b.seg : b \in Range(mem)}, d \in Offsets :
                    Flush({b \in cache : b.seg = s}, d) \/ Flush({b \in Range(mem) : b.seg = s}, d)
NextHw       == \E h \in Offsets : AdvanceHw(h)
NextAck      == \E o \in Offsets : LET B == {b \in Range(mem) : b.next <= o} IN ~(B \subseteq acked) /\ Ack(B)     \* defensive: fewer states
NextTruncate == Cuts /\ \E o \in Offsets : TruncateTo(o)
NextSyncCut  == \E s \in {b.seg : b \in stale} : SyncCut(s)
NextDelete   == Deletes /\ \E o \in Offsets : DeleteRecords(o) \/ Retention(o)
NextStart    == \/ \E o \in Offsets : RecordStart(o)
                \/ \E s \in {b.seg : b \in cache} : RemoveFiles(s)
NextCertify  == \E o \in Offsets : Certify(o)
NextKill     == LET L == (Range(mem) \union Uncut) \ cache
                IN  Kill({}) \/ \E f \in Fates(L) : Kill(cache \union Outcome(L, f))
NextPowerCut == LET L == (Range(mem) \union cache \union stale) \ disk
                IN  Powers /\ (PowerCut({}) \/ \E f \in Fates(L) : PowerCut(disk \union Outcome(L, f)))
NextRot      == \E b \in cache : Rot(b)
NextRecover  == \E f \in {FirstBase} \union {b.seg : b \in cache} :
                    LET all == Reading(cache, f, ~trusted)
                    IN  \E n \in {0, Len(all)} :
                            LET q == SubSeq(all, 1, n)
                                D == disk \intersect Range(q)
                            IN  \E K \in {D, Range(q), {b \in D : b.next > proven}} : Recover(q, K, CutStart(EpochsOf(q), diskStart))

Next ==
    \/ NextAppend \/ NextEpoch \/ Roll \/ NextWrite \/ NextFlush \/ NextHw \/ NextAck
    \/ NextTruncate \/ RecordCut \/ CutFiles \/ NextSyncCut
    \/ NextDelete \/ NextStart \/ NextCertify
    \/ DiskError \/ Stop \/ CleanShutdown \/ NextKill \/ NextPowerCut \/ NextRot
    \/ Boot \/ TakeMarkDown \/ NextRecover \/ Quarantine \/ FindDamage

(* A replica that follows, and is elected without appending anything. *)
NextAsReplica ==
    \/ \E b \in Batches : FollowerAppend(b)
    \/ DropEpoch \/ NextEpoch \/ NextWrite \/ NextFlush \/ NextTruncate \/ CutFiles \/ NextSyncCut
    \/ NextKill \/ NextPowerCut \/ Boot \/ NextRecover

Spec == Init /\ [][Next]_vars

Segments == Cardinality({b.seg : b \in Range(mem) \union cache} \union {active})
Bounded  == End <= MaxEnd /\ Segments <= MaxSegments

-----------------------------------------------------------------------------
(* Invariants. *)

Serving == phase \in {"up", "closing"}

WatermarksOrdered ==
    Serving => /\ start <= hw
               /\ hw <= End
               /\ durable <= written
               /\ written <= End

OffsetsMonotone ==
    /\ \A b \in Range(mem) : b.base < b.next
    /\ \A i \in 1 .. Len(mem) - 1 : /\ mem[i].next = mem[i + 1].base
                                     /\ mem[i].epoch <= mem[i + 1].epoch
                                     /\ mem[i + 1].seg \in {mem[i].seg, mem[i + 1].base}

(* Nothing is missing at the start. *)
StartIsHeld == (Serving /\ mem # <<>>) => mem[1].base <= start

(* Only whole batches are in a log, whatever a crash has left in its files. *)
RecoveredIsPrefix == \A b \in Range(mem) : b.ok

(* What is promised as durable is on the disk; what is promised as written is in the page cache. *)
WrittenIsCached  == Serving => \A b \in Range(mem) \ cache : b.next > written
DurableIsOnDisk  == Serving => \A b \in Range(mem) \ disk : b.next > durable

(* Every batch that a client saw is still there, unless it was deleted or damage was detected.  Rot in the short time
   before a SYNCED entry covers a batch cannot be distinguished from a torn tail. *)
FlushedPrefixSurvives ==
    Serving => \A b \in acked \ Range(mem) : b.next <= start \/ (Rots /\ b.next > proven)

(* A log on a healthy disk is never quarantined. *)
NoFalseRot == ~Rots => phase # "quarantined"

(* The epoch cache matches the log, except for an epoch that begins at its end. *)
EpochCacheMatchesLog ==
    LET live   == SelectSeq(mem, LAMBDA b : b.next > start)
        begins == {<<b.epoch, Max2(b.base, start)>> : b \in Range(live)}
    IN  /\ \A i \in 1 .. Len(epochCache) - 1 : /\ epochCache[i].epoch < epochCache[i + 1].epoch
                                               /\ epochCache[i].start < epochCache[i + 1].start
        /\ Serving => /\ \A x \in Range(epochCache) : <<x.epoch, x.start>> \in begins \/ x.start = End
                      /\ \A b \in Range(live) : \E x \in Range(epochCache) : x.epoch = b.epoch /\ x.start <= Max2(b.base, start)

CleanMarkImpliesFlushed == cleanMark => phase \in {"down", "loading"} /\ cache \subseteq disk /\ stale = {}

(* What the journal says is true. *)
ProvenIsOnDisk  == (Serving /\ cutting = -1 /\ proven > start) => proven <= PrefixEnd(mem, disk, start)
StartIsRecorded == Serving => diskStart <= start

Inv ==
    /\ ProvenIsOnDisk /\ StartIsRecorded
    /\ WatermarksOrdered /\ OffsetsMonotone /\ StartIsHeld /\ RecoveredIsPrefix /\ WrittenIsCached /\ DurableIsOnDisk
    /\ FlushedPrefixSurvives /\ NoFalseRot /\ EpochCacheMatchesLog /\ CleanMarkImpliesFlushed

-----------------------------------------------------------------------------
(* Action properties: what holds of a state and the next one. *)

IoErrorStep ==
    ioFailed => /\ Range(mem') \subseteq Range(mem)
                /\ (Serving /\ phase' = phase) => <<cache', disk', proven', durable'>> = <<cache, disk, proven, durable>>

HwStep    == (Serving /\ phase' \in {"up", "closing"}) => hw' >= hw

StartStep == (Serving /\ phase' \in {"up", "closing"}) => start' >= start

QuarantineStep == phase = "quarantined" =>
    \/ phase' = "down" /\ acked' = acked
    \/ phase' = "quarantined" /\ UNCHANGED <<volatile, files, journal, cleanMark, leaderEpoch, acked>>

(* Only a running process acts.  Without one, only rot can happen.  A loading process changes nothing before it serves; a
   closing one accepts nothing new, and keeps what is written. *)
RunsStep ==
    /\ phase = "down" =>
           /\ phase' \in {"down", "loading"}
           /\ UNCHANGED <<mem, start, written, durable, hw, active, epochCache, ioFailed, cutting, stale, journal, cleanMark, leaderEpoch, acked>>
           /\ Places(cache') = Places(cache) /\ Places(disk') = Places(disk)
    /\ phase = "loading" =>
           /\ UNCHANGED <<proven, diskStart, leaderEpoch, acked>>
           /\ phase' = "loading" => UNCHANGED <<volatile, files>>
           /\ phase' = "up" => ~cleanMark
    /\ (phase = "closing" /\ phase' = "closing") =>
           /\ UNCHANGED leaderEpoch
           /\ active' <= active
           /\ Range(mem') \subseteq Range(mem)
           /\ EndOf(mem', start') >= written

NoAppendAfterIoError == [][IoErrorStep]_vars
HwMonotone           == [][HwStep]_vars
StartMonotone        == [][StartStep]_vars
QuarantineHolds      == [][QuarantineStep]_vars
OnlyWhoRunsActs      == [][RunsStep]_vars

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

DamageAfterCut    == phase = "quarantined" /\ stale # {} /\ mem = <<>>
AckedRecovered    == acked # {} /\ phase = "loading" /\ phase' = "up"
TornTailRecovered == AckedRecovered /\ \E b \in cache : ~b.ok
EpochCutOff       == phase' = "up" /\ Len(epochCache) = 2 /\ Len(mem') < Len(mem) /\ Len(epochCache') < 2
EmptyEpochReplaced == Len(mem') > Len(mem) /\ Latest(epochCache') < Latest(epochCache)
SegmentCutOff     == cutting' # -1 /\ active' < active
SegmentRemoved    == phase = "up" /\ phase' = "up" /\ \E b \in cache \ cache' : b.next <= diskStart
AckedQuarantined  == acked # {} /\ phase = "quarantined"
=============================================================================
