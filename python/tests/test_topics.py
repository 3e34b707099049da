"""A subscription receives only its topic, whether or not the agent can filter."""

from unittest import mock

from gossip_mesh import InvalidInput
from gossip_mesh._http import Connection

from .support import PATIENCE, Case


class TopicTest(Case):
    async def subscription_requests(self, parameter: bytes) -> list[bytes]:
        """Subscribes with the parameter `topic` renamed, checks the delivery, and returns the requests for events."""
        a = await self.member("a")
        requests: list[bytes] = []
        send = Connection.send

        async def record(connection: Connection, request: bytes) -> None:
            if request.startswith(b"GET /v1/events"):
                requests.append(request)
            try:
                await send(connection, request.replace(b"&topic=", b"&%b=" % parameter))
            except InvalidInput as error:
                error.message = error.message.replace(parameter.decode(), "topic")
                raise

        with mock.patch.object(Connection, "send", record):
            async with a.subscribe("deploy") as messages:
                await a.publish("logs", "noise")
                await a.publish("deploy", "v2")
                self.assertEqual((await messages.get(PATIENCE)).value, "v2")
        return requests

    async def test_the_agent_filters(self) -> None:
        requests = await self.subscription_requests(b"topic")
        self.assertEqual([b"topic=deploy" in request for request in requests], [True])

    async def test_the_package_filters_if_the_agent_does_not_know_the_parameter(self) -> None:
        requests = await self.subscription_requests(b"newer")
        self.assertEqual([b"topic=deploy" in request for request in requests], [True, False])
