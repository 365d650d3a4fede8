"""Describes the state of models, so that it can be compared before and after a run."""

from __future__ import annotations

import array
import collections
import contextlib
import dis
import functools
import sys
import weakref
from collections.abc import MutableMapping
from types import FunctionType
from typing import Any

from .. import _offloading as offloading
from .._errors import describe
from .caches import reset_cache
from .sample import sampled_checksum
from .search import Budget, imported_classes, members_of, origin_of

Modules = MutableMapping[int, Any]  # by ID


@functools.lru_cache(maxsize=4096)
def _global_names(code: Any) -> list[str]:
    return sorted({step.argval for step in dis.get_instructions(code) if step.opname.endswith("_GLOBAL")})


class ModelState:
    """Resets the caches of some models, and describes the rest of their state. It neither copies weights nor keeps them alive."""

    SCALARS = {type(None), bool, int, float, str, bytes}
    TABLES = {dict, collections.OrderedDict, set}

    def __init__(self, models: list[Any], budget: Budget | None = None) -> None:
        self.budget = budget or Budget()
        self.incomplete = ""  # why `values` does not describe the whole state
        self.values: list[Any] = []
        self.held: list[Any] = []  # described by their IDs, which a replacement could otherwise reuse
        self.modules: Modules = weakref.WeakValueDictionary()  # the outermost first
        self.cached: Modules = weakref.WeakValueDictionary()  # those that have caches
        self.hooked: Modules = weakref.WeakValueDictionary()  # those that have offload hooks
        self.offloaded: dict[int, bool] = {}  # by the ID of each offloaded module, whether its own tensors hold its weights
        self.tensors: list[Any] = []  # that have yet to be read
        if not models:
            return
        try:
            self.walk(models)
            self.read_tensors()  # last, so that the caches are reset even if it fails
            self.incomplete = self.budget.exceeded
        except Exception as e:
            self.incomplete = describe(e)
        self.tensors.clear()

    def walk(self, models: list[Any]) -> None:
        self.torch: Any = sys.modules["torch"]
        self.values += self.torch.is_grad_enabled(), self.torch.get_default_dtype()
        self.pipelines = imported_classes("diffusers.pipelines.pipeline_utils.DiffusionPipeline")
        self.ndarray = imported_classes("numpy.ndarray")
        visited: dict[int, int] = {}  # the order of the visits, by ID
        pending = list(models)
        for value in pending:
            if type(value) in self.SCALARS:
                self.values.append(value)
            elif id(value) in visited:
                self.values += ..., visited[id(value)]
            else:
                visited[id(value)] = len(visited)
                pending += self.visit(value)

    def visit(self, value: Any) -> list[Any]:
        """Describes a value, and returns what it holds."""
        kind, nn = type(value), self.torch.nn
        if issubclass(kind, nn.Module):
            return self.visit_module(value)
        if issubclass(kind, self.pipelines):  # every call sets the private attributes and the scheduler's state anew
            parts = [part for name, part in vars(value).items() if not name.startswith("_")]
            self.values += map(type, parts)
            return [getattr(part, "__dict__", {}).get("_internal_dict")
                    if origin_of(type(part).__module__) == "library" and not isinstance(part, nn.Module) else part
                    for part in parts]
        if issubclass(kind, self.torch.Tensor):
            return self.visit_tensor(value)
        if issubclass(kind, (bytearray, array.array, memoryview, *self.ndarray)):
            return self.visit_array(value)
        if kind.__module__ == "diffusers.hooks._helpers":  # signatures, which are looked up on first use
            return []
        if offloading.is_bookkeeping(kind):
            self.values.append(kind)
            return []
        if (members := members_of(value)) is not None:
            if kind is FunctionType and origin_of(value.__globals__.get("__name__")) == "program":
                members += map(value.__globals__.get, _global_names(value.__code__))
            self.values += value.__code__ if kind is FunctionType else kind, len(members)
            return self.budget.objects(members)
        self.identify(value)
        origin = origin_of(vars(value).get("__module__", "builtins")) if issubclass(kind, type) else ""
        if origin == "program" or origin == "library" and issubclass(value, nn.Module):
            return [*value.__bases__, *(part for name, part in vars(value).items() if name == "__call__" or name[:2] != "__")]
        return []

    def identify(self, value: Any) -> None:
        with contextlib.suppress(TypeError):
            value = weakref.ref(value)  # the same object on every call, for as long as it is held
        self.values.append(id(value))
        self.held.append(value)

    def visit_array(self, a: Any) -> list[Any]:
        flat = a
        if isinstance(a, self.ndarray):
            self.values += str(flat.dtype), flat.shape, flat.strides, flat.ctypes.data
            if flat.dtype.hasobject:
                return [flat.tolist()]
            if isinstance(flat.base, (self.torch.Tensor, *self.ndarray)):  # a tensor may have moved its memory
                return [flat.base]
            if isinstance(owner := getattr(flat.base, "base", None), self.ndarray):  # as_strided wraps its base
                return [owner]
            flat = flat.ravel("K").view("u1") if flat.flags.writeable else b""
        view = memoryview(flat)
        if view.readonly or not view.nbytes:  # it may map a file that has shrunk
            self.identify(a)
            return []
        return [self.torch.frombuffer(view, dtype=self.torch.uint8)]

    def visit_tensor(self, t: Any) -> list[Any]:
        if not self.torch.nn.parameter.is_lazy(t):
            self.tensors.append(t)
            self.values += t.device, t.is_inference() or t._version
            if t.layout is self.torch.strided and not t.is_nested:
                self.values += t.stride(), t.storage_offset()
        if isinstance(t, self.torch.nn.Parameter):  # Module.to replaces other tensors
            self.values.append(id(t))
        self.values += type(t), t.is_leaf and t.grad is None, *vars(t)
        return [*vars(t).values(), *_inner_tensors(t)]

    def read_tensors(self) -> None:
        """Reads their elements, because a write through Tensor.data or NumPy, or in inference mode, leaves no other trace."""
        for tensor in self.tensors:
            self.values += tensor.dtype, tensor.shape
            if not _inner_tensors(tensor):
                self.values.append(self.checksum(tensor))

    def checksum(self, tensor: Any) -> int:
        return sampled_checksum(tensor)

    def visit_module(self, module: Any) -> list[Any]:
        self.modules[id(module)] = module
        if reset_cache(module):
            self.cached[id(module)] = module
        attributes = {name: value for name, value in vars(module).items() if type(value) not in self.TABLES or value}
        self.note_offload_hook(module)
        if id(module) in self.offloaded:
            self.describe_offloaded(module)
            attributes.pop("_parameters", None)
            attributes.pop("_buffers", None)
        # diffusers attaches accelerate's hooks anew after each call, in another order.
        for name in ("_hf_hook", "_old_forward", "forward"):
            if name in attributes:
                attributes[name] = offloading.without_hooks(attributes.pop(name))
        for table in ("_modules", "_parameters"):
            attributes.update(attributes.pop(table, {}).items())
        # diffusers adds its table of hooks on first use, and transformers its hooks.
        if registry := attributes.pop("_diffusers_hook", None):
            attributes.update(registry.hooks)
            attributes.pop(offloading.PREFETCH_HOOK, None)
            attributes.pop(offloading.TRACKER_HOOK, None)
        attributes.pop("_output_capturing_hooks_installed", None)
        for key, hook in attributes.pop("_forward_hooks", {}).items():
            if getattr(hook, "__module__", "") != "transformers.utils.output_capturing":
                attributes[key] = hook
        self.values += id(module), *attributes
        return [type(module), *attributes.values()]

    def note_offload_hook(self, module: Any) -> None:
        hook = offloading.hook_of(module)
        if not hook:
            return
        offloading.await_prefetch(hook)
        held = offloading.held_weights(hook)
        self.hooked[id(module)] = module
        self.mark_offloaded(module, holds_weights=held is None)
        for tensor in held or []:
            self.add_offloaded(tensor)

    def mark_offloaded(self, module: Any, holds_weights: bool) -> None:
        self.offloaded.update(dict.fromkeys(map(id, module.modules()), holds_weights))

    def describe_offloaded(self, module: Any) -> None:
        """Leaves out the devices, identities and versions of the tensors, which change whenever the weights move."""
        for name, tensor in (*module._parameters.items(), *module._buffers.items()):
            if tensor is None:
                continue
            self.values += name, tensor.dtype, tensor.shape
            if self.offloaded[id(module)]:
                self.add_offloaded(tensor)

    def add_offloaded(self, tensor: Any) -> None:
        self.tensors.append(tensor)
        for inner in _inner_tensors(tensor):
            self.add_offloaded(inner)


def _inner_tensors(tensor: Any) -> list[Any]:
    """Returns the data of a quantized or distributed tensor."""
    if not hasattr(tensor, "__tensor_flatten__"):
        return []
    parts = [getattr(tensor, name) for name in tensor.__tensor_flatten__()[0]]
    return [part for part in parts if isinstance(part, sys.modules["torch"].Tensor)]
