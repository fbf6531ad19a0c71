"""A walkthrough does what one section of the manual describes, and checks that every result is the promised one.

The clients of a simulated run work under random faults, so they must accept many outcomes. A walkthrough has small
clusters of its own, in which only the faults happen that it causes itself. So it knows the one correct result of each
request.
"""
