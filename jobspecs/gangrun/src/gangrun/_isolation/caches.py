"""Clears what diffusers clears only at the end of a complete call: step caches, and the frames that a video VAE keeps."""

from __future__ import annotations

from typing import Any


def reset_cache(module: Any) -> bool:
    """Clears a module's own caches, and not those of its submodules. Returns whether it has any."""
    attributes = vars(module)
    registry = attributes.get("_diffusers_hook")
    has_step_cache = registry is not None and any(hook._is_stateful for hook in registry.hooks.values())
    if has_step_cache:
        module._diffusers_hook.reset_stateful_hooks(recurse=False)
    is_diffusers = "_internal_dict" in attributes and type(module).__module__.startswith("diffusers.")
    has_frame_cache = is_diffusers and hasattr(module, "clear_cache")
    if has_frame_cache:
        module.clear_cache()
    return has_step_cache or has_frame_cache
