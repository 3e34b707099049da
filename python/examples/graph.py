"""A node of LangGraph runs on the member that has the model. Needs `pip install langgraph`."""

import asyncio
from typing import TypedDict

from langchain_core.language_models import FakeListChatModel
from langgraph.graph import END, START, StateGraph

from gossip_mesh import Mesh


class State(TypedDict, total=False):
    question: str
    answer: str
    member: str


def offer_model(mesh: Mesh) -> None:
    # Any chat model of LangChain can take the place of this one.
    model = FakeListChatModel(responses=["Members tell each other what they have heard."])

    @mesh.worker("answer", slots=4)
    async def answer(state: State) -> State:
        return {"answer": (await model.ainvoke(state["question"])).text, "member": mesh.name}


async def ask(mesh: Mesh, question: str) -> str:
    async def answer(state: State) -> State:
        update: State = await mesh.run("answer", state)
        return update

    def sign(state: State) -> State:
        return {"answer": f"answered by {state['member']}: {state['answer']}"}

    graph = StateGraph(State).add_node(answer).add_node(sign)
    graph.add_edge(START, "answer").add_edge("answer", "sign").add_edge("sign", END)
    return str((await graph.compile().ainvoke(State(question=question)))["answer"])


async def main() -> None:
    async with (
        Mesh.join(name="laptop", bind="127.0.0.1:0") as laptop,
        Mesh.join(await laptop.invite(), name="gpu-box") as gpu_box,
    ):
        offer_model(gpu_box)
        print(await ask(laptop, "How does gossip work?"))


if __name__ == "__main__":
    asyncio.run(main())
