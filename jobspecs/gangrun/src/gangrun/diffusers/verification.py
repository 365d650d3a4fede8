"""Detects a GPU that persistently computes wrong values, which checksums cannot: ranks share their results before any is taken.

After each step, every rank sends a sample of its last forward pass to the next rank, which recomputes it. If the two differ by
more than rounding, all ranks recompute that sample, and the majority decides which of the two is wrong. A fault that began
earlier in the step still affects its last forward pass, so one pass is enough.

The sample's positions depend only on the step and the shapes. It draws no random numbers, and changes no result. It covers:

- 16 tokens in every transformer block, and 16 queries of one self-attention head in as many blocks as fit in ATTENTION_BYTES;
- the text encoder, image encoders and embeddings, in each forward pass;
- one tile of the VAE decoder, on all ranks before the first step, and on rank 0 after it has decoded the video.

The output layer and the solver run on every rank, so the step's checksum covers them. Earlier samples may have missed a fault,
so a mismatch discards all checkpoints of the attempt. At 720p, by calculation, each rank sends about 160 MB a step and needs
about 1 GB of GPU memory. The host waits for the GPU once a step.

It does not detect:

- anything in a gang of one rank;
- a fault in a step whose blocks a step cache skips, until a later step computes them;
- an error below TOLERANCES, even if it accumulates over blocks and steps;
- a large error in a sublayer with a small output. A block's error is relative to the token's whole residual stream, so in
  bfloat16 a sublayer that contributes a tenth of it can be 30% wrong. Only self-attention is measured against its own norms;
- a transient fault, such as one flipped bit. A fault that affects few tokens or heads is found late, or never;
- a fault in only the self-attention kernel that begins after the last step's sample of it;
- a decoder fault that the test tile does not trigger, or a fault in blending tiles or encoding the video;
- data that is damaged on its way between GPUs;
- an error that all ranks make alike, as from a damaged model file or a library bug;
- a fault that an earlier attempt missed and saved in a checkpoint.
"""

import copy
import functools
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

import torch
import torch.distributed as dist
from torch import Tensor

import gangrun
from gangrun.diffusers.sequence_parallel import Rotary, SequenceParallel, project_output, project_qkv

MODES = ("enforce", "report", "off")
SAMPLED_TOKENS = 16  # of each rank, in every block
STEP_OFFSET = 7919  # a prime, which moves the sampled tokens from step to step
# Recomputing self-attention takes the keys and values of all tokens. This limits them, and so the blocks that a step samples.
ATTENTION_BYTES = 128 << 20
DECODER = "the VAE decoder"
DECODER_PROBE = (2, 32, 32)  # frames, height and width of latents: one tile, with the layers that skip the first frame
# The largest relative L2 error of a token that counts as rounding. Kernels for other shapes add in another order.
TOLERANCES = {torch.float32: 1e-4, torch.bfloat16: 3e-2}

Errors = dict[str, Tensor]  # a relative error for each part of the model
Recompute = Callable[[int, list[Tensor]], Errors]  # takes a rank and its sample


@dataclass
class ForwardPass:
    """What one rank keeps of a forward pass. The shapes are equal on all ranks: an empty share is sampled as zeros."""

    blocks: Sequence[torch.nn.Module]
    length: int  # of the whole sequence
    text: Tensor
    rotary: Rotary
    rows: Tensor  # positions of the sampled tokens in this rank's share
    attention_blocks: range  # where self-attention is sampled
    timesteps: Tensor
    tokens: list[Tensor] = field(default_factory=list)  # before each block, and after the last
    qkv: list[Tensor] = field(default_factory=list)
    attended: list[Tensor] = field(default_factory=list)  # the result of self-attention, before its projection
    heads: list[Tensor] = field(default_factory=list)  # query, key, value and result of one head, for each of attention_blocks
    text_projections: dict[torch.nn.Module, Tensor] = field(default_factory=dict)

    @property
    def is_complete(self) -> bool:
        """False if a step cache has skipped blocks."""
        return len(self.qkv) == len(self.blocks)


