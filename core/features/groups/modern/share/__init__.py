"""This package holds the rules of share groups (KIP-932): their members and their assignments."""
