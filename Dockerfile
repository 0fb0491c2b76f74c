# The image's shell and utilities come from this stage, so its Debian release is pinned.
FROM golang:1.27-bookworm AS build
WORKDIR /src
COPY packaging/image/packages ./
RUN apt-get update -qq && xargs apt-get install -y -qq --no-install-recommends <packages
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=
ARG COMMIT=
RUN packaging/build /oncelog && packaging/image/rootfs /oncelog /rootfs

FROM scratch
COPY --from=build /rootfs/ /
USER 65532:65532
ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/opt/kafka/bin
ENV KAFKA_HOME=/opt/kafka
ENV ONCELOG_DEFAULTS=/usr/lib/oncelog/defaults.properties
VOLUME /var/lib/oncelog
EXPOSE 9092 9644
HEALTHCHECK --interval=5s --timeout=6s --start-period=10s CMD ["/usr/lib/oncelog/healthcheck"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/lib/oncelog/entrypoint"]
