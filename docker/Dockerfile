# Two images, whose files docker/build prepares: `small` contains only Ottla, `kafka` can replace Kafka's images. It appends dev.Dockerfile.
# To build without that script, use ../Dockerfile. It ends with the same stages, which the check `clones` compares.
FROM scratch AS small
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
# One check lasts 30 s while the broker starts or stays healthy: see src/command_line/healthcheck/watch.rs, also for why there is no
# start period. A user's own test inherits the retries, which give it 16 s.
HEALTHCHECK --interval=2s --timeout=45s --retries=8 CMD ["ottla", "healthcheck", "--watch=30"]
ENTRYPOINT ["ottla"]

# Adds a shell, Kafka's tools under their names, and the start scripts of Kafka's images.
FROM small AS kafka
COPY kafka /
COPY --chown=1000:1000 kafka-writable /
ENV KAFKA_HOME=/opt/kafka \
    COMPONENT=kafka \
    BASH_ENV=/usr/libexec/ottla/stop-on-exit
# Does not depend on the listeners, which a start script may set.
HEALTHCHECK --interval=2s --timeout=45s --retries=8 CMD ["/usr/libexec/ottla/ready", "--watch=30"]
ENTRYPOINT []
CMD ["/usr/libexec/ottla/run"]
