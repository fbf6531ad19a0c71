"""The log of one partition: appends, reads, truncation and retention."""
