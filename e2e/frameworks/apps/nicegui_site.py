import sys

from nicegui import ui

from feed import record, send_seconds

ui.add_head_html('<script src="/.aquifer/replay.js" data-paths="/_nicegui_ws"></script>', shared=True)


async def send(second: int) -> None:
    ui.run_javascript(f"window.received?.({second})")


@ui.page("/")
def index() -> None:
    ui.on("record", lambda event: record(event.args))
    ui.timer(0, lambda: send_seconds(send), once=True)


ui.run(port=int(sys.argv[1]), show=False, reload=False)
