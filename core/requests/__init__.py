"""The declarations of APIs, the rules for all requests, and the handlers that belong to no feature."""
