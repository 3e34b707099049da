"""Reads of items that a feed has already received, and raw payloads."""

import asyncio
import itertools
import json
import os
import unittest
from collections.abc import AsyncGenerator
from concurrent.futures import ThreadPoolExecutor
from random import Random
from unittest import mock

from gossip_mesh import Mesh, _feed, _threadsafe, blocking
from gossip_mesh._connection import Connection
from gossip_mesh._lines import LineParser

from .disturbances import interrupt
from .support import PATIENCE, Case, soon


async def numbers(count: int) -> AsyncGenerator[int, None]:
    for number in range(count):
        yield number


class ReadyItemsTest(unittest.TestCase):
    def test_a_blocking_feed_switches_threads_once_for_many_items(self) -> None:
        with mock.patch("gossip_mesh.blocking._wait", side_effect=_threadsafe.wait) as wait:
            self.assertEqual(list(blocking.Feed(_feed.Feed(numbers(1000), ahead=100))), list(range(1000)))
        self.assertLessEqual(wait.call_count, 12)

    def test_interruptions_neither_lose_nor_reorder_ready_items(self) -> None:
        random = Random(1)
        errors: list[BaseException] = []
        received: list[int] = []
        with blocking.Feed(_feed.Feed(numbers(3000), ahead=7)) as feed:
            for _ in range(200):
                # The list takes each item without a call, so only the feed can lose one.
                interrupt(random, lambda: received.extend(itertools.islice(feed, 50)), errors)
            received.extend(feed)
        self.assertEqual(received, list(range(3000)))
        self.assertTrue(errors)

    def test_threads_share_the_items(self) -> None:
        with blocking.Feed(_feed.Feed(numbers(5000), ahead=7)) as feed, ThreadPoolExecutor() as threads:
            shares: list[list[int]] = list(threads.map(list, [feed] * 4, timeout=PATIENCE))
        self.assertEqual(sorted(itertools.chain(*shares)), list(range(5000)))


class BufferTest(unittest.IsolatedAsyncioTestCase):
    async def test_a_waiting_read_continues_after_another_has_emptied_the_buffer(self) -> None:
        may_begin = asyncio.Event()

        async def late_numbers() -> AsyncGenerator[int | None, None]:
            yield None
            await may_begin.wait()
            for number in range(3):
                yield number

        async with _feed.Feed(late_numbers(), ahead=2) as feed:
            waiting = asyncio.ensure_future(feed.get())
            await asyncio.sleep(0)
            may_begin.set()
            await asyncio.sleep(0)
            self.assertEqual([await feed.get(), await feed.get(), await soon(waiting)], [0, 1, 2])


class RawPayloadTest(Case):
    def test_a_stream_may_be_cut_anywhere(self) -> None:
        payload = b'\n{"a":1,"payload_len":3}\n\xff'
        decoy = {"event": "x", "text": ',"payload_len":9\n', "tags": {"a": "", "payload_len": "9"}}
        head = {"event": "message", "payload_len": len(payload)}
        decoy_line, head_line = (json.dumps(it, separators=(",", ":")).encode() + b"\n" for it in (decoy, head))
        stream = decoy_line + (head_line + payload) * 2 + b"\n" + decoy_line
        message = head | {"payload": payload}
        for size in range(1, len(stream) + 1):
            parser = LineParser()
            lines = [line for at in range(0, len(stream), size) for line in parser.feed(stream[at : at + size])]
            self.assertEqual(lines, [decoy, message, message, decoy], size)

    async def test_large_messages_travel_without_encoding(self) -> None:
        a = await self.member("a")
        values = [os.urandom(700_000), b"\xff", "é\n" * 40_000, {"list": [0] * 40_000}, os.urandom(2000)]
        with (
            mock.patch.object(Connection, "send", autospec=True, side_effect=Connection.send) as send,
            mock.patch.object(LineParser, "feed", autospec=True, side_effect=LineParser.feed) as feed,
        ):
            async with a.subscribe("a&b ü") as messages:
                for value in values:
                    await a.publish("a&b ü", value)
                    self.assertTrue((await messages.get(PATIENCE)).value == value)
                await a.publish_many("a&b ü", values[:1])
                self.assertTrue((await messages.get(PATIENCE)).value == values[0])
        for calls in (send.call_args_list, feed.call_args_list):
            self.assertLess(sum(len(call.args[1]) for call in calls), 1_700_000)

    async def test_a_port_accepts_raw_bodies(self) -> None:
        a = await self.member("a", args=[*self.args, "--http", "127.0.0.1:0"])
        info = await a.api.call("GET /v1/info")
        with open(info["http_token_file"]) as file:  # noqa: ASYNC230
            token = file.read()
        data = os.urandom(2000)
        async with Mesh.connect(f"http://{info['http']}", token=token) as remote, a.inbox() as inbox:
            await remote.send("a", data)
            self.assertEqual((await inbox.get(PATIENCE)).data, data)
