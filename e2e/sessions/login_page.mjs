// A page with three chats: on a named ResumingWebSocket, on an unnamed one, and on a plain WebSocket.
import { ResumingWebSocket } from "../../websocket/js/aquifer.mjs";

/** @typedef {{ open: boolean, closes: number, tokens: Record<string, number>, asked: string[], failure: string }} Chat */

/** @type {Record<string, Chat>} */
export const chats = {};
/** @type {Record<string, WebSocket>} */
const sockets = {};

/**
 * Opens the chats. Like most applications, each opens another socket when one closes.
 *
 * @param {string} site
 * @param {string} user Whose answers the page expects.
 */
export function open(site, user) {
  const url = `${site}/chat?room=1`;
  connect("named", user, () => new ResumingWebSocket(url, { session: "chat-42", sent: true }));
  connect("unnamed", user, () => new ResumingWebSocket(url));
  connect("plain", user, () => new WebSocket(url));
}

/**
 * @param {string} name
 * @param {string} user
 * @param {() => WebSocket} create
 */
function connect(name, user, create) {
  chats[name] ??= { open: false, closes: 0, tokens: {}, asked: [], failure: "" };
  const chat = chats[name];
  const socket = create();
  sockets[name] = socket;
  socket.onopen = () => {
    chat.open = true;
    if (name === "named") Object.assign(chat, { tokens: {}, asked: [] }); // the history follows
  };
  socket.addEventListener("sent", (event) => chat.asked.push(JSON.parse(/** @type {MessageEvent} */ (event).data).id));
  socket.onmessage = ({ data }) => {
    const { id, token, to } = JSON.parse(data);
    if (token !== (chat.tokens[id] ?? 0) + 1 || to !== `${user} in 1`) chat.failure ||= `unexpected ${data}`;
    chat.tokens[id] = token;
  };
  socket.onclose = () => {
    chat.open = false;
    chat.closes++;
    setTimeout(() => connect(name, user, create), 500);
  };
}

/**
 * Asks in each open chat for an answer.
 *
 * @param {string} id
 * @param {number} tokens
 * @param {number} pause The seconds between two tokens.
 */
export function ask(id, tokens, pause) {
  for (const socket of Object.values(sockets)) {
    if (socket.readyState === WebSocket.OPEN) socket.send(JSON.stringify({ id, tokens, pause }));
  }
}
