"""The account of every acknowledged record: at the end of a run it is read back, deleted by a rule, or explained."""
