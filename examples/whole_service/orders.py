"""A whole service: it registers, calls the shop, reads its settings, and one of its replicas leads.

uvicorn orders:app --port 8000
"""

import asyncio
import logging
import os
import socket
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import httpx
from fastapi import FastAPI, HTTPException, Request

from rostra.client import Client, ClientError
from rostra.client.httpx import AsyncTransport
from rostra.client.serving.asgi import registered

REPLICA = f"{socket.gethostname()}-{os.getpid()}"

logging.basicConfig()
log = logging.getLogger("orders")
log.setLevel(logging.INFO)


async def lead() -> None:
    """The work that only one replica may do. It is cancelled when the lead is lost."""
    while True:
        log.info("%s sends the invoices", REPLICA)
        await asyncio.sleep(60)


async def campaign(client: Client) -> None:
    while True:
        try:
            async with client.election("orders/locks/leader", value=REPLICA):
                await lead()
        except ClientError as error:  # the lead was lost, or the agent is away
            log.warning("not leading: %s", error)
        except Exception:  # it would end this task in silence
            log.exception("the leader's work failed")
        await asyncio.sleep(1)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncGenerator[dict[str, object]]:
    async with Client() as client, httpx.AsyncClient(transport=AsyncTransport()) as http:
        campaigning = asyncio.create_task(campaign(client))
        yield {"client": client, "http": http}
        campaigning.cancel()  # gives up the lead, so another replica has it at once
        await asyncio.wait([campaigning])


app = FastAPI(lifespan=lifespan)


@app.get("/quote")
async def quote(request: Request) -> str:
    try:
        settings = await request.state.client.keys.settings("orders/")
        answer = (await request.state.http.get("http://shop/prices/tea")).raise_for_status()
    except (ClientError, httpx.HTTPError) as error:
        raise HTTPException(503, str(error)) from error
    return f"tea for {answer.json()['price']} {settings.get('currency', 'EUR')}"


app = registered(app, "orders")
