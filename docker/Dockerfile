# Two images, whose files docker/build prepares: `small` contains only Ottla, `kafka` can replace Kafka's images. It appends dev.Dockerfile.
# To build without that script, use ../Dockerfile. It ends with the same stages, which the check `clones` compares.

# Not empty if the builder knows --start-interval. Only a recent BuildKit defines TARGETSTAGE.
ARG OTTLA_NEW_BUILDER=$TARGETSTAGE

FROM scratch AS small-base
# Contains the directories where other images have their data.
COPY small /
# A new volume gets the owner and mode of its directory, which any user can write to.
COPY --chown=1000:1000 data /var/lib/kafka
# Only their owner can remove these, as the broker does if /tmp is its log directory.
COPY --chown=1000:1000 tmp /tmp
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
COPY kafka /
COPY --chown=1000:1000 kafka-writable /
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
