# The simulator with its compiler, PostgreSQL, Redis and MariaDB, for `sim service` on a machine without Linux.
# From the root of the source:  docker build -f sim/Dockerfile -t odradek-sim --build-arg PACKAGES=default-jre-headless .
# In the folder of the service: docker run -it -v "$PWD:/work" odradek-sim sim service ...
#
# BASE may be any image that is built on Debian 12, such as that of your runtime: node:26-bookworm-slim.
ARG BASE=debian:12-slim
# Debian 12's own Python is too old for Odradek, so Python is copied from this image.
ARG PYTHON_IMAGE=python:3.14-slim-bookworm
FROM $PYTHON_IMAGE AS python

FROM $BASE
USER root
ARG DEBIAN_FRONTEND=noninteractive

# Each test starts its own servers, so these packages create no database and no service.
# The last line of packages is what Python's standard library needs.
RUN mkdir -p /etc/postgresql-common/createcluster.d \
    && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.d/odradek.conf \
    && apt-get update \
    && apt-get install -y --no-install-recommends gcc libc6-dev \
        mariadb-client-core mariadb-server-core postgresql redis-tools \
        ca-certificates libffi8 libgdbm6 libncursesw6 libreadline8 libsqlite3-0 libssl3 netbase tzdata \
    && ln -s redis-check-rdb /usr/bin/redis-server \
    && rm -rf /var/lib/apt/lists/*

COPY --from=python /usr/local /usr/local
# That image has no compiled standard library, and the simulator's user could not write one.
RUN ldconfig && /usr/local/bin/python3 -c \
    'import compileall, sysconfig; compileall.compile_dir(sysconfig.get_path("stdlib"), quiet=2)'

COPY . /source
ENV PATH=/opt/odradek/bin:$PATH
RUN /usr/local/bin/python3 -m venv /opt/odradek \
    && ODRADEK_BUILD=kernel /opt/odradek/bin/pip install --no-cache-dir '/source[registry]'

# The runtime and the libraries of the service: packages of Debian and of PyPI, separated by spaces.
ARG PACKAGES=
ARG PYTHON_PACKAGES=
RUN [ -z "$PACKAGES" ] || { apt-get update && apt-get install -y --no-install-recommends $PACKAGES \
    && rm -rf /var/lib/apt/lists/*; }
RUN [ -z "$PYTHON_PACKAGES" ] || pip install --no-cache-dir $PYTHON_PACKAGES

# Any other user works too, with `docker run --user`.
RUN install -d -m 1777 /home/simulator /work
ENV HOME=/home/simulator LANG=C.UTF-8
USER 1000
WORKDIR /work
CMD ["sim", "service", "--help"]
