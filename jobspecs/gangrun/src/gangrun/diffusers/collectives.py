"""Exchanges tensors between the ranks of the default process group, in a way that a cancellation can interrupt."""

import math
from collections.abc import Callable, Sequence
from typing import Any

import torch
import torch.distributed as dist


class Ranks:
    """This process's place among the ranks. wait is the method of a gangrun.Run."""

    def __init__(self, rank: int, world: int, wait: Callable[[Any], None]) -> None:
        self.rank, self.world, self.wait = rank, world, wait

    def share(self, total: int, rank: int) -> int:
        """Returns the size of a rank's share, as tensor_split divides."""
        return total // self.world + (rank < total % self.world)

    def exchange(self, parts: Sequence[torch.Tensor], dim: int, total: int) -> torch.Tensor:
        """Sends parts[r] to rank r, and concatenates what arrives along dim, where the ranks' shares add up to total."""
        shapes = [list(parts[self.rank].shape) for _ in parts]
        for rank, shape in enumerate(shapes):
            shape[dim] = self.share(total, rank)
        sizes = [math.prod(shape) for shape in shapes]
        sent = torch.cat([part.flatten() for part in parts])
        received = sent.new_empty(sum(sizes))
        self.wait(dist.all_to_all_single(received, sent, sizes, [part.numel() for part in parts], async_op=True))
        return torch.cat([part.view(shape) for part, shape in zip(received.split(sizes), shapes, strict=True)], dim)

    def gather(self, own: torch.Tensor) -> torch.Tensor:
        """Stacks the ranks' tensors, which have the same shape."""
        return self.exchange([own[None]] * self.world, 0, self.world)
