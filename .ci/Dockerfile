# The machine that `.ci/run` and `make release` expect.
FROM rust:1.95-bookworm
RUN apt-get update \
 && apt-get install --yes --no-install-recommends default-jdk-headless docker.io maven python3 \
 && git config --system safe.directory '*'
COPY --from=golang:1-bookworm /usr/local/go /usr/local/go
COPY --from=mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/
RUN micromamba create --yes --prefix /opt/conda --channel conda-forge kubernetes-helm=4 nodejs=20
ENV PATH=$PATH:/usr/local/go/bin:/opt/conda/bin
