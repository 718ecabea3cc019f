import chainlit

from feed import record, send_seconds


@chainlit.on_chat_start
async def start() -> None:
    await send_seconds(chainlit.send_window_message)


@chainlit.on_window_message
async def receive(message: str | int) -> None:
    if isinstance(message, str):  # a page without a parent frame also returns the seconds
        record(message)
