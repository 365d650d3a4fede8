"""Sequence parallelism for Wan's transformer, after DeepSpeed-Ulysses.

Each rank runs the transformer blocks on its share of the tokens. Self-attention needs every token, so around it the ranks
trade their share of the tokens for a share of the heads. Shares may be unequal or empty: any video works at any world size.

The load is even if the world size divides the number of heads, which is 40 for the 14B models. Otherwise some ranks have one
more head. They leave its time out of their step time, so that they are not taken for stragglers.

Rounding may depend on the world size. The tests allow 1e-4 in float32 latents, and require a PSNR of 35 dB in the video of a
gang that shrank from 4 to 2 ranks. Expect larger differences in bfloat16.

diffusers' context parallelism (0.44) gives the same result for Wan, but cannot replace this module:

- Its exchanges and attention are one function, so verification.py cannot sample a rank's heads, and the waits for peers cannot
  be left out of the step time, which straggler detection needs.
- It cannot split 40 heads over 12, 16, 32 or 64 ranks, because it pads only the last rank's heads.
"""

import contextlib
import functools
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Protocol

import torch
from diffusers.models.attention_dispatch import dispatch_attention_fn

from gangrun.diffusers.collectives import Ranks

# Dimensions of (batch, tokens, heads, channels), counted from the end so that they also fit a stack of such tensors.
TOKENS, HEADS = -3, -2

Rotary = tuple[torch.Tensor, torch.Tensor]  # cosines and sines, each (1, tokens, 1, channels)
Projections = dict[torch.nn.Module, torch.Tensor]  # the output of each layer that projects the text


class Observer(Protocol):
    """Sees the intermediate results of a forward pass on several ranks."""

    def on_forward(self, blocks: Sequence[torch.nn.Module], tokens: torch.Tensor, text: torch.Tensor, timesteps: torch.Tensor,
                   rotary: Rotary) -> None:
        """Receives the arguments of the first block, before they are split."""

    def on_tokens(self, tokens: torch.Tensor) -> None:
        """Receives this rank's share of the tokens before each block, and after the last."""

    def on_text_projection(self, layer: torch.nn.Module, output: torch.Tensor) -> None:
        """Receives the keys or values of a cross-attention, which are the same on all ranks."""

    def on_attention(self, qkv: torch.Tensor, heads: Sequence[torch.Tensor], attended: torch.Tensor) -> None:
        """Receives the inputs and the result for this rank's tokens, and the query, key, value and result for its heads."""


