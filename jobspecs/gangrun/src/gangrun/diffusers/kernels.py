"""Selects how transformers compute: diffusers' attention backend, and torch.compile."""

import traceback

import torch

import gangrun

# Compiled versions of one function. Beyond PyTorch's default of 8, further video sizes would run uncompiled.
RECOMPILE_LIMIT = 256


def set_attention_backend(model: torch.nn.Module, backend: str) -> None:
    if not any(hasattr(getattr(layer, "processor", None), "_attention_backend") for layer in model.modules()):
        raise gangrun.Error("bad_model", f"{type(model).__name__} does not support GANGRUN_ATTENTION_BACKEND")
    try:
        model.set_attention_backend(backend)
    except (ValueError, RuntimeError, ImportError) as e:
        raise ValueError(f"GANGRUN_ATTENTION_BACKEND: {e}") from e
    for path, layer in model.named_modules() if type(model).__name__.startswith("LTX") else ():
        if path.endswith("attn2"):  # attention to the text has a mask, which flash and sage reject
            layer.set_attention_backend("native")


def is_from_attention_backend(error: BaseException) -> bool:
    return _passed_through(error, "diffusers.models.attention_dispatch")


def require_compilable(model: torch.nn.Module, backend: str) -> None:
    if backend not in torch.compiler.list_backends(exclude_tags=()):
        raise ValueError(f"GANGRUN_COMPILE must be off or a backend of torch.compile, such as inductor, not {backend!r}")
    if not model._repeated_blocks:
        raise gangrun.Error("bad_model", f"{type(model).__name__} does not support GANGRUN_COMPILE")


def compile_blocks(model: torch.nn.Module, backend: str) -> None:
    """Compiles the repeated blocks of a run's own copy of the layers. All blocks and later runs share the compiled code.

    Unlike compile_repeated_blocks, it leaves the blocks' hooks out, whose state would cause recompilations. Shapes are static,
    because otherwise a video's rounding would depend on the sizes that the lane rendered before.
    """
    torch._dynamo.config.recompile_limit = RECOMPILE_LIMIT
    for block in model.modules():
        if type(block).__name__ in model._repeated_blocks:
            block.forward = torch.compile(block.forward, backend=backend, dynamic=False)


def interrupted_compiler(error: BaseException) -> bool:
    """Whether the error was raised inside the compiler, which patches PyTorch while it works."""
    return _passed_through(error, "torch._dynamo.convert_frame", "importlib")


def _passed_through(error: BaseException, *modules: str) -> bool:
    return any(frame.f_globals.get("__name__", "").startswith(modules) for frame, _ in traceback.walk_tb(error.__traceback__))
