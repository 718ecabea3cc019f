import { useChat } from "@ai-sdk/react";
import { DefaultChatTransport, isTextUIPart } from "ai";
import { createElement } from "react";
import { createRoot } from "react-dom/client";
import { answer, endWith, expose, observeNextResponse, options, prompt } from "./harness.ts";

declare global {
  interface RequestInit {
    replayName?: string;
  }
  function resumeAnswer(name: string, init?: RequestInit): Promise<Response>;
}

const id = "chat-1";
const transport = new DefaultChatTransport({
  fetch: (url, init) => (init?.method === "GET" ? resumeAnswer(id, init) : fetch(url, { ...init, replayName: id })),
});

function Chat(): string {
  const { messages, sendMessage, stop, error } = useChat(options.has("named") ? { id, transport, resume: true } : {});
  const parts = messages.filter(({ role }) => role === "assistant").flatMap(({ parts }) => parts.filter(isTextUIPart));
  answer.text = parts.map(({ text }) => text).join("");
  if (error) answer.end = String(error);
  expose({ ask: () => endWith(Promise.all([observeNextResponse(), sendMessage({ text: prompt })])), stop });
  return answer.text;
}

createRoot(document.body).render(createElement(Chat));
