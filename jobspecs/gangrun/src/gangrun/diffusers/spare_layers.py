"""Passes a successful run's configured copy of the layers to the next run, because copying takes time for each module.

gangrun's comparison of the models does not look into weak containers. It need not, because a stopped run passes nothing on.
"""

import weakref
from typing import NamedTuple

import torch
from diffusers import DiffusionPipeline

from gangrun.diffusers.collectives import Ranks


class Layers(NamedTuple):
    settings: tuple[object, ...]  # all that their configuration depends on
    transformers: dict[str, torch.nn.Module]  # by their names in the pipeline
    ranks: Ranks  # through which their hooks communicate


_spare: weakref.WeakKeyDictionary[DiffusionPipeline, Layers] = weakref.WeakKeyDictionary()  # by the loaded pipeline
_ever_kept: weakref.WeakSet[torch.nn.Module] = weakref.WeakSet()


def keep(loaded: DiffusionPipeline, layers: Layers) -> None:
    _spare[loaded] = layers
    _ever_kept.update(layers.transformers.values())


def take(loaded: DiffusionPipeline) -> Layers | None:
    return _spare.pop(loaded, None)


def release() -> None:
    """Drops the copies' references to the weights. A garbage collection would miss those that gc.freeze has exempted."""
    _spare.clear()
    for transformer in _ever_kept:
        for module in transformer.modules():
            module._parameters.clear()
            module._buffers.clear()
    _ever_kept.clear()
