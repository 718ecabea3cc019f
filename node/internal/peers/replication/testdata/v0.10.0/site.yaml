routes: {site: {url: "http://127.0.0.1:9000", listen: "127.0.0.1:3000", anonymous: true}}
