"""With `emulate.kafka`, this feature notices the consumer groups that skip the first records of a partition."""
