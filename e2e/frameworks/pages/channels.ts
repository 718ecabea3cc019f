import { received, sendWith } from "./harness.ts";

// Channels has no client, so the page reconnects by itself.
function connect(): void {
  const socket = new WebSocket(`ws://${location.host}/ws/feed/`);
  socket.onmessage = (event) => received(event.data);
  socket.onclose = () => setTimeout(connect, 1000);
  sendWith((text) => socket.send(text));
}

connect();
