# Builds two images from source:
#   docker build --target full -t minikafka .         Debian with the three binaries, Kafka's tools and start scripts
#   docker build --target slim -t minikafka:slim .    only the static `minikafka`
# Both accept KAFKA_* variables, like Apache's image. The default is one combined node on port 9092.
# --build-arg MINIKAFKA_PROFILE=dev leaves the binaries unoptimised, for a first look.
ARG RUST_IMAGE=rust:1.100-bookworm
ARG BASE_IMAGE=debian:bookworm-slim

# The scripts run through bash, because Podman's Windows client sends no execute bits.
# This stage runs after every edit, but its output changes only when a manifest does.
FROM ${RUST_IMAGE} AS manifests
WORKDIR /src
COPY . .
RUN bash packaging/docker/skeleton /skeleton

FROM ${RUST_IMAGE} AS build
WORKDIR /src
ARG MINIKAFKA_PROFILE
RUN case "${MINIKAFKA_PROFILE}" in '' | release | dev) ;; *) \
    echo "MINIKAFKA_PROFILE is '${MINIKAFKA_PROFILE}'; set it to dev for an unoptimised image, or unset it" >&2; \
    exit 2 ;; esac
ENV PROFILE=${MINIKAFKA_PROFILE:-release}
# The dependency layer stays cached until a manifest or the lock file changes.
COPY --from=manifests /skeleton .
RUN bash packaging/docker/build-static --dependencies
COPY . .
# For `minikafka --version`; the build context has no repository.
ARG MINIKAFKA_COMMIT
RUN touch .touch-sources && bash packaging/docker/build-static /minikafka
RUN bash packaging/docker/pack /minikafka /slim /full

FROM ${BASE_IMAGE} AS full
COPY --from=build /full /
RUN echo 'kafka:x:1000:0:minikafka:/var/lib/kafka:/bin/bash' >>/etc/passwd
ARG VERSION=0.9.0
LABEL org.opencontainers.image.title="minikafka" \
      org.opencontainers.image.description="A Kafka-compatible cluster that explains why writes fail" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.licenses="Apache-2.0"
ENV PATH=/opt/kafka/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
USER 1000:0
WORKDIR /opt/kafka
VOLUME /var/lib/kafka/data
EXPOSE 9092
HEALTHCHECK --interval=2s --timeout=5s --start-period=120s --retries=5 CMD ["/usr/bin/minikafka", "health"]
# No ENTRYPOINT, as in Apache's image, so that a given command runs unchanged.
CMD ["/etc/kafka/docker/run"]

FROM scratch AS slim
COPY --from=build /slim /
ARG VERSION=0.9.0
LABEL org.opencontainers.image.title="minikafka" \
      org.opencontainers.image.description="A Kafka-compatible cluster that explains why writes fail" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.licenses="Apache-2.0"
USER 1000:0
VOLUME /var/lib/kafka/data
EXPOSE 9092
HEALTHCHECK --interval=2s --timeout=5s --start-period=120s --retries=5 CMD ["/usr/bin/minikafka", "health"]
ENTRYPOINT ["/usr/bin/minikafka"]
CMD ["container"]
