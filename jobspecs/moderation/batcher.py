"""Batches the inputs of concurrent requests."""

import asyncio
from concurrent.futures import Executor

from classifiers import Classifier, Scores

BATCH_SIZE = 8


class Batcher:
    """Classifies what arrived during the previous batch, so a lone request never waits. The caller bounds the queue."""

    def __init__(self, classifier: Classifier, executor: Executor) -> None:
        self.classifier = classifier
        self._executor = executor
        self._queue: asyncio.Queue[tuple[str, asyncio.Future[Scores]]] = asyncio.Queue()
        self._worker = asyncio.create_task(self._run())

    def submit(self, value: str) -> asyncio.Future[Scores]:
        """Queues an input. Cancelling the future withdraws it."""
        future: asyncio.Future[Scores] = asyncio.Future()
        self._queue.put_nowait((value, future))
        return future

    async def _take(self) -> dict[asyncio.Future[Scores], str]:
        batch: dict[asyncio.Future[Scores], str] = {}
        while not batch or (len(batch) < BATCH_SIZE and not self._queue.empty()):
            value, future = await self._queue.get()
            if not future.cancelled():
                batch[future] = value
        return batch

    async def _run(self) -> None:
        while batch := await self._take():
            outcomes: list[Scores | Exception]
            try:
                outcomes = list(await asyncio.wrap_future(self._executor.submit(self.classifier.classify, list(batch.values()))))
            except Exception as error:
                outcomes = [error] * len(batch)
            for future, outcome in zip(batch, outcomes, strict=True):
                if future.cancelled():
                    continue
                if isinstance(outcome, Exception):
                    future.set_exception(outcome)
                else:
                    future.set_result(outcome)
