"""Converts the output of a pipeline to values that a checkpoint can hold, and back."""

from __future__ import annotations

import sys
from typing import Any

IMAGE_MODES = ("L", "RGB", "RGBA")  # their pixels are all of their data


class Encoder:
    """Encodes one output of at most max_bytes. It raises TypeError for an output that cannot be restored exactly."""

    def __init__(self, max_bytes: int) -> None:
        self.free_bytes = max_bytes

    def encode(self, value: Any) -> tuple[Any, ...]:
        if value is None or type(value) in (bool, int, float, str):
            return "value", value
        if type(value) in (list, tuple):
            return type(value).__name__, [self.encode(member) for member in value]
        if type(value) is _find("torch", "Tensor"):
            self.reserve(value.nbytes)
            return "value", value
        if type(value) is _find("numpy", "ndarray"):
            return self.encode_array(value)
        if type(value) is _find("PIL.Image", "Image") and value.mode in IMAGE_MODES:
            self.reserve(value.width * value.height * len(value.mode))
            return "image", value.mode, value.size, value.tobytes()
        if _is_output_class(type(value)):
            fields = {name: self.encode(member) for name, member in value.items()}
            return "output", type(value).__module__, type(value).__qualname__, fields
        raise TypeError(f"cannot save a {type(value).__qualname__}")

    def encode_array(self, value: Any) -> tuple[Any, ...]:
        """Keeps the order of the axes in memory, because the next stage's kernels, and so its rounding, depend on it."""
        self.reserve(value.nbytes)
        order = sorted(range(value.ndim), key=lambda axis: -value.strides[axis])
        return "array", value.transpose(order), [order.index(axis) for axis in range(len(order))]

    def reserve(self, size: int) -> None:
        self.free_bytes -= size
        if self.free_bytes < 0:
            raise TypeError("the output is too large")


def decode(encoded: tuple[Any, ...]) -> Any:
    """Reverses Encoder.encode. It imports nothing, and raises TypeError if a class of the output is not loaded."""
    kind, *parts = encoded
    if kind == "value":
        return parts[0]
    if kind in ("list", "tuple"):
        members = [decode(member) for member in parts[0]]
        return members if kind == "list" else tuple(members)
    if kind == "array":
        return parts[0].transpose(parts[1])
    if kind == "image" and (from_bytes := _find("PIL.Image", "frombytes")):
        return from_bytes(*parts)
    if kind == "output" and _is_output_class(output_class := _find(parts[0], parts[1])):
        return output_class(**{name: decode(member) for name, member in parts[2].items()})
    raise TypeError(f"cannot restore the {kind}")


def _find(module: str, name: str) -> Any:
    return vars(sys.modules[module]).get(name) if module in sys.modules else None


def _is_output_class(value: Any) -> bool:
    base = _find("diffusers.utils.outputs", "BaseOutput")
    return base is not None and isinstance(value, type) and issubclass(value, base)
