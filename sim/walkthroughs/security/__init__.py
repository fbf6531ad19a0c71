"""This package has the walkthroughs about logins, rights, quotas and the audit log."""
