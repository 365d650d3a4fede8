"""A checksum of all weights, which is too slow for a lane."""

from __future__ import annotations

import zlib
from typing import Any

from .._isolation.sample import grid_checksum
from .._isolation.search import Budget, find_models
from .._isolation.state import ModelState


def checksum(loaded: Any) -> int:
    """Returns a CRC of every element of the tensors in the torch modules and pipelines that `loaded` holds.

    A lane compares only samples. Use this to test that your code restores the weights exactly:

        before = checksum(pipe)
        with merged_adapter(pipe, "anime"):
            pipe("a boat", num_inference_steps=1)
        assert checksum(pipe) == before

    It resets diffusers' step caches, and does not read weights that are offloaded to a disk. It raises `ValueError` if it finds
    no tensor, or cannot read all of them.
    """
    search = Budget()
    contents = _Contents(find_models(loaded, None, search))
    problem = search.exceeded or contents.incomplete
    if problem:
        raise ValueError(f"cannot read all weights: {problem}")
    if not contents.checksums:
        raise ValueError(f"found no tensor in the {type(loaded).__name__}: pass a torch module or pipeline, or what holds one")
    return zlib.crc32(repr(sorted(contents.checksums)).encode())  # offloading changes the order of the visits


class _Contents(ModelState):
    def __init__(self, models: list[Any]) -> None:
        self.checksums: list[int] = []
        super().__init__(models)

    def checksum(self, tensor: Any) -> int:
        self.checksums.append(grid_checksum(tensor, [1] * tensor.dim()))
        return self.checksums[-1]
