import { io } from "socket.io-client";
import { received, sendWith } from "./harness.js";

const socket = io().on("second", received);
sendWith((text) => socket.emit("record", text));
