"""The inputs that are no records: journeys of HTTP requests with their steps, cookies and logins, and rows."""
