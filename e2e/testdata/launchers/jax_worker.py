"""Counts the processes that JAX has joined."""

import jax
import numpy
from jax.experimental import multihost_utils

jax.distributed.initialize()
count = multihost_utils.process_allgather(numpy.ones(1)).sum()
print(f"worker {jax.process_index()} of {int(count)} sees all\n", end="", flush=True)
