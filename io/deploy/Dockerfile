# From the root of the source: docker build -f io/deploy/Dockerfile -t odradek .
# The image with every extra:   docker build -f io/deploy/Dockerfile -t odradek:full --build-arg EXTRAS=all .
ARG BASE=python:3.14-slim

FROM $BASE AS build
RUN command -v gcc || { apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev; }
COPY . /source
# What is compiled: see setup.py.  "kernel" builds minutes faster than "full".
ARG ODRADEK_BUILD=full
# Further optional dependencies of pyproject.toml, separated by commas.
ARG EXTRAS=
RUN python3 -m venv /opt/odradek \
    && /opt/odradek/bin/pip wheel --no-cache-dir --no-deps --wheel-dir /wheel /source \
    && wheel=$(ls /wheel/*.whl) \
    && /opt/odradek/bin/pip install --no-cache-dir "$wheel[console,tiering]" ${EXTRAS:+"$wheel[$EXTRAS]"}

FROM $BASE
# Health checks that were written for Kafka's image use these programs.
RUN { command -v nc && command -v ps && command -v curl && command -v wget && command -v netstat; } || { apt-get update \
    && apt-get install -y --no-install-recommends curl net-tools netcat-openbsd procps wget && rm -rf /var/lib/apt/lists/*; }
COPY --from=build /opt/odradek /opt/odradek
# The group root may write too: OpenShift, and files for Bitnami's image, run it as another user of that group.
RUN useradd --uid 1000 --create-home --shell /bin/bash appuser && chmod 755 /home/appuser \
    && /opt/odradek/bin/python -P -m odradek.io.deploy.image install / \
    && ln -s /opt/odradek/bin/odradek /opt/kafka/bin/* /usr/bin/ \
    && chown -R appuser:root /var/lib/kafka /etc/kafka /etc/confluent /opt/kafka /mnt/shared/config /bitnami /opt/bitnami \
    && chmod -R ug+w /var/lib/kafka /etc/kafka /etc/confluent /bitnami /opt/bitnami/kafka/config
# The base image has no compiled standard library, and appuser could not write one.
RUN python3 -c 'import compileall, sysconfig; compileall.compile_dir(sysconfig.get_path("stdlib"), quiet=2)'
USER 1000
# Scripts of Testcontainers write into the working directory.  Links there serve paths such as ./opt/kafka/bin.
WORKDIR /home/appuser
EXPOSE 9092
VOLUME ["/etc/kafka/secrets", "/var/lib/kafka/data", "/mnt/shared/config"]
CMD ["/etc/kafka/docker/run"]
