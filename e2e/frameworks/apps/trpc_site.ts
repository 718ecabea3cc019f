import { initTRPC } from "@trpc/server";
import { applyWSSHandler } from "@trpc/server/adapters/ws";
import { WebSocketServer } from "ws";
import { record, seconds, server } from "./feed.ts";

const trpc = initTRPC.create();
const router = trpc.router({
  seconds: trpc.procedure.subscription(seconds),
  record: trpc.procedure.input((text) => String(text)).mutation(({ input }) => record(input)),
});
export type Router = typeof router;

applyWSSHandler({ wss: new WebSocketServer({ server }), router, keepAlive: { enabled: true } });
