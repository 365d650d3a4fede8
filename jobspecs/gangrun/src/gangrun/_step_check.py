"""Examines the value that all ranks must agree on after a step."""

from __future__ import annotations

import json
import math
import sys
import time
import zlib
from typing import Any

from ._attempt import Attempt
from ._checkpoint.values import Packer


def examine(value: Any, attempt: Attempt) -> tuple[bool, int]:
    """Returns whether value is finite, and its CRC. It polls the GPU, because a thread blocked in CUDA cannot be cancelled."""
    if value is None:
        return True, 0
    torch = sys.modules.get("torch")
    if torch and isinstance(value, torch.Tensor):
        if value.is_cuda:
            reached = torch.cuda.Event()
            reached.record(torch.cuda.current_stream(value.device))
            while not reached.query():
                attempt.check_cancelled()
                time.sleep(0.0005)
        finite = bool(torch.isfinite(value).all())
    else:
        finite = _is_finite(value)
    packer = Packer(with_strides=False)  # a peer may have another memory layout, and the CRC must be that of release 0.5
    tree = packer.pack(value)
    crc = zlib.crc32(json.dumps(tree).encode())
    for _, data in packer.blobs:
        crc = zlib.crc32(data, crc)
    return finite, crc


def _is_finite(value: Any) -> bool:
    numpy = sys.modules.get("numpy")
    if numpy and isinstance(value, (numpy.ndarray, numpy.generic)):
        return bool(numpy.isfinite(value).all())
    if isinstance(value, (list, tuple)):
        return all(_is_finite(v) for v in value)
    return not isinstance(value, float) or math.isfinite(value)
