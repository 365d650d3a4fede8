"""The file format of a shard: MAGIC, the length of the header, the header in JSON, and the data."""

from __future__ import annotations

import hashlib
import json
import os
import struct
from collections.abc import Callable
from typing import Any

from .._errors import Error, describe
from .values import ALIGN, Packer, unpack

MAGIC = b"gangrun1"
PREFIX = struct.Struct("<8sQ")

State = dict[str, Any]
Parts = list[tuple[Any, Any]]  # the owner of some memory, and the memory


def pack_shard(header: dict[str, Any], state: State, after_copy: Callable[[], None] = lambda: None) -> tuple[Parts, int]:
    """Returns the shard's parts and its size. The state may change as soon as this returns."""
    if not isinstance(state, dict):
        raise TypeError(f"the state passed to step() must be a dict, not a {type(state).__name__}")
    packer = Packer(after_copy=after_copy)
    tree = {}
    for name, value in state.items():
        try:
            tree[name] = packer.pack(value)
        except TypeError as e:
            raise TypeError(f'state "{name}": {e}') from None
    text = json.dumps({**header, "state": tree}).encode()
    text += b" " * (-(PREFIX.size + len(text)) % ALIGN)
    parts: Parts = [(None, PREFIX.pack(MAGIC, len(text)) + text)]
    for owner, data in packer.blobs:
        parts.append((owner, data))
        parts.append((None, bytes(-len(data) % ALIGN)))
    return parts, PREFIX.size + len(text) + packer.size


def write_synced(path: str, parts: Parts) -> str:
    """Writes a file atomically, and returns its SHA-256. A crash leaves at most a .partial behind."""
    directory = os.path.dirname(path) or "."
    os.makedirs(directory, exist_ok=True)
    partial, digest = path + ".partial", hashlib.sha256()
    try:
        with open(partial, "wb") as file:
            for _, data in parts:
                file.write(data)
                digest.update(data)
            file.flush()
            os.fsync(file.fileno())
        os.rename(partial, path)
    except OSError:
        if os.path.exists(partial):
            os.unlink(partial)
        raise
    opened = os.open(directory, os.O_RDONLY)
    try:
        os.fsync(opened)
    finally:
        os.close(opened)
    return digest.hexdigest()


def read_shard(shard: dict[str, Any]) -> tuple[dict[str, Any], State]:
    """Returns the header and the state, after verifying the size and digest that the keeper has sent."""
    path = shard["path"]
    try:
        with open(path, "rb") as file:
            data = bytearray(os.fstat(file.fileno()).st_size)
            del data[file.readinto(data):]
    except OSError as e:
        raise bad_shard(path, f"cannot be read: {e}") from e
    if len(data) != shard.get("bytes", len(data)):
        raise bad_shard(path, f"has {len(data)} bytes, want {shard['bytes']}")
    if shard.get("sha256") and hashlib.sha256(data).hexdigest() != shard["sha256"]:
        raise bad_shard(path, f"is corrupt: its sha256 is not {shard['sha256']}")
    try:
        return _unpack_shard(memoryview(data))
    except (struct.error, KeyError, ValueError, TypeError, AttributeError, IndexError, RuntimeError) as e:
        raise bad_shard(path, f"cannot be read: {describe(e)}") from e


def bad_shard(path: str, what: str) -> Error:
    return Error("bad_checkpoint", f"the shard {path} {what}")


def _unpack_shard(data: memoryview) -> tuple[dict[str, Any], State]:
    magic, size = PREFIX.unpack_from(data)
    if magic != MAGIC:
        raise ValueError("unsupported shard format")
    begin = PREFIX.size + size
    header = json.loads(bytes(data[PREFIX.size:begin]))
    return header, {name: unpack(value, data[begin:]) for name, value in header["state"].items()}


def freeze(state: State) -> bytes:
    """Copies a state to host memory, in the format of a shard."""
    parts, _ = pack_shard({}, state)
    return b"".join(data for _, data in parts)


def thaw(frozen: bytes) -> State:
    return _unpack_shard(memoryview(bytearray(frozen)))[1]
