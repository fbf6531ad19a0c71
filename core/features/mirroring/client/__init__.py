"""The mirror: a client of both clusters that copies, compares and promotes topics. No node imports it."""
