"""Ranks with injected faults, over gloo. go test's -everything makes a hundred clean runs, and counts the FLOPs of all blocks."""

import contextlib
import itertools
import os
import pathlib
import random
import socket
import sys
import tempfile
import unittest
from unittest import mock

import diffusers
import torch
from PIL import Image
from torch.utils.flop_counter import FlopCounterMode

import gangrun
from gangrun.diffusers import render, sequence_parallel, tiny_model, verification

from ..rank import Rank

EVERYTHING = bool(os.environ.get("GANGD_EVERYTHING"))
STEPS = 2


@contextlib.contextmanager
def injected(pipe, part="blocks.1", factor=1.01, since=0, only_tokens=None):
    """Scales a part's output, once so many forward passes have begun. only_tokens limits it to inputs of that length."""
    passes = []

    def distort(output):
        healthy = len(passes) < since or only_tokens not in (None, output.shape[1])
        return output if healthy else output * float(factor)

    with contextlib.ExitStack() as stack:
        for transformer in render.transformers_of(pipe):
            stack.enter_context(transformer.register_forward_pre_hook(lambda *_: passes.append(1)))
        if part == "attention":
            attention = sequence_parallel.dispatch_attention_fn
            stack.enter_context(mock.patch.object(sequence_parallel, "dispatch_attention_fn",
                                                  lambda *args, **options: distort(attention(*args, **options))))
        else:
            component, _, name = part.rpartition(":")
            for model in [getattr(pipe, component)] if component else render.transformers_of(pipe):
                stack.enter_context(model.get_submodule(name).register_forward_hook(lambda _, __, output: distort(output)))
        yield


def serve(path):
    """Runs render.py with the fault, model and mode that the params name. Its result is the raw frames."""
    def load():
        models = {}
        for name in ("float32", "bfloat16", "image"):
            directory = os.path.join(os.path.dirname(path), "image" if name == "image" else "text")
            models[name] = render.load(gangrun.Model(name, dir=directory))
        for transformer in render.transformers_of(models["bfloat16"][0]):
            transformer.to(torch.bfloat16)
        return models

    def faulty(models, run):
        loaded = models[run.params.pop("model", "float32")]
        loaded[0].register_to_config(expand_timesteps=run.params.pop("expand_timesteps", False))
        render.VERIFY = run.params.pop("mode", "enforce")
        fault = run.params.pop("faults", {}).get(str(run.rank))
        with contextlib.nullcontext() if fault is None else injected(loaded[0], **fault):
            return render.render(loaded, run)

    def write_frames(path, frames, *_):
        pathlib.Path(path).write_bytes(frames.numpy().tobytes() + torch.get_rng_state().numpy().tobytes())

    os.environ["GANGD_RUNNER_SOCKET"] = path
    render.write_video = write_frames
    gangrun.serve(load, faulty)


