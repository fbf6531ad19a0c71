"""What commands and pages need to know about topics: what retention deletes, and which are internal."""
