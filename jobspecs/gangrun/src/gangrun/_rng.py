"""The global random generators."""

from __future__ import annotations

import hashlib
import random
import sys
from typing import Any


def get_rng_state() -> dict[str, Any]:
    """Returns the states of the global random generators: Python's, and those of numpy and torch if they are imported.

    Add it to the state of a loop that draws from them.
    """
    state: dict[str, Any] = {"python": random.getstate()}
    numpy, torch = sys.modules.get("numpy"), sys.modules.get("torch")
    if numpy:
        state["numpy"] = numpy.random.get_state()
    if torch:
        state["torch"] = torch.get_rng_state()
        if torch.cuda.is_initialized():
            state["cuda"] = torch.cuda.get_rng_state()
    return state


def set_rng_state(state: dict[str, Any]) -> None:
    """Restores the states that `get_rng_state` returned."""
    random.setstate(state["python"])
    if "numpy" in state:
        sys.modules["numpy"].random.set_state(state["numpy"])
    if "torch" in state:
        sys.modules["torch"].set_rng_state(state["torch"])
    if "cuda" in state:
        sys.modules["torch"].cuda.set_rng_state(state["cuda"])


def seed_all(gang: str) -> None:
    """Seeds them from the gang's ID, so that they are equal on all ranks, in all attempts, and in warm and new processes."""
    seed = int.from_bytes(hashlib.sha256(gang.encode()).digest()[:4], "big")
    random.seed(seed)
    numpy, torch = sys.modules.get("numpy"), sys.modules.get("torch")
    if numpy:
        numpy.random.seed(seed)
    if torch:
        torch.manual_seed(seed)
