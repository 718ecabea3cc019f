# The node's image. It contains only a static binary, the public CA certificates and its user.
#
#   docker build -f deploy/Dockerfile -t aquifer .    compiles in the official Go image
#   make image                                        compiles locally and needs no registry; see local.Dockerfile
ARG GO=1.27

FROM scratch AS node
LABEL org.opencontainers.image.title="Aquifer" \
      org.opencontainers.image.description="A load balancer with a durable queue, for backends that cannot take a burst." \
      org.opencontainers.image.source="https://github.com/aquifer-fleet/aquifer" \
      org.opencontainers.image.licenses="Apache-2.0"
# Temporary files go to the volume, so that aquifer proxy also runs with a read-only root.
ENV DB_PATH=/data/aquifer.db TMPDIR=/data
EXPOSE 8080 7946 7946/udp
# Fly.io's init looks the user and the group up, and may stop if these files are missing.
COPY deploy/etc /etc
USER 65532:65532
ENTRYPOINT ["/usr/bin/aquifer"]
HEALTHCHECK --interval=10s --timeout=6s --start-period=60s CMD ["/usr/bin/aquifer", "health"]

FROM golang:${GO} AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN .ci/binary /image/root/usr/bin/aquifer
RUN install -Dm644 /etc/ssl/certs/ca-certificates.crt -t /image/root/etc/ssl/certs && mkdir /image/data

FROM node
COPY --from=build /image/root /
COPY --from=build --chown=65532:65532 /image/data /data
VOLUME /data
