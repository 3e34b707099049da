"""Values, keys, messages and queries."""

import asyncio
import pickle
from unittest import mock

from gossip_mesh import Change, Error, Incomplete, InvalidInput, Message, NotFound

from .support import CONFIG, PATIENCE, Case, eventually, soon, take

VALUES = [
    "",
    "7",
    7,
    0.5,
    True,
    None,
    "ä\n\x00😀",
    b"\xff\x00",
    {"a": [1, None]},
    [],
    "not JSON \t\n",
    pickle.dumps(print),
]


class DataTest(Case):
    async def test_values_come_back_as_they_were_and_a_pickle_stays_bytes(self) -> None:
        a = await self.member("a")
        for value in VALUES:
            await a.set("k", value)
            self.assertEqual(repr(await a.get("k", default="absent")), repr(value))
        values = {f"many/{place}": value for place, value in enumerate(VALUES * 200)}
        await a.update(values)
        self.assertEqual(await a.items("many/"), values)

    async def test_a_key_of_a_run_ends_with_its_agent(self) -> None:
        a, b = await self.pair()
        with self.assertRaises(InvalidInput):
            await a.set("ready", True, expires="run")
        await a.set("ready", True, own=True, expires="run")
        await eventually(lambda: b.get("@a/ready"))
        await a.close()

        async def is_gone() -> bool:
            return await b.get("@a/ready") is None

        await eventually(is_gone)

    async def test_a_counter_starts_at_zero_after_its_expiry(self) -> None:
        a = await self.member("a")
        await a.increment("requests", 5, expires=0.1)

        async def is_gone() -> bool:
            return await a.get("requests") is None

        await eventually(is_gone)
        self.assertEqual(await a.increment("requests"), 1)

    async def test_an_increment_of_an_expiring_counter_needs_a_ttl_or_never(self) -> None:
        a = await self.member("a")
        await a.increment("requests", expires=3600)
        with self.assertRaisesRegex(Error, "has a TTL"):
            await a.increment("requests")
        for ttl in (0, -1):
            with self.assertRaisesRegex(InvalidInput, "greater than 0"):
                await a.increment("requests", expires=ttl)
        self.assertEqual(await a.increment("requests", expires="never"), 2)
        self.assertEqual(await a.increment("requests"), 3)

    async def test_deleting_a_prefix_spans_pages_and_spares_other_keys(self) -> None:
        a = await self.member("a")
        await a.update({f"old/{number}": number for number in range(5)} | {"older": 1})
        await a.set("old/own", 1, own=True)
        with self.assertRaises(InvalidInput):
            await a.delete_prefix("")
        with mock.patch("gossip_mesh._keys._DELETIONS_PER_CALL", 2):
            self.assertEqual([await a.delete_prefix("old/"), await a.delete_prefix("old/")], [5, 0])
        self.assertEqual(await a.delete_prefix("old/", own=True), 1)
        self.assertEqual(await a.items(), {"older": 1})

    async def test_a_partial_replica_deletes_a_prefix_only_by_force(self) -> None:
        a = await self.member("a")
        await a.update({f"old/{number}": number for number in range(40)})
        config = self.folder / "small.toml"
        config.write_text(CONFIG + "[kv]\nmax_entries = 16\n")
        small = await self.member("small", args=["--config", str(config)])

        async def has_refused_keys() -> bool:
            return any(it["kind"] == "partial_view" for it in (await small.api.call("GET /v1/status"))["problems"])

        await eventually(has_refused_keys)
        with self.assertRaises(Incomplete):
            await small.delete_prefix("old/")
        self.assertGreater(await small.delete_prefix("old/", force=True), 0)

    async def test_an_update_with_an_unwritable_key_writes_nothing(self) -> None:
        a, _b = await self.pair()
        # The larger update takes several requests.
        for count in (1, 1500):
            for key in ("@b/port", "@a/work"):
                with self.assertRaisesRegex(InvalidInput, key):
                    await a.update({f"k/{number}": number for number in range(count)} | {key: 80})
                self.assertEqual(await a.items("k/"), {})

    async def test_a_kind_decides_how_a_value_is_read(self) -> None:
        a = await self.member("a")
        await a.set("k", b"[1]")
        self.assertEqual([await a.get("k", kind) for kind in (None, bytes, str, list)], ["[1]", b"[1]", "[1]", [1]])
        with self.assertRaisesRegex(InvalidInput, "expected dict"):
            await a.get("k", dict)
        for value in (object(), float("nan"), "\ud800"):
            with self.assertRaisesRegex(InvalidInput, "bytes, text or JSON"):
                await a.set("k", value)
        with self.assertRaisesRegex(InvalidInput, "hint: a key is at most"):
            await a.set("k" * 300, "")

    async def test_a_watch_has_the_present_keys_and_then_their_changes(self) -> None:
        a, b = await self.pair()
        await a.set("job/1", "old", wait="all")
        async with b.watch("job/") as changes:
            self.assertEqual(await take(changes), Change("job/1", "old"))
            await a.set("other", 0)
            with self.assertRaises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(changes), 0.05)
            self.assertEqual(await a.increment("job/count", 2), 2)
            self.assertEqual(await take(changes), Change("job/count", 2))
            self.assertEqual([await a.delete("job/1"), await a.delete("job/2")], [True, False])
            self.assertEqual(await take(changes), Change("job/1", None, deleted=True))
        self.assertEqual(await b.get("job/1", default=5), 5)

    async def test_a_subscriber_gets_the_messages_of_its_topic(self) -> None:
        a, b = await self.pair()
        async with b.subscribe("news") as messages:
            await a.publish("other", "no")
            await a.publish("news", "x" * 300_000)
            self.assertEqual(await take(messages), Message("a", b"x" * 300_000, "news"))
            await a.publish_many("news", VALUES)
            self.assertCountEqual([(await take(messages)).value for _ in VALUES], VALUES)

    async def test_a_reader_of_the_inbox_that_stops_loses_nothing(self) -> None:
        a, b = await self.pair()
        for number in range(130):
            await a.send("b", number)
        async for message in b.inbox():
            self.assertEqual(message, Message("a", b"0 \t\n"))
            break
        for numbers in (range(1, 3), range(3, 130)):
            async with b.inbox() as inbox:
                self.assertEqual([(await take(inbox)).value for _ in numbers], list(numbers))
        with self.assertRaises(NotFound):
            await a.send("nobody", "")

    async def test_handlers_answer_queries_until_their_program_goes(self) -> None:
        a, b = await self.pair()
        other = await type(a).connect(a.address)
        other.handler("inverse")(lambda number: 1 / number)

        @b.handler("inverse")
        async def negative(number: int) -> int:
            return -number

        async def answers(number: int) -> dict[str, object]:
            return {it.sender: it.error or it.value for it in await b.query("inverse", number, timeout=PATIENCE)}

        async def are(expected: object) -> bool:
            try:
                return await answers(4) == expected
            except Error as error:
                # A query that reaches a handler just as its program closes has failed.
                self.assertIn("the handler was removed", str(error))
                return False

        await eventually(lambda: are({"a": 0.25, "b": -4}))
        with self.assertRaisesRegex(Error, "failed on a: ZeroDivisionError") as failed:
            await answers(0)
        received = {it.sender: it.error or it.value for it in failed.exception.answers}
        self.assertEqual(received, {"a": "ZeroDivisionError: division by zero", "b": 0})
        tagged = await a.query("inverse", 1, tags={"role": "b"}, timeout=PATIENCE)
        self.assertEqual([it.sender for it in tagged], ["b"])
        a.handler("inverse")(negative)
        with self.assertRaisesRegex(Error, "has a handler"):
            await soon(a.serve())
        await other.close()
        await eventually(lambda: are({"b": -4}))
