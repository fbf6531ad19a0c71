"""These are the labels with which Raft reports its actions to the simulator (see `Out.label`).

Most are named after an action of `specs/KRaft.tla`. A label is emitted before any message that shows its change. Its
witnesses stand in parentheses; positions are offsets. A label may report what changes nothing, such as a repeated vote.

| label | the replica |
|---|---|
| `Start` (whether the log is reset to the snapshot) | starts from its files |
| `Send` (body), `Receive` (body) | builds a message; begins to handle one |
| `SetVote` (number, state), `Persist` (number) | changes its election state; learns that such a change is durable |
| `Timeout` | becomes prospective |
| `ReceivePreVote` (voter), `ReceiveVote` (voter) | counts a granted pre-vote or vote |
| `Campaign` (granting voters, all voters) | becomes a candidate |
| `BecomeLeader` (granting voters, all voters) | has won its election |
| `Grant` | votes for the sender |
| `Learn`, `Attend` | learns of a higher epoch from the sender; learns of a leader |
| `GiveUp`, `Resign`, `Leave` | becomes unattached in its epoch; stops leading; leaves the epoch that it led |
| `HearLeader`, `Miss` | has a response of its leader; no longer counts on that leader |
| `Propose` (batch, end) | appends as the leader |
| `Add` (voter), `Remove` (voter), `Update` | has changed the voters with that batch |
| `Fetch` (replica) | counts the position of the sender |
| `FetchEmpty` (replica) | counts an empty disk, which first needs a snapshot, in place of the lost disk of its node |
| `AdvanceHw` (offset, all voters), `HearHw` (offset) | commits as the leader; as a follower |
| `Answer` (batches, end), `Diverge` (end) | appends what it has fetched; truncates its log |
| `Flush` (offset), `Undo` (end) | sees how far its log is durable; has lost appends to a full disk |
| `Confirm` | has caught up since its start (see `confirmation`) |
| `BeginDownload` (snapshot) | begins to fetch the snapshot that the sender has named |
| `Download` (snapshot), `Take` (snapshot) | has a fetched snapshot on its disk; has one of its own there |
| `Install` (snapshot), `Clean` | replaces its log by a snapshot; deletes the records that its snapshot covers |
"""

from typing import Final

QUORUM: Final = "quorum"
"""The subject of these labels."""
