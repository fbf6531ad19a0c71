"""The audit log: one line for each administrative change, failed login and denied request, and for uses of topics."""
