"""A rendezvous that can be cancelled, unlike torch's own."""

from __future__ import annotations

import concurrent.futures
import contextlib
import datetime
import functools
import os
import socket
import threading
import time
from collections.abc import Callable
from typing import Any

from .._attempt import Attempt
from .._errors import Cancelled, Error

RENDEZVOUS_POLL_SECONDS = 0.005
STORE_CONNECT_SECONDS = 0.25  # for the first attempt to connect to rank 0's store
ABANDONED_CONNECT_SECONDS = 3  # added to the wait for such an attempt of a stopped run


class Rendezvous:
    def __init__(self, dist: Any, attempt: Attempt, timeout: datetime.timedelta) -> None:
        self.dist, self.attempt, self.timeout = dist, attempt, timeout
        self.join_connection: Callable[[], None] = lambda: None  # waits for the latest thread of connect

    def meet(self, offer: str = "") -> Any:
        """Returns the store once all ranks have reached it, and have counted themselves as holders of the group they offer."""
        host, port = os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"])
        is_server = self.attempt.rank == 0 and os.environ.get("TORCHELASTIC_USE_AGENT_STORE") != "True"  # else torchrun is
        if is_server:
            store = self.dist.TCPStore(host, port, is_master=True, timeout=self.timeout, wait_for_workers=False)
        else:
            store = self.connect(host, port)
        store = self.dist.PrefixStore(f"{self.attempt.gang}/{self.attempt.number}", store)
        store.add(f"kept/{offer}", 1)
        store.add("joined", 1)
        # Connecting cannot be interrupted, and hangs without a peer. So the first rank to decide does so for all.
        try:
            self.poll(lambda: store.add("joined", 0) >= self.attempt.world, f"not all {self.attempt.world} ranks joined")
        except Cancelled:
            with contextlib.suppress(RuntimeError):  # rank 0 has closed the store
                if store.compare_set("decision", "", "leave") == b"connect":
                    return store
            raise
        if store.compare_set("decision", "", "connect") != b"connect":
            raise Error("peer_lost", "a rank was stopped before all had joined", retryable=True)
        return store

    def connect(self, host: str, port: int) -> Any:
        """Returns a client of rank 0's store. If rank 0 has just left, torch retries until its timeout and cannot be
        interrupted. So it connects in a thread, with a timeout that starts short and doubles for a slow network."""
        def dial(result: concurrent.futures.Future[Any], timeout: datetime.timedelta) -> None:
            try:
                result.set_result(self.dist.TCPStore(host, port, is_master=False, timeout=timeout, wait_for_workers=False))
            except Exception as e:
                result.set_exception(e)

        limit = datetime.timedelta(seconds=STORE_CONNECT_SECONDS)
        while True:
            self.poll(lambda: _is_listening(host, port), f"rank 0 did not listen on {host}:{port}")
            result: concurrent.futures.Future[Any] = concurrent.futures.Future()
            thread = threading.Thread(target=dial, args=(result, limit))  # a daemon thread would abort the process at exit
            thread.start()
            # With its retries, torch takes up to three times the timeout.
            self.join_connection = functools.partial(thread.join, 4 * limit.total_seconds() + ABANDONED_CONNECT_SECONDS)
            self.poll(result.done, f"rank 0 did not answer on {host}:{port}")
            try:
                store = result.result()
            except RuntimeError:
                self.attempt.check_cancelled()
                limit *= 2
                if limit > self.timeout:
                    raise
            else:
                store.set_timeout(self.timeout)
                return store

    def poll(self, done: Callable[[], bool], failure: str) -> None:
        deadline = time.monotonic() + self.timeout.total_seconds()
        while not done():
            self.attempt.check_cancelled()
            if time.monotonic() > deadline:
                raise Error("peer_lost", f"{failure} within {self.timeout} (timeout of init_process_group)", retryable=True)
            time.sleep(RENDEZVOUS_POLL_SECONDS)


def _is_listening(host: str, port: int) -> bool:
    try:
        socket.create_connection((host, port), timeout=0.5).close()
    except OSError:
        return False
    return True
