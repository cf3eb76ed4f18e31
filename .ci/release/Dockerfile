# The container image. `.ci/release/package` builds it from the contents of the release archive.
ARG BASE_IMAGE=debian:bookworm-slim
FROM $BASE_IMAGE

# `rehearse` creates its own PostgreSQL clusters. The packages also generate a TLS key, which would
# be the same for every user of the image.
RUN mkdir -p /etc/postgresql-common \
    && echo 'create_main_cluster = false' > /etc/postgresql-common/createcluster.conf \
    && apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
        ca-certificates postgresql python3-venv redis-server tini \
    && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /etc/ssl/*/ssl-cert-snakeoil.* \
    && python3 -m venv /opt/venv
ENV PATH=/opt/venv/bin:$PATH LANG=C.UTF-8

COPY LICENSE-* /usr/local/share/doc/rehearsal-cli/
COPY rehearse /usr/local/bin/
WORKDIR /project
# tini reaps the orphans of killed workers.
ENTRYPOINT ["tini", "--", "rehearse"]
