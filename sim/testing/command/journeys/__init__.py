"""The HTTP requests that are a service's input: journeys, their steps, cookies and logins."""
