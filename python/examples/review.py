"""Two agents review each other's drafts until both are approved. Each is a member of its own."""

import asyncio

from gossip_mesh import Mesh


async def write(draft: str, advice: str) -> str:
    """Stands in for a model that improves a text."""
    return draft.replace("really ", "", 1) if "too long" in advice else draft


async def judge(draft: str) -> str:
    """Stands in for a model that reviews a text."""
    return "approved" if len(draft.split()) <= 4 else f"{draft!r} is too long"


async def agent(mesh: Mesh, peer: str, draft: str) -> str:
    mesh.worker("review")(judge)
    while True:
        # The tag keeps an agent from reviewing its own draft.
        task = await mesh.submit("review", draft, tags={"agent": peer})
        advice = await task.result()
        print(f"{task.worker} on the draft of {mesh.name}: {advice}")
        await task.rate(good=bool(advice))
        if advice == "approved":
            return draft
        draft = await write(draft, advice)


async def main() -> None:
    async with (
        Mesh.join(name="alice", tags={"agent": "alice"}, bind="127.0.0.1:0") as alice,
        Mesh.join(await alice.invite(), name="bob", tags={"agent": "bob"}) as bob,
    ):
        texts = await asyncio.gather(
            agent(alice, "bob", "Gossip really really needs no server."),
            agent(bob, "alice", "Tasks really survive a crash."),
        )
        print(*texts, sep="\n")


if __name__ == "__main__":
    asyncio.run(main())