class VerificationTest(unittest.TestCase):
    attempts = itertools.count(1)

    @classmethod
    def setUpClass(cls):
        cls.dir = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        tiny_model.wan().save_pretrained(cls.dir / "text")
        tiny_model.wan(image_to_video=True).save_pretrained(cls.dir / "image")
        Image.radial_gradient("L").save(cls.dir / "first.png")
        cls.ranks = [Rank(f"{cls.dir}/{i}.sock", serve) for i in range(5)]
        for rank in cls.ranks:
            cls.addClassCleanup(rank.close)
            rank.until("ready")

    def run_gang(self, world, order=None, checkpoint_at=0, **params):
        """Returns each rank's last message, and keeps the warnings and checkpoints in self.reports."""
        with socket.create_server(("127.0.0.1", 0)) as free:
            env = {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(free.getsockname()[1])}
        params = {"prompt": "a cat", "width": 48, "height": 32, "frames": 5, "steps": STEPS, **params}
        inputs = {"image": str(self.dir / "first.png")} if params.get("model") == "image" else {}
        order = {"gang": "test", "attempt": next(self.attempts), "inputs": inputs, **(order or {})}
        for i, rank in enumerate(self.ranks[:world]):
            rank.send("run", **order, rank=i, world=world, env=env, params=params, output_dir=str(self.dir),
                      checkpoint_dir=str(self.dir), checkpoint_at=checkpoint_at)
        self.reports, ends = [], []
        for rank in self.ranks[:world]:
            while (message := rank.until("result", "error", "warning", "checkpoint"))["type"] in ("warning", "checkpoint"):
                self.reports.append(message)
            ends.append(message)
        return ends

    def video(self, world, **params):
        ends = self.run_gang(world, **params)
        self.assertEqual([end["type"] for end in ends], ["result"] * world, ends)
        return pathlib.Path(ends[0]["path"]).read_bytes()

    def blamed(self, world, **params):
        """Returns the classes and culprits that the ranks report. A rank may instead lose a peer that has reported."""
        ends = self.run_gang(world, **params)
        self.assertTrue(all(end["type"] == "error" and end["retryable"] for end in ends), ends)
        self.errors = [end for end in ends if end["class"] != "peer_lost"]
        return {(error["class"], error.get("rank")) for error in self.errors}

    def test_clean_runs_raise_no_alarm(self):
        choose = random.Random(0)
        for model in ("float32", "bfloat16"):
            for seed in range(100 if EVERYTHING else 2):
                self.video(choose.choice([2, 3, 4, 4, 5]), model=model, seed=seed, width=choose.randint(1, 112),
                           height=choose.randint(1, 80), frames=choose.randint(1, 13), steps=choose.randint(2, 4),
                           prompt="".join(choose.choices("abcdefgh ", k=choose.randint(0, 40))),
                           guidance_scale=choose.choice([1, 4, 9]), expand_timesteps=seed % 4 == 1)
        self.video(3, model="image")

    def test_result_and_random_state_are_unchanged(self):
        self.assertEqual(self.video(3), self.video(3, mode="off"))

    def test_checksums_alone_miss_a_fault(self):
        self.assertNotEqual(self.video(3, mode="off", faults={1: {}}), self.video(3, mode="off"))

    def test_fault_in_each_part_names_its_rank(self):
        parts = ["blocks.1", "blocks.0.attn1.norm_k", "blocks.1.attn1.to_v", "blocks.1.attn1.to_out.0", "blocks.1.attn2.to_v",
                 "blocks.2.ffn", "attention", "patch_embedding", "text_encoder:encoder.final_layer_norm"]
        for i, part in enumerate(parts):
            with self.subTest(part):
                self.assertEqual(self.blamed(3, faults={i % 3: {"part": part}}), {("corrupt", i % 3)})

    def test_fault_is_found_after_steps_that_a_cache_skipped(self):
        cache = "taylorseer disable_cache_before_step=1"
        self.assertEqual(self.blamed(3, steps=8, step_cache=cache, faults={1: {"since": 3}}), {("corrupt", 1)})

    def test_fault_in_the_decoder(self):
        self.assertEqual(self.blamed(3, faults={0: {"part": "vae:decoder"}}), {("corrupt", 0)})

    def test_peers_do_not_wait_for_the_check_of_the_decode(self):
        faults = {0: {"part": "vae:decoder", "since": 1}}
        first, *peers = self.run_gang(3, faults=faults)
        self.assertEqual((first["class"], first["rank"], first["retryable"]), ("corrupt", 0, True))
        self.assertEqual([peer["type"] for peer in peers], ["result", "result"])
        self.video(3, mode="report", faults=faults)
        self.assertEqual([(r["type"], r["class"], r["rank"]) for r in self.reports], [("warning", "corrupt", 0)])

    def test_fault_in_bfloat16(self):
        self.assertEqual(self.blamed(3, model="bfloat16", faults={2: {"factor": 1.05}}), {("corrupt", 2)})

    def test_first_rank_with_nan_is_named(self):
        self.assertEqual(self.blamed(3, faults={1: {"factor": "nan"}}), {("corrupt", 1)})

    def test_fault_in_the_last_pass_is_not_checkpointed(self):
        self.assertEqual(self.blamed(4, faults={2: {"since": 2 * STEPS}}, checkpoint_at=STEPS), {("corrupt", 2)})
        self.assertEqual((self.reports, self.errors[0].get("good_step", 0)), ([], 0))
        self.assertIn(f"in step {STEPS}, and they differ in block 1", self.errors[0]["message"])

    def test_good_step_is_where_the_attempt_began(self):
        undisturbed = self.video(3, steps=3, checkpoint_at=1)
        resume = {"resume": {"step": 1, "shards": [{"rank": 0, "path": self.reports[0]["path"]}]}}
        self.assertEqual(self.blamed(3, order=resume, steps=3, faults={0: {"since": 3}}), {("corrupt", 0)})
        self.assertEqual(self.errors[0]["good_step"], 1)
        self.assertEqual(self.video(3, order=resume, steps=3), undisturbed)

    def test_faulty_checker_is_named(self):
        self.assertEqual(self.blamed(3, faults={1: {"only_tokens": verification.SAMPLED_TOKENS}}), {("corrupt", 1)})

    def test_fault_that_spares_the_checks_is_named(self):
        self.assertEqual(self.blamed(3, faults={1: {"only_tokens": 4}}), {("corrupt", 1)})

    def test_two_faulty_neighbors_do_not_outvote_a_healthy_rank(self):
        for world in (4, 5):
            self.assertIn(self.blamed(world, faults={1: {}, 2: {"factor": 0.9}}), [{("corrupt", 1)}, {("corrupt", 2)}])

    def test_two_ranks_dispute(self):
        self.assertLessEqual(self.blamed(2, faults={1: {}}), {("disputed", 0), ("disputed", 1)})
        self.assertTrue(self.errors)

    def test_empty_shares(self):
        three_tokens = {"width": 16, "height": 16, "frames": 9}
        self.video(5, **three_tokens)
        self.assertEqual(self.blamed(5, **three_tokens, faults={2: {}}), {("corrupt", 2)})
        self.assertEqual(self.blamed(5, **three_tokens, faults={3: {"part": "attention"}}), {("corrupt", 3)})

    def test_report_mode_warns_once_and_continues(self):
        self.video(3, mode="report", faults={2: {}})
        self.assertEqual([(r["type"], r["class"], r["rank"]) for r in self.reports], [("warning", "corrupt", 2)])


