"""This package holds the rules of classic groups, whose members use JoinGroup and SyncGroup."""
