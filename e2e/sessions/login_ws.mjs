// The chat of login_fastapi.py on the package ws, which checks the login after the upgrade. Usage: PORT.
import { stat } from "node:fs/promises";
import { createServer } from "node:http";
import { setTimeout } from "node:timers/promises";
import { WebSocketServer } from "ws";

/** @param {import("node:http").IncomingMessage} request */
function loginOf(request) {
  const user = /login=(\w+)/.exec(request.headers.cookie ?? "")?.[1] ?? "";
  return { user, loggedIn: stat(user).then(Boolean, () => false) };
}

const server = createServer(async (request, response) => {
  const { user, loggedIn } = loginOf(request);
  response.end(JSON.stringify({ user: (await loggedIn) ? { id: user } : null }));
}).listen(Number(process.argv[2]), "127.0.0.1");

new WebSocketServer({ server }).on("connection", async (socket, request) => {
  const { user, loggedIn } = loginOf(request);
  const room = new URL(request.url ?? "", "http://localhost").searchParams.get("room");
  socket.on("message", async (data) => {
    const { id, tokens, pause } = JSON.parse(String(data));
    for (let token = 1; token <= tokens && (await loggedIn); token++) {
      socket.send(JSON.stringify({ id, token, to: `${user} in ${room}` }));
      await setTimeout(1000 * pause);
    }
  });
  if (!(await loggedIn)) socket.close(1008, "log in");
});