class ToleranceTest(unittest.TestCase):
    def test_error_of_a_sublayer_is_relative_to_the_residual_stream(self):
        residual, sublayer = torch.tensor([[1.0, 0.0], [0.0, 0.1]])
        for factor, detected in ((1.29, False), (1.31, True)):
            error = verification._relative_error(residual + factor * sublayer, residual + sublayer, residual)
            self.assertEqual(error.item() > verification.TOLERANCES[torch.bfloat16], detected)


class CostTest(unittest.TestCase):
    """One step of Wan 14B on the meta device, where reading a value fails: so nothing but Verifier.gather synchronizes."""

    def flops(self, model, parallel, world, rank, height, width):
        """Returns the FLOPs of a rank's two forward passes, and of their verification."""
        run = mock.Mock(rank=rank, world=world, resumed_step=0)
        parallel.configure(rank, world, run.wait)
        verifier = verification.Verifier(parallel, run, "enforce", torch.bfloat16)
        verifier.gather = lambda errors: [dict.fromkeys(errors, 0.0)] * world
        with torch.device("meta"), torch.no_grad(), mock.patch("torch.distributed.all_to_all_single"):
            with FlopCounterMode(display=False) as forward:
                model(torch.empty(1, 16, 21, height // 8, width // 8), torch.empty(1), torch.empty(1, 512, 4096))
            with FlopCounterMode(display=False) as check:
                verifier.verify_step()
        return 2 * forward.get_total_flops(), check.get_total_flops()

    def test_at_most_three_percent_of_the_flops(self):
        with torch.device("meta"):
            model = diffusers.WanTransformer3DModel(num_layers=40 if EVERYTHING else 1)
        parallel = sequence_parallel.SequenceParallel([model])
        # The last rank has the least work: of 64, it has no attention head.
        for world, (height, width) in itertools.product((8, 64), ((720, 1280), (480, 832))):
            step, check = self.flops(model, parallel, world, world - 1, height, width)
            print(f"{width}x{height} on {world} ranks: {check:.3g} of {step:.3g} FLOPs, {check / step:.2%}", file=sys.__stderr__)
            self.assertTrue(0 < check <= 0.03 * step)
