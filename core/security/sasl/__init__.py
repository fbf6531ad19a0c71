"""Both sides of each SASL mechanism, and the metadata records of users and delegation tokens."""
