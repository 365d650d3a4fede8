"""Finds variables that share memory. Restored as separate copies, they would no longer see each other's writes."""

from __future__ import annotations

from typing import Any

from .._errors import Error
from .variables import FINGERPRINT_DEPTH

View = dict[str, Any]


def mutable_parts(value: Any, depth: int = FINGERPRINT_DEPTH) -> set[int]:
    """Returns the addresses of the containers, arrays and tensor storages in a value."""
    if _is_tensor(value):
        return {value.untyped_storage().data_ptr()}
    if type(value).__name__ == "ndarray":
        return {id(value if value.base is None else value.base)}
    parts = {id(value)} if isinstance(value, (list, dict, bytearray)) else set()
    members = value.values() if isinstance(value, dict) else value if isinstance(value, (list, tuple)) else ()
    return parts.union(*(mutable_parts(member, depth - 1) for member in members if depth))


def find_view(value: Any, variables: dict[str, Any]) -> View | None:
    """Describes a tensor as a part of one of the variables, which must be dense so that a copy has its layout."""
    for name, owner in variables.items() if _is_tensor(value) else ():
        if _is_tensor(owner) and owner.dtype == value.dtype and mutable_parts(owner) == mutable_parts(value):
            offset = value.storage_offset() - owner.storage_offset()
            if offset >= 0 and offset + _span(value) <= _span(owner) == owner.numel():
                return {"owner": name, "owner_layout": _layout(owner), "layout": _layout(value), "offset": offset}
    return None


def restore_view(view: View, variables: Any) -> Any:
    owner = variables.get(view["owner"])
    if not _is_tensor(owner) or _layout(owner) != view["owner_layout"]:
        raise Error("bad_checkpoint", f"the checkpoint is from a denoising loop with a different {view['owner']}")
    return owner.as_strided(*view["layout"], owner.storage_offset() + view["offset"])


def _is_tensor(value: Any) -> bool:
    return type(value).__name__ in ("Tensor", "Parameter") and str(getattr(value, "layout", "")) == "torch.strided"


def _layout(tensor: Any) -> tuple[tuple[int, ...], tuple[int, ...]]:
    return tuple(tensor.shape), tensor.stride()


def _span(tensor: Any) -> int:
    return 1 + sum((size - 1) * stride for size, stride in zip(*_layout(tensor)))
