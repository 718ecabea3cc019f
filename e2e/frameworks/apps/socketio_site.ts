import { Server } from "socket.io";
import { record, seconds, server } from "./feed.ts";

new Server(server).on("connection", async (socket) => {
  socket.on("record", record);
  for await (const second of seconds()) {
    if (!socket.connected) return;
    socket.emit("second", second);
  }
});
