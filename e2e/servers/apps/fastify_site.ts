import Fastify from "fastify";
import { query } from "./pool.ts";

let running = 0;
let peak = 0;

const app = Fastify();
app.get("/", async () => "home");
app.get("/peak", async () => peak);
app.get("/account", () => query(20));
app.get("/export", async () => {
  running++;
  peak = Math.max(peak, running);
  const rows = await query(3000);
  running--;
  return rows;
});
await app.listen({ port: Number(process.env.PORT), host: "127.0.0.1" });
