"""Limits the memory of a pipeline's decode, and takes the frames and the sound from its output."""

import copy
import functools
from typing import Any

import torch
from diffusers import DiffusionPipeline
from diffusers.models.autoencoders.vae import DecoderOutput
from diffusers.video_processor import VideoProcessor

import gangrun
from gangrun.diffusers.mp4 import Sound
from gangrun.diffusers.settings import require_choice, setting

OUTPUT_TYPE = "pt"
LTX_TILE_FRAMES = 264  # LTX-Video is made for up to 257 frames, which then need no seam
LTX_OVERLAP_FRAMES = 24


def configure_tiling(vae: Any) -> None:
    if require_choice("GANGRUN_VAE_TILING", setting("GANGRUN_VAE_TILING", "on"), ("on", "off")) == "off":
        return
    if hasattr(vae, "use_tiling"):
        vae.enable_tiling()
    if type(vae).__name__.startswith("AutoencoderKLLTX"):  # the other families decode a few frames at a time by themselves
        frames, stride = setting("GANGRUN_VAE_TILE_FRAMES", str(LTX_TILE_FRAMES)), vae.temporal_compression_ratio
        if not frames.isdecimal() or int(frames) % stride or int(frames) < 2 * LTX_OVERLAP_FRAMES:
            raise ValueError(f"GANGRUN_VAE_TILE_FRAMES must be a multiple of {stride} and at least {2 * LTX_OVERLAP_FRAMES}, "
                             f"not {frames!r}")
        vae.enable_tiling(tile_sample_min_num_frames=int(frames), tile_sample_stride_num_frames=int(frames) - LTX_OVERLAP_FRAMES)
        vae.use_framewise_decoding = True


def min_latents(vae: Any) -> int:
    """Returns the smallest height or width that the VAE decodes. LTX-2 pads by reflection, which takes two values."""
    return 2 if vae.config.get("decoder_spatial_padding_mode") == "reflect" else 1


def fit_tiles(pipe: DiffusionPipeline, shape: dict[str, int]) -> None:
    """Corrects the tiling of an LTX decoder in a run's pipeline."""
    if not type(pipe.vae).__name__.startswith("AutoencoderKLLTX"):
        return
    vae = vars(pipe)["vae"] = copy.copy(pipe.vae)
    pixels = vae.spatial_compression_ratio
    # The tiles move closer together if the last one would be too narrow, as at a height of 480.
    for side in shape.keys() & {"height", "width"} if min_latents(vae) > 1 else ():
        strides = range(getattr(vae, name := f"tile_sample_stride_{side}"), 0, -pixels)
        setattr(vae, name, next(stride for stride in strides if shape[side] % stride != pixels))
    undivided = copy.copy(vae)
    undivided.use_framewise_decoding = False
    vae._temporal_tiled_decode = functools.partial(_decode_in_pieces, undivided)


def _decode_in_pieces(vae: Any, latents: torch.Tensor, *args: Any, return_dict: bool = True, **options: Any) -> Any:
    """Replaces diffusers' temporal tiling, which puts later tiles one frame late, and holds the video twice."""
    ratio, length, stride = vae.temporal_compression_ratio, vae.tile_sample_min_num_frames, vae.tile_sample_stride_num_frames
    frames, overlap = (latents.shape[2] - 1) * ratio + 1, length - stride
    for start in range(0, frames - 1 - overlap, stride):
        piece = vae._decode(latents[:, :, start // ratio:(start + length) // ratio + 1], *args, **options).sample
        if start == 0:
            video = piece.new_empty(*piece.shape[:2], frames, *piece.shape[3:])
        else:
            for i in range(overlap):
                piece[:, :, i].lerp_(video[:, :, start + i], 1 - i / overlap)
        video[:, :, start:start + piece.shape[2]] = piece
        del piece
    return DecoderOutput(sample=video) if return_dict else (video,)


class InPlaceVideoProcessor(VideoProcessor):
    """Returns the decoder's own tensor. diffusers copies the whole video several times, for arrays also as float32."""

    def postprocess_video(self, video: torch.Tensor, output_type: str = "np", **options: Any) -> Any:
        if output_type != OUTPUT_TYPE or options or not self.config.do_normalize:
            return super().postprocess_video(video, output_type, **options)
        return video.mul_(0.5).add_(0.5).clamp_(0, 1).transpose(1, 2)


def avoid_copies(pipe: DiffusionPipeline) -> None:
    if type(getattr(pipe, "video_processor", None)) is VideoProcessor:
        pipe.video_processor = copy.copy(pipe.video_processor)
        pipe.video_processor.__class__ = InPlaceVideoProcessor


def frames_of(output: Any) -> torch.Tensor:
    """Returns a view of (frames, height, width, 3)."""
    return output.frames[0].permute(0, 2, 3, 1)


def sound_of(output: Any, pipe: DiffusionPipeline) -> Sound | None:
    if getattr(output, "audio", None) is None:
        return None
    vocoder = getattr(getattr(pipe, "vocoder", None), "config", {})
    if not (rate := vocoder.get("output_sampling_rate") or getattr(pipe, "audio_sample_rate", None)):
        raise gangrun.Error("bad_model", f"{type(pipe).__name__} returns sound, but this runner cannot find its sampling rate")
    return Sound(output.audio[0], rate)
