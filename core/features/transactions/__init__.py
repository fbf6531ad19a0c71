"""The transaction coordinator, and the verifications and markers at the leaders of partitions."""
