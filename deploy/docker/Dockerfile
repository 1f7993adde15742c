# rostra in a container: docker build -f deploy/docker/Dockerfile -t rostra:0.13.0 .
# Stage one has pip and builds the wheel; stage two gets the finished environment, and no compiler, pip cache or source.
FROM python:3.15.3-slim-trixie AS build
WORKDIR /src
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1
COPY constraints.txt ./
RUN pip install -c constraints.txt pip hatchling && python -m venv --without-pip /opt/rostra
# The libraries are in a separate layer, which stays cached when rostra's source changes.
COPY pyproject.toml LICENSE ./
COPY docs/package.md docs/
COPY services/rostra/version.py services/rostra/
RUN pip --python /opt/rostra install -c constraints.txt --build-constraint constraints.txt --only-deps '.[aws,k8s,otel]'
COPY proto proto
COPY services services
COPY gateway gateway
RUN pip wheel --no-deps --no-build-isolation --wheel-dir dist . \
 && pip --python /opt/rostra install --no-index "$(echo dist/*.whl)[aws,k8s,otel]"

FROM python:3.15.3-slim-trixie
LABEL org.opencontainers.image.title="rostra" \
      org.opencontainers.image.description="Service discovery and cluster membership: a Consul-compatible agent" \
      org.opencontainers.image.version="0.13.0" \
      org.opencontainers.image.licenses="Apache-2.0"
# Health checks and scripts written for Consul's image use these programs. The copy of setpriv is for CONSUL_ALLOW_PRIVILEGED_PORTS.
RUN apt-get update \
 && apt-get install --yes --no-install-recommends busybox curl jq libcap2-bin \
 && apt-get clean && rm -rf /var/lib/apt/lists/* \
 && for name in ash ifconfig ip nc netstat nslookup ps sh wget; do ln -sf busybox /bin/$name; done \
 && cp /usr/bin/setpriv /opt/setpriv && setcap cap_net_bind_service=p /opt/setpriv
# A new volume inherits the owner of its mount point. The Compose files mount four below /secrets.
RUN groupadd --system --gid 10001 rostra \
 && useradd --system --uid 10001 --gid rostra --home-dir /var/lib/rostra --shell /usr/sbin/nologin rostra \
 && install --directory --owner rostra --group rostra --mode 0700 /var/lib/rostra /secrets/admin /secrets/servers /secrets/clients \
 && groupadd --non-unique --gid 10001 consul \
 && useradd --non-unique --uid 10001 --gid consul --home-dir /consul --shell /usr/sbin/nologin consul \
 && install --directory --owner rostra --group rostra /consul /consul/config \
 && install --directory --owner rostra --group rostra --mode 0700 /consul/data /secrets/config
# The base image has no .pyc files, and the root may be read-only. Without them, each start and each health check compiles its imports.
RUN python -m compileall -q -x '/(site-packages|test|idlelib|tkinter|turtledemo)/' /usr/local/lib/python3.*
COPY deploy/docker/health.py /opt/health.py
COPY --from=build /opt/rostra /opt/rostra
# Every way to start the agent leads through the entry point, so that none skips /consul/config.
COPY deploy/docker/entrypoint /opt/entrypoint
RUN for name in /opt/rostra/bin/rostra /bin/consul /usr/local/bin/consul /opt/rostra/lib/python3.*/site-packages/rostra/__main__.py; \
    do ln -sf /opt/entrypoint $name; done \
 && printf '#!/bin/sh\nexec /opt/entrypoint "$@"\n' > /usr/local/bin/docker-entrypoint.sh \
 && chmod 0755 /opt/entrypoint /usr/local/bin/docker-entrypoint.sh
ENV PATH=/opt/rostra/bin:$PATH PYTHONDONTWRITEBYTECODE=1
USER 10001:10001
VOLUME /var/lib/rostra /consul/data
# Servers 8300 and 8303; gossip 8301 and 8302; HTTP 8500; gRPC 8502; DNS 8600; metrics and health 9107.
EXPOSE 8300 8301 8301/udp 8302 8302/udp 8303 8500 8502 8600 8600/udp 9107
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=3s --start-period=30s --retries=3 CMD ["python", "-I", "-S", "/opt/health.py"]
ENTRYPOINT ["/opt/entrypoint"]
CMD ["agent", "-dev", "-client=0.0.0.0", "-metrics-addr=0.0.0.0:9107"]
