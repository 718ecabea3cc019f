import { createConsumer } from "@rails/actioncable";
import { received, sendWith } from "./harness.js";

const feed = createConsumer().subscriptions.create("FeedChannel", { received });
sendWith((text) => feed.perform("record", { text }));
