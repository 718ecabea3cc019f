import asyncio

from channels.generic.websocket import AsyncJsonWebsocketConsumer
from channels.routing import ProtocolTypeRouter, URLRouter
from channels.security.websocket import AllowedHostsOriginValidator
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.urls import path
from django.views.static import serve

from feed import record, send_seconds


class Feed(AsyncJsonWebsocketConsumer):  # type: ignore[misc]  # Channels has no types
    async def connect(self) -> None:
        await self.accept()
        self.feed = asyncio.create_task(send_seconds(self.send_json))

    async def receive(self, text_data: str) -> None:
        record(text_data)

    async def disconnect(self, code: int) -> None:
        self.feed.cancel()


urlpatterns = [
    path("", serve, {"document_root": "public", "path": "index.html"}),
    path("<path>", serve, {"document_root": "public"}),
]

settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=[".test", "127.0.0.1"])
sockets = AllowedHostsOriginValidator(URLRouter([path("ws/feed/", Feed.as_asgi())]))
application = ProtocolTypeRouter({"http": get_asgi_application(), "websocket": sockets})
