"""This package recounts the running totals of the core, such as the bytes of the requests in progress.

A total is changed wherever one of its things comes or goes, and a limit is compared with it. One path that forgets it
shows in no response, until the node refuses or delays work after weeks. `checker` says when totals are compared, and
`recount` how to add one. The other modules hold the recounts.
"""
