"""A run with one of diffusers' step caches resumes to what diffusers alone computes, or refuses its checkpoint."""

import dataclasses

import diffusers
import pytest
import torch
from diffusers.hooks import HookRegistry, ModelHook

import gangrun
from gangrun._checkpoint.shard import pack_shard, read_shard, write_synced

from ..direct import DirectRun
from .test_stages import SMALL, TEXT, WAN_SIZE, quiet, wan_parts

STEPS = 8
CALL = SMALL | {"num_frames": 5, "num_inference_steps": STEPS, "guidance_scale": 3.0, "negative_prompt_embeds": -TEXT}
ATTENTION = {"spatial_attention_block_skip_range": 3, "spatial_attention_timestep_skip_range": (-1, 1001)}
CACHES = {
    "first block": lambda: diffusers.FirstBlockCacheConfig(threshold=0.5),
    "magnitude": lambda: diffusers.MagCacheConfig(num_inference_steps=STEPS, mag_ratios=[0.99] * STEPS),
    "Taylor": lambda: diffusers.TaylorSeerCacheConfig(cache_interval=3, cache_identifiers=[".*attn1"]),
    "Taylor, skipped layers": lambda: diffusers.TaylorSeerCacheConfig(cache_interval=3, skip_predict_identifiers=[".*ffn"]),
    "broadcast": lambda: diffusers.PyramidAttentionBroadcastConfig(**ATTENTION),
    "faster": lambda: diffusers.FasterCacheConfig(**ATTENTION, is_guidance_distilled=True),
    "spectral": lambda: diffusers.SeaCacheConfig(threshold=10),
}


def wan(cache=None):
    size = WAN_SIZE | {"num_layers": 3}
    pipe = quiet(diffusers.WanPipeline(**wan_parts(), transformer=diffusers.WanTransformer3DModel(**size)))
    if cache:
        pipe.transformer.enable_cache(cache())
    return pipe


def plain(pipe, calls=1):
    generator = torch.Generator().manual_seed(1)
    return torch.cat([pipe(**CALL, generator=generator).frames for _ in range(calls)])


@pytest.fixture
def attempt(tmp_path):
    def run_once(pipe, calls=1, resume_shards="own", **order):
        """Returns the latents, and the order's field to resume from the checkpoint."""
        generator = torch.Generator().manual_seed(1)
        with (direct := DirectRun(checkpoint_dir=str(tmp_path), **order)) as run:
            direct.attempt.resume_shards = resume_shards
            latents = torch.cat([pipe(**CALL, **run.diffusers(pipe, generator)).frames for _ in range(calls)])
        shards = [shard | {"rank": run.rank} for shard in direct.sent("checkpoint") if "path" in shard]
        return latents, shards and {"step": shards[0]["i"], "shards": shards}

    return run_once


@pytest.mark.parametrize("name", CACHES)
def test_resumes_after_every_step(attempt, name):
    undisturbed, resume = plain(wan(CACHES[name])), None
    assert not undisturbed.equal(plain(wan())), "the cache has no effect"
    for step in range(1, STEPS + 1):
        latents, resume = attempt(wan(CACHES[name]), checkpoint_at=step, resume=resume)
        assert resume and latents.equal(undisturbed), step


def test_resumes_in_a_later_stage(attempt):
    cache, resume = CACHES["magnitude"], None
    undisturbed = plain(wan(cache), calls=2)
    for step in (STEPS, STEPS + 3, 2 * STEPS):
        latents, resume = attempt(wan(cache), calls=2, checkpoint_at=step, resume=resume)
        assert resume and latents.equal(undisturbed), step


@pytest.mark.parametrize("written, read, order", [
    (CACHES["first block"], None, {}),
    (None, CACHES["first block"], {}),
    (CACHES["first block"], lambda: diffusers.FirstBlockCacheConfig(threshold=0.4), {}),
    (CACHES["magnitude"], lambda: diffusers.MagCacheConfig(num_inference_steps=STEPS, mag_ratios=[0.9] * STEPS), {}),
    (CACHES["Taylor"], lambda: dataclasses.replace(CACHES["Taylor"](), max_order=2), {}),
    (CACHES["first block"], CACHES["first block"], {"world": 4}),
    (CACHES["first block"], CACHES["first block"], {"rank": 1}),
])
def test_checkpoint_of_another_cache_is_refused(attempt, written, read, order):
    _, resume = attempt(wan(written), checkpoint_at=3, world=2)
    with pytest.raises(gangrun.Error, match="step cache") as raised:
        attempt(wan(read), resume=resume, **{"world": 2} | order)
    assert raised.value.kind == "bad_checkpoint"


def test_checkpoint_with_the_marker_of_release_0_5_resumes(attempt):
    cache = CACHES["first block"]
    _, resume = attempt(wan(cache), checkpoint_at=3)
    path = resume["shards"][0]["path"]
    header, state = read_shard({"path": path})
    state["locals"]["gangrun_caches"] = ("value", None)
    write_synced(path, pack_shard(header, state)[0])
    latents, _ = attempt(wan(cache), resume={"step": 3, "shards": [{"path": path, "rank": 0}]})
    assert latents.equal(plain(wan(cache)))


def test_cache_over_the_limit_is_not_saved(attempt, monkeypatch, capsys):
    monkeypatch.setenv("GANGRUN_MAX_CACHE_MIB", "1")
    assert attempt(wan(CACHES["first block"]), checkpoint_at=3)[1]
    monkeypatch.setenv("LOCAL_WORLD_SIZE", "10000")
    assert not attempt(wan(CACHES["first block"]), checkpoint_at=3)[1]
    assert "GANGRUN_MAX_CACHE_MIB" in capsys.readouterr().err


def test_cache_that_other_ranks_could_not_restore_is_not_saved(attempt):
    assert not attempt(wan(CACHES["first block"]), checkpoint_at=3, world=2, resume_shards="any")[1]


def test_unknown_stateful_hook_is_not_saved(attempt):
    class Own(ModelHook):
        _is_stateful = True

        def reset_state(self, module):
            pass

    pipe = wan()
    HookRegistry.check_if_exists_or_initialize(pipe.transformer.blocks[0]).register_hook(Own(), "own")
    assert not attempt(pipe, checkpoint_at=3)[1]
