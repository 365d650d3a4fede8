"""The checkpoint from which an attempt resumes."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator
from typing import Any

from .._attempt import Attempt
from .shard import State, bad_shard, read_shard


def identity(attempt: Attempt) -> dict[str, str]:
    """Returns what must be equal in the attempts that write and read a shard."""
    params = hashlib.sha256(json.dumps(attempt.params, sort_keys=True).encode()).hexdigest()
    return {"model": attempt.model, "sha256 of params": params}


class Reader:
    def __init__(self, attempt: Attempt) -> None:
        resume = attempt.order.get("resume") or {"step": 0, "shards": []}
        self.step: int = resume["step"]
        self._attempt, self._shards = attempt, resume["shards"]
        self._state: State | None = None

    def state(self) -> State | None:
        """Returns this rank's state if the node has its shard, or else another rank's."""
        if self._shards and self._state is None:
            rank = self._attempt.rank
            own = [shard for shard in self._shards if shard["rank"] == rank]
            self._state = self._read(own[0] if own else self._shards[rank % len(self._shards)])
        return self._state

    def release(self) -> None:
        """Frees the state's memory. It is read again if needed."""
        self._state = None

    def states(self) -> Iterator[State]:
        for shard in sorted(self._shards, key=lambda shard: shard["rank"]):
            yield self._read(shard)

    def _read(self, shard: dict[str, Any]) -> State:
        header, state = read_shard(shard)
        for name, want in identity(self._attempt).items():
            if header.get(name) != want:
                raise bad_shard(shard["path"], f"was written with a different {name}: {header.get(name)!r}, not {want!r}")
        if header["step"] != self.step:
            raise bad_shard(shard["path"], f"is from step {header['step']}, but the checkpoint is from step {self.step}")
        return state
