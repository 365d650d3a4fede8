"""Tells a run's pipeline its device. diffusers would search all modules for offload hooks, twice, at the start of every video."""

import functools
import weakref

import torch
from diffusers import DiffusionPipeline

_devices: weakref.WeakKeyDictionary[DiffusionPipeline, torch.device] = weakref.WeakKeyDictionary()


def fix_device(own: DiffusionPipeline, loaded: DiffusionPipeline) -> None:
    """Gives a run's own copy of the loaded pipeline the device on which that one computed its first run."""
    if loaded not in _devices:
        _devices[loaded] = loaded._execution_device
    pipeline: type = type(own)
    own.__class__ = _on_device(pipeline, _devices[loaded])


@functools.cache
def _on_device(pipeline: type, device: torch.device) -> type:
    """Returns a subclass, because a property cannot be overridden on an instance."""
    attributes = {"__module__": pipeline.__module__, "__doc__": pipeline.__doc__, "_execution_device": device}
    return type(pipeline.__name__, (pipeline,), attributes)
