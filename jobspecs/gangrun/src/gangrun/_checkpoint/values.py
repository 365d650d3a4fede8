"""Converts a state to JSON and binary data, and back, without executing code from it.

Plain values appear in the JSON as they are. All others are objects with a "kind".
"""

from __future__ import annotations

import ctypes
import sys
from collections.abc import Callable
from typing import Any

ALIGN = 64  # each piece of data begins at a multiple of this many bytes


class Packer:
    """Converts values to JSON, and copies their data."""

    def __init__(self, with_strides: bool = True, after_copy: Callable[[], None] = lambda: None) -> None:
        self.with_strides, self.after_copy = with_strides, after_copy
        self.blobs: list[tuple[Any, Any]] = []  # the owner of some memory, and the memory
        self.size = 0

    def pack(self, value: Any) -> Any:
        if value is None or type(value) in (bool, int, float, str):
            return value
        if type(value) is list:
            return [self.pack(v) for v in value]
        if type(value) is tuple:
            return {"kind": "tuple", "items": [self.pack(v) for v in value]}
        if isinstance(value, dict):
            return {"kind": "dict", "items": [[self.pack(k), self.pack(v)] for k, v in value.items()]}
        if isinstance(value, (bytes, bytearray)):
            return {"kind": "bytes", **self._blob(None, bytes(value), len(value))}
        torch, numpy = sys.modules.get("torch"), sys.modules.get("numpy")
        if torch and isinstance(value, torch.Tensor) and value.layout is torch.strided:
            dense = value.detach().to("cpu", copy=True)  # keeps the order of the axes in memory
            copied = dense.contiguous()
            size = copied.numel() * copied.element_size()
            data = (ctypes.c_char * size).from_address(copied.data_ptr()) if size else b""
            layout = {"strides": list(dense.stride())} if self.with_strides else {}
            return {"kind": "tensor", "dtype": str(value.dtype).split(".")[1], "shape": list(value.shape),
                    "device": value.device.type, **layout, **self._blob(copied, data, size)}
        if torch and isinstance(value, tuple) and isinstance(value, torch.Size):
            return {"kind": "size", "items": list(value)}
        if torch and isinstance(value, torch.dtype):
            return {"kind": "dtype", "name": str(value).split(".")[1]}
        if torch and isinstance(value, torch.device):
            return {"kind": "device", "name": value.type}
        if numpy and isinstance(value, (numpy.ndarray, numpy.generic)) and value.dtype.kind in "biufcSU":
            data = value.tobytes()
            return {"kind": "array" if isinstance(value, numpy.ndarray) else "scalar", "dtype": value.dtype.str,
                    "shape": list(value.shape), **self._blob(None, data, len(data))}
        raise TypeError(f"a checkpoint cannot hold a {type(value).__module__}.{type(value).__qualname__}")

    def _blob(self, owner: Any, data: Any, size: int) -> dict[str, int]:
        self.after_copy()
        at = self.size
        self.blobs.append((owner, data))
        self.size += size + -size % ALIGN
        return {"at": at, "size": size}


def unpack(value: Any, data: memoryview) -> Any:
    if isinstance(value, list):
        return [unpack(v, data) for v in value]
    if not isinstance(value, dict):
        return value
    kind = value["kind"]
    if kind == "tuple":
        return tuple(unpack(v, data) for v in value["items"])
    if kind == "dict":
        return {unpack(k, data): unpack(v, data) for k, v in value["items"]}
    if kind == "size":
        return _library("torch").Size(value["items"])
    if kind == "dtype":
        return _torch_dtype(value["name"])
    if kind == "device":
        return _library("torch").device(value["name"])
    if kind not in ("bytes", "tensor", "array", "scalar"):
        raise ValueError(f"unknown kind {kind!r}")
    at, size = value["at"], value["size"]
    if at < 0 or size < 0 or at + size > len(data):
        raise ValueError(f"{size} bytes at {at} are outside the file")
    data = data[at:at + size]
    if kind == "bytes":
        return bytes(data)
    if kind == "tensor":
        torch, dtype = _library("torch"), _torch_dtype(value["dtype"])
        tensor = torch.frombuffer(data, dtype=dtype) if size else torch.empty(0, dtype=dtype)
        return _with_strides(tensor.reshape(value["shape"]), value.get("strides"), value["device"])
    array = _library("numpy").frombuffer(data, dtype=value["dtype"]).reshape(value["shape"]).copy()
    return array if kind == "array" else array[()]


def _with_strides(tensor: Any, strides: list[int] | None, device: str) -> Any:
    """Copies a tensor into its original memory layout, on which randn_like and the rounding of many kernels depend."""
    if strides is None or tensor.numel() == 0:  # releases 0.1 and 0.2 saved no strides
        return tensor.to(device, copy=True)
    if sum((size - 1) * stride for size, stride in zip(tensor.shape, strides)) + 1 != tensor.numel():
        raise ValueError(f"the strides {strides} do not fit the shape {list(tensor.shape)}")
    return tensor.new_empty_strided(tensor.shape, strides, device=device).copy_(tensor)


def _library(name: str) -> Any:
    if name not in sys.modules:
        raise ValueError(f"the shard contains {name} data: import {name} first")
    return sys.modules[name]


def _torch_dtype(name: str) -> Any:
    dtype = getattr(_library("torch"), name)
    if not isinstance(dtype, _library("torch").dtype):
        raise ValueError(f"unknown tensor dtype {name!r}")
    return dtype
