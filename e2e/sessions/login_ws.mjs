// The chat of login_fastapi.py on the package ws, which checks the login after the upgrade. Usage: PORT.
import { stat } from "node:fs/promises";
import { setTimeout } from "node:timers/promises";
import { WebSocketServer } from "ws";

new WebSocketServer({ host: "127.0.0.1", port: Number(process.argv[2]) }).on("connection", async (socket, request) => {
  const user = /login=(\w+)/.exec(request.headers.cookie ?? "")?.[1] ?? "";
  const room = new URL(request.url ?? "", "http://localhost").searchParams.get("room");
  const loggedIn = stat(user).then(Boolean, () => false);
  socket.on("message", async (data) => {
    const { id, tokens, pause } = JSON.parse(String(data));
    for (let token = 1; token <= tokens && (await loggedIn); token++) {
      socket.send(JSON.stringify({ id, token, to: `${user} in ${room}` }));
      await setTimeout(1000 * pause);
    }
  });
  if (!(await loggedIn)) socket.close(1008, "log in");
});
