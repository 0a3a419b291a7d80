# An image that can replace apache/kafka: it has the same variables, user, paths and start command.

# The stage that has the binary: `compiled` from this checkout, or `ready` in the context that packaging/image makes.
ARG BINARY=compiled

# The compiler runs on the builder's own architecture, also for the other one of amd64 and arm64. The cache keeps compiled crates for the
# next build.
FROM --platform=$BUILDPLATFORM rust:1-bookworm AS compiled
WORKDIR /build
RUN apt-get update \
 && apt-get install --yes --no-install-recommends libkrb5-dev libclang-dev librocksdb-dev libsnappy-dev python3
COPY . .
ARG TARGETARCH
ARG SORDINI_VERSION
ARG SORDINI_COMMIT
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/build/target \
    export CARGO_TARGET_DIR=/build/target \
 && arch=$(echo "$TARGETARCH" | sed 's/amd64/x86_64/; s/arm64/aarch64/') \
 && scripts/portable "$arch" \
        cargo build --profile dist --locked --features gssapi,tiered --target "$arch-unknown-linux-gnu" --bin sordini \
 && "$arch-linux-gnu-strip" -o /sordini "target/$arch-unknown-linux-gnu/dist/sordini" \
 && packaging/materials "$arch" /NOTICES

FROM scratch AS ready
COPY sordini NOTICES /

FROM $BINARY AS binary

FROM debian:bookworm-slim

# Health checks use nc, the BusyBox commands of the apache/kafka image, and a /bin/sh that is bash as in Confluent's. The public
# authorities vouch for identity providers that publish their keys by HTTPS, and for object stores.
RUN apt-get update \
 && apt-get install --yes --no-install-recommends busybox ca-certificates netcat-openbsd libgssapi-krb5-2 libstdc++6 \
 && rm -rf /var/lib/apt/lists/* \
 && mkdir /opt/busybox \
 && busybox --install -s /opt/busybox \
 && ln -sf bash /bin/sh

# The user has the id 1000 as in the apache/kafka image, so each image can read the other's volumes. The directories are those of
# several images: commands write into them, and a new volume belongs to root unless the image has its directory.
RUN groupadd --gid 1000 appuser \
 && useradd --uid 1000 --gid 1000 --create-home --shell /bin/bash appuser \
 && install -d -o appuser -g root -m 775 \
        /etc/kafka /etc/kafka/docker /etc/kafka/kraft /etc/kafka/secrets /etc/confluent/docker /mnt/shared/config \
        /opt/kafka /opt/kafka/config /opt/kafka/config/kraft /opt/kafka/logs \
        /opt/bitnami/kafka /opt/bitnami/kafka/config /opt/bitnami/kafka/config/certs /opt/bitnami/kafka/logs \
        /var/lib/kafka /var/lib/kafka/data /var/log/kafka /tmp/kafka-logs /tmp/kraft-combined-logs \
        /bitnami /bitnami/kafka /bitnami/kafka/config /bitnami/kafka/data /kafka /kafka/data

COPY --chown=appuser:root packaging/docker/start /etc/kafka/docker
COPY --chown=appuser:root packaging/docker/start /etc/confluent/docker
COPY --chown=appuser:root packaging/docker/server.properties /opt/kafka/config/server.properties
COPY packaging/docker/defaults.sh packaging/docker/server.properties /usr/share/sordini/
COPY packaging/docker/bin /opt/kafka/bin
COPY packaging/docker/bitnami /opt/bitnami/scripts/kafka
COPY packaging/docker/cacert-entrypoint.sh /__cacert_entrypoint.sh
COPY packaging/docker/debezium-entrypoint.sh /docker-entrypoint.sh
ENV PATH=$PATH:/opt/kafka/bin:/opt/busybox KAFKA_HOME=/opt/kafka SORDINI_IMAGE=1
# The same files under the names of the other images, and of Apache Kafka 3. The working directory is / as in apache/kafka, but
# Strimzi's and Debezium's commands start in Kafka's own directory. So / has its bin/*.sh and config.
RUN for tool in /opt/kafka/bin/*.sh; do ln -s "$tool" "/usr/bin/$(basename "$tool" .sh)"; done \
 && for name in cub dub ub; do ln -s /opt/kafka/bin/cub /usr/bin/$name; done \
 && for name in start create-topic list-topics watch-topic; do ln -s /docker-entrypoint.sh /usr/bin/$name; done \
 && ln -s /opt/kafka/bin/*.sh /bin/ \
 && ln -s /opt/kafka/config /config \
 && ln -s /opt/kafka/bin /kafka/bin \
 && ln -s /opt/kafka/bin /opt/bitnami/kafka/bin \
 && ln -s /opt/bitnami/scripts/kafka/entrypoint.sh /opt/bitnami/scripts/kafka/run.sh / \
 && ln -s /etc/kafka/docker/run /usr/bin/start-kafka.sh \
 && put="install -o appuser -g root -m 664" \
 && $put /opt/kafka/config/server.properties /etc/kafka \
 && for directory in /opt/kafka/config /etc/kafka; do \
        sed 's/bootstrap.servers=/voters=1@/' $directory/server.properties | $put /dev/stdin $directory/kraft/server.properties; \
    done \
 && $put /dev/null /etc/kafka/kafka.properties \
 && $put /dev/null /opt/bitnami/kafka/config/server.properties
COPY LICENSE /usr/share/doc/sordini/
COPY --from=binary /NOTICES /usr/share/doc/sordini/
COPY --from=binary /sordini /usr/local/bin/
# Fail now if the binary cannot run on this image.
RUN sordini --version

# The default of apache/kafka. A volume of another cluster keeps its own id.
ENV CLUSTER_ID=5L6g3nShT-eMCtK--X86sw

USER appuser
# Kafka's protocol, /metrics for Prometheus, and the console. The console listens only on the container's loopback, unless
# KAFKA_SORDINI_CONSOLE_LISTENER is 0.0.0.0:9480.
EXPOSE 9092 9404 9480
VOLUME ["/etc/kafka/secrets", "/var/lib/kafka/data", "/mnt/shared/config"]
CMD ["/etc/kafka/docker/run"]
