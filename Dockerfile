# The broker in a container: podman build --format docker -t triplewire .   (other formats omit the health check)
#
#   podman run --rm -p 127.0.0.1:8000:8000 -p 127.0.0.1:9000:9000 -v triplewire:/var/lib/triplewire triplewire
#
# To give it settings, add: -v ./broker.toml:/etc/triplewire/broker.toml:ro
#
# Anyone who can reach a published port can read and write. To require tokens and TLS, with a certificate in ./tls:
#
#   podman run --rm -p 8443:8443 -p 9443:9443 -v triplewire:/var/lib/triplewire -v ./tls:/tls:ro triplewire \
#     serve --secure --config /etc/triplewire/broker.toml --host 0.0.0.0 \
#     --set tls.certificate=/tls/server.pem --set tls.key=/tls/server.key

FROM docker.io/library/python:3.13-slim AS build
WORKDIR /source
COPY pyproject.toml setup.py requirements.lock README.md LICENSE ./
RUN python -m venv /opt/triplewire
COPY broker broker
COPY clients clients
COPY conf conf
COPY gates gates
COPY jsap jsap
COPY spu spu
RUN /opt/triplewire/bin/pip install --no-cache-dir --disable-pip-version-check --constraint requirements.lock '.[geo,kafka,mqtt,regex]'

FROM docker.io/library/python:3.13-slim
RUN groupadd --system --gid 10001 triplewire \
 && useradd --system --uid 10001 --gid 10001 --home-dir /var/lib/triplewire --create-home --shell /usr/sbin/nologin triplewire \
 && install -D -m 644 /dev/null /etc/triplewire/broker.toml
COPY --from=build /opt/triplewire /opt/triplewire
ENV PATH=/opt/triplewire/bin:$PATH \
    PYTHONUNBUFFERED=1 \
    PYTHONDONTWRITEBYTECODE=1 \
    TRIPLEWIRE_STORE__DATA=/var/lib/triplewire
USER 10001:10001
WORKDIR /var/lib/triplewire
VOLUME ["/var/lib/triplewire"]
EXPOSE 8000 9000 8001 8443 9443 8444
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=30s --timeout=5s --start-period=60s --retries=3 \
  CMD ["python", "-c", "import urllib.request as r; r.build_opener(r.ProxyHandler({})).open('http://127.0.0.1:8000/health', timeout=4)"]
ENTRYPOINT ["triplewire"]
CMD ["serve", "--config", "/etc/triplewire/broker.toml", "--host", "0.0.0.0", "--set", "security.open_to_network=true"]
