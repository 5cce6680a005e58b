# The folder of the build has the programs `journal` and `driftless`, from a system whose C library is not newer than this one.
FROM debian:trixie-slim
COPY journal driftless /usr/local/bin/
ENTRYPOINT ["journal"]
