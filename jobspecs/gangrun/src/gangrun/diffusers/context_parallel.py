"""Runs a transformer on several ranks with diffusers' context parallelism (Ulysses attention), for one run.

In diffusers 0.44, enable_parallelism cannot serve a lane. It fails without a GPU, and it creates process groups, which would
connect for every video and which a cancellation does not abort. So this module applies the plan on the run's own group.

A wrong plan can give a wrong video without an error, so only transformers whose result is tested against one rank are listed.
"""

import math
from typing import Any, NamedTuple

import diffusers
import torch
import torch.distributed as dist
from diffusers.hooks.context_parallel import ContextParallelInput
from torch.distributed.device_mesh import DeviceMesh

import gangrun
from gangrun.diffusers.collectives import Ranks


class Plan(NamedTuple):
    """Corrects a transformer's own plan. Those of LTX split the text, whose mask then does not fit, and miss some inputs."""

    inputs: dict[str, tuple[int, int]] = {}  # replaces the transformer's split arguments: the tokens' axis, and the axis count
    kept: tuple[str, ...] = ()  # the entries of diffusers' plan that stay
    attention: tuple[str, ...] = ("attn1",)  # the layers whose keys are video tokens
    replicated: tuple[str, ...] = ()  # output layers that every rank computes in full


LTX_INPUTS = {"hidden_states": (1, 3), "timestep": (1, 2)}
PLANS = {
    "ChronoEditTransformer3DModel": Plan(kept=("rope", "blocks.0")),
    "LTXVideoTransformer3DModel": Plan(LTX_INPUTS, kept=("rope",)),
    "LTX2VideoTransformer3DModel": Plan(LTX_INPUTS | {"video_coords": (2, 4)}, attention=("attn1", "video_to_audio_attn"),
                                        replicated=("audio_proj_out",)),
}


def require_splittable(model: torch.nn.Module, world: int) -> None:
    name = type(model).__name__
    if name not in PLANS:
        raise gangrun.Error("bad_params", f"{name} runs on one GPU, but the gang has {world}: request one, "
                                          "and list only one in the video model's measured block")
    for layer in _split_attention(model):
        if layer.heads % world:
            raise gangrun.Error("bad_params", f"the number of GPUs must divide the model's {layer.heads} attention heads, "
                                              f"but the gang has {world}")


def _split_attention(model: torch.nn.Module) -> list[torch.nn.Module]:
    return [layer for path, layer in model.named_modules() if path.rpartition(".")[2] in PLANS[type(model).__name__].attention]


class ContextParallel:
    """Binds a transformer to the current process group. It cannot be undone, so the layers must be the run's own copy."""

    def __init__(self, model: torch.nn.Module, ranks: Ranks) -> None:
        self.ranks, self.tokens = ranks, 0
        mesh = DeviceMesh.from_group(dist.group.WORLD, model.device.type)
        self.config = diffusers.ContextParallelConfig(ulysses_degree=ranks.world, _flattened_mesh=mesh, _ulysses_mesh=mesh)
        plan = PLANS[type(model).__name__]
        splits = {path: model._cp_plan[path] for path in plan.kept}
        splits[""] = {name: ContextParallelInput(*axes) for name, axes in plan.inputs.items()}
        try:
            model._apply_context_parallel(diffusers.ParallelConfig(self.config), splits)
        except ValueError as e:
            raise gangrun.Error("bad_params", f"GANGRUN_ATTENTION_BACKEND does not work on several GPUs: {e}") from e
        split = _split_attention(model)
        for layer in model.modules():
            if layer in split:  # compiled code would be tied to this process group
                layer.forward = torch.compiler.disable(layer.forward)
            elif hasattr(layer, "processor"):
                layer.processor._parallel_config = None
        model.register_forward_pre_hook(self.before_forward, with_kwargs=True)
        model.proj_out.register_forward_hook(self.gather_tokens)
        for path in plan.replicated:
            model.get_submodule(path).register_forward_hook(self.agree)

    def before_forward(self, model: torch.nn.Module, args: tuple, kwargs: dict[str, Any]) -> tuple[tuple, dict[str, Any]]:
        shape = kwargs["hidden_states"].shape
        self.tokens = shape[1] if len(shape) == 3 else math.prod(shape[2:]) // math.prod(model.config.patch_size)
        if self.tokens < self.ranks.world:
            raise gangrun.Error("bad_params", f"the video is too small for {self.ranks.world} GPUs: it has {self.tokens} tokens")
        self.config.ulysses_anything = self.tokens % self.ranks.world > 0  # slower, because every layer exchanges the sizes
        timestep = kwargs["timestep"]  # for each token, or for all of them
        return args, kwargs | {"timestep": timestep.flatten() if timestep.shape[-1] == 1 else timestep}

    def gather_tokens(self, _layer: torch.nn.Module, _args: tuple, output: torch.Tensor) -> torch.Tensor:
        """Replaces diffusers' hook, which cannot gather unequal shares with gloo."""
        return self.ranks.exchange([output] * self.ranks.world, 1, self.tokens)

    def agree(self, _layer: torch.nn.Module, _args: tuple, output: torch.Tensor) -> torch.Tensor:
        """Takes rank 0's result, or the ranks' latents could drift apart by rounding."""
        return self.ranks.gather(output)[0]
