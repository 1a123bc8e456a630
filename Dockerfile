# Builds Ottla's image from source, with nothing but Docker:
#   docker build --tag ottla .
# docs/reference/image.md has the arguments. Nothing here needs BuildKit.
# Scripts run through bash, because a clone may have lost their modes.
# The base image has its full name, because Podman has no default registry.
ARG OTTLA_BASE_IMAGE=docker.io/library/rust:1.100-trixie
# Not empty if the builder knows --start-interval. Only a recent BuildKit defines TARGETSTAGE.
ARG OTTLA_NEW_BUILDER=$TARGETSTAGE

FROM $OTTLA_BASE_IMAGE AS base
WORKDIR /ottla

FROM base AS source
COPY docker/stage docker/
COPY Cargo.toml Cargo.lock ./
COPY examples/embedded.rs examples/
COPY crates crates
COPY src src
RUN bash docker/stage skeleton /skeleton

FROM base AS binary
ARG OTTLA_PROFILE=release
ARG CARGO_BUILD_JOBS
ARG PGO
COPY docker/compile docker/stage docker/
# The skeleton changes only with the manifests, so the dependencies stay in the cache when the source changes.
COPY --from=source /skeleton ./
RUN bash docker/stage dependencies "$OTTLA_PROFILE"
COPY --from=source /ottla ./
# The training of the profile `dist`.
COPY compat-tests compat-tests
RUN bash docker/stage binary "$OTTLA_PROFILE" /usr/local/bin/ottla

FROM base AS files
# `docker/build --small` sets it, so that its base image needs neither busybox nor apt-get.
ARG OTTLA_TARGET=kafka
RUN if [ "$OTTLA_TARGET" != small ] && ! command -v busybox; then \
        apt-get update -q && apt-get install -y -q --no-install-recommends busybox-static; \
    fi
COPY LICENSE NOTICE THIRD-PARTY-LICENSES ./
COPY docker docker
COPY --from=binary /usr/local/bin/ottla ./
RUN bash docker/prepare "$OTTLA_TARGET" "" /files ./ottla

# The rest is docker/Dockerfile and docker/dev.Dockerfile with the files of the stage above, since one Dockerfile cannot include another.
FROM scratch AS small-base
# Contains the directories where other images have their data.
COPY --from=files /files/small /
# A new volume gets the owner and mode of its directory, which any user can write to.
COPY --from=files --chown=1000:1000 /files/data /var/lib/kafka
# Only their owner can remove these, as the broker does if /tmp is its log directory.
COPY --from=files --chown=1000:1000 /files/tmp /tmp
# With OTTLA_IMAGE, the broker has the image's defaults, which rank below all other settings: see crates/config/src/images/.
# The cluster id is that of Apache's image.
ENV OTTLA_IMAGE=true \
    CLUSTER_ID=5L6g3nShT-eMCtK--X86sw
VOLUME /var/lib/kafka/data
EXPOSE 9092 9404
# As in Kafka's images, so that both can use the same volume.
USER 1000:1000
STOPSIGNAL SIGTERM
# One check lasts 30 s while the broker starts or stays healthy: see src/command_line/healthcheck/watch.rs.
# A user's own test inherits the start period, and may depend on it.
HEALTHCHECK --interval=2s --timeout=45s --start-period=10s --retries=3 CMD ["ottla", "healthcheck", "--watch=30"]
ENTRYPOINT ["ottla"]

# Without a start interval, Docker 27 checks only every 5 s in the start period. Builders before Docker 25 refuse that flag,
# but do not parse the text of ONBUILD until a stage builds on it.
FROM small-base AS small-base-new
ONBUILD HEALTHCHECK --interval=2s --timeout=45s --start-period=10s --start-interval=1s --retries=3 CMD ["ottla", "healthcheck", "--watch=30"]
FROM small-base${OTTLA_NEW_BUILDER:+-new} AS small

# Adds a shell, Kafka's tools under their names, and the start scripts of Kafka's images.
FROM small-base AS kafka-base
COPY --from=files /files/kafka /
COPY --from=files --chown=1000:1000 /files/kafka-writable /
ENV KAFKA_HOME=/opt/kafka \
    COMPONENT=kafka \
    BASH_ENV=/usr/libexec/ottla/stop-on-exit
# Does not depend on the listeners, which a start script may set.
HEALTHCHECK --interval=2s --timeout=45s --start-period=10s --retries=3 CMD ["/usr/libexec/ottla/ready", "--watch=30"]
ENTRYPOINT []
CMD ["/usr/libexec/ottla/run"]

FROM kafka-base AS kafka-base-new
ONBUILD HEALTHCHECK --interval=2s --timeout=45s --start-period=10s --start-interval=1s --retries=3 CMD ["/usr/libexec/ottla/ready", "--watch=30"]
FROM kafka-base${OTTLA_NEW_BUILDER:+-new} AS kafka

# Has dev mode on, unless a setting turns it off.
FROM kafka AS dev
ENV OTTLA_IMAGE=dev

# The last stage is the default target.
FROM kafka
