"""An application with Dapr's Python SDK: an actor with a reminder, a job and a workflow.

It listens on loopback at APP_PORT. The SDK finds its sidecar by DAPR_HTTP_PORT and DAPR_GRPC_PORT.
"""

import json
import os
from collections.abc import AsyncIterator, Generator
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import Any

import uvicorn
from dapr.actor import Actor, ActorId, ActorInterface, ActorProxy, Remindable, actormethod
from dapr.clients import DaprClient, Job
from dapr.ext.fastapi import DaprActor
from dapr.ext.workflow import DaprWorkflowClient, DaprWorkflowContext, WorkflowActivityContext, WorkflowRuntime
from fastapi import FastAPI, Request
from google.protobuf.any_pb2 import Any as Payload

PERIOD = timedelta(seconds=1)

workflows = WorkflowRuntime()
job_bodies: dict[str, list[Any]] = {}


class CartInterface(ActorInterface):
    @actormethod(name="remind")
    async def remind(self, text: str) -> None: ...

    @actormethod(name="reminders")
    async def reminders(self) -> list[str]: ...


class Cart(Actor, CartInterface, Remindable):
    """Saves the text of each reminder that it receives in its state."""

    async def remind(self, text: str) -> None:
        await self.register_reminder("abandoned", text.encode(), PERIOD, PERIOD)

    async def reminders(self) -> list[str]:
        _, texts = await self._state_manager.try_get_state("reminders")
        return texts or []

    async def receive_reminder(
        self, name: str, state: bytes, due_time: timedelta, period: timedelta, ttl: timedelta | None = None
    ) -> None:
        await self._state_manager.set_state("reminders", [*await self.reminders(), state.decode()])


@workflows.activity
def price(_: WorkflowActivityContext, items: int) -> int:
    return 3 * items


@workflows.workflow
def order(context: DaprWorkflowContext, items: int) -> Generator[Any, Any, int]:
    """Returns the price of the items less the discount, after an activity, a timer and an external event."""
    total = yield context.call_activity(price, input=items)
    yield context.create_timer(PERIOD)
    discount = yield context.wait_for_external_event("discount")
    return total - discount


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    await actors.register_actor(Cart)
    workflows.start()
    yield
    workflows.shutdown()


app = FastAPI(lifespan=lifespan)
actors = DaprActor(app)


def cart(name: str) -> ActorProxy:
    return ActorProxy.create(Cart.__name__, ActorId(name), CartInterface)


@app.post("/carts/{name}")
async def start_reminder(name: str, text: str) -> None:
    await cart(name).remind(text)


@app.get("/carts/{name}")
async def received_reminders(name: str) -> list[str]:
    return await cart(name).reminders()


@app.post("/reports/{name}")
def schedule_job(name: str, text: str, repeats: int) -> None:
    data = Payload(value=json.dumps({"text": text}).encode())
    with DaprClient() as client:
        client.schedule_job(Job(name, schedule="@every 1s", repeats=repeats, data=data))


@app.post("/job/{name}")
async def receive_job(name: str, request: Request) -> None:
    job_bodies.setdefault(name, []).append(await request.json())


@app.get("/reports/{name}")
def received_jobs(name: str) -> list[Any]:
    return job_bodies.get(name, [])


@app.post("/orders/{name}")
def start_workflow(name: str, items: int) -> None:
    DaprWorkflowClient().schedule_new_workflow(order, input=items, instance_id=name)


@app.post("/orders/{name}/discount")
def finish_workflow(name: str, amount: int) -> dict[str, Any]:
    client = DaprWorkflowClient()
    client.raise_workflow_event(name, "discount", data=amount)
    state = client.wait_for_workflow_completion(name, timeout_in_seconds=60)
    return {"status": state.runtime_status.name, "output": json.loads(state.serialized_output)}


if __name__ == "__main__":
    uvicorn.run(app, host="127.0.0.1", port=int(os.environ["APP_PORT"]))
