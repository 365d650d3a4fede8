"""Writes and reads the shards of checkpoints."""
