"""The scripted client, which the walkthroughs and the tests of the core share.

Unlike the other simulated clients, it acts only when a script calls it, and draws nothing. It builds requests, and
keeps the state that the protocols demand of a client. The script delivers the requests: a walkthrough over the
simulated network, and a test directly to a node.
"""
