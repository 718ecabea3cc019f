"""A Django site for gunicorn and uvicorn. Under uvicorn, Django cancels a view whose client has hung up."""

import asyncio
import time

from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, HttpResponse
from django.urls import path

pool = asyncio.Semaphore(4)


class ResponseWithCleanUp(HttpResponse):  # type: ignore[misc]  # Django has no types
    def close(self) -> None:
        time.sleep(0.01)  # Django closes its database connections here, after the response has been sent
        super().close()


def home(request: HttpRequest) -> HttpResponse:
    return HttpResponse("home")


def page(request: HttpRequest, seconds: float) -> HttpResponse:
    time.sleep(seconds)
    return HttpResponse("page", status=int(request.headers.get("X-Status", 200)))


def cart(request: HttpRequest) -> HttpResponse:
    """States its length, as Django's usual middleware does, so that the response ends before its connection."""
    time.sleep(0.05)
    return ResponseWithCleanUp("cart", headers={"Content-Length": "4"})


async def query(request: HttpRequest, seconds: float) -> HttpResponse:
    async with pool:
        await asyncio.sleep(seconds)
    return HttpResponse("rows")


urlpatterns = [
    path("", home),
    path("page", page, {"seconds": 0.05}),
    path("cart", cart),
    path("search", page, {"seconds": 0.5}),
    path("dashboard", page, {"seconds": 1}),
    path("account", query, {"seconds": 0.02}),
    path("report", query, {"seconds": 30}),
]

settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["127.0.0.1"])
asgi = get_asgi_application()
wsgi = get_wsgi_application()
