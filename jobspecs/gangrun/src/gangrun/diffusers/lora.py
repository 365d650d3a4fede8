"""Finds a LoRA, which is a file or a directory with one file for each of Wan 2.2's experts, and applies it to one run."""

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
from gangrun.diffusers.collectives import Ranks
from gangrun.diffusers.pipelines import TRANSFORMERS, copy_layers, transformers_of
from gangrun.diffusers.sequence_parallel import SequenceParallel

if USE_PEFT_BACKEND:
    import peft  # noqa: F401  diffusers would import it during a run, where a cancellation could leave it half imported

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}")
NOISE_LEVELS = ("high", "low")  # of the experts in TRANSFORMERS
EXPERT = re.compile(r"(high|low)[-_. ]?noise", re.IGNORECASE)
PAIR = "a directory with high_noise_model.safetensors and low_noise_model.safetensors"
ADAPTER = "request"
DEVICE_ERRORS = (MemoryError, torch.OutOfMemoryError, getattr(torch, "AcceleratorError", MemoryError))  # no fault of the file


def find_lora(name: str, directories: Sequence[str]) -> str:
    """Returns the path of NAME.safetensors, or else of the pair NAME/, in the first directory that has one."""
    if not NAME.fullmatch(name):
        raise gangrun.Error("bad_params", "lora must be a name of letters, digits, '.', '_' and '-'")
    for directory in filter(None, directories):
        if os.path.isfile(path := os.path.join(directory, f"{name}.safetensors")):
            return path
        if os.path.isdir(path := os.path.join(directory, name)):
            return path
    raise gangrun.Error("bad_params", f"the model has no LoRA named {name}")


def _files(path: str) -> list[str]:
    """Returns a single file, or those of a pair in the order of the experts."""
    if not os.path.isdir(path):
        return [path]
    names = [name for name in os.listdir(path) if name.endswith(".safetensors") and not name.startswith(".")]
    halves = [[name for name in names if EXPERT.findall(name.lower()) == [level]] for level in NOISE_LEVELS]
    if any(len(half) != 1 for half in halves):
        raise gangrun.Error("bad_params", f"the LoRA {os.path.basename(path)} is not one complete pair: it must be {PAIR}")
    return [os.path.join(path, half[0]) for half in halves]


def _is_half_of_pair(path: str) -> bool:
    """Only names can tell, because both experts have the same layers."""
    directory, name = os.path.dirname(path), os.path.basename(path).lower()
    others = {name[:word.start()] + level + name[word.end():] for word in re.finditer("high|low", name) for level in NOISE_LEVELS}
    return bool(EXPERT.search(name) or (others - {name}) & {file.lower() for file in os.listdir(directory)})


def _files_by_expert(path: str, experts: int) -> list[str]:
    files, name = _files(path), os.path.basename(path)
    if len(files) > experts:
        raise gangrun.Error("bad_params", f"the LoRA {name} is a pair, but the model does not have two experts")
    if len(files) == experts:
        return files
    if _is_half_of_pair(path):
        raise gangrun.Error("bad_params", f"the LoRA {name} is for one of the model's two experts: use {PAIR}")
    return files * experts


def require_same_file(path: str, parallel: Ranks, device: torch.device) -> None:
    """Compares the ranks' files, because verification would blame a GPU for a difference."""
    crc = 0
    for part in _files(path):
        with open(part, "rb") as file:
            while chunk := file.read(1 << 20):
                crc = zlib.crc32(chunk, crc)
    own = torch.tensor([crc], device=device)
    if not parallel.gather(own).eq(own).all():
        raise gangrun.Error("bad_params", f"the LoRA {os.path.basename(path)} differs between the gang's nodes")


def apply_lora(pipe: DiffusionPipeline, path: str, scale: float, parallel: SequenceParallel | None) -> None:
    """Replaces the models of pipe, which must be the run's own copy, by ones with the LoRA."""
    if not hasattr(pipe, "load_lora_weights"):
        raise gangrun.Error("bad_params", f"{type(pipe).__name__} does not support LoRAs")
    if not USE_PEFT_BACKEND:
        raise gangrun.Error("bad_params", "LoRAs need the package peft: install gangrun[diffusers]")
    files = _files_by_expert(path, len(transformers_of(pipe)))
    copy_layers(pipe, {*pipe._lora_loadable_modules, *TRANSFORMERS}, keep=parallel)
    try:
        for expert, file in enumerate(files):
            _load(pipe, file, second_expert=expert == 1)
        _activate(pipe, scale, required=TRANSFORMERS if len(files) > 1 else ())
    except DEVICE_ERRORS:
        raise
    except Exception as e:  # diffusers, peft and safetensors raise many types
        print(f"cannot load {path}: {e!r}", file=sys.stderr, flush=True)
        raise gangrun.Error("bad_params", f"the LoRA {os.path.basename(path)} is damaged or does not fit the model") from e


def _load(pipe: DiffusionPipeline, path: str, second_expert: bool) -> None:
    with safetensors.safe_open(path, "pt") as file:
        config = json.loads((file.metadata() or {}).get("lora_adapter_metadata", "{}"))
        if any(key.startswith("transformer_2.") for key in file.keys()):
            raise ValueError(f"diffusers would ignore the weights of transformer_2: use {PAIR}")
    for key, value in config.items():
        if key.endswith("init_lora_weights") and value not in (True, False, "gaussian"):
            raise ValueError(f"the initialization {value} would change the model's own weights")
    # low_cpu_mem_usage patches torch.nn.Module for a while, and a cancellation could leave the patch in place.
    options = {"weight_name": os.path.basename(path), "adapter_name": ADAPTER, "use_safetensors": True,
               "low_cpu_mem_usage": False}
    pipe.load_lora_weights(os.path.dirname(path), **options, **({"load_into_transformer_2": True} if second_expert else {}))


def _activate(pipe: DiffusionPipeline, scale: float, required: Sequence[str]) -> None:
    components = [name for name, adapters in pipe.get_list_adapters().items() if ADAPTER in adapters]
    if not components or set(required) - set(components):  # loading only logs it
        raise ValueError("no layer matches")
    for model in (getattr(pipe, name) for name in components):
        # pipe.set_adapters knows only some classes of model, and not SkyReels'.
        set_weights_and_activate_adapters(model, [ADAPTER], [float(scale)])
        model.eval()  # new layers would apply the dropout of their training
