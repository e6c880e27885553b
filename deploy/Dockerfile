# The image is one static binary, the certificates of public authorities and three empty directories:
# no shell, no libc, nothing to patch.
FROM golang:1.27 AS build
WORKDIR /src
# Modules first: a change of code does not fetch them again.
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=docker
RUN CGO_ENABLED=0 go build -trimpath -ldflags "-s -w -X main.version=${VERSION}" -o /rootfs/usr/local/bin/konsul ./cmd/konsul

# Empty directories that the final image gives to its user; a new named volume takes over their owner.
FROM scratch AS directories
WORKDIR /empty/data
WORKDIR /empty/backups
WORKDIR /empty/secret

FROM scratch
COPY --from=build /rootfs/ /
# For S3 and for checks of services over https. They are those of the build image, so its digest
# fixes them; mount a file over this one for authorities of your own.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=directories --chown=65532:65532 /empty/ /
USER 65532:65532
# Inside a container the API must listen on more than the loopback address to be reachable at all;
# a node therefore starts only with KONSUL_ACL_ENABLED set to true or false.
ENV KONSUL_HOST=0.0.0.0 \
    KONSUL_DATA_DIR=/data \
    KONSUL_BACKUP_DIR=/backups
# The root file system may be read-only and has no /tmp. Commands keep files with relative names,
# and temporary files, which can be as large as a backup, on the volume for backups.
WORKDIR /backups
ENV TMPDIR=/backups
VOLUME ["/data", "/backups"]
EXPOSE 8500 7000
# Check liveness, not readiness: an orchestrator restarts unhealthy containers, and a restart does not bring back a
# leader.
HEALTHCHECK --interval=5s --timeout=3s --start-period=30s --retries=3 CMD ["konsul", "health", "--live"]
ENTRYPOINT ["konsul"]
