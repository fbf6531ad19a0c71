--------------------------- MODULE BucketInventory ---------------------------
(***************************************************************************)
(* One tiered partition whose metadata goes back in time, while its bucket *)
(* does not.  The leader's log may go back with it, as after a snapshot,   *)
(* or stay, as after a recovery of the quorum.  Nothing announces that.    *)
(*                                                                         *)
(* Rules                                                                   *)
(*  - After a commit, the leader stores a receipt for the new manifest.    *)
(*    The janitor deletes only under a tier that has its receipt.          *)
(*  - After each start, nothing is uploaded, receipted, deleted or         *)
(*    backed up before an inventory of the bucket.  The leader may append. *)
(*  - The inventory takes the manifest of the newest receipt, if that is   *)
(*    ahead of the metadata, under a number above all in the bucket.  It   *)
(*    may take a later manifest without a receipt, too.                    *)
(*  - It takes no manifest that has other records than the log.  If that   *)
(*    one has the newest receipt, the partition is held.                   *)
(*                                                                         *)
(* Not modelled: replicas and local retention (see Tiering), the log       *)
(* start, generations, copies, and the operator who ends a hold.  A        *)
(* manifest stands for all objects that it leads to.                       *)
(***************************************************************************)
EXTENDS Integers, Sequences

CONSTANTS MaxEnd, MaxNumber, MaxStarts, Bug

VARIABLES
    log,        \* the leader's records; each is the value that `starts` had at its append
    tier,       \* [number, manifest]; a manifest is [number, recs]
    saved,      \* [log, tier]: the state to which the disks may go back
    manifests, receipts, described,     \* the bucket; a receipt and the backup are tiers
    settled,    \* the inventory is done
    starts

vars == <<log, tier, saved, manifests, receipts, described, settled, starts>>

None == [number |-> 0, recs |-> <<>>]
First == [number |-> 0, manifest |-> None]
Agree(a, b) == \A i \in 1..Len(a) : i <= Len(b) => a[i] = b[i]
Covers(a, b) == Len(a) >= Len(b) /\ Agree(a, b)
Top(S) == CHOOSE x \in S : \A y \in S : y.number <= x.number
Newest == Top(receipts)
NextNumber == 1 + Top({[number |-> x.number] : x \in manifests} \cup {[number |-> x.number] : x \in receipts}).number
May(act) == settled \/ Bug = act

Init ==
    /\ log = <<>> /\ tier = First /\ saved = [log |-> <<>>, tier |-> First]
    /\ manifests = {None} /\ receipts = {First} /\ described = First
    /\ settled = TRUE /\ starts = 0

Produce ==
    /\ Len(log) < MaxEnd
    /\ log' = Append(log, starts)
    /\ UNCHANGED <<tier, saved, manifests, receipts, described, settled, starts>>

Upload == [number |-> tier.number + 1, recs |-> log]

Put ==
    /\ May("uploads") /\ tier.number < MaxNumber /\ Len(log) > Len(tier.manifest.recs)
    /\ manifests' = manifests \cup {Upload}
    /\ UNCHANGED <<log, tier, saved, receipts, described, settled, starts>>

Decide ==
    /\ May("uploads") /\ Upload \in manifests /\ Len(log) > Len(tier.manifest.recs)
    /\ tier' = [number |-> Upload.number, manifest |-> Upload]
    /\ UNCHANGED <<log, saved, manifests, receipts, described, settled, starts>>

Receipt ==
    /\ settled
    /\ receipts' = receipts \cup {tier}
    /\ UNCHANGED <<log, tier, saved, manifests, described, settled, starts>>

Describe ==
    /\ May("describes")
    /\ described' = tier
    /\ UNCHANGED <<log, tier, saved, manifests, receipts, settled, starts>>

Collect ==
    /\ settled /\ described = tier
    /\ tier \in receipts \/ Bug = "unreceipted"
    /\ manifests' = {m \in manifests : m.number > tier.number \/ m \in {None, tier.manifest}}
    /\ UNCHANGED <<log, tier, saved, receipts, described, settled, starts>>

Save ==
    /\ starts = 0
    /\ saved' = [log |-> log, tier |-> tier]
    /\ UNCHANGED <<log, tier, manifests, receipts, described, settled, starts>>

Start(l, t) ==
    /\ starts < MaxStarts
    /\ log' = l /\ tier' = t /\ settled' = FALSE /\ starts' = starts + 1
    /\ UNCHANGED <<saved, manifests, receipts, described>>

Committed == IF Newest.number >= tier.number THEN Newest ELSE tier
Fits(m) == Agree(log, m.recs) \/ Bug = "uncompared"

Reconcile(m) ==
    /\ ~settled
    /\ m = Committed.manifest \/ m.number > Committed.number
    /\ Fits(m)
    /\ tier' = IF m = tier.manifest THEN tier ELSE [number |-> NextNumber, manifest |-> m]
    /\ log' = IF Covers(log, m.recs) THEN log ELSE m.recs
    /\ settled' = TRUE
    /\ UNCHANGED <<saved, manifests, receipts, described, starts>>

Next ==
    \/ Produce \/ Put \/ Decide \/ Receipt \/ Describe \/ Collect \/ Save
    \/ Start(log, tier) \/ Start(log, saved.tier) \/ Start(saved.log, saved.tier)
    \/ \E m \in manifests \cup {Committed.manifest} : Reconcile(m)

Spec == Init /\ [][Next]_vars

-----------------------------------------------------------------------------
NamedIsStored == settled => tier.manifest \in manifests
DescriptionWhole == described.manifest \in manifests
ReceiptedSurvives == \A r \in receipts : \E m \in manifests : Covers(m.recs, r.manifest.recs)
ReceiptedIsServed == settled => \A r \in receipts : Covers(tier.manifest.recs, r.manifest.recs)

LogOnlyGrows == starts' = starts => Covers(log', log)
InventoryDropsNoRecord == [][LogOnlyGrows]_vars

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

Held             == ~settled /\ ~Fits(Committed.manifest)
ManifestReplaced == tier.manifest \notin manifests /\ settled'
LogCatchesUp     == ~settled /\ settled' /\ Len(log') > Len(log)
=============================================================================
