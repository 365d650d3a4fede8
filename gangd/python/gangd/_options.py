"""Converts Python values to the text of the CLI's options."""

from __future__ import annotations

import math
import numbers
import os
from collections.abc import Iterable, Mapping
from datetime import timedelta
from typing import Union

from ._errors import UsageError

StrPath = Union[str, "os.PathLike[str]"]
Value = Union[StrPath, int, float]
Duration = Union[timedelta, float, str]

_MIB = 2**20


def text(value: object) -> str:
    """Return a string, a path or a number as text. Other values, such as None, are probably mistakes."""
    if isinstance(value, (str, os.PathLike)):
        return os.fsdecode(value)
    if isinstance(value, numbers.Number):
        return str(value)
    raise TypeError(f"expected a string, a path or a number, not {type(value).__name__}")


def each(values: object) -> list[object]:
    """Return the items of a collection. A single value is one item, and None is none."""
    if values is None:
        return []
    if isinstance(values, Iterable) and not isinstance(values, (str, bytes)):
        return list(values)
    return [values]


def flags(options: Mapping[str, object]) -> list[str]:
    """Return the options as arguments. An option is repeated for each item of a collection, and omitted for None."""
    return [f"-{name}={text(item)}" for name, values in options.items() for item in each(values)]


def joined(values: object) -> str | None:
    """Return the items of a collection with commas between them."""
    return None if values is None else ",".join(map(text, each(values)))


def pairs(values: object, separator: str = "=") -> list[object]:
    """Return the entries of a mapping as KEY=VALUE, or the items of another collection unchanged."""
    if isinstance(values, Mapping):
        return [text(key) + separator + text(value) for key, value in values.items()]
    return each(values)


def duration(value: Duration | None) -> str | None:
    """Return a duration in the CLI's syntax. A number counts seconds."""
    if value is None or isinstance(value, str):
        return value
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    return f"{seconds:f}s"


def size(name: str, value: str | float | None) -> str | None:
    """Return a size in the CLI's syntax. A number counts bytes."""
    if value is None or isinstance(value, str):
        return value
    if value < _MIB:
        raise UsageError(f'{name}={value} means {value} bytes; add a unit, as in "{value}GB"', "invalid_parameter")
    return f"{math.ceil(value / _MIB)}MiB"


def indexes(array: str | int | Iterable[int] | None) -> str | None:
    """Return an array's indexes in the CLI's syntax. A number N stands for range(N)."""
    if array is None or isinstance(array, str):
        return array
    ordered = sorted(array if isinstance(array, Iterable) else range(array))
    if not ordered:
        raise UsageError("array has no indexes", "invalid_parameter")
    # Evenly spaced indexes become one range, because the length of the text is limited.
    step = ordered[1] - ordered[0] if len(ordered) > 1 else 0
    if step > 0 and ordered == list(range(ordered[0], ordered[-1] + 1, step)):
        return f"{ordered[0]}-{ordered[-1]}:{step}"
    return joined(ordered)
