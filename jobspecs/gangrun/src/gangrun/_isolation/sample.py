"""A checksum of a few elements of a tensor, whose cost does not depend on the tensor's size."""

from __future__ import annotations

import ctypes
import math
import sys
import zlib
from collections.abc import Sequence
from typing import Any

SAMPLE_ELEMENTS = 256  # approximately
SMALL_ELEMENTS = 1024  # a tensor up to this size is read completely


def sampled_checksum(tensor: Any) -> int:
    """Reads a grid of elements, which shows a change to the whole tensor, such as a merged LoRA. The device does not matter.

    Nothing else shows that change: peft merges through Tensor.data, which has a version counter of its own, and
    unload_lora_weights then removes the layers that recorded the merge.
    """
    return grid_checksum(tensor, _sample_steps(tensor.shape))


def grid_checksum(tensor: Any, steps: Sequence[int]) -> int:
    """Returns the CRC of the elements whose indexes are multiples of the steps. It accepts any dtype and tensor subclass."""
    if tensor.is_meta or not tensor.numel():
        return 0
    storage = tensor.untyped_storage()
    if not storage.nbytes():  # freed, as FSDP does between forward passes
        return 0
    if not storage.data_ptr():
        raise TypeError(f"a {type(tensor).__name__} has no data of its own")
    width = tensor.element_size()
    shape = [math.ceil(size / step) for size, step in zip(tensor.shape, steps)]
    strides = [stride * step * width for stride, step in zip(tensor.stride(), steps)]
    torch = sys.modules["torch"]
    grid = torch.empty(0, dtype=torch.uint8, device=storage.device)
    grid.set_(storage, tensor.storage_offset() * width, [*shape, width], [*strides, 1])
    data = grid.contiguous().cpu()
    return zlib.crc32((ctypes.c_char * data.numel()).from_address(data.data_ptr()))


def _sample_steps(shape: Sequence[int]) -> list[int]:
    """Divides the sample among the dimensions. The steps are odd, so that they do not repeat a position within a head or word."""
    steps = [1] * len(shape)
    if math.prod(shape) <= SMALL_ELEMENTS:
        return steps
    remaining = float(SAMPLE_ELEMENTS)
    shortest_first = sorted(range(len(shape)), key=shape.__getitem__)
    for done, dimension in enumerate(shortest_first):
        share = remaining ** (1 / (len(shape) - done))
        count = max(1, min(shape[dimension], round(share)))
        steps[dimension] = (shape[dimension] // count) | 1
        remaining /= count
    return steps
