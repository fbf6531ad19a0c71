------------------------- MODULE TransactionLiveness -------------------------
(* A prepared transaction of TxnProtocol completes with the outcome that was decided, and is then open in no partition.

   The coordinator is assumed to send each marker until it is acknowledged, and then to write its last record.  It fails
   over at most once.  Nothing is assumed of producers: they may stop, be replaced, or send late requests. *)
EXTENDS TxnProtocol

WithoutRetries == Protocol /\ WF_all(Finish)
FairSpec       == WithoutRetries /\ \A q \in Parts : WF_all(q \in entry.parts \ marked /\ SendMarker(q))

PreparedCompletes ==
    /\ (entry.state = "PrepareCommit") ~> (entry.state = "CompleteCommit" /\ open = {})
    /\ (entry.state = "PrepareAbort") ~> (entry.state = "CompleteAbort" /\ open = {})

-----------------------------------------------------------------------------
(* Witnesses: the states and steps that the configurations must reach. *)

FailoverBetweenMarkers == marked # {} /\ open # {} /\ term' > term
=============================================================================
