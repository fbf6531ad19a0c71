"""The state machine of the metadata quorum: Raft with followers that fetch from the leader, as in KRaft."""
