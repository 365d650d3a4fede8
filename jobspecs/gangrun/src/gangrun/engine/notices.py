"""Finds the parts of a request that an engine accepts, but does not use."""

from typing import Any

from .config import Config

# gangd sends these with every video, whatever the client asks for. The adapter checks the shape of the result instead.
_ALWAYS_SENT = ("size", "width", "height", "frames", "fps", "steps")
_GUIDANCE_SCALES = ("guidance_scale", "guidance_scale_2", "true_cfg_scale")


def unused_inputs(config: Config, params: dict[str, Any], inputs: dict[str, str]) -> list[str]:
    """Returns sentences for the client. The request must have passed build_request."""
    given = [name for name, value in params.items() if name not in _ALWAYS_SENT and str(value).strip()]
    dropped = [name for name in given if not config.fields[name]]
    dropped += [name for name in inputs if not config.inputs[name]]
    notices = []
    if dropped:
        notices.append(f"The model does not use {', '.join(sorted(dropped))}.")
    if "negative_prompt" in given and "negative_prompt" not in dropped and _is_unguided(config, params):
        notices.append("The model does not use negative_prompt unless guidance_scale is above 1.")
    return notices


def _is_unguided(config: Config, params: dict[str, Any]) -> bool:
    """Without a scale, the engine's own default applies, which the adapter does not know."""
    scales = [params[name] for name in _GUIDANCE_SCALES if name in params and config.fields[name]]
    return bool(scales) and all(isinstance(scale, int | float) and scale <= 1 for scale in scales)
