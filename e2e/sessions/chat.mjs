// Runs chats against chat.py, with the client's default options.
import { Session } from "../../websocket/js/aquifer.mjs";

/** @typedef {{ session: Session, connected: boolean, tokens: number, retries: number, failure: string }} Chat */

/** @type {Chat[]} */
const chats = [];
let question = { tokens: 0, pause: 0, text: "" };

/**
 * Opens a chat through each URL.
 *
 * @param {string[]} urls
 */
export function open(urls) {
  for (const [i, url] of urls.entries()) {
    const onRetry = () => {
      chat.connected = false;
      chat.retries++;
    };
    const session = new Session({ url, sessionId: `chat-${i}`, onRetry });
    const chat = { session, connected: false, tokens: 0, retries: 0, failure: "" };
    chats.push(chat);
    session
      .run((message) => receive(chat, message))
      .catch((error) => {
        chat.failure = String(error);
      });
  }
}

/**
 * @param {Chat} chat
 * @param {import("../../websocket/js/aquifer.mjs").Message} message
 */
function receive(chat, message) {
  if (message.type === "status") chat.connected = message.state === "connected";
  if (message.type === "loss" && chat.tokens < question.tokens) throw new Error(`cut by ${message.reason}`);
  if (message.type !== "event") return;
  const { token, text } = /** @type {{ token: number, text: string }} */ (message.payload);
  if (token !== chat.tokens + 1 || text !== question.text) throw new Error(`unexpected token ${token}`);
  chat.tokens++;
}

/**
 * Asks in each chat for an answer.
 *
 * @param {number} tokens
 * @param {number} pause The seconds between two tokens.
 * @param {number} length The characters in the question and in each token. They are random, to resist compression.
 */
export function ask(tokens, pause, length) {
  const text = Array.from({ length }, () => String.fromCodePoint(0x4e00 + Math.floor(Math.random() * 20_000))).join("");
  question = { tokens, pause, text };
  for (const chat of chats) {
    chat.tokens = 0;
    chat.session.send(question);
  }
}

export function states() {
  return chats.map(({ connected, tokens, retries, failure }) => ({ connected, tokens, retries, failure }));
}
