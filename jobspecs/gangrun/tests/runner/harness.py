"""Calls render.py in the test's process, on one rank."""

import pathlib
import tempfile
import unittest
from typing import Any
from unittest import mock

import numpy

import gangrun
from gangrun.diffusers import render

from ..direct import DirectRun

PARAMS = {"prompt": "a cat", "width": 32, "height": 32, "frames": 9, "steps": 2}


def load(directory: pathlib.Path) -> render.Loaded:
    with mock.patch("gangrun.diffusers.render.gc"):  # a collection takes longer than the load
        return render.load(gangrun.Model(directory.name, dir=str(directory)))


class RunnerTest(unittest.TestCase):
    dir: pathlib.Path

    @classmethod
    def setUpClass(cls) -> None:
        cls.dir = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))

    def frames(self, loaded: render.Loaded, order: dict[str, Any] | None = None, checkpoint_at: int = 0,
               **params: Any) -> numpy.ndarray:
        """Returns the frames before they are encoded. A param that is ... is left out."""
        params = {name: value for name, value in (PARAMS | params).items() if value is not ...}
        self.direct = DirectRun(output_dir=str(self.dir), checkpoint_dir=str(self.dir), checkpoint_at=checkpoint_at,
                                params=params, **order or {})
        with self.direct as run, mock.patch("gangrun.diffusers.render.write_video") as write:
            render.render(loaded, run)
        _, frames, _, self.sound = write.call_args.args
        return numpy.stack(list(frames))

    def sent(self, kind: str) -> list[dict[str, Any]]:
        """Returns the last run's messages of a type."""
        return self.direct.sent(kind)

    def assert_resumes(self, loaded: render.Loaded, step: int, order: dict[str, Any] | None = None,
                       **params: Any) -> numpy.ndarray:
        whole = self.frames(loaded, order, step, **params)
        steps = [message["i"] for message in self.sent("step")]
        resume = {"step": step, "shards": [{"rank": 0, "path": self.sent("checkpoint")[0]["path"]}]}
        numpy.testing.assert_array_equal(self.frames(loaded, {**(order or {}), "resume": resume}, **params), whole)
        self.assertEqual([message["i"] for message in self.sent("step")], steps[step:])
        return whole

    def assert_refused(self, text: str, loaded: render.Loaded, order: dict[str, Any] | None = None, **params: Any) -> None:
        with self.subTest(order=order, params=params):
            with self.assertRaisesRegex(gangrun.Error, text) as raised:
                self.frames(loaded, order, **params)
            self.assertEqual((raised.exception.kind, raised.exception.retryable), ("bad_params", False))
            self.assertNotIn(str(self.dir), str(raised.exception))