class Verifier:
    """Observes SequenceParallel for one run, and compares the ranks' results. All ranks must make the same collective calls."""

    def __init__(self, parallel: SequenceParallel, run: gangrun.Run, mode: str, dtype: torch.dtype) -> None:
        self.parallel, self.run, self.enforce, self.tolerance = parallel, run, mode == "enforce", TOLERANCES[dtype]
        self.enabled = mode != "off" and run.world > 1
        self.step = run.resumed_step + 1
        self.inputs: list[Tensor] = []  # of this step's forward passes; every rank computes the same
        self.last: ForwardPass
        self.complete: ForwardPass | None = None  # the step's last pass that ran all blocks
        self.probe_shape: tuple[int, ...]
        self.decoded_probe: Tensor
        parallel.observer = self if self.enabled else None

    def on_forward(self, blocks: Sequence[torch.nn.Module], tokens: Tensor, text: Tensor, timesteps: Tensor,
                   rotary: Rotary) -> None:
        length, per_token = tokens.shape[1], timesteps.ndim == 4
        anywhere = self.positions(length, tokens.device)
        self.inputs += [tokens[:, anywhere], text, timesteps[:, anywhere] if per_token else timesteps]
        rows = self.positions(self.parallel.share(length, self.run.rank), tokens.device)
        if per_token:
            timesteps = _select(timesteps.tensor_split(self.run.world, 1)[self.run.rank], 1, rows)
        head_bytes = 2 * tokens.nbytes // blocks[0].attn1.heads
        stride = math.ceil(len(blocks) / max(1, ATTENTION_BYTES // head_bytes))
        self.last = ForwardPass(blocks, length, text, rotary, rows, range(self.step % stride, len(blocks), stride), timesteps)

    def on_tokens(self, tokens: Tensor) -> None:
        self.last.tokens.append(_select(tokens, 1, self.last.rows))

    @torch.compiler.disable
    def on_text_projection(self, layer: torch.nn.Module, output: Tensor) -> None:
        self.last.text_projections[layer] = output

    def on_attention(self, qkv: Tensor, heads: Sequence[Tensor], attended: Tensor) -> None:
        last, block = self.last, len(self.last.qkv)
        last.qkv.append(_select(qkv, 2, last.rows))
        last.attended.append(_select(attended, 1, last.rows))
        if block in last.attention_blocks:
            head = torch.full((1,), (self.step + block) % max(1, heads[0].shape[2]), device=qkv.device)
            query, key, value, result = (_select(tensor, 2, head) for tensor in heads)
            rows = self.positions(last.length, qkv.device)
            last.heads += [query[:, rows], key, value, result[:, rows]]
        if last.is_complete:
            self.complete = last

    def positions(self, length: int, device: torch.device) -> Tensor:
        """Spreads the sample evenly. It is computed on the device, because a copy from the host would synchronize."""
        evenly = torch.arange(SAMPLED_TOKENS, device=device) * length // SAMPLED_TOKENS
        return (evenly + self.step * STEP_OFFSET) % max(1, length)

    def verify_step(self) -> None:
        """Must precede Run.step, so that no checkpoint holds a step that is not verified."""
        if self.enabled and self.complete:
            last = self.last = self.complete
            blocks = [torch.stack(tensors) for tensors in (last.tokens, last.qkv, last.attended)]
            self.verify([last.timesteps, *blocks, *last.heads, *self.inputs], self.recompute_step, f"in step {self.step}")
            del self.last
        self.step, self.inputs, self.complete = self.step + 1, [], None

    def agree_on_decoder(self, vae: Any, height: int, width: int) -> None:
        """Has all ranks decode the same latents, at most of this size, so that none has to wait for the video's decode."""
        if self.enabled:
            frames, max_height, max_width = DECODER_PROBE
            self.probe_shape = (1, vae.config.z_dim, frames, min(height, max_height), min(width, max_width))
            own = self.decoded_probe = self.decode_probe(vae)
            self.verify([own], lambda _, sample: {DECODER: _relative_error(sample[0], own)}, "before the first step")

    def verify_decoder(self, vae: Any) -> None:
        """Compares this rank's decoder with the agreed result, after it has decoded the video. No other rank takes part."""
        if self.enabled and (error := _relative_error(self.decode_probe(vae), self.decoded_probe).item()) > self.tolerance:
            rank = self.run.rank
            self.report(Mismatch(rank, rank, DECODER, error), rank,
                        f"rank {rank} decoded a test tile after the video, and it differs from the result that all ranks "
                        f"agreed on by {error:.2g} (tolerance {self.tolerance:g}); rank {rank} is wrong")

    def decode_probe(self, vae: Any) -> Tensor:
        latents = torch.randn(self.probe_shape, generator=torch.Generator().manual_seed(0)).to(vae.device, vae.dtype)
        with torch.no_grad():
            return vae.decode(latents, return_dict=False)[0].flatten(-2)

    def recompute_step(self, rank: int, sample: list[Tensor]) -> Errors:
        """Returns how far another rank's sample is from this rank's results, in the order of the computation."""
        timesteps, tokens, qkv, attended, *rest = sample
        heads, inputs = rest[:len(self.last.heads)], rest[len(self.last.heads):]
        errors = {"the embeddings": torch.stack(list(map(_relative_error, inputs, self.inputs))).max()}
        has_tokens = self.parallel.share(self.last.length, rank) > 0
        for i, block in enumerate(self.last.blocks):
            own_qkv, output = self.recompute_block(block, tokens[i], timesteps, attended[i])
            error = _relative_error(qkv[i], own_qkv).maximum(_relative_error(tokens[i + 1], output, residual=tokens[i]))
            errors[f"block {i}"] = error if has_tokens else torch.zeros_like(error)
        rows = self.positions(self.last.length, tokens.device)
        cos, sin = self.last.rotary
        for n, i in enumerate(self.last.attention_blocks):
            query, key, value, result = heads[4 * n:4 * n + 4]
            own = self.parallel.attend(query, key, value, (cos[:, rows], sin[:, rows]), self.last.rotary)
            errors[f"the self-attention of block {i}"] = _relative_error(result, own)
        return errors

    def recompute_block(self, block: torch.nn.Module, tokens: Tensor, timesteps: Tensor,
                        attended: Tensor) -> tuple[Tensor, Tensor]:
        """Runs a block on sampled tokens. Only self-attention depends on the other tokens, so its result is given."""
        qkv = []

        def processor(attn: torch.nn.Module, normalized: Tensor, *_: Any) -> Tensor:
            qkv.append(project_qkv(attn, normalized))
            return project_output(attn, attended)

        block = copy.copy(block)
        vars(block).pop("forward", None)  # a step cache's or the compiler's wrapper
        # Projecting the text costs as much for a sample as for a whole share, so this rank reuses its own results.
        with self.parallel.suspended(processor, self.last.text_projections):
            output = block(tokens, self.last.text, timesteps, self.last.rotary)
        return qkv[0], output

    def verify(self, sample: list[Tensor], recompute: Recompute, when: str) -> None:
        """Has each rank's sample recomputed by the next rank, and a mismatch by all."""
        rank, world = self.run.rank, self.run.world
        sent = torch.cat([tensor.flatten() for tensor in sample])
        received = torch.empty_like(sent)
        previous, following = (rank - 1) % world, (rank + 1) % world
        sizes = ([len(sent) * (r == peer) for r in range(world)] for peer in (previous, following))
        self.run.wait(dist.all_to_all_single(received, sent, *sizes, async_op=True))
        errors = recompute(previous, _unflatten(received, sample))
        mismatches = [
            Mismatch((checker - 1) % world, checker, *max(found.items(), key=lambda item: item[1]))
            for checker, found in enumerate(self.gather(errors)) if max(found.values()) > self.tolerance
        ]
        for mismatch in mismatches:
            received.copy_(sent)
            self.run.wait(dist.broadcast(received, mismatch.rank, async_op=True))
            votes = [found[mismatch.part] for found in self.gather(recompute(mismatch.rank, _unflatten(received, sample)))]
            if (culprit := mismatch.culprit(votes)) is not None:
                return self.report_vote(mismatch, culprit, when)
        if mismatches:
            self.report_vote(mismatches[0], None, when)

    def gather(self, errors: Errors) -> list[dict[str, float]]:
        """Returns every rank's errors. It is the only place where verification waits for the GPU."""
        table = self.parallel.gather(torch.stack(list(errors.values())))
        return [dict(zip(errors, row, strict=True)) for row in table.tolist()]

    def report_vote(self, mismatch: "Mismatch", culprit: int | None, when: str) -> None:
        message = (f"rank {mismatch.checker} recomputed a sample of rank {mismatch.rank} {when}, and they differ in "
                   f"{mismatch.part} by {mismatch.error:.2g} (tolerance {self.tolerance:g}); ")
        message += "no majority shows which is wrong" if culprit is None else f"by majority, rank {culprit} is wrong"
        self.report(mismatch, culprit, message)

    def report(self, mismatch: "Mismatch", culprit: int | None, message: str) -> None:
        if not self.enforce:
            self.enabled, self.parallel.observer = False, None  # one report for each attempt
            if self.run.rank == mismatch.checker:
                self.run.warn("disputed" if culprit is None else "corrupt",
                              f"{message}; the run continues, and its video may be wrong (GANGRUN_VERIFY=report)",
                              culprit=mismatch.rank if culprit is None else culprit)
            return
        # Earlier samples may have missed the fault, so no step of this attempt is known to be good.
        error = functools.partial(gangrun.Error, message=message, retryable=True, good_step=self.run.resumed_step)
        if culprit is not None:
            raise error("corrupt", culprit=culprit)
        opponents = {mismatch.rank: mismatch.checker, mismatch.checker: mismatch.rank}
        if self.run.rank in opponents:
            raise error("disputed", culprit=opponents[self.run.rank])
        raise gangrun.Error("peer_lost", message, retryable=True)  # "disputed" would make this rank a suspect


@dataclass
class Mismatch:
    """The checker's result for a part of the model differs from the rank's sample."""

    rank: int
    checker: int
    part: str
    error: float

    def culprit(self, errors: list[float]) -> int | None:
        """Takes the error that each rank found in the sample, and returns the side that the majority contradicts.

        The threshold is half the checker's error: at the tolerance, rounding would split the vote on a small fault.
        """
        dissenters = {self.checker} | {r for r, error in enumerate(errors) if r != self.rank and error >= self.error / 2}
        if 2 * len(dissenters) == len(errors):
            return None
        return self.rank if 2 * len(dissenters) > len(errors) else self.checker


def _select(tensor: Tensor, dim: int, index: Tensor) -> Tensor:
    """Like index_select, but returns zeros from an empty dimension."""
    if tensor.shape[dim] == 0:
        return tensor.new_zeros((*tensor.shape[:dim], len(index), *tensor.shape[dim + 1:]))
    return tensor.index_select(dim, index)


def _unflatten(flat: Tensor, like: list[Tensor]) -> list[Tensor]:
    parts = flat.split([tensor.numel() for tensor in like])
    return [part.view(tensor.shape).to(tensor.dtype) for part, tensor in zip(parts, like, strict=True)]


def _relative_error(actual: Tensor, expected: Tensor, residual: Tensor | None = None) -> Tensor:
    """Returns the largest relative L2 error of a row. A sum rounds in proportion to its terms, so the residual counts too.

    Rows that are not finite on both sides are equal: the cause is in their inputs.
    """
    actual, expected = actual.double(), expected.double()
    scale = expected.norm(dim=-1)
    if residual is not None:
        scale = scale.maximum(residual.double().norm(dim=-1))
    error = ((actual - expected).norm(dim=-1) / scale.clamp(min=1e-30)).nan_to_num(math.inf, math.inf)
    return error.where(actual.isfinite().all(-1) | expected.isfinite().all(-1), 0).max()
