"""The checks that the bucket has the uploaded records, which precede the deletion of local copies."""
