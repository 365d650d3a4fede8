"""render.py with three parked pipelines on two ranks. Its results are the raw frames."""

import hashlib
import importlib
import os
import pathlib
import re
import signal
import tempfile
import unittest

from gangrun.diffusers import render, tiny_model

from ..lane import Lane

PARAMS = {"prompt": "a cat", "width": 32, "height": 32, "frames": 5, "steps": 3}


def program():
    importlib.reload(render)  # reads the lane's environment
    render.write_video = lambda path, frames, *_: pathlib.Path(path).write_bytes(frames.numpy().tobytes())
    render.main()


class ParkedWanTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        root = cls.enterClassContext(tempfile.TemporaryDirectory())
        cls.dirs = [f"{root}/{seed}" for seed in range(3)]
        for seed, directory in enumerate(cls.dirs):
            tiny_model.save("wan-lora", directory, seed)

    def finish(self, lane):
        return hashlib.sha256(pathlib.Path(lane.expect("result")[0]["path"]).read_bytes()).hexdigest()

    def video(self, lane, order=None, **params):
        lane.start(order, **PARAMS, **params)
        return self.finish(lane)

    def hold(self, lane):
        """Starts a run that waits after its first step. Returns the run, and the order that resumes from there."""
        first, *_ = lane.ranks
        os.kill(first.process.pid, signal.SIGSTOP)  # or the run might pass the step before the order arrives
        run = lane.start(**PARAMS)
        lane.send("checkpoint", **run, at_step=1, hold=True)
        os.kill(first.process.pid, signal.SIGCONT)
        shards = [{"rank": i, "path": rank.until("checkpoint")["path"]} for i, rank in enumerate(lane.ranks)]
        return run, {"resume": {"step": 1, "shards": shards}}

    def test_lora_stays_out_of_the_shared_weights(self):
        lane = Lane(self, program, ranks=2)
        model = lane.load("wan", dir=self.dirs[0])
        lane.wake(model)

        def stored():
            return [hashlib.sha256(path.read_bytes()).digest() for path in sorted(lane.shared.glob(f"{model}/*"))]

        weights, plain, anime = stored(), self.video(lane), self.video(lane, lora="anime")
        self.assertNotEqual(anime, plain)
        self.assertEqual(self.video(lane), plain)
        self.assertEqual(self.video(lane, lora="anime"), anime)
        lane.wake(lane.load("other", dir=self.dirs[1]))
        lane.wake(model)
        self.assertEqual((self.video(lane), stored()), (plain, weights))

    def test_compiled_model_with_a_cache_resumes_after_parking(self):
        lane = Lane(self, program, ranks=2, GANGRUN_COMPILE="eager", GANGRUN_STEP_CACHE="first_block threshold=9")
        tiny_model.save("ltx", str(lane.dir / "ltx"))
        ltx, wan = lane.load("ltx", dir=str(lane.dir / "ltx")), lane.load("wan", dir=self.dirs[0])
        lane.wake(ltx)
        run, resume = self.hold(lane)
        lane.send("checkpoint", **run, at_step=1)
        want = self.finish(lane)
        lane.wake(wan)
        self.assertEqual(lane.mapped_files(), {f"{lane.shared}/{wan}/model"})
        lane.wake(ltx)
        self.assertEqual(self.video(lane, resume), want)

    def test_cancel_keeps_the_lane(self):
        lane = Lane(self, program, ranks=2)
        lane.wake(lane.load("wan", dir=self.dirs[0]))
        lane.send("cancel", **self.hold(lane)[0])
        self.assertEqual([error.get("retire") for error in lane.expect("error")], [None, None], lane.log)

    def test_alternating_models_equal_fresh_processes(self):
        want = []
        for directory in self.dirs:
            fresh = Lane(self, program, 2, GANGD_PARKING="", GANGD_MODEL_DIR=directory)
            fresh.expect("ready")
            want.append(self.video(fresh))
        self.assertEqual(len(set(want)), 3)

        lane = Lane(self, program, 2)
        ids = [lane.load(f"m{i}", dir=self.dirs[i], version=f"v{i}") for i in range(2)]
        lane.wake(ids[0])
        run, resume = self.hold(lane)
        ids.append(lane.load("m2", dir=self.dirs[2], version="v2", background=True))
        lane.send("checkpoint", **run, at_step=1)
        self.assertEqual(self.finish(lane), want[0])
        for i in (1, 2, 0, 2, 1):
            lane.wake(ids[i])
            self.assertEqual(self.video(lane), want[i])
            self.assertEqual(lane.mapped_files(), {f"{lane.shared}/{ids[i]}/model"})
        self.assertEqual(re.findall(r"^loaded (\S+)", lane.log, re.MULTILINE), self.dirs)
        self.assertEqual(lane.log.count("woke m2 "), 2 * 2)
        self.assertEqual(self.video(lane), want[1])

        lane.start(resume, **PARAMS)
        self.assertIn("bad_checkpoint", [error["class"] for error in lane.expect("error")])
        lane.wake(ids[0])
        self.assertEqual(self.video(lane, resume), want[0])

    def test_unregistered_model_keeps_its_identity(self):
        lane = Lane(self, program, WAN_MODEL=self.dirs[0])
        self.assertEqual(lane.wake(lane.load(self.dirs[1]))["model_digest"], self.dirs[0])
        self.assertEqual(re.findall(r"^loaded (\S+)", lane.log, re.MULTILINE), self.dirs[:1])
        self.assertIn(f"using the template's model {self.dirs[0]}", lane.log)

    def test_substituted_weights_warn_every_gang(self) -> None:
        for name, declared, warnings in (("ltx", "", 2), ("ltx", "ltx", 0), ("wan-2.2", "", 0)):
            lane = Lane(self, program, WAN_MODEL=self.dirs[0], GANGRUN_MODEL_NAMES=declared,
                        NOMAD_JOB_PARENT_ID="gangd.wan-2.2.node.lane")
            lane.wake(lane.load(name))
            self.assertEqual(self.video(lane), self.video(lane))
            self.assertEqual(lane.log.count("warning: assumed_weights"), warnings, name)

    def test_unpushed_model_is_not_replaced_by_the_templates(self):
        lane = Lane(self, program, WAN_MODEL=self.dirs[0], GANGRUN_MODEL_NAMES="wan, wan-2.2")
        self.assertIn("push it", lane.refuse("bad_model", "ltx")["message"])
        lane.load("wan-2.2")
