# The machine that `.ci/run` and `make release` expect.
FROM rust:1.100-bookworm
RUN apt-get update \
 && apt-get install --yes --no-install-recommends docker.io \
 && git config --system safe.directory '*'
COPY --from=golang:1.27-bookworm /usr/local/go /usr/local/go
COPY --from=node:26-bookworm /usr/local /usr/local
COPY --from=python:3.15-bookworm /usr/local /usr/local
COPY --from=maven:3.10-eclipse-temurin-25 /opt/java/openjdk /opt/java
COPY --from=maven:3.10-eclipse-temurin-25 /usr/share/maven /opt/maven
COPY --from=mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/
RUN ldconfig && micromamba create --yes --prefix /opt/conda --channel conda-forge kubernetes-helm=4
ENV PATH=/opt/java/bin:/opt/maven/bin:$PATH:/usr/local/go/bin:/opt/conda/bin
