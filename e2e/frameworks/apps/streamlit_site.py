"""Streamlit sends state and merges updates. So each direction has a growing text, which shows losses but no repeats."""

import time

import streamlit as st

from feed import record

record_once = st.cache_resource(record, show_spinner=False)
for text in st.text_input("Messages").split():
    record_once(text)

# Each input restarts this script, but only a new connection restarts the feed.
first = st.session_state.setdefault(st.context.headers["Sec-WebSocket-Key"], int(time.time()))
output = st.empty()
while True:
    output.text(" ".join(map(str, range(first, int(time.time()) + 1))))
    time.sleep(1)
