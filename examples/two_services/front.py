"""The service that calls the shop by its name.

uvicorn front:app --port 8000
"""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from typing import Annotated

import httpx
from fastapi import FastAPI, HTTPException, Path, Request

from rostra.client.httpx import AsyncTransport
from rostra.client.serving.asgi import registered


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncGenerator[dict[str, httpx.AsyncClient]]:
    async with httpx.AsyncClient(transport=AsyncTransport(), timeout=15) as http:
        yield {"http": http}


app = FastAPI(lifespan=lifespan)


@app.get("/offers/{item}")
async def offer(item: Annotated[str, Path(pattern=r"^\w+$")], request: Request) -> dict[str, str | int]:
    try:
        answer = await request.state.http.get(f"http://shop/prices/{item}")
    except httpx.TransportError as error:
        raise HTTPException(502, f"the shop does not answer: {error}") from error
    if answer.is_error:
        raise HTTPException(404 if answer.status_code == 404 else 502, f"the shop has no price for {item}")
    found = answer.json()
    return {"offer": f"{item} for {found['price']}", "shop": found["process"]}


app = registered(app, "front")
