"""Applies a LoRA to one run.

The LoRA is loaded into a copy of the model's layers that shares the weights and ends with the run. The loaded model is never
changed, so there is nothing to undo after a cancellation or a failure, wherever it strikes.
"""

import copy
import json
import os
import re
import sys
import zlib
from collections.abc import Sequence

import safetensors
import torch
from diffusers import DiffusionPipeline
from diffusers.utils import USE_PEFT_BACKEND, set_weights_and_activate_adapters

import gangrun
from gangrun.diffusers.sequence_parallel import SequenceParallel

if USE_PEFT_BACKEND:
    import peft  # noqa: F401  diffusers would import it during a run, where a cancellation could leave it half imported

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}")
ADAPTER = "request"
DEVICE_ERRORS = (MemoryError, torch.OutOfMemoryError, getattr(torch, "AcceleratorError", MemoryError))  # no fault of the file


def find_lora(name: str, directories: Sequence[str]) -> str:
    """Returns the path of NAME.safetensors in the first directory that has it."""
    if not NAME.fullmatch(name):
        raise gangrun.Error("bad_params", "lora must be a name of letters, digits, '.', '_' and '-'")
    for directory in filter(None, directories):
        if os.path.isfile(path := os.path.join(directory, f"{name}.safetensors")):
            return path
    raise gangrun.Error("bad_params", f"the model has no LoRA named {name}")


def require_same_file(path: str, parallel: SequenceParallel, device: torch.device) -> None:
    """Compares the ranks' files, because verification would blame a GPU for a difference."""
    crc = 0
    with open(path, "rb") as file:
        while chunk := file.read(1 << 20):
            crc = zlib.crc32(chunk, crc)
    own = torch.tensor([crc], device=device)
    if not parallel.exchange([own] * parallel.world, 0, parallel.world).eq(own).all():
        raise gangrun.Error("bad_params", f"the LoRA {os.path.basename(path)} differs between the gang's nodes")


def apply_lora(pipe: DiffusionPipeline, path: str, scale: float, parallel: SequenceParallel | None) -> None:
    """Replaces the models of pipe, which must be the run's own copy, by ones with the LoRA."""
    if not hasattr(pipe, "load_lora_weights"):
        raise gangrun.Error("bad_params", f"{type(pipe).__name__} does not support LoRAs")
    if not USE_PEFT_BACKEND:
        raise gangrun.Error("bad_params", "LoRAs need the package peft: install the runner's requirements.txt")
    for component in pipe._lora_loadable_modules:
        if (model := getattr(pipe, component, None)) is not None:
            vars(pipe)[component] = _copy_layers(model, parallel)
    try:
        _load(pipe, path, scale)
    except DEVICE_ERRORS:
        raise
    except Exception as e:  # diffusers, peft and safetensors raise many types
        print(f"cannot load {path}: {e!r}", file=sys.stderr, flush=True)
        raise gangrun.Error("bad_params", f"the LoRA {os.path.basename(path)} is damaged or does not fit the model") from e


def _copy_layers(model: torch.nn.Module, parallel: SequenceParallel | None) -> torch.nn.Module:
    # New Parameter objects on the same memory, because peft changes requires_grad, by which PyTorch selects kernels.
    shared: dict[int, object] = {id(p): torch.nn.Parameter(p.data, p.requires_grad) for p in model.parameters()}
    shared |= {id(value): value for value in (*model.buffers(), parallel)}
    return copy.deepcopy(model, shared)


def _load(pipe: DiffusionPipeline, path: str, scale: float) -> None:
    with safetensors.safe_open(path, "pt") as file:
        config = json.loads((file.metadata() or {}).get("lora_adapter_metadata", "{}"))
    for key, value in config.items():
        if key.endswith("init_lora_weights") and value not in (True, False, "gaussian"):
            raise ValueError(f"the initialization {value} would change the model's own weights")
    # low_cpu_mem_usage patches torch.nn.Module for a while, and a cancellation could leave the patch in place.
    options = {"weight_name": os.path.basename(path), "adapter_name": ADAPTER, "use_safetensors": True,
               "low_cpu_mem_usage": False}
    pipe.load_lora_weights(os.path.dirname(path), **options)
    if getattr(pipe, "transformer_2", None) is not None:
        pipe.load_lora_weights(os.path.dirname(path), **options, load_into_transformer_2=True)
    components = [name for name, adapters in pipe.get_list_adapters().items() if ADAPTER in adapters]
    if not components:  # loading only logs it
        raise ValueError("no layer matches")
    for model in (getattr(pipe, name) for name in components):
        # pipe.set_adapters knows only some classes of model, and not SkyReels'.
        set_weights_and_activate_adapters(model, [ADAPTER], [float(scale)])
        model.eval()  # new layers would apply the dropout of their training
