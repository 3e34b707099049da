"""Locks, elections, votes and agreed keys."""

import asyncio
import os
import signal
import unittest
from unittest import mock

from gossip_mesh import Busy, Conflict, LockLost
from gossip_mesh._committee import _Lease
from gossip_mesh._values import Json

from .support import LONG, PATIENCE, Case, agent_pid, eventually, pause_agent, soon

LEASE_SECONDS = 10


class CommitteeTest(Case):
    async def test_a_lock_has_one_holder_and_rising_tokens(self) -> None:
        a, b = await self.pair()
        await a.set_committee("a")
        with self.assertRaisesRegex(OSError, "of the block"):
            async with a.lock("l") as first:
                for timeout in (0, 0.5):
                    with self.assertRaisesRegex(Busy, "a holds 'l'"):
                        async with a.lock("l", timeout=timeout):
                            self.fail("two holders")
                raise OSError("of the block")
        async with b.lock("l", timeout=PATIENCE) as second, b.elect("l", timeout=PATIENCE):
            self.assertGreater(second, first)

    async def test_a_lost_lock_cancels_its_block(self) -> None:
        a = await self.member("a")
        await a.set_committee("a")
        with self.assertRaisesRegex(LockLost, "lost 'l': the agent has stopped"):
            async with a.lock("l"):
                os.kill(agent_pid(a), signal.SIGKILL)
                await soon(asyncio.Event().wait())

    @unittest.skipUnless(LONG, "long: waits for the end of a lease")
    async def test_a_lock_is_kept_by_its_lease_and_lost_when_the_agent_hangs(self) -> None:
        a = await self.member("a")
        await a.set_committee("a")
        self.addCleanup(os.kill, agent_pid(a), signal.SIGCONT)
        grant_times: list[float] = []
        outlived_first_lease = asyncio.Event()
        next_line = _Lease.next

        async def watch_grants(lease: _Lease) -> Json:
            line = await next_line(lease)
            if line["event"] == "granted":
                grant_times.append(lease._written)
                if grant_times[-1] - grant_times[0] > LEASE_SECONDS:
                    outlived_first_lease.set()
            return line

        with mock.patch.object(_Lease, "next", watch_grants), self.assertRaisesRegex(LockLost, "not renewed"):
            async with a.lock("l"):
                await soon(outlived_first_lease.wait())
                pause_agent(a)
                stopped = asyncio.get_running_loop().time()
                await soon(asyncio.Event().wait())
        # This bound is the guarantee itself: after the lease, another member may have the lock.
        self.assertLess(asyncio.get_running_loop().time() - stopped, LEASE_SECONDS)

    async def test_a_holder_that_is_cancelled_releases_the_lock(self) -> None:
        a, held = await self.member("a"), asyncio.Event()
        await a.set_committee("a")

        async def hold() -> None:
            async with a.lock("l"):
                held.set()
                await asyncio.Event().wait()

        holder = asyncio.create_task(hold())
        await soon(held.wait())
        holder.cancel()
        async with a.lock("l", timeout=PATIENCE):
            self.assertTrue(holder.cancelled())

    async def test_members_without_a_seat_vote(self) -> None:
        a, b = await self.pair()
        await a.set_committee("a")
        proposal = await a.propose("merge", voters=["a", "b"], percent=100)
        self.assertEqual([(it.text, it.outcome) for it in await a.decisions()], [("merge", "open")])
        await a.vote(proposal, True)
        await b.vote(proposal, False, "no tests")
        decision = await soon(a.decision(proposal))
        self.assertEqual((decision.outcome, decision.votes), ("rejected", {"a": True, "b": False}))
        self.assertEqual(decision.reasons, {"b": "no tests"})

    async def test_an_agreed_key_is_compared_and_set(self) -> None:
        a = await self.member("a")
        await a.set_committee("a")
        version = await a.set_agreed("k", [1], if_version=0)
        with self.assertRaises(Conflict):
            await a.set_agreed("k", [2], if_version=0)
        self.assertEqual(await a.get_agreed("k"), ([1], version))
        await a.delete_agreed("k", if_version=version)
        self.assertEqual(await a.get_agreed("k"), (None, 0))

    async def test_seats_without_disks_and_a_silent_committee_are_logged(self) -> None:
        a, b = await self.pair()

        async def has_two_seats() -> bool:
            return sum(bool(it["seat"]) for it in (await a.api.call("GET /v1/committee"))["members"]) == 2

        with self.assertLogs("gossip_mesh") as logged:
            await a.set_committee("a", "b")
            self.assertIn("a has no data_dir", "".join(logged.output))
            await eventually(has_two_seats)
            pause_agent(b)
            self.addCleanup(os.kill, agent_pid(b), signal.SIGCONT)
            with mock.patch("gossip_mesh._committee._ANSWER_SECONDS", 0.01):
                claim = asyncio.create_task(a.lock("l").__aenter__())
                self.addCleanup(claim.cancel)
                await eventually(lambda: asyncio.sleep(0, "has not answered the claim" in "".join(logged.output)))
