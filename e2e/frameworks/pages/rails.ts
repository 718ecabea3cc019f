import { createConsumer } from "@rails/actioncable";
import { received, sendWith } from "./harness.ts";

const feed = createConsumer().subscriptions.create("FeedChannel", { received });
sendWith((text) => feed.perform("record", { text }));