class SequenceParallel(Ranks):
    """A self-attention processor and hooks on the blocks, whose arguments are (tokens, text, timesteps, rotary).

    They are installed once and configured for each run.
    """

    def __init__(self, transformers: Sequence[torch.nn.Module]) -> None:
        self.own_processor = transformers[0].blocks[0].attn1.processor
        self.reset()
        for transformer in transformers:
            transformer.blocks[0].register_forward_pre_hook(functools.partial(self.split_tokens, transformer.blocks))
            transformer.blocks[-1].register_forward_hook(self.gather_tokens)
            for block in transformer.blocks:
                block.register_forward_pre_hook(self.split_timesteps)
                block.attn1.set_processor(self)
                for layer in filter(None, (block.attn2.to_k, block.attn2.to_v, block.attn2.add_k_proj, block.attn2.add_v_proj)):
                    layer.register_forward_pre_hook(self.before_text_projection)
                    layer.register_forward_hook(self.after_text_projection)

    @property
    def _attention_backend(self) -> Any:
        """The attribute through which diffusers sets a processor's backend."""
        return self.own_processor._attention_backend

    @_attention_backend.setter
    def _attention_backend(self, backend: Any) -> None:
        self.own_processor._attention_backend = backend

    def attend(self, query: torch.Tensor, key: torch.Tensor, value: torch.Tensor, *rotaries: Rotary) -> torch.Tensor:
        return attend(query, key, value, *rotaries, backend=self._attention_backend)

    def reset(self) -> None:
        """Returns to the state between runs, which also frees the sample of an interrupted step."""
        self.configure(0, 1, _wait)
        self.tokens = 0  # length of the whole sequence in the current forward pass

    def configure(self, rank: int, world: int, wait: Callable[[Any], None],
                  waiting: Callable[[float], contextlib.AbstractContextManager] = contextlib.nullcontext) -> None:
        """Sets this process's place in the default process group. wait and waiting are the methods of a gangrun.Run."""
        self.rank, self.world, self.wait, self.waiting = rank, world, wait, waiting
        self.single_rank_processor = self.own_processor
        self.observer: Observer | None = None
        self.known_projections: Projections = {}

    @contextlib.contextmanager
    def suspended(self, processor: Callable[..., torch.Tensor], known_projections: Projections) -> Iterator[None]:
        """Lets this rank call blocks alone and unobserved, with another self-attention processor and a projected text."""
        saved = dict(vars(self))
        self.rank, self.world, self.observer, self.single_rank_processor = 0, 1, None, processor
        self.known_projections = known_projections
        try:
            yield
        finally:
            if self.known_projections is known_projections:  # a cancel can delay this until after reset
                vars(self).update(saved)

    def split_tokens(self, blocks: Sequence[torch.nn.Module], _block: torch.nn.Module, args: tuple) -> tuple:
        self.tokens = args[0].shape[1]
        if self.observer:
            self.observer.on_forward(blocks, *args)
        return args[0].tensor_split(self.world, 1)[self.rank], *args[1:]

    def split_timesteps(self, _block: torch.nn.Module, args: tuple) -> tuple:
        tokens, text, timesteps, rotary = args
        if self.observer:
            self.observer.on_tokens(tokens)
        if timesteps.ndim == 4:  # Wan 2.2 TI2V has a timestep for each token
            timesteps = timesteps.tensor_split(self.world, 1)[self.rank]
        return tokens, text, timesteps, rotary

    def before_text_projection(self, layer: torch.nn.Module, args: tuple) -> tuple:
        return (args[0][:, :0],) if self.known_projections and layer in self.known_projections else args

    def after_text_projection(self, layer: torch.nn.Module, _args: tuple, output: torch.Tensor) -> torch.Tensor:
        if self.observer:
            self.observer.on_text_projection(layer, output)
        return self.known_projections.get(layer, output) if self.known_projections else output

    def gather_tokens(self, _block: torch.nn.Module, _args: tuple, output: torch.Tensor) -> torch.Tensor:
        if self.observer:
            self.observer.on_tokens(output)
        return output if self.world == 1 else self.exchange([output] * self.world, 1, self.tokens)

    def __call__(self, attn: torch.nn.Module, tokens: torch.Tensor, text: None, mask: None, rotary: Rotary) -> torch.Tensor:
        if self.world == 1:
            return self.single_rank_processor(attn, tokens, text, mask, rotary)
        return self.attend_across_ranks(attn, tokens, rotary)

    @torch.compiler.disable
    def attend_across_ranks(self, attn: torch.nn.Module, tokens: torch.Tensor, rotary: Rotary) -> torch.Tensor:
        qkv = project_qkv(attn, tokens)
        by_head = qkv.unflatten(-1, (attn.heads, -1))
        query, key, value = self.exchange(by_head.tensor_split(self.world, HEADS), TOKENS, self.tokens)
        heads = value.shape[HEADS]
        # The time of a head that other ranks lack is not reported, or gangd would take this rank for a straggler.
        with self.waiting(1 / heads) if heads > attn.heads // self.world else contextlib.nullcontext():
            result = self.attend(query, key, value, rotary, rotary) if heads > 0 else value
        attended = self.exchange(result.tensor_split(self.world, TOKENS), HEADS, attn.heads).flatten(HEADS)
        if self.observer:
            self.observer.on_attention(qkv, (query, key, value, result), attended)
        return project_output(attn, attended)


def _wait(work: Any) -> None:
    work.wait()


def project_qkv(attn: torch.nn.Module, tokens: torch.Tensor) -> torch.Tensor:
    return torch.stack([attn.norm_q(attn.to_q(tokens)), attn.norm_k(attn.to_k(tokens)), attn.to_v(tokens)])


def attend(query: torch.Tensor, key: torch.Tensor, value: torch.Tensor, query_rotary: Rotary, key_rotary: Rotary, *,
           backend: Any = None) -> torch.Tensor:
    return dispatch_attention_fn(_rotate(query, query_rotary), _rotate(key, key_rotary), value, backend=backend).type_as(query)


def project_output(attn: torch.nn.Module, attended: torch.Tensor) -> torch.Tensor:
    for layer in attn.to_out:
        attended = layer(attended)
    return attended


def _rotate(x: torch.Tensor, rotary: Rotary) -> torch.Tensor:
    """Applies the rotary position embedding. Each pair of channels shares one angle."""
    cos, sin = (table[..., ::2] for table in rotary)
    real, imaginary = x[..., ::2], x[..., 1::2]
    return torch.stack([real * cos - imaginary * sin, real * sin + imaginary * cos], -1).flatten(-2).type_as(x)
