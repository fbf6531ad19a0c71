"""This package delivers records to share groups (KIP-932), and stores the delivery state of each record."""
