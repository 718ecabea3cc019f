import { io } from "socket.io-client";
import { received, sendWith } from "./harness.ts";

const socket = io().on("second", received);
sendWith((text) => socket.emit("record", text));
