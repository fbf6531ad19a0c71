"""The connections of clients: their limits, logins, pending requests, quotas and fetch sessions."""
