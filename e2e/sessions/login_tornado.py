"""The chat of login_fastapi.py on Tornado, which also compares Origin with Host. Usage: PORT."""

import asyncio
import json
import sys
from pathlib import Path

from tornado.web import Application, HTTPError, RequestHandler
from tornado.websocket import WebSocketHandler


class Me(RequestHandler):
    def get(self) -> None:
        if Path(user := self.get_cookie("login") or "").is_file():
            self.write({"user": {"id": user}})
        else:
            self.redirect("/login")


class Chat(WebSocketHandler):
    def prepare(self) -> None:
        if not Path(self.get_cookie("login") or "").is_file():
            raise HTTPError(403)

    async def on_message(self, message: str | bytes) -> None:
        question = json.loads(message)
        to = f"{self.get_cookie('login')} in {self.get_argument('room')}"
        for token in range(1, question["tokens"] + 1):
            await self.write_message({"id": question["id"], "token": token, "to": to})
            await asyncio.sleep(question["pause"])


async def main() -> None:
    Application([("/chat", Chat), ("/me", Me)]).listen(int(sys.argv[1]), "127.0.0.1")
    await asyncio.Event().wait()


asyncio.run(main())
