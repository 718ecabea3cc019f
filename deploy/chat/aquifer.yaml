# The node in front of app.py. See docs/guides/chat.md.
routes:
  chat:
    url: http://127.0.0.1:3000
    listen: 127.0.0.1:8088
    anonymous: true
    replay: true
    login_path: /me
    login_field: id
    session_path: /ws
    session_backend: none
upstreams:
  127.0.0.1:3001: {rps: 50, max_concurrent: 10, timeout: 10m}   # the searches and the model
