"""Converts the saved state of a denoising loop, as any release wrote it, to the current format."""

from __future__ import annotations

from .._checkpoint.shard import State

# Up to release 0.5, a loop with step caches saved this variable, which no loop has.
CACHES_MARKER = "gangrun_caches"


def upgrade_loop_state(state: State) -> State:
    """Adds "latents_only", which is true for a state of release 0.1: it has none of the loop's other variables."""
    upgraded: State = {"locals": {}, "attributes": {}, "views": {}, **state}
    upgraded["latents_only"] = "locals" not in state
    upgraded["locals"].pop(CACHES_MARKER, None)
    return upgraded
