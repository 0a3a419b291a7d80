# An image that can replace apache/kafka: it has the same variables, user, paths and start command.

# The binary is built on the same Debian release that it runs on, because a binary from a newer system may need a newer C
# library. The cache keeps compiled crates for the next build.
FROM rust:1-bookworm AS build
WORKDIR /build
# Logins by Kerberos (the feature gssapi) need the first two, and its library below. Tiered storage needs the last three.
RUN apt-get update \
 && apt-get install --yes --no-install-recommends libkrb5-dev libclang-dev librocksdb-dev libsnappy-dev
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/build/target \
    scripts/with-rocksdb cargo build --profile dist --locked --features gssapi,tiered --bin sordini \
 && install -m 755 target/dist/sordini /usr/local/bin/sordini

FROM debian:bookworm-slim

# Some health checks use nc to see whether the port is open. The apache/kafka image has it. The public authorities vouch for
# identity providers that publish their keys by HTTPS, and for object stores.
RUN apt-get update \
 && apt-get install --yes --no-install-recommends ca-certificates netcat-openbsd libgssapi-krb5-2 libstdc++6 \
 && rm -rf /var/lib/apt/lists/*

# The user has the id 1000 as in the apache/kafka image, so each image can read the other's volumes. /bitnami and /kafka are
# where other images have their data: a new volume belongs to root unless the image has its directory.
RUN groupadd --gid 1000 appuser \
 && useradd --uid 1000 --gid 1000 --create-home --shell /bin/bash appuser \
 && install -d -o appuser -g root -m 775 \
        /etc/kafka/docker /etc/kafka/secrets /mnt/shared/config /opt/kafka /var/lib/kafka /var/lib/kafka/data \
        /bitnami /bitnami/kafka /bitnami/kafka/data /kafka

COPY docker/run /etc/kafka/docker/run
# Health checks and scripts look for Kafka's tools here.
COPY docker/bin /opt/kafka/bin
ENV PATH=$PATH:/opt/kafka/bin
# Confluent's image has them without their ending, and Bitnami's in a directory of its own.
RUN for tool in /opt/kafka/bin/*.sh; do ln -s "$tool" "/usr/bin/$(basename "$tool" .sh)"; done \
 && mkdir -p /opt/bitnami/kafka \
 && ln -s /opt/kafka/bin /opt/bitnami/kafka/bin
COPY --from=build /usr/local/bin/sordini /usr/local/bin/sordini
# Fail now if the binary cannot run on this image.
RUN sordini --version

ENV CLUSTER_ID=5L6g3nShT-eMCtK--X86sw

USER appuser
# Kafka's protocol, /metrics for Prometheus, and the console. The console listens only on the container's loopback, unless
# KAFKA_SORDINI_CONSOLE_LISTENER is 0.0.0.0:9480.
EXPOSE 9092 9404 9480
VOLUME ["/etc/kafka/secrets", "/var/lib/kafka/data", "/mnt/shared/config"]
CMD ["/etc/kafka/docker/run"]
