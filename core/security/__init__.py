"""Principals, their ACLs and their quotas."""
