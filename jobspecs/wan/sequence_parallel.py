"""Sequence parallelism for Wan's transformer, after DeepSpeed-Ulysses.

Each rank runs the transformer blocks on its share of the tokens. Self-attention needs every token, so around it the ranks
trade their share of the tokens for a share of the heads. Shares may be unequal or empty: any video works at any world size.

diffusers' own context parallelism is not used, because it binds a loaded model to one process group.
"""

import math
from collections.abc import Callable, Sequence
from typing import Any

import torch
import torch.distributed as dist
from diffusers.models.attention_dispatch import dispatch_attention_fn

# Dimensions of (batch, tokens, heads, channels), counted from the end so that they also fit a stack of such tensors.
TOKENS, HEADS = -3, -2

Rotary = tuple[torch.Tensor, torch.Tensor]  # cosines and sines, each (1, tokens, 1, channels)


class SequenceParallel:
    """A self-attention processor and hooks on the blocks, whose arguments are (tokens, text, timesteps, rotary).

    They are installed once and configured for each run, so a cancelled run leaves nothing to undo.
    """

    def __init__(self, transformers: Sequence[torch.nn.Module]) -> None:
        self.configure(0, 1, lambda work: work.wait())
        self.tokens = 0  # length of the whole sequence in the current forward pass
        self.single_rank_processor = transformers[0].blocks[0].attn1.processor
        for transformer in transformers:
            transformer.blocks[0].register_forward_pre_hook(self.split_tokens)
            transformer.blocks[-1].register_forward_hook(self.gather_tokens)
            for block in transformer.blocks:
                block.register_forward_pre_hook(self.split_timesteps)
                block.attn1.set_processor(self)

    def configure(self, rank: int, world: int, wait: Callable[[Any], None]) -> None:
        """Sets this process's place in the default process group, and the function that waits for a collective."""
        self.rank, self.world, self.wait = rank, world, wait

    def split_tokens(self, _block: torch.nn.Module, args: tuple) -> tuple:
        self.tokens = args[0].shape[1]
        return args[0].tensor_split(self.world, 1)[self.rank], *args[1:]

    def split_timesteps(self, _block: torch.nn.Module, args: tuple) -> tuple:
        tokens, text, timesteps, rotary = args
        if timesteps.ndim == 4:  # Wan 2.2 TI2V has a timestep for each token
            timesteps = timesteps.tensor_split(self.world, 1)[self.rank]
        return tokens, text, timesteps, rotary

    def gather_tokens(self, _block: torch.nn.Module, _args: tuple, output: torch.Tensor) -> torch.Tensor:
        return output if self.world == 1 else self.exchange([output] * self.world, 1, self.tokens)

    def __call__(self, attn: torch.nn.Module, tokens: torch.Tensor, text: None, mask: None, rotary: Rotary) -> torch.Tensor:
        if self.world == 1:
            return self.single_rank_processor(attn, tokens, text, mask, rotary)
        qkv = torch.stack([attn.norm_q(attn.to_q(tokens)), attn.norm_k(attn.to_k(tokens)), attn.to_v(tokens)])
        qkv = qkv.unflatten(-1, (attn.heads, -1))
        query, key, value = self.exchange(qkv.tensor_split(self.world, HEADS), TOKENS, self.tokens)
        if value.shape[HEADS] > 0:
            value = dispatch_attention_fn(_rotate(query, rotary), _rotate(key, rotary), value).type_as(query)
        output = self.exchange(value.tensor_split(self.world, TOKENS), HEADS, attn.heads).flatten(HEADS)
        for layer in attn.to_out:
            output = layer(output)
        return output

    def exchange(self, parts: Sequence[torch.Tensor], dim: int, total: int) -> torch.Tensor:
        """Sends parts[r] to rank r, and concatenates what arrives along dim, where the ranks' shares add up to total."""
        shapes = [list(parts[self.rank].shape) for _ in parts]
        for rank, shape in enumerate(shapes):
            shape[dim] = total // self.world + (rank < total % self.world)  # as tensor_split divides
        sizes = [math.prod(shape) for shape in shapes]
        sent = torch.cat([part.flatten() for part in parts])
        received = sent.new_empty(sum(sizes))
        self.wait(dist.all_to_all_single(received, sent, sizes, [part.numel() for part in parts], async_op=True))
        return torch.cat([part.view(shape) for part, shape in zip(received.split(sizes), shapes, strict=True)], dim)


def _rotate(x: torch.Tensor, rotary: Rotary) -> torch.Tensor:
    """Applies the rotary position embedding. Each pair of channels shares one angle."""
    cos, sin = (table[..., ::2] for table in rotary)
    real, imaginary = x[..., ::2], x[..., 1::2]
    return torch.stack([real * cos - imaginary * sin, real * sin + imaginary * cos], -1).flatten(-2).type_as(x)
