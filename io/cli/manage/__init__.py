"""The commands that manage topics and applications: their groups, transactions and schemas."""
